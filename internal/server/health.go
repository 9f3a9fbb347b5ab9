package server

import (
	"fmt"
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
// another node is ready. That is for load balancers that send no traffic at all when every node is unready.
func (s *Server) readyz(w http.ResponseWriter, r *http.Request) {
	sender := RequestOf(r.Context()).Sender
	if s.Guard.Open() && sender.Zone == access.Usual {
		w.Header().Set(health.HeaderFull, health.FullPath)
	}
	s.writeReadiness(w, r, s.Guard.IsReader(sender))
}

// ConditionsRoute returns the route of [health.FullPath]. It is a path rather than a parameter of /readyz, because a
// proxy may publish /readyz of a node that has no authentication.
func (s *Server) ConditionsRoute() Route {
	return Route{
		Path: health.FullPath, Method: http.MethodGet, Roles: access.Readers,
		Handler: func(w http.ResponseWriter, r *http.Request) { s.writeReadiness(w, r, true) },
	}
}

// writeReadiness answers with the conditions. It leaves out the confidential ones unless the caller may read them.
func (s *Server) writeReadiness(w http.ResponseWriter, r *http.Request, mayRead bool) {
	conditions := s.Health.List().Where(func(c health.Condition) bool { return mayRead || !c.Confidential })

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
