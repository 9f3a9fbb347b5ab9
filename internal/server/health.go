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

// Conditions adds the access guard's health warnings to l, and reports a shutdown in progress. It is a [health.Source].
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

// readyz answers the readiness probe. With ?fallback=true, a node that can still check but not write stays ready unless
// another node is ready. That is for load balancers that send no traffic at all when every node is unready. It is a
// parameter rather than a route so that the same probe works with earlier releases, which ignore it.
func (s *Server) readyz(w http.ResponseWriter, r *http.Request) {
	conditions := s.Health.List()
	ofChecks := conditions.Where(func(c health.Condition) bool { return !c.Writes })
	if len(ofChecks) < len(conditions) && r.URL.Query().Get("fallback") == "true" &&
		(s.PeerReady == nil || !s.PeerReady(r.Context())) {
		conditions = ofChecks
	}

	answer := conditions.Readiness()
	status := http.StatusOK
	if !answer.Ready {
		status = http.StatusServiceUnavailable
	}
	JSON(w, status, answer)
}

// alertCertificateUnknown is the TLS alert certificate_unknown. Chromium sends it on each visit to the console, even
// after the user has accepted the certificate, so it does not mean that a client is locked out.
const alertCertificateUnknown tls.AlertError = 46

// countFailedHandshake is the ConnState hook of the http.Server. If a connection was closed because either side
// rejected the other's certificate, it reports the client to the guard as locked out. Otherwise nobody would notice an
// application that still trusts the CA of an old cluster secret, because it never gets to send a request.
func (s *Server) countFailedHandshake(c net.Conn, state http.ConnState) {
	secure, ok := c.(*tls.Conn)
	if !ok || state != http.StateClosed {
		return
	}

	err := secure.Handshake() // the handshake is over, so this only returns its result
	_, ours := errors.AsType[*tls.CertificateVerificationError](err)
	theirs, _ := errors.AsType[*net.OpError](err)
	if ours || theirs != nil && theirs.Op == "remote error" && theirs.Err.Error() != alertCertificateUnknown.Error() {
		s.Guard.LockedOut(access.HostOf(c.RemoteAddr().String()))
	}
}
