package gateway

import (
	"cmp"
	"context"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/service"
	envoy "github.com/revokd/revokd/proto/revokd/envoy/v1"
)

// EnvoyPath is the method Check of Envoy's service ext_authz. Istio and the Gateway API use it too.
const EnvoyPath = "/envoy.service.auth.v3.Authorization/Check"

// maxEnvoyRequest is the size limit of a request. It has room for the headers, and for a body if Envoy is configured to
// send it.
const maxEnvoyRequest = 1 << 20

// untrustedKey is the context key under which the HTTP handler passes the result of [Gateway.isUntrustedProxy] to
// [Gateway.checkEnvoy], which cannot see the connection.
type untrustedKey struct{}

func (g *Gateway) envoyHandler() http.HandlerFunc {
	h := connect.NewUnaryHandlerSimple(EnvoyPath, g.checkEnvoy,
		connect.WithReadMaxBytes(maxEnvoyRequest), connect.WithCompression("gzip", nil, nil),
		connectapi.ForeignCodecs())
	return func(w http.ResponseWriter, r *http.Request) {
		defer g.sampleLatency(time.Now())
		h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), untrustedKey{}, g.isUntrustedProxy(r))))
	}
}

// pseudoHeaders maps Envoy's names for the request line to the headers in which other proxies send it.
var pseudoHeaders = map[string]string{
	":method": "X-Forwarded-Method", ":authority": "X-Forwarded-Host", ":path": "X-Forwarded-Uri",
}

// checkEnvoy answers a request of Envoy. The context extension "revokd" in Envoy's configuration selects the mode.
func (g *Gateway) checkEnvoy(ctx context.Context, m *envoy.CheckRequest) (*envoy.CheckResponse, error) {
	name := cmp.Or(m.GetAttributes().GetContextExtensions()["revokd"], "check")
	at := slices.IndexFunc(modePaths[:], func(p string) bool { return path.Base(p) == name })
	// The mode does not exist. Send a denial and not a gRPC error, because Envoy lets a request pass after an error if
	// its option failure_mode_allow is set.
	if at < 0 {
		d := decision{answer: service.Unknown, cause: causeUnknownMode}
		g.count(d)
		return g.envoyAnswer(d), nil
	}

	// Depending on its configuration, Envoy sends the headers as a map or a list.
	q := authRequest{mode: mode(at), untrusted: ctx.Value(untrustedKey{}) != false}
	add := func(name, value string) {
		q.addHeader(cmp.Or(pseudoHeaders[name], name), value)
	}
	sent := m.GetAttributes().GetRequest().GetHttp()
	for name, value := range sent.GetHeaders() {
		add(name, value)
	}
	for _, h := range sent.GetHeaderMap().GetHeaders() {
		add(h.GetKey(), h.GetValue()+string(h.GetRawValue())) // Envoy sets only one of Value and RawValue
	}
	return g.envoyAnswer(g.decide(ctx, &q)), nil
}

// overwriteOrAdd is Envoy's header action OVERWRITE_IF_EXISTS_OR_ADD, which overwrites a header that the client has
// sent.
const overwriteOrAdd = 2

func envoyHeader(name, value string) *envoy.HeaderOption {
	return &envoy.HeaderOption{Header: &envoy.Header{Key: name, Value: value}, AppendAction: overwriteOrAdd}
}

// envoyAnswer converts a decision to Envoy's response. A denial needs an explicit HTTP status, because Envoy's default
// is 403, after which clients neither log in again nor retry.
func (g *Gateway) envoyAnswer(d decision) *envoy.CheckResponse {
	m := &envoy.CheckResponse{Status: &envoy.Status{}}
	switch status, user := responses[d.answer].status, g.settings.UserHeader; {
	case status != http.StatusOK:
		denied := &envoy.DeniedResponse{Status: &envoy.HttpStatus{Code: int32(status)}}
		setRefusalHeaders(d, func(name string, values []string) {
			for _, value := range values {
				denied.Headers = append(denied.Headers, envoyHeader(strings.ToLower(name), value))
			}
		})
		m.Status.Code = int32(connect.CodeUnavailable)
		if status == http.StatusUnauthorized {
			m.Status.Code = int32(connect.CodeUnauthenticated)
		}
		m.HttpResponse = &envoy.CheckResponse_DeniedResponse{DeniedResponse: denied}
	case user != "" && d.user != "":
		headers := []*envoy.HeaderOption{envoyHeader(user, encodeUser(d.user))}
		m.HttpResponse = &envoy.CheckResponse_OkResponse{OkResponse: &envoy.OkResponse{Headers: headers}}
	case user != "": // there is no user, so remove any such header that the client has sent
		m.HttpResponse = &envoy.CheckResponse_OkResponse{OkResponse: &envoy.OkResponse{HeadersToRemove: []string{user}}}
	}
	return m
}
