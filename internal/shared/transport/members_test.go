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

// hosts maps an address to what is there: "member", "alone RUN", or the name of a failure.
type hosts struct {
	at     map[string]string
	served []string // the addresses that have carried out a POST
}

func (h *hosts) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	what, run, _ := strings.Cut(h.at[r.URL.Host], " ")
	switch {
	case what == "refuses":
		return nil, &net.OpError{Op: "dial", Err: platform.ErrConnRefused}
	case what == "no-name":
		return nil, &net.DNSError{IsNotFound: true}
	case what == "no-resolver":
		return nil, &net.DNSError{UnwrapErr: platform.ErrConnRefused}
	case what == "silent":
		return nil, os.ErrDeadlineExceeded
	case what == "proxy":
		w.WriteHeader(http.StatusBadGateway)
	case what == "alone" && r.Header[HeaderCluster] != nil:
		w.Header().Set(HeaderAlone, run)
		w.WriteHeader(http.StatusMisdirectedRequest)
	case r.Method == http.MethodPost:
		h.served = append(h.served, r.URL.Host)
	}
	return w.Result(), nil
}

// uses reports whether a call through m is carried out at a.
func (h *hosts) uses(t *testing.T, m *Members) bool {
	t.Helper()
	h.served = nil
	res, err := m.RoundTrip(httptest.NewRequest(http.MethodPost, "https://a/call", nil))
	if err == nil {
		_ = res.Body.Close()
	}
	if (err == nil) != (len(h.served) == 1) || err != nil && !errors.Is(err, ErrAlone) {
		t.Fatalf("served by %v: %v", h.served, err)
	}
	return err == nil
}

func TestMembersUseASingleNodeOnlyIfThereIsNoOther(t *testing.T) {
	for _, test := range []struct {
		a, b, c string
		want    bool
	}{
		{"member", "alone 1", "silent", true},
		{"alone 1", "refuses", "no-name", true},
		{"alone 1", "alone 1", "refuses", true},
		{"alone 1", "member", "member", false},
		{"alone 1", "refuses", "member", false},
		{"alone 1", "refuses", "silent", false},
		{"alone 1", "refuses", "proxy", false},
		{"alone 1", "refuses", "no-resolver", false},
		{"alone 1", "alone 2", "refuses", false},
	} {
		h := &hosts{at: map[string]string{"a": test.a, "b": test.b, "c": test.c}}
		m := &Members{Base: h, Mono: func() time.Duration { return 0 }}
		m.Addrs = func() []string { return []string{"a", "b", "c"} }
		if got := h.uses(t, m); got != test.want {
			t.Errorf("%+v: used %v", test, got)
		}
		m.Addrs = func() []string { return []string{"a"} }
		if !h.uses(t, m) {
			t.Errorf("%+v: the only address is not used", test)
		}
	}
}

func TestMembersRememberACluster(t *testing.T) {
	h, now := &hosts{at: map[string]string{"a": "alone 1", "b": "refuses"}}, time.Duration(0)
	addrs := func() []string { return []string{"a", "b"} }
	m := &Members{Base: h, Addrs: addrs, Mono: func() time.Duration { return now }}
	if !h.uses(t, m) || !m.UsesAlone() {
		t.Fatal("the first node is not used")
	}
	h.at["b"], now = "member", now+AloneFor
	if h.uses(t, m) || m.UsesAlone() {
		t.Fatal("the single node is used beside a cluster")
	}
	h.at["b"], now = "refuses", now+time.Hour
	if h.uses(t, m) {
		t.Fatal("the single node is used while the cluster is down")
	}
}
