//go:build unix

package e2e_test

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"

	"connectrpc.com/connect"
	"github.com/gomodule/redigo/redis"
	"google.golang.org/protobuf/encoding/protojson"

	envoyv1 "github.com/revokd/revokd/proto/revokd/envoy/v1"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/harness"
)

// checkFront is a column of TestFronts for checks.
type checkFront struct {
	name      string
	ask       func(*frontCell) harness.Meanings
	lacks     rowNeeds
	gateway   bool // a request without a JWT passes
	onReplica bool // "revokd gateway" answers and counts
	uncounted bool // the front explains a verdict, which is no check
}

var checkFronts = []checkFront{
	{name: "JSON", ask: checkByJSON},
	{name: "gRPC", ask: checkByAPI(connect.WithGRPC())},
	{name: "Explain", ask: checkByExplain, uncounted: true},
	{name: "gateway direct", ask: checkByGateway(http.MethodGet), lacks: notInHeader, gateway: true},
	{name: "gateway by POST", ask: checkByGateway(http.MethodPost), lacks: notInHeader, gateway: true},
	{name: "replica", ask: checkByGateway(http.MethodGet), lacks: notInHeader, gateway: true, onReplica: true},
	{name: "Envoy", ask: checkByEnvoy, lacks: needsCredential, gateway: true},
	{name: "REVOKD.CHECK", ask: checkByRedis},
	{name: "EXISTS", ask: checkByExists, lacks: needsAnyText}, // any other text is a jti
	{name: "introspection", ask: checkByIntrospection},
	{name: "sync", ask: checkBySync, lacks: needsVerifier | needsScheme | needsLineEnd}, // a library sends the token
	{name: "console", ask: checkByConsole, lacks: needsAnyText, uncounted: true},        // any other text is an id
}

const notInHeader = needsCredential | needsLineEnd

// Answers that have several meanings.
var (
	anyInactive = harness.Meanings{"revoked", "expired", "invalid"}
	anyUnknown  = harness.Meanings{"unknown lifetime", "unknown keys"}
)

func (c *frontCell) api(protocol connect.ClientOption) revokdv1connect.RevocationServiceClient {
	return revokdv1connect.NewRevocationServiceClient(harness.WithSecret{Client: harness.H2C(c.t), Secret: c.secret}, c.url, protocol)
}

func (c *frontCell) question() *connect.Request[revokdv1.CheckRequest] {
	return connect.NewRequest(&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: c.text}})
}

func checkByAPI(protocol connect.ClientOption) func(*frontCell) harness.Meanings {
	return func(c *frontCell) harness.Meanings {
		res, err := c.api(protocol).Check(c.t.Context(), c.question())
		if err != nil {
			return c.readAPI(nil, harness.ErrorKind(err))
		}
		return c.readAPI(res.Msg, "")
	}
}

var checkByJSON = checkByAPI(connect.WithProtoJSON())

func checkByExplain(c *frontCell) harness.Meanings {
	res, err := c.api(connect.WithProtoJSON()).Explain(c.t.Context(), c.question())
	if err != nil {
		return c.readAPI(nil, harness.ErrorKind(err))
	}
	return c.readAPI(res.Msg.GetVerdict(), "")
}

// readAPI reads a verdict or the kind of an error. The row says which, because that spelling is published.
func (c *frontCell) readAPI(m *revokdv1.CheckResponse, kind string) harness.Meanings {
	switch {
	case kind != c.kind:
		return harness.Meanings{fmt.Sprintf("verdict {%v} and error %q in the place of error %q", m, kind, c.kind)}
	case kind != "":
		return harness.AnswerTable{
			"not_yet_valid": {"invalid"}, "signature": {"invalid"}, "unknown_issuer": {"invalid"},
			"malformed": {"invalid"}, "keys_unavailable": {"unknown keys"},
		}.Read(kind)
	}
	return harness.AnswerTable{
		"VERDICT_ACTIVE": {"active"}, "VERDICT_REVOKED": {"revoked"},
		"VERDICT_UNKNOWN expired": {"expired"}, "VERDICT_UNKNOWN lifetime": {"unknown lifetime"},
	}.Read(m.GetVerdict(), m.GetUnknownCause())
}

// checkByGateway asks as a proxy does. A node answers a plain GET directly, and leaves other methods to net/http.
func checkByGateway(method string) func(*frontCell) harness.Meanings {
	return func(c *frontCell) harness.Meanings {
		address := cmp.Or(c.replicaURL, c.url) + "/gateway/check"
		res, _ := frontRequest(c.t, method, address, "", "", c.asHeader(c.text))
		return harness.AnswerTable{
			"200 none": {"none"}, "200 active": {"active"},
			"401 revoked": {"revoked"}, "401 expired": {"expired"}, "401 invalid": {"invalid"},
			"503 unknown lifetime": {"unknown lifetime"}, "503 unknown keys": {"unknown keys"},
		}.Read(res.StatusCode, res.Header.Get("X-Revokd-Status"), res.Header.Get("X-Revokd-Cause"))
	}
}

func checkByEnvoy(c *frontCell) harness.Meanings {
	m := new(envoyv1.CheckRequest)
	text := fmt.Sprintf(`{"attributes":{"request":{"http":{"headers":{"authorization":%q}}}}}`, c.asHeader(c.text))
	if err := protojson.Unmarshal([]byte(text), m); err != nil {
		c.t.Fatal(err)
	}
	res, err := connect.NewClient[envoyv1.CheckRequest, envoyv1.CheckResponse](
		harness.H2C(c.t), c.url+"/envoy.service.auth.v3.Authorization/Check", connect.WithGRPC(),
	).CallUnary(c.t.Context(), connect.NewRequest(m))
	if err != nil {
		c.t.Fatal(err)
	}
	denied, why := res.Msg.GetDeniedResponse(), ""
	for _, h := range denied.GetHeaders() {
		if _, rest, ok := strings.Cut(h.GetHeader().GetValue(), "The access token "); ok {
			why = rest
		}
	}
	return harness.AnswerTable{
		"0 0": {"active", "none"}, "14 503": anyUnknown,
		"16 401 has been revoked": {"revoked"}, "16 401 has expired": {"expired"}, "16 401 is not valid": {"invalid"},
	}.Read(res.Msg.GetStatus().GetCode(), denied.GetStatus().GetCode(), why)
}

// redisErrors has the errors of checks and of writes. Client libraries repeat a command after LOADING and TRYAGAIN.
var redisErrors = harness.AnswerTable{
	"LOADING revokd cannot judge: lifetime": {"unknown lifetime"},
	"LOADING revokd cannot judge: keys":     {"unknown keys"},
	"REFUSED the token's signature":         {"signature"},
	"REFUSED the token is no signed JWT":    {"malformed"},
	"NOPERM":                                {"grant"},
	"NOAUTH":                                {"unauthenticated"},
}

// ownCommand sends a command of revokd. The first value of its answer is the verdict or the outcome.
func (c *frontCell) ownCommand(name string, args ...any) harness.Meanings {
	values, err := redis.Values(c.command(name, args...))
	if err != nil {
		return redisErrors.Read(err)
	}
	return harness.Meanings{fmt.Sprintf("%s", values[1])}
}

func checkByRedis(c *frontCell) harness.Meanings { return c.ownCommand("REVOKD.CHECK", c.text) }

func checkByExists(c *frontCell) harness.Meanings {
	n, err := c.command("EXISTS", "blacklist:"+c.text)
	if err != nil {
		return redisErrors.Read(err)
	}
	return harness.AnswerTable{"0": {"active"}, "1": anyInactive}.Read(n)
}

func checkByIntrospection(c *frontCell) harness.Meanings {
	status, body := c.postForm("/oauth2/introspect", url.Values{"token": {c.text}})
	return harness.AnswerTable{
		`200 {"active":true`: {"active"}, `200 {"active":false}`: anyInactive,
		"401": {"unauthenticated"}, "503": anyUnknown,
	}.Read(status, body)
}

// syncCall returns the status and the body of a call of a library.
func (c *frontCell) syncCall(request string) (status int, body string) {
	res, body := frontRequest(c.t, http.MethodPost, c.url+"/v1/sync", "application/json", request, "Bearer "+c.secret)
	return res.StatusCode, body
}

func checkBySync(c *frontCell) harness.Meanings {
	status, body := c.syncCall(fmt.Sprintf(`{"tokens":[{"signed":%q}]}`, strings.TrimSuffix(c.text, path.Ext(c.text))))
	_, answer, _ := strings.Cut(body, `"verdict":`)
	return harness.AnswerTable{
		`200 "active"`: {"active"}, `200 "revoked"`: {"revoked"}, `200 "expired"`: {"expired"},
		`200 "unknown","cause":"lifetime"`: {"unknown lifetime"}, `200 "unknown","cause":"malformed"`: {"invalid"},
		"401": {"unauthenticated"},
	}.Read(status, answer)
}

// consolePage sends a form of the console. It returns the status and the heading of the page.
func (c *frontCell) consolePage(path string, form url.Values) (status int, heading string) {
	status, body := c.postForm(path, form)
	if m := harness.ConsoleHeading.FindStringSubmatch(body); m != nil {
		heading = m[1]
	}
	return status, heading
}

func checkByConsole(c *frontCell) harness.Meanings {
	return harness.AnswerTable{
		"200 Active": {"active"}, "200 Revoked": {"revoked"}, "200 Expired": {"expired"}, "200 Unknown": anyUnknown,
		"400": {"invalid"}, "401": {"unauthenticated"}, "503": anyUnknown,
	}.Read(c.consolePage("/console/", url.Values{"text": {c.text}}))
}
