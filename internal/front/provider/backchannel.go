package provider

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// BackchannelPath is where providers send logout tokens.
const BackchannelPath = "/logout/backchannel"

// logoutEvent is the key in the "events" claim that marks a JWT as a logout token.
const logoutEvent = "http://schemas.openid.net/event/backchannel-logout"

func (f *Front) readBackchannel(ctx context.Context, _ http.Header, body []byte) (service.ProviderLogout, error) {
	raw, err := logoutTokenIn(body)
	if err != nil {
		return service.ProviderLogout{}, err
	}
	return f.checker.ReadLogout(ctx, raw, LogoutToken)
}

func logoutTokenIn(body []byte) (string, error) {
	form, err := server.ParseForm(body)
	if err != nil {
		return "", err
	}
	return server.OnlyValue(form, "logout_token")
}

// LogoutToken is the [service.ProviderLogoutReader] for an OpenID Connect logout token. It revokes one user or one
// session.
func LogoutToken(t *token.Report, p *revocation.Policy, now int64) (l service.ProviderLogout, err error) {
	var claims, events jsonObject
	switch {
	case !slices.Contains([]string{"", "jwt", "logout+jwt"}, t.Type):
		return l, token.ErrType
	case json.Unmarshal([]byte(t.Payload), &claims) != nil, json.Unmarshal(claims["events"], &events) != nil,
		!bytes.HasPrefix(events[logoutEvent], []byte("{")):
		return l, refusal.Bad("events", "malformed", "", "an object with the member "+logoutEvent+", an object too")
	case claims["nonce"] != nil:
		return l, refusal.Bad("nonce", "not_allowed", "", "an ID token has one, a logout token none")
	case !isID(t.Claims.Lookup("jti")):
		return l, refusal.Bad("jti", "missing", "", "")
	}

	issued, err := issuedAtIfUnexpired(claims, now)
	switch session := t.Claims.Lookup(revocation.DefaultSessionClaim); {
	case err != nil:
		return l, err
	case isID(t.Claims.Lookup("sub")) && (t.Entry.LogoutUser || !isID(session)):
		match, err := p.User(t.Claims)
		return cutoffLogout(service.ScopeUser, issued, now, match), err
	case isID(session):
		return sessionLogout(p, session, issued, now, t.Issuer)
	}
	return l, refusal.Bad("sid", "missing", "", "sid, sub or both")
}

// isID reports whether a value can name a user, a session or a token.
func isID(v revocation.Value) bool {
	text, _ := v.AsString()
	return text != "" || v.Kind() == revocation.KindInt
}

// answerBackchannel answers with 200, 400 or 503. Some providers accept only 200 as success.
func answerBackchannel(w http.ResponseWriter, err error) {
	if err == nil {
		return
	}
	status, why := statusAndMessage(err)
	if status != http.StatusServiceUnavailable {
		status = http.StatusBadRequest
	}
	writeOAuthError(w, status, why)
}
