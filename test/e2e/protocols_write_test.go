//go:build unix

package e2e_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"connectrpc.com/connect"
	"github.com/golang-jwt/jwt/v5"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// writeFront is a column of TestFronts for writes.
type writeFront struct {
	name         string
	send         func(*frontCell) harness.Meanings
	lacks        rowNeeds
	method       string // in the audit
	accessMethod string // in the line about a refused caller, if it differs
	provider     bool   // the front takes a signed message about a token, and not the token
}

var writeFronts = []writeFront{
	{name: "Revoke", send: revokeByAPI, method: "Revoke"},
	{name: "RevokeBatch", send: revokeByBatch, method: "RevokeBatch"},
	{name: "RevokeStream", send: revokeByStream, method: "RevokeStream"},
	{name: "SET", send: revokeBySet, method: "redis", lacks: needsSession | needsUser | needsAnyText},
	{name: "REVOKD.REVOKE", send: revokeByRedis, method: "redis"},
	{name: "OAuth", send: revokeByOAuth, method: "/oauth2/revoke", lacks: needsUser},
	{name: "console", send: revokeByConsole, method: "Revoke", accessMethod: "/console/act", lacks: needsAnyText},
	{
		name: "back-channel", send: revokeByBackChannel, method: "/logout/backchannel", provider: true,
		lacks: notInMessage | needsOneToken | needsScheme,
	},
	{
		name: "Universal Logout", send: revokeByUniversal, method: "/global-token-revocation", provider: true,
		lacks: notInMessage | needsOneToken | needsSession,
	},
	{
		name: "Shared Signals", send: revokeBySignal, method: "/ssf/push", provider: true,
		lacks: notInMessage | needsScheme,
	},
}

const notInMessage = needsCredential | needsWholeToken

// Answers that have several meanings.
var (
	anyDone       = harness.Meanings{"revoked", "covered", "already_expired"}
	anyBadMessage = harness.Meanings{"signature", "malformed"}
)

func (c *frontCell) items() []*revokdv1.RevokeRequest {
	scope := revokdv1.Scope(revokdv1.Scope_value["SCOPE_"+strings.ToUpper(c.target)])
	return []*revokdv1.RevokeRequest{{Target: &revokdv1.RevokeRequest_Token{Token: c.text}, Scope: scope}}
}

func outcomeWord(m *revokdv1.RevokeResponse) harness.Meanings {
	return harness.Meanings{strings.ToLower(strings.TrimPrefix(m.GetOutcome().String(), "OUTCOME_"))}
}

func revokeByAPI(c *frontCell) harness.Meanings {
	res, err := c.api(connect.WithProtoJSON()).Revoke(c.t.Context(), connect.NewRequest(c.items()[0]))
	if err != nil {
		return harness.Meanings{harness.ErrorKind(err)}
	}
	return outcomeWord(res.Msg)
}

func revokeByBatch(c *frontCell) harness.Meanings {
	m := &revokdv1.RevokeBatchRequest{Items: c.items()}
	res, err := c.api(connect.WithProtoJSON()).RevokeBatch(c.t.Context(), connect.NewRequest(m))
	if err != nil {
		return harness.Meanings{harness.ErrorKind(err)}
	}
	result := res.Msg.GetResults()[0]
	if result.GetError() != nil {
		return harness.Meanings{result.GetError().GetDetail().GetKind()}
	}
	return outcomeWord(result.GetResponse())
}

func revokeByStream(c *frontCell) harness.Meanings {
	stream := c.api(connect.WithGRPC()).RevokeStream(c.t.Context())
	defer stream.CloseResponse()
	_ = stream.Send(&revokdv1.RevokeStreamRequest{Items: c.items()}) // Receive reports the error
	_ = stream.CloseRequest()
	var last *revokdv1.RevokeStreamResponse
	kind := ""
	for {
		m, err := stream.Receive()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return harness.Meanings{harness.ErrorKind(err)}
		}
		last = m
		for _, e := range m.GetErrors() {
			kind += e.GetError().GetDetail().GetKind()
		}
	}
	return harness.AnswerTable{
		"1 0 0 0": {"revoked"}, "0 1 0 0": {"covered"}, "0 0 1 0": {"already_expired"}, "0 0 0 1": {kind},
	}.Read(last.GetRevoked(), last.GetCovered(), last.GetAlreadyExpired(), last.GetRefused())
}

func revokeBySet(c *frontCell) harness.Meanings {
	reply, err := c.command("SET", "blacklist:"+c.text, "1")
	if err != nil {
		return redisErrors.Read(err)
	}
	return harness.AnswerTable{"OK": anyDone}.Read(reply)
}

func revokeByRedis(c *frontCell) harness.Meanings {
	return c.ownCommand("REVOKD.REVOKE", "TOKEN", c.text, "SCOPE", strings.Replace(c.target, "subject", "user", 1))
}

func revokeByOAuth(c *frontCell) harness.Meanings {
	form := url.Values{"token": {c.text}}
	if c.target == "session" {
		form.Set("token_type_hint", "refresh_token")
	}
	return harness.AnswerTable{
		"200":                                    anyDone,
		`400 {"error":"unsupported_token_type"}`: anyBadMessage,
		`400 {"error":"unauthorized_client"}`:    {"grant"},
		`401 {"error":"invalid_client"}`:         {"unauthenticated"},
	}.Read(c.postForm("/oauth2/revoke", form))
}

// revokeByConsole sends the form of the page that asks for confirmation. The header stands for the session's cookie.
func revokeByConsole(c *frontCell) harness.Meanings {
	act := strings.Replace(c.target, "subject", "all", 1)
	form := url.Values{"text": {c.text}, "act": {act}, "once": {rand.Text()}}
	return harness.AnswerTable{
		"200 Logged out": {"revoked"}, "200 It was in force": {"covered"},
		"200 The tokens had expired": {"already_expired"},
		"400":                        {"signature"}, "401": {"unauthenticated"}, "403": {"grant"},
	}.Read(c.consolePage("/console/act", form))
}

func revokeByBackChannel(c *frontCell) harness.Meanings {
	claims := jwt.MapClaims{
		"jti": "message", "sub": "user-" + c.id,
		"events": map[string]any{"http://schemas.openid.net/event/backchannel-logout": struct{}{}},
	}
	if c.target == "session" {
		claims["sid"] = c.id
	}
	form := url.Values{"logout_token": {c.sign("logout+jwt", claims)}}
	res, _ := frontRequest(c.t, http.MethodPost, c.url+"/logout/backchannel", harness.FormType, form.Encode(), "")
	return harness.AnswerTable{"200": anyDone, "400": anyBadMessage}.Read(res.StatusCode)
}

func revokeByUniversal(c *frontCell) harness.Meanings {
	header := c.asHeader(c.sign("global-token-revocation+jwt", jwt.MapClaims{"aud": harness.LogoutAddress}))
	body := fmt.Sprintf(`{"sub_id":{"format":"opaque","id":%q}}`, "user-"+c.id)
	res, _ := frontRequest(c.t, http.MethodPost, c.url+"/global-token-revocation", "application/json", body, header)
	return harness.AnswerTable{"204": anyDone, "401": anyBadMessage}.Read(res.StatusCode)
}

func revokeBySignal(c *frontCell) harness.Meanings {
	message := c.sign("secevent+jwt", jwt.MapClaims{
		"events": map[string]any{"https://schemas.openid.net/secevent/caep/event-type/session-revoked": struct{}{}},
		"sub_id": map[string]map[string]string{
			"token":   {"format": "jwt_id", "iss": harness.ProtocolIssuer, "jti": c.id},
			"session": {"format": "opaque", "id": c.id},
			"subject": {"format": "iss_sub", "iss": harness.ProtocolIssuer, "sub": "user-" + c.id},
		}[c.target],
	})
	res, _ := frontRequest(c.t, http.MethodPost, c.url+"/ssf/push", "application/secevent+jwt", message, "")
	return harness.AnswerTable{"202": anyDone, "400": anyBadMessage}.Read(res.StatusCode)
}
