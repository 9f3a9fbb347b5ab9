package edge_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"

	"github.com/revokd/revokd/internal/front/oauth"
	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// The protocols by which a step of FuzzFronts can reach the node, in the top two bits of its op.
const (
	byAPI = iota
	byLogoutToken
	byUniversalLogout
	bySignal
)

// stepByProvider carries out a step through OAuth or an identity provider's protocol. It returns false if the step is
// for the API instead.
func (p *frontProgram) stepByProvider(op, arg byte) (done bool) {
	way, now := op>>6, p.now()
	second := now / 1000 * 1000 // what providers write as iat
	switch what := op & 7; {
	case way == byAPI:
		return false
	case what == opRevokeToken && len(p.tokens) > 0:
		k := p.tokens[int(arg>>1)%len(p.tokens)]
		p.send(oauth.RevokePath, "", url.Values{"token": {apitest.Sign(p.T, string(k.payload()))}}.Encode(),
			http.StatusOK)
		p.model.deny("jti", k.jti, k.exp, now)
	case what == opRevokeSession && way == byLogoutToken:
		p.logoutToken("sid", p.sid(arg))
		p.model.cutOff(p.sid(arg), second+999, "")
	case what == opRevokeSession:
		p.signal("caep/event-type/session-revoked",
			`{"format":"complex","session":{"format":"opaque","id":"`+p.sid(arg)+`"}}`)
		p.model.cutOff(p.sid(arg), second+999, "")
	case what == opRevokeUser:
		user := fmt.Sprintf(`{"format":"iss_sub","iss":%q,"sub":%q}`, frontIssuer, p.sub(arg))
		switch way {
		case byLogoutToken:
			p.logoutToken("sub", p.sub(arg))
		case byUniversalLogout:
			p.send(provider.UniversalPath, p.providerToken("global-token-revocation+jwt", `"aud":"`+frontAddress+`"`),
				`{"sub_id":`+user+`}`, http.StatusNoContent)
		case bySignal:
			p.signal("risc/event-type/sessions-revoked", user)
		}
		p.model.cutOff(p.sub(arg), second+999, "") // tokens of the same second may be older
	default:
		return false
	}
	return true
}

// providerToken returns a signed token of the identity provider, with this typ and further claims.
func (p *frontProgram) providerToken(typ, claims string) string {
	return apitest.Sign(p.T, fmt.Sprintf(`{"header":{"typ":%q},"iss":%q,"iat":%d,"exp":null,%s}`, typ, frontIssuer,
		p.now()/1000, claims))
}

func (p *frontProgram) logoutToken(claim, value string) {
	token := p.providerToken("logout+jwt",
		fmt.Sprintf(`%q:%q,"events":{"http://schemas.openid.net/event/backchannel-logout":{}}`, claim, value))
	p.send(provider.BackchannelPath, "", url.Values{"logout_token": {token}}.Encode(), http.StatusOK)
}

func (p *frontProgram) signal(event, subject string) {
	p.send(provider.SignalsPath, "",
		p.providerToken("secevent+jwt",
			fmt.Sprintf(`"sub_id":%s,"events":{"https://schemas.openid.net/secevent/%s":{}}`, subject, event)),
		http.StatusAccepted)
}

// introspect checks that OAuth introspection reports a token as active exactly if the model does.
func (p *frontProgram) introspect(k frontToken) {
	answer := p.send(oauth.IntrospectPath, "", url.Values{"token": {apitest.Sign(p.T, string(k.payload()))}}.Encode(),
		http.StatusOK)
	var said struct{ Active *bool }
	if err := json.Unmarshal([]byte(answer), &said); err != nil || said.Active == nil {
		p.Fatalf("introspection = %s (%v), want JSON with the member active", answer, err)
	}
	if want := k.exp > p.now() && p.model.verdict(k, p.now()) == revokdv1.Verdict_VERDICT_ACTIVE; *said.Active != want {
		p.Fatalf("introspection = %s, want active: %v", answer, want)
	}
}

// send posts a body, with a token of the sender if there is one, and returns the answer.
func (p *frontProgram) send(path, bearer, body string, status int) string {
	p.Helper()
	r := httptest.NewRequest(http.MethodPost, "http://localhost"+path, strings.NewReader(body))
	if bearer != "" {
		r.Header.Set("Authorization", "Bearer "+bearer)
	}
	w := httptest.NewRecorder()
	p.server.ServeHTTP(w, r)
	if w.Code != status {
		p.Fatalf("POST %s = %d %s, want %d", path, w.Code, w.Body, status)
	}
	return w.Body.String()
}
