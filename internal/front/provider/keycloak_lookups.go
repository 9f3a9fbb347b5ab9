package provider

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Some events do not say which tokens they invalidate. This file finds that out from the login events that Keycloak
// still has, the "saved logins".

// lookupEventTypes are the types of user events that revoke nothing, and are read only to interpret another event.
var lookupEventTypes = []string{"LOGIN", "CODE_TO_TOKEN", "CLIENT_LOGIN", "TOKEN_EXCHANGE"}

// latestEvents returns the realm's latest user events of the given types.
func (e *realmEvent) latestEvents(types ...string) (all []realmEvent, err error) {
	for _, name := range types {
		events, err := e.search(searchRealm, "type="+name)
		if err != nil {
			return nil, err
		}
		all = append(all, events...)
	}
	return all, nil
}

// succeededBefore reports whether e is a successful user event that happened before other, or at the same time.
func (e *realmEvent) succeededBefore(other *realmEvent) bool {
	return e.Error == "" && e.Time <= other.Time
}

// signUpWindow is how long after the creation of a user an event can be a step of the sign-up.
const signUpWindow = time.Hour

// isSignUpStep reports whether e only sets up a new user, who has certainly not logged in yet. Such an event must
// revoke nothing. A backend may set a new user's password and log the user in within one second. As iat has only whole
// seconds, a revocation for the password change would also hit that first token.
func (r *realm) isSignUpStep(e *realmEvent, user string) bool {
	s := &r.settings
	if e.userCreatedAt <= r.incompleteUntil || !s.saves("LOGIN") ||
		s.EventsExpiration > 0 && r.now-e.userCreatedAt >= s.EventsExpiration*1000 {
		return false // a login might be missing from the events
	}
	if e.revokedEarly > 0 {
		return false // an earlier search has failed, or has found a login
	}

	all, err := e.search(searchUser, "user="+url.QueryEscape(user))
	if errors.Is(err, errSearching) {
		// The search may wait behind many others, and only the event's own second depends on it. A user who was created
		// in that second, as most are in an import, has no earlier token.
		if earlier := e.partKnownWithoutLookup(target{until: e.Time, user: user}); earlier.until >= e.userCreatedAt {
			r.revokeEarly([]target{earlier})
		}
		return true // for now, because a revocation cannot be taken back
	}
	return err == nil && len(all) < maxLookupEvents &&
		!slices.ContainsFunc(all, func(earlier realmEvent) bool { return earlier.succeededBefore(e) })
}

// sessionTargets returns a target for each session that began before e and whose LOGIN event satisfies fits.
func (e *realmEvent) sessionTargets(fits func(*eventDetails) bool) ([]target, error) {
	logins, err := e.latestEvents("LOGIN")
	var list []target
	for _, l := range logins {
		if l.succeededBefore(e) && l.SessionID != "" && fits(&l.Details) {
			list = append(list, target{until: e.Time, session: l.SessionID})
		}
	}
	return list, err
}

// offlineSessions returns the offline sessions that began before the event. query filters the user events to search;
// if it is empty, the whole realm is searched. Each target names its client, because clients can share a session id.
func (e *realmEvent) offlineSessions(query string) (list []target, err error) {
	var logins []realmEvent
	switch {
	case query == "":
		logins, err = e.latestEvents("LOGIN", "CODE_TO_TOKEN")
	case strings.HasPrefix(query, "user="):
		logins, err = e.search(searchUser, query)
	default:
		logins, err = e.search(searchRealm, query)
	}

	for _, l := range logins {
		t := target{until: e.Time, session: l.SessionID, client: l.ClientID}
		if l.succeededBefore(e) && l.SessionID != "" && l.Details.RefreshTokenType == "Offline" &&
			!slices.Contains(list, t) {
			list = append(list, t)
		}
	}
	return list, err
}

// serviceAccountTargets returns the tokens of a client's removed service account. The account's user id is taken from
// its saved logins, because the event does not have it.
func (e *realmEvent) serviceAccountTargets(client string) ([]target, error) {
	logins, err := e.search(searchRealm, "type=CLIENT_LOGIN&client="+url.QueryEscape(client))
	for _, l := range logins {
		if l.succeededBefore(e) && l.UserID != "" { // a login after the event belongs to a new service account
			return []target{{until: e.Time, user: l.UserID}}, nil
		}
	}

	// The result was truncated, so the account's login may be among the omitted events. To be safe, revoke all tokens
	// of the client.
	if len(logins) >= maxLookupEvents {
		return []target{{until: e.Time, client: client}}, nil
	}
	return nil, err
}

// reusedCodeTargets returns the tokens that Keycloak invalidates when an authorization code is reused: those of the
// code's session and client. The event's session id comes from the unverified code, so it counts only if tokens were
// issued for that session. Otherwise anybody could fill the store with revocations of made-up sessions.
func (e *realmEvent) reusedCodeTargets() (list []target, err error) {
	exchanges, err := e.latestEvents("CODE_TO_TOKEN")
	for _, x := range exchanges {
		if e.SessionID == "" || x.SessionID != e.SessionID || !x.succeededBefore(e) {
			continue
		}
		t := target{until: e.Time, session: e.SessionID, client: x.ClientID}
		if x.ClientID == e.ClientID {
			return []target{t}, nil
		}
		// If the presenting client has no tokens in this session, the code was issued to another client. Collect all
		// candidates.
		list = append(list, t)
	}
	return list, err
}

// clientName returns the name that tokens use for the client with this internal id. If the name is not known, it
// returns errLookupFailed if a retry may help, and otherwise the error in the parameter unknown.
func (r *realm) clientName(ctx context.Context, e *realmEvent, id string, unknown error) (string, error) {
	if cmp.Or(e.client, r.Clients[id]) == "" {
		r.listClients(ctx)
	}
	switch name := cmp.Or(e.client, r.Clients[id]); {
	case name != "":
		return name, nil
	case r.listClientsErr != nil && !isDenied(r.listClientsErr):
		return "", errLookupFailed
	}
	return "", unknown
}

// listClients learns the names of the clients, at most once in a poll. It needs the optional role view-clients.
func (r *realm) listClients(ctx context.Context) {
	var clients []struct{ ID, ClientID string }
	if !r.clientsListed {
		r.listClientsErr = r.api.call(ctx, "/admin"+r.api.realmPath+"/clients", nil, &clients)
	}
	r.clientsListed = true
	// Do not overwrite a known name. If the client was renamed, the event for that still needs the old name to revoke
	// its tokens.
	for _, c := range clients {
		r.Clients[c.ID] = cmp.Or(r.Clients[c.ID], c.ClientID)
	}
}
