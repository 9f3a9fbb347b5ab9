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
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/revocation"
)

// logoutStats records the outcomes of logouts. Most providers send a logout once and tell nobody if it fails, so the
// node's log, metrics and status must show failures.
type logoutStats struct {
	*meter.CounterVec
	doubts func(revocation.Place) []revocation.Note
	clock  func() time.Time
	log    hclog.Logger
	lines  *rate.Limiter // limits log lines, because anybody can send messages

	mu            sync.Mutex // guards the fields below
	good, bad     uint64     // how many logouts were carried out, and how many were not
	lastBad       string     // when and why the last logout was not carried out
	lastBadAt     time.Time
	unnamedIssuer string // an issuer whose last logout named a session, although its tokens have no session id
	unnamedAdvice string // what the operator can do about unnamedIssuer; empty if there is no such issuer

	counted map[logoutKind]counted // the successful logouts by kind, for [logoutStats.recount]
	realms  map[string]link        // the status of each polled realm and each stream, by issuer
	streams map[string]stream      // keyed by iss, because one entry of the issuers file may cover several senders
}

// logoutKind groups the logouts that name tokens by the same claims.
type logoutKind struct{ issuer, claims string }

// counted has the number of successful logouts of one kind, and the latest of them.
type counted struct {
	n    uint64
	last service.ProviderLogout
}

// link is the state of the connection to the events of a realm, or of a Shared Signals stream.
type link struct {
	broken  string // why events are being missed; empty if all are read
	gap     gap
	unsaved string // the useful event types that the realm does not save

	old        bool // Keycloak is older than 26.5
	unresolved bool // sessions that an event has ended may be missing from the saved logins
}

func newLogoutStats(c *service.Checker, clock func() time.Time, log hclog.Logger) *logoutStats {
	s := &logoutStats{
		doubts: c.NoMatchNotes, clock: clock, log: log, lines: rate.NewLimiter(10, 100),
		counted: map[logoutKind]counted{}, realms: map[string]link{}, streams: map[string]stream{},
	}
	s.CounterVec = meter.NewCounterVec("revokd_provider_logouts_total",
		"Logouts of identity providers. A refusal is permanent. The outcome \"unread\" keeps rising while events of "+
			"Keycloak or of a Shared Signals stream are being missed.", "outcome")
	for _, outcome := range []string{"done", "refused", "failed", "unread"} {
		s.WithLabelValues(outcome)
	}
	return s
}

// refused counts and logs a logout that was not carried out.
func (s *logoutStats) refused(err error) {
	status, why := classify(err)
	outcome := "refused"
	if status == http.StatusServiceUnavailable {
		outcome = "failed"
	}
	s.WithLabelValues(outcome).Inc()

	s.mu.Lock()
	s.lastBadAt = s.clock()
	s.bad, s.lastBad = s.bad+1, fmt.Sprintf(", the last at %s: %s", s.clock().UTC().Format(time.RFC3339), why)
	s.mu.Unlock()

	if s.lines.Allow() {
		s.log.Warn("a logout of an identity provider was not carried out",
			"outcome", outcome, "kind", refusal.Of(err).Kind, "reason", why)
	}
}

// namesSessions records whether the issuer's access tokens carry the session id that its logouts name.
func (s *logoutStats) namesSessions(l service.ProviderLogout, they bool) {
	issuer, advice := l.Issuer.Name, ""
	if !they {
		advice = "have the provider put the session into its access tokens"
		if l.Claims != nil && l.Claims.Lookup("sub").Kind() != revocation.KindMissing {
			advice += `, or set "logout": "user" in the issuers file: then a logout revokes all tokens of the user`
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if advice != "" || s.unnamedIssuer == issuer {
		s.unnamedIssuer, s.unnamedAdvice = issuer, advice
	}
}

// done counts and logs a logout that was carried out.
func (s *logoutStats) done(l service.ProviderLogout, results []service.Result) {
	s.WithLabelValues("done").Inc()

	kind := logoutKind{l.Issuer.Name, strings.Join(l.Requests[0].Match.Names(), " ")}
	last := service.ProviderLogout{Issuer: l.Issuer, Claims: l.Claims, Requests: l.Requests}
	// If the message has several events, keep only the first that revokes something as the sample.
	if n := slices.IndexFunc(l.EventEndIndexes, func(end int) bool { return end > 0 }); n >= 0 {
		last.Requests = slices.Clone(l.Requests[:l.EventEndIndexes[n]])
	}

	s.mu.Lock()
	s.good++
	s.counted[kind] = counted{s.counted[kind].n + 1, last}
	s.mu.Unlock()
	s.logNew(l, results)
}

// logNew logs a logout, unless it is a repetition.
func (s *logoutStats) logNew(l service.ProviderLogout, results []service.Result) {
	if slices.ContainsFunc(results, service.IsNewRevocation) && s.lines.Allow() {
		user := slices.ContainsFunc(l.Requests, func(o service.WriteRequest) bool {
			return o.Scope == service.ScopeUser
		})
		s.log.Info("an identity provider has logged somebody out", "issuer", l.Issuer.Name, "user", user)
	}
}

// recount reclassifies successful logouts as refused if they turn out to match no token. A node cannot know that at
// the time of the logout if it has not yet seen a token of the issuer.
func (s *logoutStats) recount() {
	s.mu.Lock()
	all := maps.Clone(s.counted)
	s.mu.Unlock()

	for kind, c := range all {
		if slices.ContainsFunc(c.last.Requests, func(o service.WriteRequest) bool {
			return !slices.ContainsFunc(s.doubts(revocation.Place{Match: o.Match, Also: o.Also}), saysMiss)
		}) {
			continue
		}

		s.mu.Lock()
		n := s.counted[kind].n
		delete(s.counted, kind)
		s.good -= n
		s.mu.Unlock()
		for range n {
			s.refused(missError(c.last.Requests))
		}
		if onlySessions(c.last.Requests) {
			s.namesSessions(c.last, false)
		}
	}
}

// read records the result of polling a realm's events.
func (s *logoutStats) read(issuer string, err error, now link) {
	if err != nil {
		now.broken = err.Error()
	}
	if err != nil || now.gap != (gap{}) { // count every poll during a gap, so that the alert keeps firing
		s.WithLabelValues("unread").Inc()
	}

	s.mu.Lock()
	before, known := s.realms[issuer]
	s.realms[issuer] = now
	s.mu.Unlock()

	if err == nil && (!known || before.broken != "") {
		s.log.Info("the events of an identity provider are read", "issuer", issuer)
	}
}

func (s *logoutStats) forget(issuer string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.realms, issuer)
}

// Summary counts the logouts since the start. It is empty if there were none.
func (s *logoutStats) Summary() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.good+s.bad == 0 {
		return ""
	}
	return fmt.Sprintf("logouts of identity providers since the start: %d carried out, %d not%s",
		s.good, s.bad, s.lastBad)
}

// Conditions is a [health.Source].
func (s *logoutStats) Conditions(l *health.List) {
	s.recount()
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, issuer := range slices.Sorted(maps.Keys(s.realms)) {
		link := s.realms[issuer]
		switch {
		case link.broken != "":
			l.Add(health.EventsMissed.New().About(issuer,
				"events of %s are missed, so tokens that it rejects may be accepted: %s", issuer, link.broken))
		case link.gap != (gap{}):
			l.Add(health.EventsMissed.New().About(issuer+" (gap)", "events of %s may be lost %s. Tokens from before "+
				"then may be accepted until they expire, or until you set Not before of the realm", issuer, link.gap))
		case link.unsaved != "":
			l.Add(health.EventsUnsaved.New().For(link.unsaved).
				About(issuer, "some ways to revoke tokens of %s are missed", issuer))
		}
		l.AddIf(link.old, health.OldKeycloak.New().About(issuer, "%s: %s", issuer, health.OldKeycloak.Message))
		l.AddIf(link.unresolved,
			health.LoginsUnsaved.New().About(issuer, "%s: %s", issuer, health.LoginsUnsaved.Message))
	}

	l.AddIf(s.clock().Sub(s.lastBadAt) < time.Hour, health.ProviderLogoutsRefused.New())
	l.AddIf(s.unnamedAdvice != "", health.UnnamedSessions.New().For(s.unnamedAdvice).About(s.unnamedIssuer,
		"the logouts of %s name a session, and no token that this node has seen of it does", s.unnamedIssuer))
}
