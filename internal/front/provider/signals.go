package provider

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/token"
)

// SignalsPath is where transmitters of Shared Signals push their events (RFC 8935).
const SignalsPath = "/ssf/push"

const (
	securityEventTokenType = "secevent+jwt"
	eventPrefix            = "https://schemas.openid.net/secevent/"
)

// revokingEventTypes are the event types that revoke the tokens of their subject. Only tokens issued up to the event
// are revoked: a disabled account gets no new ones, and nothing has to be undone when it is enabled again.
var revokingEventTypes = []string{
	"caep/event-type/session-revoked", "caep/event-type/credential-change",
	"risc/event-type/account-disabled", "risc/event-type/account-purged", "risc/event-type/sessions-revoked",
	"risc/event-type/credential-compromise", "risc/event-type/account-credential-change-required",
}

// allSessions is the session id that Keycloak sends when it logs a user out everywhere.
const allSessions = "ALL"

type securityEvent struct {
	Subject    *subject        `json:"subject"` // sent by older transmitters; others use the token's sub_id
	Timestamp  json.RawMessage `json:"event_timestamp"`
	ChangeType string          `json:"change_type"`
}

func (f *Front) readSignals(ctx context.Context, _ http.Header, body []byte) (service.ProviderLogout, error) {
	read := func(t *token.Report, p *revocation.Policy, now int64) (service.ProviderLogout, error) {
		f.recordStreamState(t, now)
		return signalsLogout(t, p, now)
	}
	return f.checker.ReadLogout(ctx, string(body), read)
}

// signalsLogout returns the revocations that the events in a Security Event Token ask for. Most events ask for none.
func signalsLogout(t *token.Report, p *revocation.Policy, now int64) (l service.ProviderLogout, err error) {
	var claims, events jsonObject
	switch {
	case t.Type != securityEventTokenType:
		return l, token.ErrType
	case json.Unmarshal([]byte(t.Payload), &claims) != nil, json.Unmarshal(claims["events"], &events) != nil,
		len(events) == 0:
		return l, refusal.Bad("events", "malformed", "", "an object with an event")
	}
	issued, err := issuedAt(claims, now)
	if err != nil {
		return l, err
	}

	for name, b := range events {
		var e securityEvent
		if json.Unmarshal(b, &e) != nil || string(b) == "null" {
			return l, refusal.Bad("events", "malformed", "", "objects")
		}
		name, known := strings.CutPrefix(name, eventPrefix)
		// Skip the events that revoke nothing. A credential-change that only adds a credential is one of them.
		if !known || !slices.Contains(revokingEventTypes, name) || e.ChangeType == "create" {
			continue
		}
		if e.Subject == nil && (json.Unmarshal(claims["sub_id"], &e.Subject) != nil || e.Subject == nil) {
			return l, refusal.Bad("sub_id", "missing", "", "an object")
		}

		when := issued
		for _, stated := range []json.RawMessage{claims["toe"], e.Timestamp} {
			if ms, ok := parseEventTime(stated); ok {
				when = min(ms, issued) // an event cannot happen after its report
			}
		}

		one, err := subjectLogout(t, *e.Subject, strings.HasSuffix(name, "/session-revoked"), p, when, now)
		if err != nil {
			return l, err
		}
		l.Add(one)
	}
	return l, nil
}

// subjectLogout revokes the token, session or user that s names. session is true for a session-revoked event.
func subjectLogout(
	t *token.Report, s subject, session bool, p *revocation.Policy, when, now int64,
) (service.ProviderLogout, error) {
	if session && s.Format == "opaque" {
		s = subject{Format: "complex", Session: &subject{ID: s.ID}}
	}
	if s.Session != nil && (s.Session.ID == allSessions || s.Session.ID == "") {
		s.Session = nil
	}

	switch {
	case s.Format == "jwt_id" && !slices.Contains(permittedIssuers(t, p), s.Iss):
		return service.ProviderLogout{}, errUnusableSubject
	case s.Format == "jwt_id":
		m, err := matchOf(p, s.Iss, "jti", s.JTI)
		lifetime := p.Settings(s.Iss).Retained().MaxTokenLifetime
		r := revocation.Request{Match: m, ExpiresAt: when + lifetime.Milliseconds()}
		return service.ProviderLogout{Requests: []service.WriteRequest{writeRequest(service.ScopeToken, r)}}, err
	case s.Session != nil && session && (s.User == nil || !t.Entry.LogoutUser):
		user, _ := subjectMatches(t, *cmp.Or(s.User, &subject{}), p) // the session ends even without a usable user
		return sessionLogout(p, revocation.String(s.Session.ID), user, when, now, permittedIssuers(t, p)...)
	case s.User != nil:
		s = *s.User
	}
	matches, err := subjectMatches(t, s, p)
	return cutoffLogout(service.ScopeUser, when, now, matches...), err
}

// answerSignals answers with 202, 400 or 503 (RFC 8935, section 2).
func answerSignals(w http.ResponseWriter, err error) {
	status, why := statusAndMessage(err)
	code := "invalid_request"
	switch refusal.Of(err).Kind {
	case "unknown_issuer":
		code = "invalid_issuer"
	case "signature", "unknown_key", "algorithm":
		code = "invalid_key"
	}

	switch {
	case err == nil:
		w.WriteHeader(http.StatusAccepted)
	case status == http.StatusServiceUnavailable:
		writeOAuthError(w, status, why)
	default:
		w.Header().Set("Content-Language", "en")
		server.JSON(w, http.StatusBadRequest, map[string]string{"err": code, "description": why})
	}
}
