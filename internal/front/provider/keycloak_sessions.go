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

// An event names a user by Keycloak's id, and has milliseconds. A token may have another sub or none, and has whole
// seconds. What both have in common is the session, so this file resolves an event to the user's sessions.

// sessionTypes are the user events with which a client joins or leaves a session. Failed logins are not among them, so
// a stranger cannot push a user's logins out of a lookup.
var sessionTypes = []string{
	"LOGIN", "IMPERSONATE", "CODE_TO_TOKEN", "OAUTH2_DEVICE_CODE_TO_TOKEN", "AUTHREQID_TO_TOKEN", "TOKEN_EXCHANGE",
	"REVOKE_GRANT", "LOGOUT", sessionDeleted,
}

const (
	// saveDelay is how many milliseconds Keycloak may take from dating a token to saving its login.
	saveDelay = 500
	// maxWaits is how many polls an event may wait for the logins of its second, whatever the clocks say.
	maxWaits = 3
)

// The errors that postpone an event.
var (
	// errBegun puts its lookup behind the other events of the round, which may be hundreds of disabled users.
	errBegun = errors.New("only the tokens that the event names are revoked so far")
	// errEarly makes it wait until its second is over, because an exemption cannot be added to a cutoff afterwards.
	errEarly = errors.New("more logins may follow in the second of the event")
)

// resolve returns the targets of an event, with those that follow from the saved logins. It may return both targets and
// an error.
func (r *realm) resolve(ctx context.Context, e *realmEvent) (list []target, err error) {
	named, err := r.targets(ctx, e)
	if !e.begun && slices.ContainsFunc(named, e.needsLogins) {
		for _, t := range named {
			list = append(list, e.certain(t))
		}
		e.begun = true
		r.revokeAhead(list)
		return nil, errBegun
	}

	for _, t := range named {
		more, failed := []target{t}, error(nil)
		switch {
		case t.user != "":
			more, failed = r.resolveUser(ctx, e, t)
		case e.needsLogins(t):
			more, failed = r.resolveGrant(ctx, e, t)
		}
		list, err = append(list, more...), cmp.Or(failed, err)
	}
	return list, err
}

// needsLogins reports whether a target of the event is a user, or a client that has revoked its refresh token.
func (e *realmEvent) needsLogins(t target) bool {
	return t.user != "" || t.client != "" && t.client == e.Details.RevokedClient && e.UserID != ""
}

// certain returns the part of a target that ends whatever the saved logins say.
func (e *realmEvent) certain(t target) target {
	if t.user != "" && e.allowsLogin() {
		t.until = t.until/1000*1000 - 1
	}
	return t
}

// resolveUser ends the sessions of a user that began before the event, and spares those that began after it. The
// cutoff for the user stays, for logins that Keycloak has not saved.
func (r *realm) resolveUser(ctx context.Context, e *realmEvent, user target) ([]target, error) {
	lastLogin := e.Time/1000*1000 + 1000 + saveDelay // later ones have no token from the second of the event
	if e.allowsLogin() && r.now < lastLogin && e.waits < maxWaits && !r.failing {
		if e.waits == 0 { // only the cutoff for the user has to wait
			sessions, _, _ := r.userSessions(ctx, e, user.user, e.Time)
			ended, _ := e.divide(sessions, user.client)
			r.revokeAhead(ended)
		}
		e.waits++
		return nil, errEarly
	}

	sessions, complete, err := r.userSessions(ctx, e, user.user, lastLogin)
	if err == nil && !complete {
		r.unresolved = max(r.unresolved, e.Time)
	}

	ended, spared := e.divide(sessions, user.client)
	if len(spared) == 0 {
		return append([]target{user}, ended...), err
	}

	// A session only seems new if its first login is no longer saved. So earlier seconds get a cutoff that spares none.
	earlier := e.certain(user)
	copy(user.spared[:], spared)
	return append([]target{earlier, user}, ended...), nil
}

// divide returns the sessions that the event ends, at one client or at all, and the ids of those that it spares.
func (e *realmEvent) divide(sessions []*session, client string) (ended []target, spared []string) {
	for _, s := range sessions {
		switch {
		case s.later && e.allowsLogin():
			spared = append(spared, s.id)
		case !s.over:
			ended = append(ended, s.target(e, client))
			ended = append(ended, s.leave(e, client)...)
		}
	}
	return ended, spared
}

// allowsLogin reports whether a user can log in after the event. If the user is disabled or deleted, a later login has
// only raced with the event, and Keycloak rejects its token.
func (e *realmEvent) allowsLogin() bool {
	return e.OperationType == "ACTION" || e.Type == "LOGOUT" || e.Type == "REVOKE_GRANT" ||
		e.ResourceType == "GROUP_MEMBERSHIP" || slices.Contains(grantTypes, e.ResourceType)
}

// resolveGrant adds what ends with the refresh token that a client has revoked.
func (r *realm) resolveGrant(ctx context.Context, e *realmEvent, grant target) ([]target, error) {
	sessions, _, err := r.userSessions(ctx, e, e.UserID, e.Time)
	if at := slices.IndexFunc(sessions, func(s *session) bool { return s.id == grant.session }); at >= 0 {
		return append([]target{grant}, sessions[at].leave(e, grant.client)...), nil
	}
	if err == nil {
		r.unresolved = max(r.unresolved, e.Time)
	}
	return []target{grant}, err
}

// userSessions returns the sessions that a user has begun up to a time, oldest first, as they were just before the
// event. complete is false if there are signs that some are missing.
func (r *realm) userSessions(
	ctx context.Context, e *realmEvent, user string, until int64,
) (sessions []*session, complete bool, err error) {
	types := slices.DeleteFunc(slices.Clone(sessionTypes), r.settings.lacks)
	events, err := r.lookup(ctx, url.Values{"user": {user}, "type": types}.Encode())

	byID := map[string]*session{}
	for _, saved := range slices.Backward(events) {
		if saved.Time > until || saved.key() == e.key() {
			continue
		}
		if saved.SessionID != "" && byID[saved.SessionID] == nil {
			byID[saved.SessionID] = &session{
				id: saved.SessionID, later: saved.Type == "LOGIN" && !saved.precedes(e),
				online: clients{}, offline: clients{}, exchanged: clients{},
			}
			sessions = append(sessions, byID[saved.SessionID])
		}

		switch d := &saved.Details; {
		case !saved.precedes(e):
		case saved.Type == "REVOKE_GRANT" && d.RefreshTokenID == "": // a consent or an access token, of any session
			for _, s := range sessions {
				s.leave(&saved, d.RevokedClient)
			}
		case saved.SessionID != "":
			byID[saved.SessionID].replay(&saved)
		}
	}

	lifetime := cmp.Or(r.issuer.MaxSessionLifetime, revocation.DefaultMaxSessionLifetime).Milliseconds()
	expire := r.settings.EventsExpiration > 0 && r.settings.EventsExpiration*1000 < lifetime
	reachBack := e.created != 0 || !expire && len(sessions) > 0 && !sessions[0].later
	return sessions, reachBack && len(events) < maxLookup && r.settings.saves("LOGIN"), err
}

type clients map[string]bool

// session is what the saved events say about a session id. Keycloak may have both an online and an offline session
// under it.
type session struct {
	id              string
	online, offline clients // those that keep each of the two alive
	exchanged       clients // those that got only an access token, by token exchange, which ends with the session
	later           bool    // it began after the event that is being resolved
	over            bool    // an earlier event has ended all its tokens
}

func (s *session) replay(e *realmEvent) {
	s.over = false
	switch d := &e.Details; {
	case e.Type == "LOGOUT", e.Type == sessionDeleted:
		s.over = len(s.online) > 0 && len(s.offline) == 0
		clear(s.online)
	case e.Type == "REVOKE_GRANT":
		s.leave(e, d.RevokedClient)
	case d.RefreshTokenType == "Offline":
		s.offline[e.ClientID] = true
		delete(s.online, e.ClientID) // no event says whether it stays there, and this assumption ends more tokens
	case e.Type == "TOKEN_EXCHANGE" && d.RefreshTokenType == "":
		s.exchanged[e.ClientID] = true
	case e.Type != "IMPERSONATE":
		s.online[e.ClientID] = true
	}
}

// leave removes a client whose refresh token or consent the event has revoked, and returns the tokens of other clients
// that end too. Keycloak removes a session with its last client, and saves no event for that.
func (s *session) leave(e *realmEvent, client string) (list []target) {
	kind, joined := e.Details.RefreshTokenType, s.online[client] || s.offline[client]
	isConsent := kind == "" && e.Details.TokenID == ""
	online := kind == "Refresh" || kind == "Offline" && s.online[client] // an online session outlives its last consent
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
	case removed: // the id lives on in the other session, or may have clients whose logins are no longer saved
		for _, name := range slices.Sorted(maps.Keys(s.exchanged)) {
			list = append(list, s.target(e, name))
		}
	}
	return list
}

func (s *session) target(e *realmEvent, client string) target {
	return target{until: e.Time, session: s.id, client: client, inferred: true}
}
