package provider

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/time/rate"

	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/health"
)

// logoutStats records the outcomes of logouts. Most providers send a logout once and tell nobody if it fails, so the
// node's log, metrics and status must show failures.
type logoutStats struct {
	*meter.CounterVec
	noMatchNotes func(revocation.Place) []revocation.Note
	clock        func() time.Time
	log          hclog.Logger
	logLimiter   *rate.Limiter // limits log lines, because anybody can send messages

	mu                sync.Mutex // guards the fields below
	succeeded, failed uint64     // how many logouts were carried out, and how many were not
	lastFailure       string     // when and why the last logout was not carried out
	lastFailureAt     time.Time

	successesByKind map[logoutKind]logoutTally // the successful logouts by kind, for [logoutStats.reclassifyUnmatched]
	sources         map[string]sourceStatus    // the status of each polled realm and each stream, by issuer
	// streams has the state of each Shared Signals stream, by the iss of its messages. The configured issuer name would
	// not do as a key, because it may be a wildcard pattern.
	streams map[string]streamState
}

// logoutKind groups the logouts of one issuer that select tokens by the same claim names, such as "iss sid".
type logoutKind struct{ issuer, claims string }

// logoutTally has the number of successful logouts of one kind, and the latest of them.
type logoutTally struct {
	n    uint64
	last service.ProviderLogout
}

// sourceStatus says whether all events of a source are being received. A source is a Keycloak realm or a Shared Signals
// stream.
type sourceStatus struct {
	failure      string // why events are being missed; empty if all are read
	gap          gap
	unsavedTypes string // the useful event types that the realm does not save

	oldKeycloak bool // Keycloak is older than 26.5
	// loginsMissing is true if Keycloak may have lacked the login events needed to find all sessions of a logged-out
	// user.
	loginsMissing bool
	slowSearch    bool // searches of the saved events are slow, time out, or fall behind
	oldSessions   bool // sessions that have probably ended were revoked, because the realm's limits are unknown
}

func newLogoutStats(c *service.Checker, clock func() time.Time, log hclog.Logger) *logoutStats {
	s := &logoutStats{
		noMatchNotes: c.NoMatchNotes, clock: clock, log: log, logLimiter: rate.NewLimiter(10, 100),
		successesByKind: map[logoutKind]logoutTally{}, sources: map[string]sourceStatus{},
		streams: map[string]streamState{},
	}
	s.CounterVec = meter.NewCounterVec("revokd_provider_logouts_total",
		"Logouts of identity providers. A refusal is permanent. \"unread\" keeps rising while events are being "+
			"missed.", "outcome")
	for _, outcome := range []string{"done", "refused", "failed", "unread"} {
		s.WithLabelValues(outcome)
	}
	return s
}

// recordFailure counts and logs a logout that was not carried out.
func (s *logoutStats) recordFailure(err error) {
	status, why := statusAndMessage(err)
	outcome := "refused"
	if status == http.StatusServiceUnavailable {
		outcome = "failed"
	}
	s.WithLabelValues(outcome).Inc()

	s.mu.Lock()
	s.lastFailureAt = s.clock()
	s.failed++
	s.lastFailure = fmt.Sprintf(", the last at %s: %s", s.clock().UTC().Format(time.RFC3339), why)
	s.mu.Unlock()

	if s.logLimiter.Allow() {
		s.log.Warn("a logout of an identity provider was not carried out",
			"outcome", outcome, "kind", refusal.Of(err).Kind, "reason", why)
	}
}

// recordSuccess counts and logs a logout that was carried out.
func (s *logoutStats) recordSuccess(l service.ProviderLogout, results []service.Result) {
	s.WithLabelValues("done").Inc()

	kind := logoutKind{l.Issuer.Name, strings.Join(l.Requests[0].Match.Names(), " ")}
	last := service.ProviderLogout{Requests: l.Requests}
	// [logoutStats.reclassifyUnmatched] later tests whether last matches any token. If the message has several events,
	// keep only the first one that revokes something.
	if n := slices.IndexFunc(l.EventEndIndexes, func(end int) bool { return end > 0 }); n >= 0 {
		last.Requests = slices.Clone(l.Requests[:l.EventEndIndexes[n]])
	}

	s.mu.Lock()
	s.succeeded++
	s.successesByKind[kind] = logoutTally{s.successesByKind[kind].n + 1, last}
	s.mu.Unlock()
	s.logIfNewRevocation(l, results)
}

// logIfNewRevocation logs a logout if it has stored a new revocation. Repeated deliveries are thus not logged.
func (s *logoutStats) logIfNewRevocation(l service.ProviderLogout, results []service.Result) {
	if slices.ContainsFunc(results, service.IsNewRevocation) && s.logLimiter.Allow() {
		user := slices.ContainsFunc(l.Requests, func(o service.WriteRequest) bool {
			return o.Scope == service.ScopeUser
		})
		s.log.Info("an identity provider has logged somebody out", "issuer", l.Issuer.Name, "user", user)
	}
}

// reclassifyUnmatched reclassifies successful logouts as refused if they turn out to match no token. A node cannot know
// that at the time of the logout if it has not yet seen a token of the issuer.
func (s *logoutStats) reclassifyUnmatched() {
	s.mu.Lock()
	all := maps.Clone(s.successesByKind)
	s.mu.Unlock()

	for kind, c := range all {
		if slices.ContainsFunc(c.last.Requests, func(o service.WriteRequest) bool {
			return !slices.ContainsFunc(s.noMatchNotes(revocation.Place{Match: o.Match, Also: o.Also}), isNoMatchNote)
		}) {
			continue
		}

		s.mu.Lock()
		n := s.successesByKind[kind].n
		delete(s.successesByKind, kind)
		s.succeeded -= n
		s.mu.Unlock()
		for range n {
			s.recordFailure(noMatchError(c.last.Requests))
		}
	}
}

// recordPoll records the result of polling a realm's events.
func (s *logoutStats) recordPoll(issuer string, err error, status sourceStatus) {
	if err != nil {
		status.failure = err.Error()
	}
	if err != nil || status.gap != (gap{}) { // count every poll during a gap, so that the alert keeps firing
		s.WithLabelValues("unread").Inc()
	}

	s.mu.Lock()
	before, known := s.sources[issuer]
	s.sources[issuer] = status
	s.mu.Unlock()

	if err == nil && (!known || before.failure != "") {
		s.log.Info("the events of an identity provider are read", "issuer", issuer)
	}
}

func (s *logoutStats) forgetRealm(issuer string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sources, issuer)
}

// Summary returns a line for the node's status with the numbers of successful and failed logouts, or "" if there were
// none.
func (s *logoutStats) Summary() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.succeeded+s.failed == 0 {
		return ""
	}
	return fmt.Sprintf("logouts of identity providers since the start: %d carried out, %d not%s",
		s.succeeded, s.failed, s.lastFailure)
}

// Conditions adds to l the problems with identity providers, such as missed events and failed logouts. It is a
// [health.Source].
func (s *logoutStats) Conditions(l *health.List) {
	s.reclassifyUnmatched()
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, issuer := range slices.Sorted(maps.Keys(s.sources)) {
		status := s.sources[issuer]
		switch {
		case status.failure != "":
			l.Add(health.EventsMissed.New().About(issuer,
				"events of %s are missed, so tokens that it rejects may be accepted: %s", issuer, status.failure))
		case status.gap != (gap{}):
			l.Add(health.EventsMissed.New().About(issuer+" (gap)", "events of %s may be lost %s. Tokens from before "+
				"then may be accepted until they expire, or until you set Not before of the realm", issuer, status.gap))
		case status.unsavedTypes != "":
			l.Add(health.EventsUnsaved.New().For(status.unsavedTypes).
				About(issuer, "some ways to revoke tokens of %s are missed", issuer))
		}

		addIf := func(applies bool, k *health.Kind) {
			l.AddIf(applies, k.New().About(issuer, "%s: %s", issuer, k.Message))
		}
		addIf(status.oldKeycloak, health.OldKeycloak)
		addIf(status.loginsMissing, health.LoginsUnsaved)
		addIf(status.slowSearch, health.SlowSearch)
		addIf(status.oldSessions, health.OldSessions)
	}

	l.AddIf(s.clock().Sub(s.lastFailureAt) < time.Hour, health.ProviderLogoutsRefused.New())
}
