package doctorcmd

import (
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

// A route that rejects the token late is a problem for --second-url, and a note for --url.
func TestSecondInstanceMustRejectAtOnce(t *testing.T) {
	t.Parallel()
	const untested = "logout_route renewal everywhere"
	for _, c := range []struct{ args, problems, notes, notShown string }{
		{args: "--url=@/me|--second-url=@/me", notShown: untested},
		{args: "--url=@/me|--second-url=@/lagging", problems: "accepted_late", notShown: untested},
		{args: "--url=@/me|--second-url=@/public", problems: "unprotected", notShown: "application " + untested},
		{args: "--url=@/lagging", notes: "accepted_late", notShown: "logout_route renewal second_instance everywhere"},
	} {
		s := newFakeApp()
		s.sessionClaim = "sid"
		r, err := s.runDoctor(t, c.args)
		if err != nil || kinds(r.Problems) != c.problems || kinds(r.Notes) != c.notes ||
			kinds(r.NotShown) != c.notShown {
			t.Errorf("doctor: problems %v, notes %v, not shown %v, error %v; want %+v",
				r.Problems, r.Notes, r.NotShown, err, c)
		}
	}

	for _, args := range []string{"--second-url=@/me", "--url=@/me|--second-url=canary"} {
		if _, err := newFakeApp().runDoctor(t, args); err == nil {
			t.Errorf("doctor %s succeeds, want a usage error", args)
		}
	}
}

// The first request after the logout needs no handshake, and precedes those to other routes.
func TestSecondInstanceIsAskedFirstOnOpenConnection(t *testing.T) {
	t.Parallel()
	s := newFakeApp()
	var lastConn string // the port of the last request before the logout
	second := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		_, port, _ := net.SplitHostPort(r.RemoteAddr)
		if !s.loggedOut {
			lastConn = port
		} else if lastConn != "" {
			if port != lastConn || s.requestsSinceLogout > 0 {
				t.Errorf("the request after the logout comes from port %s after %d others, want %s and 0",
					port, s.requestsSinceLogout, lastConn)
			}
			lastConn = ""
		}
		s.serve(t, w, r)
	}))
	defer second.Close()

	if r, err := s.runDoctor(t, "--url=@/me|--second-url="+second.URL+"/me"); err != nil || len(r.Problems) > 0 {
		t.Errorf("doctor: problems %v, error %v; want none", r.Problems, err)
	}
}
