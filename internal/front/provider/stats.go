package provider

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/revocation"
)

// logoutStats remembers what became of logouts. Most providers try once and tell nobody, so the log, the metrics and
// the status have to.
type logoutStats struct {
	*prometheus.CounterVec
	clock func() time.Time
	log   hclog.Logger
	lines *rate.Limiter // of the log, because anybody can send messages

	mu            sync.Mutex
	good, bad     uint64
	lastBad       string // when and why the last logout was not carried out
	unnamedIssuer string // its last logout names a session, and no token that was seen does
	unnamedAdvice string // empty: there is no such issuer

	realms map[string]string // why the admin events of a realm are missed; empty: they are read
}

func newLogoutStats(clock func() time.Time, log hclog.Logger) *logoutStats {
	s := &logoutStats{clock: clock, log: log, lines: rate.NewLimiter(10, 100), realms: map[string]string{}}
	s.CounterVec = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "revokd_provider_logouts_total", Help: "Logouts of identity providers, by what became of them.",
	}, []string{"outcome"})
	for _, outcome := range []string{"done", "refused", "failed", "unread"} {
		s.WithLabelValues(outcome)
	}
	return s
}

func (s *logoutStats) refused(err error) {
	status, why := classify(err)
	outcome := "refused"
	if status == http.StatusServiceUnavailable {
		outcome = "failed"
	}
	s.WithLabelValues(outcome).Inc()
	s.mu.Lock()
	s.bad, s.lastBad = s.bad+1, fmt.Sprintf(", the last at %s: %s", s.clock().UTC().Format(time.RFC3339), why)
	s.mu.Unlock()
	if s.lines.Allow() {
		s.log.Warn("a logout of an identity provider was not carried out",
			"outcome", outcome, "kind", refusal.Of(err).Kind, "reason", why)
	}
}

// namesSessions notes whether the tokens of an issuer name sessions as its logouts do.
func (s *logoutStats) namesSessions(l service.Logout, they bool) {
	issuer, advice := l.Issuer.Name, ""
	if !they {
		advice = "have the provider put the session into its access tokens"
		if l.Claims != nil && l.Claims.Lookup("sub").Kind() != revocation.KindMissing {
			advice += `, or set "logout": "user" in the issuers file: then a logout ends all tokens of the user`
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if advice != "" || s.unnamedIssuer == issuer {
		s.unnamedIssuer, s.unnamedAdvice = issuer, advice
	}
}

func (s *logoutStats) done(l service.Logout, results []service.Result) {
	s.WithLabelValues("done").Inc()
	s.mu.Lock()
	s.good++
	s.mu.Unlock()
	if slices.ContainsFunc(results, service.Changed) && s.lines.Allow() { // a repeat gets no line
		user := slices.ContainsFunc(l.Orders, func(o service.Order) bool { return o.Scope == service.ScopeUser })
		s.log.Info("an identity provider has logged somebody out", "issuer", l.Issuer.Name, "user", user)
	}
}

// read notes the result of reading the admin events of a realm. The log gets each change.
func (s *logoutStats) read(issuer string, err error) {
	why := ""
	if err != nil {
		why = err.Error()
		s.WithLabelValues("unread").Inc()
	}
	s.mu.Lock()
	before, known := s.realms[issuer]
	s.realms[issuer] = why
	s.mu.Unlock()
	switch {
	case known && before == why:
	case err == nil:
		s.log.Info("the admin events of Keycloak are read", "issuer", issuer)
	case s.lines.Allow():
		s.log.Warn("admin events of Keycloak are missed", "issuer", issuer, "reason", why)
	}
}

func (s *logoutStats) forget(issuer string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.realms, issuer)
}

// Notes adds notes to the status of the node.
func (s *logoutStats) Notes(add func(kind, format string, args ...any)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.good+s.bad > 0 {
		add("logouts", "logouts of identity providers since the start: %d carried out, %d not%s",
			s.good, s.bad, s.lastBad)
	}
	for _, issuer := range slices.Sorted(maps.Keys(s.realms)) {
		if why := s.realms[issuer]; why != "" {
			add("keycloak_events", "admin events of %s are missed, so a disabled user may keep tokens: %s", issuer, why)
		}
	}
	if s.unnamedAdvice != "" {
		add("unnamed_sessions", "the logouts of %s name a session, and no token that this node has seen of it does: %s",
			s.unnamedIssuer, s.unnamedAdvice)
	}
}
