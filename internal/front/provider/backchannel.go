package provider

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/token"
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
	session := t.Claims.Lookup(revocation.DefaultSessionClaim)
	user, userErr := p.User(t.Claims)
	switch hasUser := isID(t.Claims.Lookup("sub")); {
	case err != nil:
	case hasUser && (t.Entry.LogoutUser || !isID(session)):
		l, err = cutoffLogout(service.ScopeUser, issued, now, user), userErr
	case !isID(session):
		err = refusal.Bad("sid", "missing", "", "sid, sub or both")
	case hasUser && userErr == nil:
		l, err = sessionLogout(p, session, []revocation.Match{user}, issued, now, t.Issuer)
	default:
		l, err = sessionLogout(p, session, nil, issued, now, t.Issuer)
	}

	if aud := stringsOf(claims["aud"]); err == nil && !acceptsAudience(t.Entry, aud) {
		return narrowToClients(l, p, t.Issuer, aud), errOtherClient
	}
	return l, err
}

// errOtherClient refuses a logout token that was sent to another application, which could otherwise log our users out.
// It comes with the revocations of [narrowToClients].
var errOtherClient = refusal.Bad("aud", "not_allowed", "", "the logout token is for another client. If that client "+
	"is yours, add its id to --logout-audience, or to logout_audiences in the file of --issuers")

// acceptsAudience reports whether a logout token with this aud is meant for us. Without a setting nothing tells that.
func acceptsAudience(i *token.Issuer, aud []string) bool {
	ours := slices.Concat(i.Audiences, i.LogoutAudiences)
	return len(ours) == 0 || slices.ContainsFunc(aud, func(a string) bool { return slices.Contains(ours, a) })
}

// narrowToClients limits a logout to the tokens that were issued to the given clients. That much is safe to store for
// anybody's logout token. It matters because the client may be ours after all, and providers send a logout only once.
func narrowToClients(
	l service.ProviderLogout, p *revocation.Policy, issuer string, clients []string,
) (narrow service.ProviderLogout) {
	r, claim := l.Requests[0], cmp.Or(p.Settings(issuer).ClientClaim, "client_id")
	for _, m := range append([]revocation.Match{r.Match}, r.Also...) {
		for _, client := range clients {
			if m, err := m.With(claim, revocation.String(client)); err == nil {
				r.Match, r.Also = m, nil
				narrow.Requests = append(narrow.Requests, r)
			}
		}
	}
	return narrow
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
