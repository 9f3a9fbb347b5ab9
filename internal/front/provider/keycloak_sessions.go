package provider

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"
)

// Revoking by user id and time alone is imprecise. A token's sub may differ from Keycloak's user id, or be missing. And
// its iat has whole seconds, so it cannot be ordered against an event in the same second. Session ids have neither
// problem, so this file finds the sessions that an event ends. It uses the "saved logins": the login events that
// Keycloak still has.

// sessionEventTypes are the types of user events with which a client joins or leaves a session. Failed logins are left
// out: a lookup returns only maxLookupEvents events, and anybody could fill those by guessing passwords.
var sessionEventTypes = []string{
	"LOGIN", "IMPERSONATE", "CODE_TO_TOKEN", "OAUTH2_DEVICE_CODE_TO_TOKEN", "AUTHREQID_TO_TOKEN", "TOKEN_EXCHANGE",
	"REVOKE_GRANT", "LOGOUT", sessionDeletedEvent,
}

const (
	// loginSaveDelayMillis is how many milliseconds may pass between a token's issue time and that of its login event.
	loginSaveDelayMillis = 500
	// maxPostponements limits how often an event is postponed with errTooEarly, in case Keycloak's clock is ahead.
	maxPostponements = 3
)

// errTooEarly postpones an event until the second in which it happened is over. A login later in that second must be
// exempt from the cutoff, and an exemption cannot be added afterwards.
var errTooEarly = errors.New("more logins may follow in the second of the event")

// errNotWritten postpones the retry of a failed search until the tokens that it names directly could be revoked.
var errNotWritten = errors.New("the first revocations of the event have failed")

// resolveTargets returns all tokens that an event invalidates: those from [realm.targets], and the affected sessions
// that it finds in Keycloak's login events. If only some are known, it returns those and an error. If a search must run
// first, it revokes what is certain without it, and returns errSearching.
func (r *realm) resolveTargets(ctx context.Context, e *realmEvent) (list []target, err error) {
	e.wantedQuery = ""
	named, err := r.targets(ctx, e)

	for _, t := range named {
		more := []target{t}
		var failed error
		switch {
		case t.user != "":
			more, failed = r.resolveUser(ctx, e, t)
		case t.client != "" && t.client == e.Details.RevokedClient && e.UserID != "":
			more, failed = r.resolveGrant(e, t)
		}
		list = append(list, more...)
		err = cmp.Or(failed, err)
	}
	if e.wantedQuery == "" {
		return list, err
	}

	if len(named) > e.revokedEarly {
		for i, t := range named {
			named[i] = e.partKnownWithoutLookup(t)
		}
		if r.revokeEarly(named) {
			e.revokedEarly = len(named)
		} else if e.slowSince != 0 || e.failedAtOnce {
			return nil, errNotWritten
		}
	}
	return nil, errSearching
}

// partKnownWithoutLookup returns the part of t that can be revoked without reading the saved logins. If the user can
// log in again, that excludes the event's own second, in which a new token may have been issued.
func (e *realmEvent) partKnownWithoutLookup(t target) target {
	if t.user != "" && e.allowsLogin() {
		t.until = t.until/1000*1000 - 1
	}
	return t
}

// resolveUser expands the target for a user. It returns one target for each session that began before the event, and
// one for the user as a whole, which catches sessions whose login Keycloak has not saved. If the user may log in again,
// sessions that began just after the event are exempt from the latter.
func (r *realm) resolveUser(ctx context.Context, e *realmEvent, user target) ([]target, error) {
	// A login that is saved after lastLogin cannot have a token that was issued in the event's second.
	lastLogin := e.Time/1000*1000 + 1000 + loginSaveDelayMillis
	inTime := cmp.Or(e.searchedAt, r.now) >= lastLogin
	if e.allowsLogin() && !inTime && e.postponements < maxPostponements && !r.lastPollFailed && !e.timedOut {
		if e.postponements == 0 { // the earlier sessions can be revoked at once
			sessions, _, err := r.userSessions(e, user.user, e.Time)
			if errors.Is(err, errSearching) {
				return nil, err
			}
			ended, _ := e.splitSessions(r.withoutDeadSessions(ctx, e, sessions), user.client)
			r.revokeEarly(ended)
		}
		e.postponements++
		return nil, errTooEarly
	}

	sessions, complete, err := r.userSessions(e, user.user, lastLogin)
	if err == nil && !complete {
		r.lastUnresolvedAt = max(r.lastUnresolvedAt, e.Time)
	}

	ended, spared := e.splitSessions(r.withoutDeadSessions(ctx, e, sessions), user.client)
	if len(spared) == 0 {
		return append([]target{user}, ended...), err
	}

	// An old session looks new if Keycloak has deleted its first login event, and is then exempted by mistake. So also
	// revoke, without exemptions, all of the user's tokens from before the event's second.
	earlier := e.partKnownWithoutLookup(user)
	copy(user.exemptSessions[:], spared)
	return append([]target{earlier, user}, ended...), nil
}

// splitSessions splits sessions into targets for those that the event ends, and the ids of those that stay valid. If
// client is not empty, the event concerns only that client.
func (e *realmEvent) splitSessions(sessions []*session, client string) (ended []target, spared []string) {
	for _, s := range sessions {
		switch {
		case s.beganAfterEvent && e.allowsLogin():
			spared = append(spared, s.id)
		case !s.ended:
			ended = append(ended, s.target(e, client))
			ended = append(ended, s.removeClient(e, client)...)
		}
	}
	return ended, spared
}

// allowsLogin reports whether a user can log in after the event. If the user is disabled or deleted, a later login has
// only raced with the event, and Keycloak rejects its token.
func (e *realmEvent) allowsLogin() bool {
	return e.OperationType == "ACTION" || e.Type == "LOGOUT" || e.Type == "REVOKE_GRANT" ||
		e.ResourceType == "GROUP_MEMBERSHIP" || slices.Contains(offlineAccessResourceTypes, e.ResourceType)
}

// resolveGrant expands grant, the target for a client whose refresh token was revoked. If that was the last client in
// its session, Keycloak removes the session, so the result also has the session's other tokens.
func (r *realm) resolveGrant(e *realmEvent, grant target) ([]target, error) {
	sessions, _, err := r.userSessions(e, e.UserID, e.Time)
	if at := slices.IndexFunc(sessions, func(s *session) bool { return s.id == grant.session }); at >= 0 {
		return append([]target{grant}, sessions[at].removeClient(e, grant.client)...), nil
	}
	if err == nil {
		r.lastUnresolvedAt = max(r.lastUnresolvedAt, e.Time)
	}
	return []target{grant}, err
}

// userSessions rebuilds a user's sessions from Keycloak's events, oldest first. It includes those begun by the time
// until, each in the state that it had just before e. complete is false if Keycloak may not have saved them all.
func (r *realm) userSessions(e *realmEvent, user string, until int64) (sessions []*session, complete bool, err error) {
	types := slices.DeleteFunc(slices.Clone(sessionEventTypes), r.settings.isUnsupported)
	events, err := e.search(searchSessions, url.Values{"user": {user}, "type": types}.Encode())
	sparing, truncated := r.issuer.Keycloak.SpareUnsavedLogins, len(events) >= maxLookupEvents
	if sparing && truncated { // only the saved events reach the exchanged tokens then
		r.lastUnresolvedAt = max(r.lastUnresolvedAt, e.Time)
	}

	// Replay the user's events, oldest first, to rebuild the state of each session.
	byID := map[string]*session{}
	for _, saved := range slices.Backward(events) {
		// A later exchange may have raced with e, so that its token is older. But a client that is logged in itself
		// also has older tokens that stay valid.
		later := sparing && saved.Type == "TOKEN_EXCHANGE" && saved.Time > e.Time
		if s := byID[saved.SessionID]; s != nil && later && !s.online[saved.ClientID] && !s.offline[saved.ClientID] {
			s.exchangeClients[saved.ClientID] = true
		}
		if saved.Time > until || saved.key() == e.key() {
			continue
		}
		if saved.SessionID != "" && byID[saved.SessionID] == nil {
			byID[saved.SessionID] = &session{
				id: saved.SessionID, beganAfterEvent: saved.Type == "LOGIN" && !saved.succeededBefore(e),
				online: clientSet{}, offline: clientSet{}, exchangeClients: clientSet{},
				spareUnsaved: sparing && r.ExchangesUnsavedAt <= r.oldest &&
					r.typesChangedAt <= max(r.oldest, saved.Time),
			}
			sessions = append(sessions, byID[saved.SessionID])
		}
		if s := byID[saved.SessionID]; s != nil {
			s.note(&saved)
		}

		switch d := &saved.Details; {
		case !saved.succeededBefore(e):
		case saved.Type == "REVOKE_GRANT" && d.RefreshTokenID == "":
			// A consent or an access token was revoked, which may concern any of the sessions.
			for _, s := range sessions {
				s.removeClient(&saved, d.RevokedClient)
			}
		case saved.SessionID != "":
			byID[saved.SessionID].replay(&saved)
		}
	}

	// Assume that no session is missing in two cases. Either the user was created recently. Or Keycloak keeps events
	// for at least the maximum session lifetime, and a session from before e was found.
	expire := r.settings.EventsExpiration > 0 && r.settings.EventsExpiration*1000 < r.maxSessionLifetime()
	reachBack := e.userCreatedAt != 0 || !expire && len(sessions) > 0 && !sessions[0].beganAfterEvent
	return sessions, reachBack && !truncated && r.settings.saves("LOGIN"), err
}

type clientSet map[string]bool

// session is the state of a Keycloak session id, rebuilt from its events. One id can stand for both an ordinary
// ("online") session and an offline session, which outlives a logout.
type session struct {
	id              string
	online, offline clientSet // the clients that keep the online and the offline session alive
	// exchangeClients has the clients that got only an access token, by token exchange. They do not keep the session
	// alive, and their tokens become invalid when it ends.
	exchangeClients clientSet
	spareUnsaved    bool // spare_unsaved_logins is set, and the realm has saved the session's token exchanges
	beganAfterEvent bool // the session began after the event that is being resolved
	ended           bool // an earlier event has invalidated all tokens of the session
	sessionAge
}

// replay updates the session with one of its saved events.
func (s *session) replay(e *realmEvent) {
	s.ended = false
	switch d := &e.Details; {
	case e.Type == "LOGOUT", e.Type == sessionDeletedEvent:
		s.ended = len(s.online) > 0 && len(s.offline) == 0
		clear(s.online)
	case e.Type == "REVOKE_GRANT":
		s.removeClient(e, d.RevokedClient)
	case d.RefreshTokenType == "Offline":
		s.offline[e.ClientID] = true
		// No event says whether the client also stays in the online session. Assume not, which revokes more tokens.
		delete(s.online, e.ClientID)
	case e.Type == "TOKEN_EXCHANGE" && d.RefreshTokenType == "":
		s.exchangeClients[e.ClientID] = true
	case e.Type != "IMPERSONATE":
		s.online[e.ClientID] = true
	}
}

// removeClient removes from the session a client whose refresh token or consent e has revoked. If that was the last
// client, Keycloak silently removes the session too. removeClient then returns the further tokens that this
// invalidates.
func (s *session) removeClient(e *realmEvent, client string) (list []target) {
	kind := e.Details.RefreshTokenType
	joined := s.online[client] || s.offline[client]
	isConsent := kind == "" && e.Details.TokenID == ""

	// Decide whether the event can remove the online session, the offline session, or both. Revoking a consent never
	// removes the online session.
	online := kind == "Refresh" || kind == "Offline" && s.online[client]
	offline := kind == "Offline" || isConsent && s.offline[client]

	for name := range strings.SplitSeq(client+","+e.Details.ExchangedClients, ",") {
		delete(s.online, name)
	}
	if offline {
		delete(s.offline, client)
	}

	switch removed := online && len(s.online) == 0 || offline && len(s.offline) == 0; {
	case removed && !s.spareUnsaved && joined && len(s.online)+len(s.offline) == 0:
		// Only the whole session reaches an exchange that has raced with e, which Keycloak may save any time later.
		return []target{s.target(e, "")}
	case removed:
		// The session id may still be in use, by its other session or by clients whose logins are not saved.
		for _, name := range slices.Sorted(maps.Keys(s.exchangeClients)) {
			list = append(list, s.target(e, name))
		}
	}
	return list
}

func (s *session) target(e *realmEvent, client string) target {
	return target{until: e.Time, session: s.id, client: client, inferred: true}
}
