package provider

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/revokd/revokd/revocation"
)

// An event names a user by Keycloak's id, and its time has milliseconds. But a token may have a different sub or none,
// and its iat has whole seconds. Only session ids match exactly, so this file resolves an event to the user's sessions.

// sessionTypes are the user events with which a client joins or leaves a session. Failed logins are not among them, so
// a stranger cannot push a user's logins out of a lookup.
var sessionTypes = []string{
	"LOGIN", "IMPERSONATE", "CODE_TO_TOKEN", "OAUTH2_DEVICE_CODE_TO_TOKEN", "AUTHREQID_TO_TOKEN", "TOKEN_EXCHANGE",
	"REVOKE_GRANT", "LOGOUT", sessionDeleted,
}

const (
	// loginSaveDelayMillis is how many milliseconds may pass between a token's issue time and that of its login event.
	loginSaveDelayMillis = 500
	// maxPostponements limits how often an event is postponed with errTooEarly, in case Keycloak's clock is ahead.
	maxPostponements = 3
)

// The errors that postpone an event.
var (
	// errPartlyApplied moves an event that needs a lookup to the end of the round, so that the lookup does not delay
	// the other events' revocations.
	errPartlyApplied = errors.New("only the tokens that the event names are revoked so far")
	// errTooEarly postpones an event until the second in which it happened is over. A login later in that second must
	// be exempt from the cutoff, and an exemption cannot be added afterwards.
	errTooEarly = errors.New("more logins may follow in the second of the event")
)

// resolve returns the targets of an event, with those that follow from the saved logins. It may return both targets and
// an error.
func (r *realm) resolve(ctx context.Context, e *realmEvent) (list []target, err error) {
	named, err := r.targets(ctx, e)

	// Lookups are slow. On the first pass, only revoke what is certain without them.
	if !e.partlyApplied && slices.ContainsFunc(named, e.needsLogins) {
		for _, t := range named {
			list = append(list, e.certainPart(t))
		}
		e.partlyApplied = true
		r.revokeEarly(list)
		return nil, errPartlyApplied
	}

	for _, t := range named {
		more := []target{t}
		var failed error
		switch {
		case t.user != "":
			more, failed = r.resolveUser(ctx, e, t)
		case e.needsLogins(t):
			more, failed = r.resolveGrant(ctx, e, t)
		}
		list = append(list, more...)
		err = cmp.Or(failed, err)
	}
	return list, err
}

// needsLogins reports whether resolving t needs the user's saved logins. It does if t is a user, or a client whose
// grant the event has revoked.
func (e *realmEvent) needsLogins(t target) bool {
	return t.user != "" || t.client != "" && t.client == e.Details.RevokedClient && e.UserID != ""
}

// certainPart returns the part of t that can be revoked without reading the saved logins. If the user can log in again,
// that excludes the event's own second, in which a new token may have been issued.
func (e *realmEvent) certainPart(t target) target {
	if t.user != "" && e.allowsLogin() {
		t.until = t.until/1000*1000 - 1
	}
	return t
}

// resolveUser returns targets for the user's sessions that began before the event, and a cutoff for the user that
// exempts later sessions. The cutoff covers the logins that Keycloak has not saved.
func (r *realm) resolveUser(ctx context.Context, e *realmEvent, user target) ([]target, error) {
	// A login that is saved after lastLogin cannot have a token that was issued in the event's second.
	lastLogin := e.Time/1000*1000 + 1000 + loginSaveDelayMillis
	if e.allowsLogin() && r.now < lastLogin && e.postponements < maxPostponements && !r.failing {
		if e.postponements == 0 { // the earlier sessions can be revoked at once
			sessions, _, _ := r.userSessions(ctx, e, user.user, e.Time)
			ended, _ := e.splitSessions(sessions, user.client)
			r.revokeEarly(ended)
		}
		e.postponements++
		return nil, errTooEarly
	}

	sessions, complete, err := r.userSessions(ctx, e, user.user, lastLogin)
	if err == nil && !complete {
		r.lastUnresolvedAt = max(r.lastUnresolvedAt, e.Time)
	}

	ended, spared := e.splitSessions(sessions, user.client)
	if len(spared) == 0 {
		return append([]target{user}, ended...), err
	}

	// An old session looks new if Keycloak no longer has its first login. In case such a session is exempted, add a
	// cutoff without exemptions for the seconds before the event.
	earlier := e.certainPart(user)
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

// resolveGrant returns grant, the target of a client's revoked refresh token, and the tokens of other clients that
// Keycloak invalidates with it.
func (r *realm) resolveGrant(ctx context.Context, e *realmEvent, grant target) ([]target, error) {
	sessions, _, err := r.userSessions(ctx, e, e.UserID, e.Time)
	if at := slices.IndexFunc(sessions, func(s *session) bool { return s.id == grant.session }); at >= 0 {
		return append([]target{grant}, sessions[at].removeClient(e, grant.client)...), nil
	}
	if err == nil {
		r.lastUnresolvedAt = max(r.lastUnresolvedAt, e.Time)
	}
	return []target{grant}, err
}

// userSessions returns the sessions that a user has begun up to a time, oldest first, as they were just before the
// event. complete is false if there are signs that some are missing.
func (r *realm) userSessions(
	ctx context.Context, e *realmEvent, user string, until int64,
) (sessions []*session, complete bool, err error) {
	types := slices.DeleteFunc(slices.Clone(sessionTypes), r.settings.isUnsupported)
	events, err := r.lookup(ctx, url.Values{"user": {user}, "type": types}.Encode())

	// Replay the user's events, oldest first, to rebuild the state of each session.
	byID := map[string]*session{}
	for _, saved := range slices.Backward(events) {
		if saved.Time > until || saved.key() == e.key() {
			continue
		}
		if saved.SessionID != "" && byID[saved.SessionID] == nil {
			byID[saved.SessionID] = &session{
				id: saved.SessionID, beganAfterEvent: saved.Type == "LOGIN" && !saved.succeededBefore(e),
				online: clientSet{}, offline: clientSet{}, exchanged: clientSet{},
			}
			sessions = append(sessions, byID[saved.SessionID])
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

	// The saved logins reach back far enough if the user is new, or if Keycloak keeps them for a session's whole
	// lifetime and has one from before the event.
	lifetime := cmp.Or(r.issuer.MaxSessionLifetime, revocation.DefaultMaxSessionLifetime).Milliseconds()
	expire := r.settings.EventsExpiration > 0 && r.settings.EventsExpiration*1000 < lifetime
	reachBack := e.userCreatedAt != 0 || !expire && len(sessions) > 0 && !sessions[0].beganAfterEvent
	return sessions, reachBack && len(events) < maxLookupEvents && r.settings.saves("LOGIN"), err
}

type clientSet map[string]bool

// session is what the saved events say about a session id. Keycloak may have both an online and an offline session
// under it.
type session struct {
	id              string
	online, offline clientSet // the clients that keep the online and the offline session alive
	exchanged       clientSet // the clients that got only an access token, by token exchange; it ends with the session
	beganAfterEvent bool      // the session began after the event that is being resolved
	ended           bool      // an earlier event has invalidated all tokens of the session
}

// replay updates the session with one of its saved events.
func (s *session) replay(e *realmEvent) {
	s.ended = false
	switch d := &e.Details; {
	case e.Type == "LOGOUT", e.Type == sessionDeleted:
		s.ended = len(s.online) > 0 && len(s.offline) == 0
		clear(s.online)
	case e.Type == "REVOKE_GRANT":
		s.removeClient(e, d.RevokedClient)
	case d.RefreshTokenType == "Offline":
		s.offline[e.ClientID] = true
		// No event says whether the client also stays in the online session. Assume not, which revokes more tokens.
		delete(s.online, e.ClientID)
	case e.Type == "TOKEN_EXCHANGE" && d.RefreshTokenType == "":
		s.exchanged[e.ClientID] = true
	case e.Type != "IMPERSONATE":
		s.online[e.ClientID] = true
	}
}

// removeClient removes a client whose refresh token or consent the event has revoked, and returns the tokens of other
// clients that end too. Keycloak removes a session with its last client, and saves no event for that.
func (s *session) removeClient(e *realmEvent, client string) (list []target) {
	kind := e.Details.RefreshTokenType
	joined := s.online[client] || s.offline[client]
	isConsent := kind == "" && e.Details.TokenID == ""

	// Decide which of the two sessions the event can remove. Revoking a consent never removes the online session.
	online := kind == "Refresh" || kind == "Offline" && s.online[client]
	offline := kind == "Offline" || isConsent && s.offline[client]

	for name := range strings.SplitSeq(client+","+e.Details.ExchangedClients, ",") {
		delete(s.online, name)
	}
	if offline {
		delete(s.offline, client)
	}

	switch removed := online && len(s.online) == 0 || offline && len(s.offline) == 0; {
	case removed && joined && len(s.online)+len(s.offline) == 0:
		return []target{s.target(e, "")}
	case removed:
		// Revoke only the exchanged tokens. The session id may still be in use: by the other one of the two sessions,
		// or by clients whose logins are no longer saved.
		for _, name := range slices.Sorted(maps.Keys(s.exchanged)) {
			list = append(list, s.target(e, name))
		}
	}
	return list
}

func (s *session) target(e *realmEvent, client string) target {
	return target{until: e.Time, session: s.id, client: client, inferred: true}
}
