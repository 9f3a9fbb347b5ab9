//go:build long

package oracle_test

import (
	"encoding/base64"
	"fmt"
	"net/url"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/gomodule/redigo/redis"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/structpb"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/oracle"
	"github.com/revokd/revokd/internal/token"
	envoyv1 "github.com/revokd/revokd/proto/revokd/envoy/v1"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// oracleAsking is one question to one node.
type oracleAsking struct {
	*oracleRun
	oracle.Question
	node *oracleNode
}

// oracleForm is a front with a form of question. Its answer is "active", "revoked", "unknown" with the cause if the
// front tells it, or whatever else came. An empty answer says that the token lacks what the form needs.
type oracleForm struct {
	name    string
	ask     func(*oracleAsking) string
	tells   oracle.Question // what the form reveals of the token
	noAfter bool            // the front does not take Revokd-After
}

var (
	oracleClaims   = oracle.Question{NoText: true}
	oracleNoKey    = oracle.Question{NoText: true, NoKey: true}
	oracleAllRoles = []oracle.Role{oracle.User, oracle.Session, oracle.Client, oracle.Tenant}
)

var oracleForms = []oracleForm{
	{name: "Check, token", ask: func(a *oracleAsking) string { return a.check(a.byToken(), false) }},
	{name: "gRPC, token", ask: func(a *oracleAsking) string { return a.check(a.byToken(), true) }},
	{name: "Check, claims", ask: (*oracleAsking).checkClaims, tells: oracleClaims},
	{name: "Check, claims without keyId", ask: (*oracleAsking).checkClaims, tells: oracleNoKey},
	{name: "gRPC, payload", ask: (*oracleAsking).checkPayload, tells: oracleClaims},
	{name: "gRPC, payload without keyId", ask: (*oracleAsking).checkPayload, tells: oracleNoKey},
	{name: "CheckBatch", ask: (*oracleAsking).checkBatch},
	{name: "Explain", ask: (*oracleAsking).explain},
	{name: "gateway", ask: func(a *oracleAsking) string { return a.asGateway(a.node.proc.URL, "") }},
	{name: "gateway, POST", ask: func(a *oracleAsking) string { return a.asGateway(a.node.proc.URL, "body") }},
	{name: "revokd gateway", ask: func(a *oracleAsking) string { return a.asGateway(a.gateway.URL, "") }},
	{name: "Envoy", ask: (*oracleAsking).asEnvoy},
	{name: "introspection", ask: (*oracleAsking).introspect},
	{name: "console", ask: (*oracleAsking).console, noAfter: true},
	{name: "Go client", ask: func(a *oracleAsking) string { return a.inClient(a.full) }},
	{name: "Go client, payload", ask: func(a *oracleAsking) string { return a.inClient(a.full) }, tells: oracleNoKey},
	{name: "Go filter", ask: func(a *oracleAsking) string { return a.inClient(a.filter) }},
	{name: "Go filter, payload", ask: func(a *oracleAsking) string { return a.inClient(a.filter) }, tells: oracleNoKey},
	{name: "REVOKD.CHECK token", ask: func(a *oracleAsking) string { return a.redisCheck(a.Token.Text) }},
	{
		name: "EXISTS token", noAfter: true,
		ask: func(a *oracleAsking) string { return a.exists(oracleReader, a.Token.Text) },
	},
	{
		name: "EXISTS jti", noAfter: true,
		ask: func(a *oracleAsking) string { return a.existsID(oracle.Writer{Name: oracleReader}) },
	},
	{name: "EXISTS jti, by a limited writer", ask: (*oracleAsking).existsIDAsWriter, noAfter: true},
	{name: "REVOKD.CHECK ID", ask: oracleByIDs(oracle.IDs{JTI: true})},
	{name: "REVOKD.CHECK SESSION", ask: oracleByIDs(oracle.IDs{Roles: []oracle.Role{oracle.Session}})},
	{name: "REVOKD.CHECK USER", ask: oracleByIDs(oracle.IDs{Roles: []oracle.Role{oracle.User}})},
	{name: "REVOKD.CHECK USER ISSUER", ask: oracleByIDs(oracle.IDs{Issuer: true, Roles: []oracle.Role{oracle.User}})},
	{name: "REVOKD.CHECK all ids", ask: oracleByIDs(oracle.IDs{JTI: true, Issuer: true, Roles: oracleAllRoles})},
}

// oracleWithAfter returns a request with the header Revokd-After.
func oracleWithAfter[T any](a *oracleAsking, m *T) *connect.Request[T] {
	r := connect.NewRequest(m)
	if a.after != "" {
		r.Header().Set(replica.HeaderAfter, a.after)
	}
	return r
}

func oracleVerdict(m *revokdv1.CheckResponse) string {
	word := strings.ToLower(strings.TrimPrefix(m.GetVerdict().String(), "VERDICT_"))
	return strings.TrimSpace(word + " " + m.GetUnknownCause())
}

func (a *oracleAsking) byToken() *revokdv1.CheckRequest {
	return &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: a.Token.Text}}
}

func (a *oracleAsking) payload() []byte {
	b, _ := base64.RawURLEncoding.DecodeString(strings.Split(a.Token.Text, ".")[1]) // the oracle has encoded it
	return b
}

func (a *oracleAsking) check(m *revokdv1.CheckRequest, grpc bool) string {
	if a.NoText && !a.NoKey {
		kid, _ := a.Token.Claims[oracle.KeyClaim].(string)
		m.KeyId = &kid
	}
	res, err := a.api(a.node, oracleReader, grpc).Check(a.t.Context(), oracleWithAfter(a, m))
	if err != nil {
		return err.Error()
	}
	return oracleVerdict(res.Msg)
}

func (a *oracleAsking) checkClaims() string {
	claims := new(structpb.Struct)
	if err := protojson.Unmarshal(a.payload(), claims); err != nil {
		return err.Error()
	}
	return a.check(&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Claims{Claims: claims}}, false)
}

func (a *oracleAsking) checkPayload() string {
	return a.check(&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Payload{Payload: a.payload()}}, true)
}

func (a *oracleAsking) checkBatch() string {
	m := &revokdv1.CheckBatchRequest{Items: []*revokdv1.CheckRequest{a.byToken()}}
	res, err := a.api(a.node, oracleReader, true).CheckBatch(a.t.Context(), oracleWithAfter(a, m))
	if err != nil {
		return err.Error()
	}
	return oracleVerdict(res.Msg.GetResults()[0].GetResponse())
}

func (a *oracleAsking) explain() string {
	res, err := a.api(a.node, oracleReader, true).Explain(a.t.Context(), oracleWithAfter(a, a.byToken()))
	if err != nil {
		return err.Error()
	}
	return oracleVerdict(res.Msg.GetVerdict())
}

func (a *oracleAsking) asGateway(address, body string) string {
	res, _, err := a.request(address+"/gateway/check", body,
		"Authorization", "Bearer "+a.Token.Text, replica.HeaderAfter, a.after)
	if err != nil {
		return err.Error()
	}
	cause := res.Header.Get("X-Revokd-Cause")
	passes := "200 active"
	if claims, err := revocation.ParseClaims(a.payload()); err == nil && revocation.IsRefresh(claims) {
		passes = "200 none" // it is no login
	}
	return harness.AnswerTable{passes: {"active"}, "401 revoked": {"revoked"}, "503 unknown": {"unknown " + cause}}.
		Read(res.StatusCode, res.Header.Get("X-Revokd-Status"))[0]
}

func (a *oracleAsking) asEnvoy() string {
	m := new(envoyv1.CheckRequest)
	headers := oracleJSON(map[string]string{"authorization": "Bearer " + a.Token.Text, "revokd-after": a.after})
	if err := protojson.Unmarshal([]byte(`{"attributes":{"request":{"http":{"headers":`+headers+`}}}}`), m); err != nil {
		return err.Error()
	}
	res, err := connect.NewClient[envoyv1.CheckRequest, envoyv1.CheckResponse](
		a.grpc, a.node.proc.URL+"/envoy.service.auth.v3.Authorization/Check", connect.WithGRPC(),
	).CallUnary(a.t.Context(), connect.NewRequest(m))
	if err != nil {
		return err.Error()
	}
	return harness.AnswerTable{"0 0": {"active"}, "16 401": {"revoked"}, "14 503": {"unknown"}}.
		Read(res.Msg.GetStatus().GetCode(), res.Msg.GetDeniedResponse().GetStatus().GetCode())[0]
}

func (a *oracleAsking) postForm(path string, form url.Values) (int, string) {
	res, body, err := a.request(a.node.proc.URL+path, form.Encode(), "Content-Type", harness.FormType,
		"Authorization", "Bearer "+oracleSecret(oracleReader), replica.HeaderAfter, a.after)
	if err != nil {
		return 0, err.Error()
	}
	return res.StatusCode, body
}

func (a *oracleAsking) introspect() string {
	return harness.AnswerTable{`200 {"active":true`: {"active"}, `200 {"active":false}`: {"revoked"}, "503": {"unknown"}}.
		Read(a.postForm("/oauth2/introspect", url.Values{"token": {a.Token.Text}}))[0]
}

func (a *oracleAsking) console() string {
	status, body := a.postForm("/console/", url.Values{"text": {a.Token.Text}})
	if heading := harness.ConsoleHeading.FindStringSubmatch(body); heading != nil {
		body = heading[1]
	}
	return harness.AnswerTable{"200 Active": {"active"}, "200 Revoked": {"revoked"}, "200 Unknown": {"unknown"}}.
		Read(status, body)[0]
}

func (a *oracleAsking) inClient(c *replica.Client) string {
	// Only the verifier knows which key has signed a token without kid.
	a.NoKey = a.NoKey || a.Token.Claims[oracle.KeyClaim] == nil
	claims, err := token.ParseUnverified(a.Token.Text)
	if a.NoText {
		claims, err = revocation.ParseClaims(a.payload())
	}
	if err != nil {
		return err.Error()
	}
	switch v := c.CheckContext(replica.WithAfter(a.t.Context(), a.after), claims); v.Status {
	case revocation.Active:
		return "active"
	case revocation.Revoked:
		return "revoked"
	default:
		return fmt.Sprint("unknown ", v.Cause)
	}
}

func oracleRedisError(err error) string {
	if rest, ok := strings.CutPrefix(err.Error(), "LOADING revokd cannot judge: "); ok {
		return "unknown " + strings.TrimRight(strings.Fields(rest)[0], ":.,;")
	}
	return err.Error()
}

func (a *oracleAsking) redisCheck(args ...any) string {
	if a.after != "" {
		args = append(args, "AFTER", a.after)
	}
	values, err := redis.Values(a.command(a.node, oracleReader, "REVOKD.CHECK", args...))
	if err != nil {
		return oracleRedisError(err)
	}
	return fmt.Sprintf("%s", values[1])
}

func (a *oracleAsking) exists(caller, id string) string {
	n, err := a.command(a.node, caller, "EXISTS", "blacklist:"+id)
	if err != nil {
		return oracleRedisError(err)
	}
	return harness.AnswerTable{"0": {"active"}, "1": {"revoked"}}.Read(n)[0]
}

// existsID asks for a key with the jti. The issuer in a grant says whose id it is.
func (a *oracleAsking) existsID(w oracle.Writer) string {
	jti, ok := a.Token.Claims["jti"].(string)
	if !ok {
		return ""
	}
	began := time.Now().Truncate(time.Second) // "this moment", as an iat has it
	answer := a.exists(w.Name, jti)
	a.IDs = &oracle.IDs{JTI: true, Issuer: w.Grant != nil, Issued: oracle.Span{From: began, To: time.Now()}}
	return answer
}

func (a *oracleAsking) existsIDAsWriter() string {
	for _, w := range a.history.Writers {
		if w.Grant != nil && a.model.Granted(&oracle.Request{Token: a.Token, Grant: w.Grant}) {
			if w.Grant["tenant_id"] != nil || a.Token.Claims["tenant_id"] == nil {
				return a.existsID(w)
			}
		}
	}
	return ""
}

// oracleByIDs asks with the time of a token, and with those of the ids that the token has.
func oracleByIDs(wanted oracle.IDs) func(*oracleAsking) string {
	return func(a *oracleAsking) string {
		issued := a.Token.Issued.From.Truncate(time.Second)
		a.IDs = &oracle.IDs{Issued: oracle.At(issued)}
		var args []any
		if jti := a.Token.Claims["jti"]; wanted.JTI && jti != nil {
			a.IDs.JTI, args = true, append(args, "ID", jti)
		}
		for _, role := range wanted.Roles {
			if id := a.model.ID(a.Token, role); id != "" {
				a.IDs.Roles, args = append(a.IDs.Roles, role), append(args, strings.ToUpper(string(role)), id)
			}
		}
		if args == nil {
			return ""
		}
		if iss := a.Token.Issuer(); wanted.Issuer && iss != "" {
			a.IDs.Issuer, args = true, append(args, "ISSUER", iss)
		}
		return a.redisCheck(append(args, "ISSUED", issued.Unix())...)
	}
}
