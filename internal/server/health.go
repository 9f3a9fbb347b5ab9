package server

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/shared/health"
)

// Conditions is a [health.Source] for the server and its callers.
func (s *Server) Conditions(l *health.List) {
	s.Guard.Conditions(l)
	select {
	case <-s.stopping:
		l.Add(health.Stopping.New())
	default:
	}
}

// WaitingFor returns the reasons why the process is not ready.
func (s *Server) WaitingFor() []string { return s.Health.List().WaitingFor() }

func healthz(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprintln(w, "ok")
}

// readyz with ?fallback=true is for a load balancer that has no fallback of its own. A node at which only writes fail
// then stays ready, unless another can take its callers. That is a parameter and not a route, so that the same probe
// works with earlier releases, which ignore it.
func (s *Server) readyz(w http.ResponseWriter, r *http.Request) {
	conditions := s.Health.List()
	ofChecks := conditions.Where(func(c health.Condition) bool { return !c.Writes })
	if len(ofChecks) < len(conditions) && r.URL.Query().Get("fallback") == "true" &&
		(s.PeerReady == nil || !s.PeerReady(r.Context())) {
		conditions = ofChecks
	}

	answer, status := conditions.Readiness(), http.StatusOK
	if !answer.Ready {
		status = http.StatusServiceUnavailable
	}
	JSON(w, status, answer)
}

// browserAlert is certificate_unknown, which Chromium sends on each visit to the console even with an exception.
const browserAlert tls.AlertError = 46

// countFailedHandshake counts a connection on which one side has not trusted the other's certificate. An application
// with a URL from before a rotation gets no further, and so never shows its token.
func (s *Server) countFailedHandshake(c net.Conn, state http.ConnState) {
	secure, ok := c.(*tls.Conn)
	if !ok || state != http.StateClosed {
		return
	}

	err := secure.Handshake() // returns the result of the first one
	_, ours := errors.AsType[*tls.CertificateVerificationError](err)
	theirs, _ := errors.AsType[*net.OpError](err)
	if ours || theirs != nil && theirs.Op == "remote error" && theirs.Err.Error() != browserAlert.Error() {
		s.Guard.LockedOut(access.HostOf(c.RemoteAddr().String()))
	}
}
