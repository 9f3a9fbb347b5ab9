package process_test

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"runtime"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/process"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/logtest"
)

// With --pprof-addr, the agent serves profiles at that address and logs it. The API port does not serve them.
func TestProfilesHaveTheirOwnPort(t *testing.T) {
	logged := new(logtest.Buffer)
	r := startAgent(t, app.AgentConfig{
		Dev: true, DataDir: t.TempDir(), APIAddr: "127.0.0.1:0", PprofAddr: "127.0.0.1:0",
		Logger: hclog.New(&hclog.LoggerOptions{Output: logged}), Profiles: process.Profiles(),
	})
	m := regexp.MustCompile(`address=(http://127\.0\.0\.1:\d+)/debug/pprof/`).FindStringSubmatch(logged.String())
	if m == nil {
		t.Fatalf("the log is %q, want the address of the profiles in it", logged)
	}

	get := func(url string) (int, []byte) {
		t.Helper()
		res, err := http.Get(url)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		b, err := io.ReadAll(res.Body)
		if err != nil {
			t.Fatal(err)
		}
		return res.StatusCode, b
	}

	if code, b := get(m[1] + "/debug/pprof/heap"); code != http.StatusOK || !bytes.HasPrefix(b, []byte{0x1f, 0x8b}) {
		t.Errorf("GET /debug/pprof/heap = %d with %d bytes, want 200 with gzip data", code, len(b))
	}
	if code, b := get(m[1] + "/debug/pprof/goroutine?debug=1"); code != http.StatusOK || !bytes.Contains(b, []byte("goroutine profile")) {
		t.Errorf("GET /debug/pprof/goroutine = %d %s, want 200 with a goroutine profile", code, b)
	}
	if code, _ := get(m[1] + "/"); code != http.StatusNotFound {
		t.Errorf("GET / on the pprof port = %d, want 404", code)
	}
	if code, _ := get(r.url + "/debug/pprof/heap"); code != http.StatusNotFound {
		t.Errorf("GET /debug/pprof/heap on the API port = %d, want 404", code)
	}
	http.DefaultClient.CloseIdleConnections()
}

// The handler refuses the requests that a web page could cause: those for another host, and cross-site ones. It also
// refuses a third profile while two are in progress.
func TestProfilesRefuseWebPagesAndOverload(t *testing.T) {
	h := process.Profiles()
	for _, c := range []struct {
		method, host, site string
		want               int
	}{
		{method: "GET", host: "127.0.0.1:6060", want: http.StatusOK},
		{method: "GET", host: "[::1]:6060", site: "none", want: http.StatusOK},
		{method: "GET", host: "localhost:6060", site: "same-origin", want: http.StatusOK},
		{method: "GET", host: "evil.example:6060", want: http.StatusForbidden},
		{method: "GET", host: "127.0.0.1.evil.example:6060", want: http.StatusForbidden},
		{method: "GET", host: "", want: http.StatusForbidden},
		{method: "GET", host: "127.0.0.1:6060", site: "cross-site", want: http.StatusForbidden},
		{method: "GET", host: "127.0.0.1:6060", site: "same-site", want: http.StatusForbidden},
		{method: "POST", host: "127.0.0.1:6060", want: http.StatusMethodNotAllowed},
	} {
		r := httptest.NewRequest(c.method, "/debug/pprof/goroutine?debug=1", nil)
		r.Host = c.host
		if c.site != "" {
			r.Header.Set("Sec-Fetch-Site", c.site)
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != c.want {
			t.Errorf("%s with Host %q and Sec-Fetch-Site %q = %d, want %d", c.method, c.host, c.site, w.Code, c.want)
		}
	}

	// Occupy all slots for profiles, so that a further request is refused.
	const maxProfiles = 2
	srv := httptest.NewServer(h)
	defer srv.Close()
	for range maxProfiles { // each of these long profiles holds a slot until its connection is closed
		conn, err := net.Dial("tcp", srv.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := io.WriteString(conn, "GET /debug/pprof/heap?seconds=60 HTTP/1.1\r\nHost: localhost:1\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
	}

	// Wait for both first: a probe that overtook one of them would take its slot.
	stacks := make([]byte, 1<<20)
	apitest.Eventually(t, "the profiles have begun", func() bool {
		return bytes.Count(stacks[:runtime.Stack(stacks, true)], []byte("serveDeltaProfile(")) == maxProfiles
	})
	apitest.Eventually(t, "a further request gets 429", func() bool {
		res, err := http.Get(srv.URL + "/debug/pprof/cmdline")
		if err != nil {
			t.Fatal(err)
		}
		return res.Body.Close() == nil && res.StatusCode == http.StatusTooManyRequests
	})
}
