//go:build unix

package e2e_test

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strings"

	"connectrpc.com/connect"
	"github.com/gomodule/redigo/redis"
	"google.golang.org/protobuf/encoding/protojson"

	envoyv1 "github.com/revokd/revokd/proto/revokd/envoy/v1"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// checkFront is a column of TestFronts for checks.
type checkFront struct {
	name      string
	ask       func(*frontCell) meanings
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
	anyInactive = meanings{"revoked", "expired", "invalid"}
	anyUnknown  = meanings{"unknown lifetime", "unknown keys"}
)

// answerTable gives the meanings of answers by their beginnings. No beginning may be that of another one.
type answerTable map[string]meanings

func (table answerTable) read(answer ...any) meanings {
	text := strings.TrimSpace(fmt.Sprintln(answer...))
	for beginning, m := range table {
		if strings.HasPrefix(text, beginning) {
			return m
		}
	}
	return meanings{text}
}

// withSecret adds a credential to the calls of a client.
type withSecret struct {
	*http.Client
	secret string
}

func (w withSecret) Do(r *http.Request) (*http.Response, error) {
	r.Header.Set("Authorization", "Bearer "+w.secret)
	return w.Client.Do(r)
}

func (c *frontCell) api(protocol connect.ClientOption) revokdv1connect.RevocationServiceClient {
	return revokdv1connect.NewRevocationServiceClient(withSecret{h2c(c.t), c.secret}, c.url, protocol)
}

// errorKind returns the kind in the ErrorDetail of an error of the API, or else its text.
func errorKind(err error) string {
	if coded, ok := errors.AsType[*connect.Error](err); ok {
		for _, d := range coded.Details() {
			if m, _ := d.Value(); m != nil {
				if detail, ok := m.(*revokdv1.ErrorDetail); ok {
					return detail.GetKind()
				}
			}
		}
	}
	return err.Error()
}

func (c *frontCell) question() *connect.Request[revokdv1.CheckRequest] {
	return connect.NewRequest(&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: c.text}})
}

func checkByAPI(protocol connect.ClientOption) func(*frontCell) meanings {
	return func(c *frontCell) meanings {
		res, err := c.api(protocol).Check(c.t.Context(), c.question())
		if err != nil {
			return c.readAPI(nil, errorKind(err))
		}
		return c.readAPI(res.Msg, "")
	}
}

var checkByJSON = checkByAPI(connect.WithProtoJSON())

func checkByExplain(c *frontCell) meanings {
	res, err := c.api(connect.WithProtoJSON()).Explain(c.t.Context(), c.question())
	if err != nil {
		return c.readAPI(nil, errorKind(err))
	}
	return c.readAPI(res.Msg.GetVerdict(), "")
}

// readAPI reads a verdict or the kind of an error. The row says which, because that spelling is published.
func (c *frontCell) readAPI(m *revokdv1.CheckResponse, kind string) meanings {
	switch {
	case kind != c.kind:
		return meanings{fmt.Sprintf("verdict {%v} and error %q in the place of error %q", m, kind, c.kind)}
	case kind != "":
		return answerTable{
			"not_yet_valid": {"invalid"}, "signature": {"invalid"}, "unknown_issuer": {"invalid"},
			"malformed": {"invalid"}, "keys_unavailable": {"unknown keys"},
		}.read(kind)
	}
	return answerTable{
		"VERDICT_ACTIVE": {"active"}, "VERDICT_REVOKED": {"revoked"},
		"VERDICT_UNKNOWN expired": {"expired"}, "VERDICT_UNKNOWN lifetime": {"unknown lifetime"},
	}.read(m.GetVerdict(), m.GetUnknownCause())
}

// checkByGateway asks as a proxy does. A node answers a plain GET directly, and leaves other methods to net/http.
func checkByGateway(method string) func(*frontCell) meanings {
	return func(c *frontCell) meanings {
		address := cmp.Or(c.replicaURL, c.url) + "/gateway/check"
		res, _ := frontRequest(c.t, method, address, "", "", c.asHeader(c.text))
		return answerTable{
			"200 none": {"none"}, "200 active": {"active"},
			"401 revoked": {"revoked"}, "401 expired": {"expired"}, "401 invalid": {"invalid"},
			"503 unknown lifetime": {"unknown lifetime"}, "503 unknown keys": {"unknown keys"},
		}.read(res.StatusCode, res.Header.Get("X-Revokd-Status"), res.Header.Get("X-Revokd-Cause"))
	}
}

func checkByEnvoy(c *frontCell) meanings {
	m := new(envoyv1.CheckRequest)
	text := fmt.Sprintf(`{"attributes":{"request":{"http":{"headers":{"authorization":%q}}}}}`, c.asHeader(c.text))
	if err := protojson.Unmarshal([]byte(text), m); err != nil {
		c.t.Fatal(err)
	}
	res, err := connect.NewClient[envoyv1.CheckRequest, envoyv1.CheckResponse](
		h2c(c.t), c.url+"/envoy.service.auth.v3.Authorization/Check", connect.WithGRPC(),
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
	return answerTable{
		"0 0": {"active", "none"}, "14 503": anyUnknown,
		"16 401 has been revoked": {"revoked"}, "16 401 has expired": {"expired"}, "16 401 is not valid": {"invalid"},
	}.read(res.Msg.GetStatus().GetCode(), denied.GetStatus().GetCode(), why)
}

// redisErrors has the errors of checks and of writes. Client libraries repeat a command after LOADING and TRYAGAIN.
var redisErrors = answerTable{
	"LOADING revokd cannot judge: lifetime": {"unknown lifetime"},
	"LOADING revokd cannot judge: keys":     {"unknown keys"},
	"REFUSED the token's signature":         {"signature"},
	"REFUSED the token is no signed JWT":    {"malformed"},
	"NOPERM":                                {"grant"},
	"NOAUTH":                                {"unauthenticated"},
}

// ownCommand sends a command of revokd. The first value of its answer is the verdict or the outcome.
func (c *frontCell) ownCommand(name string, args ...any) meanings {
	values, err := redis.Values(c.command(name, args...))
	if err != nil {
		return redisErrors.read(err)
	}
	return meanings{fmt.Sprintf("%s", values[1])}
}

func checkByRedis(c *frontCell) meanings { return c.ownCommand("REVOKD.CHECK", c.text) }

func checkByExists(c *frontCell) meanings {
	n, err := c.command("EXISTS", "blacklist:"+c.text)
	if err != nil {
		return redisErrors.read(err)
	}
	return answerTable{"0": {"active"}, "1": anyInactive}.read(n)
}

func checkByIntrospection(c *frontCell) meanings {
	status, body := c.postForm("/oauth2/introspect", url.Values{"token": {c.text}})
	return answerTable{
		`200 {"active":true`: {"active"}, `200 {"active":false}`: anyInactive,
		"401": {"unauthenticated"}, "503": anyUnknown,
	}.read(status, body)
}

// syncCall returns the status and the body of a call of a library.
func (c *frontCell) syncCall(request string) (status int, body string) {
	res, body := frontRequest(c.t, http.MethodPost, c.url+"/v1/sync", "application/json", request, "Bearer "+c.secret)
	return res.StatusCode, body
}

func checkBySync(c *frontCell) meanings {
	status, body := c.syncCall(fmt.Sprintf(`{"tokens":[{"signed":%q}]}`, strings.TrimSuffix(c.text, path.Ext(c.text))))
	_, answer, _ := strings.Cut(body, `"verdict":`)
	return answerTable{
		`200 "active"`: {"active"}, `200 "revoked"`: {"revoked"}, `200 "expired"`: {"expired"},
		`200 "unknown","cause":"lifetime"`: {"unknown lifetime"}, `200 "unknown","cause":"malformed"`: {"invalid"},
		"401": {"unauthenticated"},
	}.read(status, answer)
}

var consoleHeading = regexp.MustCompile(`<h1[^>]*>([^<]*)`)

// consolePage sends a form of the console. It returns the status and the heading of the page.
func (c *frontCell) consolePage(path string, form url.Values) (status int, heading string) {
	status, body := c.postForm(path, form)
	if m := consoleHeading.FindStringSubmatch(body); m != nil {
		heading = m[1]
	}
	return status, heading
}

func checkByConsole(c *frontCell) meanings {
	return answerTable{
		"200 Active": {"active"}, "200 Revoked": {"revoked"}, "200 Expired": {"expired"}, "200 Unknown": anyUnknown,
		"400": {"invalid"}, "401": {"unauthenticated"}, "503": anyUnknown,
	}.read(c.consolePage("/console/", url.Values{"text": {c.text}}))
}
