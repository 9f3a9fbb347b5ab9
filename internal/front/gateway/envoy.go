package gateway

import (
	"context"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/service"
	envoy "github.com/revokd/revokd/proto/revokd/envoy/v1"
)

// EnvoyPath is the method Check of Envoy's service ext_authz. Istio and the Gateway API use it too.
const EnvoyPath = "/envoy.service.auth.v3.Authorization/Check"

// maxEnvoyRequest has room for headers, and for a body if Envoy is told to send it.
const maxEnvoyRequest = 1 << 20

// strangerKey is the context key for the result of [Gateway.stranger].
type strangerKey struct{}

func (g *Gateway) envoyHandler() http.HandlerFunc {
	h := connect.NewUnaryHandlerSimple(EnvoyPath, g.checkEnvoy,
		connect.WithReadMaxBytes(maxEnvoyRequest), connect.WithCompression("gzip", nil, nil))
	return func(w http.ResponseWriter, r *http.Request) {
		defer g.time(time.Now())
		h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), strangerKey{}, g.stranger(r))))
	}
}

func (g *Gateway) checkEnvoy(ctx context.Context, m *envoy.CheckRequest) (*envoy.CheckResponse, error) {
	sent := m.GetAttributes().GetRequest().GetHttp()
	values := func(name string) (list []string) {
		if v, ok := sent.GetHeaders()[name]; ok {
			list = append(list, v)
		}
		for _, h := range sent.GetHeaderMap().GetHeaders() {
			if strings.EqualFold(h.GetKey(), name) {
				list = append(list, h.GetValue()+string(h.GetRawValue())) // one of them is empty
			}
		}
		return list
	}
	return g.envoyAnswer(g.judge(ctx, question{
		authorization: values("authorization"), cookies: values("cookie"), after: values("revokd-after"),
		stranger: ctx.Value(strangerKey{}) != false,
	})), nil
}

// replace is the action of Envoy that overwrites a header of the client.
const replace = 2

// envoyAnswer converts a decision. A refusal needs a status, because Envoy would otherwise answer 403, which is final.
func (g *Gateway) envoyAnswer(d decision) *envoy.CheckResponse {
	f, m := &forms[d.answer], &envoy.CheckResponse{Status: &envoy.Status{}}
	header := func(name, value string) []*envoy.HeaderOption {
		return []*envoy.HeaderOption{{Header: &envoy.Header{Key: name, Value: value}, AppendAction: replace}}
	}
	deny := func(code connect.Code, name, value string) {
		denied := &envoy.DeniedResponse{Status: &envoy.HttpStatus{Code: int32(f.status)}, Headers: header(name, value)}
		m.Status.Code, m.HttpResponse = int32(code), &envoy.CheckResponse_DeniedResponse{DeniedResponse: denied}
	}
	switch user := g.settings.UserHeader; {
	case f.status == http.StatusUnauthorized:
		deny(connect.CodeUnauthenticated, "www-authenticate", f.challenge[0])
	case d.answer == service.Unknown:
		deny(connect.CodeUnavailable, "retry-after", soon[0])
	case user != "" && fitsHeader(d.user):
		m.HttpResponse = &envoy.CheckResponse_OkResponse{OkResponse: &envoy.OkResponse{Headers: header(user, d.user)}}
	case user != "":
		m.HttpResponse = &envoy.CheckResponse_OkResponse{OkResponse: &envoy.OkResponse{HeadersToRemove: []string{user}}}
	}
	return m
}
