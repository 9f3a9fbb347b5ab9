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

// The ways in which something is told to the node by those who know nothing of its API: the highest two bits of a step.
const (
	byAPI = iota
	byLogoutToken
	byUniversalLogout
	bySignal
)

// tell carries out a step if an application or an identity provider says it.
func (p *frontProgram) tell(op, arg byte) (done bool) {
	way, now := op>>6, p.now()
	second := now / 1000 * 1000 // what providers write as iat
	switch what := op & 7; {
	case way == byAPI:
		return false
	case what == 1 && len(p.tokens) > 0:
		k := p.tokens[int(arg>>1)%len(p.tokens)]
		p.send(oauth.RevokePath, "", url.Values{"token": {apitest.Sign(p.T, string(k.payload()))}}.Encode(), http.StatusOK)
		p.model.deny("jti", k.jti, k.exp, now)
	case what == 2 && way == byLogoutToken:
		p.logoutToken("sid", p.sid(arg))
		p.model.cutOff(p.sid(arg), second+999, "")
	case what == 2:
		p.signal("caep/event-type/session-revoked", `{"format":"complex","session":{"format":"opaque","id":"`+p.sid(arg)+`"}}`)
		p.model.cutOff(p.sid(arg), second+999, "")
	case what == 3:
		user := fmt.Sprintf(`{"format":"iss_sub","iss":%q,"sub":%q}`, frontIssuer, p.sub(arg))
		switch way {
		case byLogoutToken:
			p.logoutToken("sub", p.sub(arg))
		case byUniversalLogout:
			p.send(provider.UniversalPath, p.report("global-token-revocation+jwt", `"aud":"`+frontAddress+`"`), `{"sub_id":`+user+`}`, http.StatusNoContent)
		case bySignal:
			p.signal("risc/event-type/sessions-revoked", user)
		}
		p.model.cutOff(p.sub(arg), second+999, "") // tokens of the same second may be older
	default:
		return false
	}
	return true
}

// report returns a token in which a provider says something.
func (p *frontProgram) report(typ, claims string) string {
	return apitest.Sign(p.T, fmt.Sprintf(`{"header":{"typ":%q},"iss":%q,"iat":%d,"exp":null,%s}`, typ, frontIssuer, p.now()/1000, claims))
}

func (p *frontProgram) logoutToken(claim, value string) {
	token := p.report("logout+jwt", fmt.Sprintf(`%q:%q,"events":{"http://schemas.openid.net/event/backchannel-logout":{}}`, claim, value))
	p.send(provider.BackchannelPath, "", url.Values{"logout_token": {token}}.Encode(), http.StatusOK)
}

func (p *frontProgram) signal(event, subject string) {
	p.send(provider.SignalsPath, "", p.report("secevent+jwt", fmt.Sprintf(`"sub_id":%s,"events":{"https://schemas.openid.net/secevent/%s":{}}`, subject, event)), http.StatusAccepted)
}

// introspect asks about a token as a resource server does: it lets in whom the answer calls active.
func (p *frontProgram) introspect(k frontToken) {
	answer := p.send(oauth.IntrospectPath, "", url.Values{"token": {apitest.Sign(p.T, string(k.payload()))}}.Encode(), http.StatusOK)
	var said struct{ Active *bool }
	if err := json.Unmarshal([]byte(answer), &said); err != nil || said.Active == nil {
		p.Fatalf("%s: %v", answer, err)
	}
	if want := k.exp > p.now() && p.model.verdict(k, p.now()) == revokdv1.Verdict_VERDICT_ACTIVE; *said.Active != want {
		p.Fatalf("a resource server is told %s, want %v", answer, want)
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
		p.Fatalf("%s: %d %s, want %d", path, w.Code, w.Body, status)
	}
	return w.Body.String()
}
