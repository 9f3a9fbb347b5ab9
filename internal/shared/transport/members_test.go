package transport

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/platform"
)

// fakeHosts is a transport with simulated servers. Each address has a "member" of a cluster, a single node ("alone ID",
// where ID names its process), or one of the failures in RoundTrip.
type fakeHosts struct {
	at     map[string]string
	served []string // the addresses that have carried out a POST
}

func (h *fakeHosts) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	what, run, _ := strings.Cut(h.at[r.URL.Host], " ")
	switch {
	case what == "refuses":
		return nil, &net.OpError{Op: "dial", Err: platform.ErrConnRefused}
	case what == "unknown-host":
		return nil, &net.DNSError{IsNotFound: true}
	case what == "dns-down":
		return nil, &net.DNSError{UnwrapErr: platform.ErrConnRefused}
	case what == "times-out":
		return nil, os.ErrDeadlineExceeded
	case what == "bad-gateway":
		w.WriteHeader(http.StatusBadGateway)
	case what == "alone" && r.Header[HeaderCluster] != nil:
		w.Header().Set(HeaderAlone, run)
		w.WriteHeader(http.StatusMisdirectedRequest)
	case r.Method == http.MethodPost:
		h.served = append(h.served, r.URL.Host)
	}
	return w.Result(), nil
}

// callIsServed sends a call through m to the address "a", and reports whether it was carried out.
func (h *fakeHosts) callIsServed(t *testing.T, m *Members) bool {
	t.Helper()
	h.served = nil
	res, err := m.RoundTrip(httptest.NewRequest(http.MethodPost, "https://a/call", nil))
	if err == nil {
		_ = res.Body.Close()
	}
	if (err == nil) != (len(h.served) == 1) || err != nil && !errors.Is(err, ErrAlone) {
		t.Fatalf("RoundTrip() = %v and was served by %v, want either one server or ErrAlone", err, h.served)
	}
	return err == nil
}

// A caller has the addresses a, b and c, and calls a. A cluster member there is always used. A node without a cluster
// is used only if b and c lead to the same process, or certainly have no server.
func TestMembersUseASingleNodeOnlyIfThereIsNoOther(t *testing.T) {
	for _, test := range []struct {
		a, b, c string // what is at each address; "alone N" is a node without a cluster, with the process id N
		want    bool   // whether the call to a is carried out
	}{
		{a: "member", b: "alone 1", c: "times-out", want: true},
		{a: "alone 1", b: "refuses", c: "unknown-host", want: true},
		{a: "alone 1", b: "alone 1", c: "refuses", want: true},
		{a: "alone 1", b: "member", c: "member", want: false},
		{a: "alone 1", b: "refuses", c: "member", want: false},
		{a: "alone 1", b: "refuses", c: "times-out", want: false},
		{a: "alone 1", b: "refuses", c: "bad-gateway", want: false},
		{a: "alone 1", b: "refuses", c: "dns-down", want: false},
		{a: "alone 1", b: "alone 2", c: "refuses", want: false},
	} {
		h := &fakeHosts{at: map[string]string{"a": test.a, "b": test.b, "c": test.c}}
		m := &Members{Base: h, Mono: func() time.Duration { return 0 }}
		m.Addrs = func() []string { return []string{"a", "b", "c"} }
		if got := h.callIsServed(t, m); got != test.want {
			t.Errorf("%+v: a was used: %t, want %t", test, got, test.want)
		}

		// A caller with only one address uses whatever node is there.
		m.Addrs = func() []string { return []string{"a"} }
		if !h.callIsServed(t, m) {
			t.Errorf("%+v: a was refused as the only address, want it used", test)
		}
	}
}

// Members uses a node that is in no cluster (here at address a) as long as nothing runs at the other address. Once that
// address has led to a cluster, it never uses the single node again, even while the cluster is down.
func TestMembersRefuseSingleNodeOnceAClusterWasSeen(t *testing.T) {
	h, now := &fakeHosts{at: map[string]string{"a": "alone 1", "b": "refuses"}}, time.Duration(0)
	addrs := func() []string { return []string{"a", "b"} }
	m := &Members{Base: h, Addrs: addrs, Mono: func() time.Duration { return now }}
	if !h.callIsServed(t, m) || !m.UsesAlone() {
		t.Fatal("before any cluster: the call was refused or UsesAlone() = false, want the single node used")
	}

	// A cluster member starts at b. Members notices that when it probes again, after AloneFor.
	h.at["b"], now = "member", now+AloneFor
	if h.callIsServed(t, m) || m.UsesAlone() {
		t.Fatal("beside a cluster: the call was served or UsesAlone() = true, want ErrAlone")
	}

	// The cluster member stops.
	h.at["b"], now = "refuses", now+time.Hour
	if h.callIsServed(t, m) {
		t.Fatal("while the cluster is down: the call was served, want ErrAlone")
	}
}
