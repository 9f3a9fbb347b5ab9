package provider

import (
	"fmt"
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
}

func newLogoutStats(clock func() time.Time, log hclog.Logger) *logoutStats {
	s := &logoutStats{clock: clock, log: log, lines: rate.NewLimiter(10, 100)}
	s.CounterVec = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "revokd_provider_logouts_total", Help: "Logouts of identity providers, by what became of them.",
	}, []string{"outcome"})
	for _, outcome := range []string{"done", "refused", "failed"} {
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

func (s *logoutStats) done(l service.Logout, results []service.Result) {
	issuer, advice := l.Issuer.Name, ""
	user := slices.ContainsFunc(l.Orders, func(o service.Order) bool { return o.Scope == service.ScopeUser })
	unseen := func(n revocation.Note) bool { return n.Kind == revocation.NoteClaimNotSeen }
	missed := func(r service.Result) bool { return slices.ContainsFunc(r.Notes(), unseen) }
	if !user && slices.ContainsFunc(results, missed) {
		advice = "have the provider put the session into its access tokens"
		if l.Claims != nil && l.Claims.Lookup("sub").Kind() != revocation.KindMissing {
			advice += `, or set "logout": "user" in the issuers file: then a logout ends all tokens of the user`
		}
	}
	s.WithLabelValues("done").Inc()
	s.mu.Lock()
	if s.good++; advice != "" || s.unnamedIssuer == issuer {
		s.unnamedIssuer, s.unnamedAdvice = issuer, advice
	}
	s.mu.Unlock()
	switch {
	case !slices.ContainsFunc(results, service.Changed): // a repeat
	case !s.lines.Allow():
	case advice != "":
		s.log.Warn("a logout names a session, and no token that was seen of its issuer does",
			"issuer", issuer, "hint", advice)
	case l.Ahead:
		s.log.Warn("the clock of an identity provider is ahead: tokens of the last seconds before a logout may stay",
			"issuer", issuer)
	default:
		s.log.Info("an identity provider has logged somebody out", "issuer", issuer, "user", user)
	}
}

// Notes adds notes to the status of the node.
func (s *logoutStats) Notes(add func(kind, format string, args ...any)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.good+s.bad > 0 {
		add("logouts", "logouts of identity providers since the start: %d carried out, %d not%s",
			s.good, s.bad, s.lastBad)
	}
	if s.unnamedAdvice != "" {
		add("unnamed_sessions", "the logouts of %s name a session, and no token that this node has seen of it does: %s",
			s.unnamedIssuer, s.unnamedAdvice)
	}
}
