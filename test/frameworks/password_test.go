//go:build long && unix

package frameworks_test

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// interference is what happens to the calls of Logout during one change of a password.
type interference struct {
	refuse     int32  // the number of the first call that fails; libraries repeat it
	afterFirst func() // runs when the first call is carried out, before the program hears of that
	calls      atomic.Int32
}

// passwordFailures changes the password of bob while revocations fail, and while somebody logs in with the old one.
func (a *application) passwordFailures(file string) {
	agent, err := url.Parse(a.agent.URL)
	if err != nil {
		a.Fatal(err)
	}

	// A proxy between the program and the node interferes with the calls of Logout.
	var current atomic.Pointer[interference]
	proxy := httputil.NewSingleHostReverseProxy(agent)
	between := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		i := current.Load()
		asksTime := r.Header.Get("Revokd-Deadline") == "0" // it is refused, and the logout follows
		if i == nil || asksTime || !strings.HasSuffix(r.URL.Path, "/Logout") {
			proxy.ServeHTTP(w, r)
			return
		}
		call := i.calls.Add(1)
		if i.refuse != 0 && call >= i.refuse {
			http.Error(w, `{"code":"unavailable"}`, http.StatusServiceUnavailable)
			return
		}
		answer := httptest.NewRecorder()
		proxy.ServeHTTP(answer, r)
		if call == 1 && i.afterFirst != nil {
			i.afterFirst()
		}
		w.WriteHeader(answer.Code)
		_, _ = answer.Body.WriteTo(w) // the program would report a truncated response
	}))
	a.Cleanup(between.Close)
	a.startProgram(file, between.URL)

	laptop := &device{what: "laptop", name: "bob", password: "daisy"}
	thief := &device{what: "thief", name: "bob", password: "daisy"}
	a.login(laptop)
	a.login(thief)
	change := func(to string, i *interference, want int) {
		a.Helper()
		current.Store(i)
		status, answer := a.ask(http.MethodPost, "/password", laptop.access, device{password: to, refresh: laptop.refresh})
		current.Store(nil)
		if status != want {
			a.Fatalf("changing the password to %s: status %d, want %d", to, status, want)
		}
		laptop.take(answer)
	}
	logsIn := func(password string) bool {
		status, _ := a.ask(http.MethodPost, "/login", "", device{name: "bob", password: password})
		return status == http.StatusOK
	}

	change("rose", &interference{refuse: 1}, http.StatusServiceUnavailable)
	if !logsIn("daisy") || logsIn("rose") {
		a.Fatal("the password has changed, although no device was logged out")
	}

	change("rose", &interference{refuse: 2}, http.StatusServiceUnavailable)
	thief.out, a.devices = true, []*device{thief}
	a.checkDevices("the second revocation has failed")
	if logsIn("daisy") {
		a.Error("the old password still works")
	}
	laptop.password = "rose"
	a.login(laptop)

	// The test signs the token of the login itself, because PHP serves one request at a time.
	late, inFlight := make(chan string, 1), make(chan string, 1)
	change("lily", &interference{afterFirst: func() {
		next := time.Now().Truncate(time.Second).Add(time.Second)
		time.Sleep(time.Until(next)) // a cutoff catches all tokens of its second
		token := a.tokenOfBob(next, next.Add(time.Hour))
		answer, err := a.check(token)
		if err != nil || answer.Msg.GetVerdict() != revokdv1.Verdict_VERDICT_ACTIVE {
			a.Errorf("Check(token issued between the two logouts) = %v, %v; want active", answer, err)
		}
		late <- token

		signed := next.Add(time.Second) // the save comes after next
		inFlight <- a.tokenOfBob(signed, signed.Add(time.Hour))
	}}, http.StatusOK)
	if status, _ := a.ask(http.MethodGet, "/me", <-late, device{}); status != http.StatusUnauthorized {
		a.Errorf("GET /me with a token issued between the two logouts: status %d, want 401", status)
	}
	if status, _ := a.ask(http.MethodGet, "/me", <-inFlight, device{}); status != http.StatusUnauthorized {
		a.Errorf("GET /me with a token issued within a second of the save: status %d, want 401", status)
	}
	a.devices = []*device{laptop, thief}
	a.checkDevices("new password")
}
