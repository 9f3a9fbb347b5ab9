package provider

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// KeycloakPath is the Admin URL of clients of Keycloak, which adds the name of an action to it.
const KeycloakPath = "/logout/keycloak"

// actionLifetime is how long Keycloak lets an action live. An action has no other time than its end.
const actionLifetime = 30 * time.Second

func (f *Front) readAction(ctx context.Context, _ http.Header, body []byte) (service.Logout, error) {
	return f.checker.ReadAction(ctx, string(body), action)
}

// action returns what Keycloak asks of a client. A not-before of the realm looks like that of the client, and goes to
// each client that has an Admin URL. So it ends only the tokens of the client.
func action(t *token.Report, p *revocation.Policy, now int64) (l service.Logout, err error) {
	var a struct {
		Action, Resource      string
		Expiration, NotBefore json.RawMessage
		KeycloakSessionIDs    []string
	}
	unreadable := json.Unmarshal([]byte(t.Payload), &a)
	ends, dated := instant(a.Expiration)
	if unreadable != nil || !dated || t.Claims.Lookup("iss").Kind() != revocation.KindMissing ||
		a.Action != "LOGOUT" && a.Action != "PUSH_NOT_BEFORE" {
		return l, refusal.Bad("action", "malformed", "", "LOGOUT or PUSH_NOT_BEFORE, as Keycloak sends them")
	}
	if notBefore, set := instant(a.NotBefore); set {
		place, err := p.Find(revocation.Who{Client: revocation.String(a.Resource), Issuer: issuerValue(p, t.Issuer)})
		if err != nil {
			return l, err
		}
		l = endUntil(service.ScopeDefault, min(notBefore, ends), now, place.Match)
	}
	for _, id := range a.KeycloakSessionIDs {
		one, err := endSession(p, revocation.String(id), ends-actionLifetime.Milliseconds(), now, t.Issuer)
		if err != nil {
			return l, err
		}
		l.Add(one)
	}
	return l, nil
}

// adminEvent is what an administrator of Keycloak has done.
type adminEvent struct {
	ID             string
	Time           int64 // Unix milliseconds
	OperationType  string
	ResourceType   string
	ResourcePath   string // below the realm
	Representation string // JSON: what the administrator has sent
}

// key leaves out what is large.
func (e adminEvent) key() adminEvent {
	e.Representation = ""
	return e
}

// logout returns what an event ends. A disabled user gets no new tokens, so nothing has to be lifted later.
func (e adminEvent) logout(issuer string, p *revocation.Policy, now int64) (l service.Logout, err error) {
	var sent struct {
		Enabled   *bool
		NotBefore json.RawMessage
	}
	_ = json.Unmarshal([]byte(e.Representation), &sent) // most events have none, or another
	path, id := strings.Split(e.ResourcePath, "/"), ""
	if len(path) > 1 {
		id, path[1] = path[1], "ID"
	}
	switch e.OperationType + " " + e.ResourceType + " " + strings.Join(path, "/") {
	case "DELETE USER_SESSION sessions/ID":
		return endSession(p, revocation.String(id), e.Time, now, issuer)
	case "UPDATE USER users/ID":
		if sent.Enabled == nil || *sent.Enabled {
			return l, nil
		}
		fallthrough
	case "DELETE USER users/ID", "ACTION USER users/ID/logout", "ACTION USER users/ID/reset-password":
		matches, err := userMatches(p, issuer, id)
		return endUntil(service.ScopeUser, e.Time, now, matches...), err
	case "ACTION REALM logout-all":
		return endRealm(issuer, e.Time, now)
	case "UPDATE REALM ":
		if notBefore, set := instant(sent.NotBefore); set {
			return endRealm(issuer, min(notBefore, e.Time), now)
		}
	}
	return l, nil
}

func endRealm(issuer string, when, now int64) (service.Logout, error) {
	m, err := revocation.NewMatch(map[string]revocation.Value{"iss": revocation.String(issuer)})
	return endUntil(service.ScopeDefault, when, now, m), err
}
