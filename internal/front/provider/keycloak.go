package provider

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/token"
)

// KeycloakPath is the path to enter as a Keycloak client's Admin URL. Keycloak appends the name of the action.
const KeycloakPath = "/logout/keycloak"

// actionLifetime is how long a Keycloak action is valid. An action carries only its expiry, so its issue time is
// derived from that.
const actionLifetime = 30 * time.Second

func (f *Front) readKeycloakAction(ctx context.Context, _ http.Header, body []byte) (service.ProviderLogout, error) {
	return f.checker.ReadKeycloakAction(ctx, string(body), keycloakActionLogout)
}

// keycloakActionLogout returns the revocations for an admin action that Keycloak pushes to an OAuth client. The action
// lists sessions to log out, or has a "not before" time that invalidates older tokens. That time is applied only to the
// addressed client's tokens. The message does not say whether it is meant for the whole realm, but if it is, Keycloak
// pushes it to every client that has an Admin URL.
func keycloakActionLogout(t *token.Report, p *revocation.Policy, now int64) (l service.ProviderLogout, err error) {
	var a struct {
		Action, Resource      string
		Expiration, NotBefore json.RawMessage
		KeycloakSessionIDs    []string
	}
	unreadable := json.Unmarshal([]byte(t.Payload), &a)
	ends, dated := parseUnixSeconds(a.Expiration)
	if unreadable != nil || !dated || t.Claims.Lookup("iss").Kind() != revocation.KindMissing ||
		a.Action != "LOGOUT" && a.Action != "PUSH_NOT_BEFORE" {
		return l, refusal.Bad("action", "malformed", "", "LOGOUT or PUSH_NOT_BEFORE, as Keycloak sends them")
	}

	if notBefore, set := parseUnixSeconds(a.NotBefore); set {
		place, err := p.Find(revocation.Who{Client: revocation.String(a.Resource), Issuer: issuerValue(p, t.Issuer)})
		if err != nil {
			return l, err
		}
		l = cutoffLogout(service.ScopeDefault, min(notBefore, ends), now, place.Match)
	}

	for _, id := range a.KeycloakSessionIDs {
		one, err := sessionLogout(p, revocation.String(id), nil, ends-actionLifetime.Milliseconds(), now, t.Issuer)
		if err != nil {
			return l, err
		}
		l.Add(one)
	}
	return l, nil
}
