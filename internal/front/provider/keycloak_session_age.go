package provider

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/revocation"
)

// Keycloak before 26.5 saves no event when a session times out, so each login of the past year may look like an open
// session. This file finds the sessions that are too old to have a valid token.

// sessionLimits are the settings of a realm that limit the age of its online sessions, in seconds. A client can only
// shorten them.
type sessionLimits struct {
	SSOSessionMaxLifespan, SSOSessionMaxLifespanRememberMe int64
}

// realmSessions is what a realm knows about how long its sessions last.
type realmSessions struct {
	limits    sessionLimits // zero if the service account may not read them
	readAt    int64
	changedAt int64 // the time of the last admin event that may have changed the limits

	// The records that events have spent on sessions older than max_session_lifetime: in all, and for each event.
	oldRecords   int
	oldRecordsOf map[*realmEvent]int
}

// recordsPerSession is how many records the cutoff for a session takes.
const recordsPerSession = 2

// spend counts the records for an event's old sessions, unless all of them together would exceed room.
func (a *realmSessions) spend(e *realmEvent, records, room int) bool {
	total := a.oldRecords - a.oldRecordsOf[e] + records
	if total > room {
		return false
	}
	a.oldRecords, a.oldRecordsOf[e] = total, records
	return true
}

// forget stops counting the records of events up to this time, which have been evicted.
func (a *realmSessions) forget(until int64) {
	for e, records := range a.oldRecordsOf {
		if e.Time <= until {
			a.oldRecords -= records
			delete(a.oldRecordsOf, e)
		}
	}
}

// sessionAge is what the events of one session say about how long it can have lasted.
type sessionAge struct {
	lastSeen                        int64 // the time of its last event
	hadOnlineToken, hadOfflineToken bool  // the kinds of refresh tokens that its events name
	openLogins                      int   // the logins for which no event says what kind of token they got
}

func (s *sessionAge) note(e *realmEvent) {
	kind := e.Details.RefreshTokenType
	s.lastSeen = e.Time
	s.hadOnlineToken = s.hadOnlineToken || kind == "Refresh"
	s.hadOfflineToken = s.hadOfflineToken || kind == "Offline"
	if e.Type == "LOGIN" && kind == "" {
		s.openLogins++
	} else if strings.HasSuffix(e.Type, "_TO_TOKEN") {
		s.openLogins = max(s.openLogins-1, 0)
	}
}

// isOnlineOnly reports whether the events show that the session has no offline part.
func (s *sessionAge) isOnlineOnly() bool {
	return s.hadOnlineToken && !s.hadOfflineToken && s.openLogins == 0
}

// withoutDeadSessions removes the sessions that need no revocation for e. An offline session is always kept, because
// refreshing it leaves no event and extends it without limit.
func (r *realm) withoutDeadSessions(ctx context.Context, e *realmEvent, sessions []*session) []*session {
	// outlived returns a test for the sessions that have no valid token if they lasted at most this many milliseconds.
	outlived := func(millis int64) func(*session) bool {
		return func(s *session) bool { return !s.ended && s.isOnlineOnly() && s.lastSeen+millis < r.oldest }
	}
	if !slices.ContainsFunc(sessions, outlived(0)) {
		return sessions
	}

	// After a change of the limits, tokens from the time of the former ones may still be valid. And an unsaved
	// exchange may have given a session an offline part.
	longest := r.longestSession(ctx)
	if longest > 0 && max(r.ages.changedAt, r.ExchangesUnsavedAt) < r.oldest {
		return slices.DeleteFunc(sessions, outlived(longest))
	}

	// The issuer's setting is mostly a default, and the realm's sessions may last longer. So older ones are revoked
	// too, as long as they leave as much room as they take. A full node would refuse the logouts of everybody.
	recent := slices.DeleteFunc(slices.Clone(sessions), outlived(max(longest, r.maxSessionLifetime())))
	if old := len(sessions) - len(recent); old == 0 || r.ages.spend(e, old*recordsPerSession, r.room()) {
		return sessions
	}
	r.lastUnresolvedAt = max(r.lastUnresolvedAt, e.Time)
	return recent
}

// longestSession returns how many milliseconds an online session can last, or 0 if that is unknown. Without the
// optional role view-realm, Keycloak leaves the limits out of its answer.
func (r *realm) longestSession(ctx context.Context) int64 {
	a := &r.ages
	if eventDelayPassed(a.readAt, r.now) {
		ctx, cancel := context.WithTimeout(ctx, pollInterval) // other events wait meanwhile
		defer cancel()
		a.limits, a.readAt = sessionLimits{}, r.now
		_ = r.api.call(ctx, "/admin"+r.api.realmPath, nil, &a.limits)
	}
	if a.limits.SSOSessionMaxLifespan <= 0 {
		return 0
	}
	return max(a.limits.SSOSessionMaxLifespan, a.limits.SSOSessionMaxLifespanRememberMe) * 1000
}

// maxSessionLifetime returns the issuer's max_session_lifetime in milliseconds.
func (r *realm) maxSessionLifetime() int64 {
	return cmp.Or(r.issuer.MaxSessionLifetime, revocation.DefaultMaxSessionLifetime).Milliseconds()
}
