package edgetest_test

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/grpc"
	grpccreds "google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

func TestNotReady(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.NoRun = true })
	res, body := f.Get("/readyz")
	var answer struct {
		Ready      bool
		WaitingFor []string
	}
	if err := json.Unmarshal([]byte(body), &answer); err != nil {
		t.Fatal(err)
	}
	if res.StatusCode != http.StatusServiceUnavailable || answer.Ready || len(answer.WaitingFor) != 1 || res.Header.Get("Retry-After") == "" {
		t.Errorf("%d %s", res.StatusCode, body)
	}
	if res, _ := f.Get("/healthz"); res.StatusCode != http.StatusOK {
		t.Error("not alive")
	}
	token := f.Mint(devissuer.Params{Sub: "canary"})
	for _, p := range protocolsOf(f) {
		if r := p.call("Check", `{"token":"`+token+`"}`); r.Field("verdict") != "VERDICT_UNKNOWN" || r.Field("unknownCause") != "not_ready" {
			t.Errorf("%s: %v", p.name, r)
		}
		if r := p.call("Revoke", `{"token":"`+token+`"}`); r.Code != "unavailable" || r.Detail.GetKind() != "not_ready" || p.name != "grpc" && r.Retry != "1" {
			t.Errorf("%s: %v", p.name, r)
		}
		if r := p.call("Status", `{}`); r.Field("ready") != "" || r.Field("waitingFor") == "" {
			t.Errorf("%s: %v", p.name, r)
		}
	}
	if got := healthOf(f, ""); got != healthv1.HealthCheckResponse_NOT_SERVING {
		t.Errorf("health %s", got)
	}
}

func healthOf(f *apitest.Fixture, service string) healthv1.HealthCheckResponse_ServingStatus {
	f.Helper()
	conn, err := grpc.NewClient(strings.TrimPrefix(f.URL, "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		f.Fatal(err)
	}
	defer conn.Close()
	res, err := healthv1.NewHealthClient(conn).Check(f.Context(), &healthv1.HealthCheckRequest{Service: service})
	if err != nil {
		f.Logf("health: %v", err)
	}
	return res.GetStatus()
}

func TestHealth(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	for service, want := range map[string]healthv1.HealthCheckResponse_ServingStatus{
		"": healthv1.HealthCheckResponse_SERVING, revokdv1connect.RevocationServiceName: healthv1.HealthCheckResponse_SERVING,
		"x.Y": healthv1.HealthCheckResponse_UNKNOWN,
	} {
		if got := healthOf(f, service); got != want {
			t.Errorf("%q: %s", service, got)
		}
	}
}

// Each limit on bytes: what is just inside is read, what is just beyond is refused with the limit in words.
func TestSizes(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Limits.Message, c.API.Limits.Batch = 4096, 16384 })
	pad := func(body string, n int) string { return body + strings.Repeat(" ", n-len(body)) }
	for _, c := range []struct {
		method, body string
		limit        int
	}{
		{"Check", `{"claims":{}}`, 4096},
		{"Revoke", `{"match":{"claims":{"iss":"i","jti":"canary"}}}`, 4096},
		{"Status", `{}`, 4096},
		{"CheckBatch", `{"items":[{"claims":{}}]}`, 16384},
		{"RevokeBatch", `{"items":[{"match":{"claims":{"iss":"i","jti":"canary"}}}]}`, 16384},
	} {
		if r := f.Post(c.method, pad(c.body, c.limit)); r.Code != "ok" {
			t.Errorf("%s: %s %s", c.method, r.Code, r.Text)
		}
		for _, chunked := range []bool{false, true} {
			var body io.Reader = strings.NewReader(pad(c.body, c.limit+1))
			if chunked {
				body = io.MultiReader(body)
			}
			req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.URL+"/revokd.v1.RevocationService/"+c.method, body)
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("Content-Type", "application/json")
			res, text := f.Do(req)
			r := f.ReadJSON(c.method, res, []byte(text))
			if r.Code != "invalid_argument" || r.Detail.GetKind() != "too_large" || r.Detail.GetLimit() != fmt.Sprintf("at most %d bytes", c.limit) {
				t.Errorf("%s, chunked %v: %s %v", c.method, chunked, r.Code, r.Detail)
			}
		}
	}
	// gRPC: five bytes more for the envelope. A CheckRequest with a payload of n bytes has n+3.
	for _, p := range protocolsOf(f) {
		if p.name == "json" {
			continue
		}
		for n, want := range map[int]string{4096 - 3: "malformed", 4096 - 2: "too_large"} {
			body := fmt.Sprintf(`{"payload":%q}`, base64.StdEncoding.EncodeToString(make([]byte, n)))
			if r := p.call("Check", body); r.Detail.GetKind() != want {
				t.Errorf("%s, %d bytes: %s %s %v", p.name, n, r.Code, r.Text, r.Detail)
			}
		}
	}
	apitest.Eventually(t, "all bytes are given back", func() bool { return f.Gauge("pending_bytes") == 0 })
}

// Every protocol carries the caller's certificate, and a refusal in its own form.
func TestTLSProtocols(t *testing.T) {
	t.Parallel()
	s := apitest.StartTLS(t)
	for _, role := range []pki.Role{pki.RoleWriter, pki.RoleReader} {
		src := s.Source(t, role, "app-"+string(role))
		s.As(src.ClientConfig("n1"))
		conn, err := grpc.NewClient(strings.TrimPrefix(s.URL, "https://"), grpc.WithTransportCredentials(grpccreds.NewTLS(src.ClientConfig("n1"))))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		want := "ok"
		if role == pki.RoleReader {
			want = "permission_denied"
		}
		for _, p := range []protocol{
			{"json", s.Post}, {"connect", s.ViaConnect(s.Client())}, {"grpc", viaGRPC(s.Fixture, conn)}, {"grpc-web", s.ViaConnect(s.Client(connect.WithGRPCWeb()))},
		} {
			if r := p.call("Check", `{"claims":{"iss":"https://dev.revokd.test","sub":"canary-a"}}`); r.Code != "ok" {
				t.Errorf("%s over %s: check: %+v", role, p.name, r)
			}
			r := p.call("Revoke", `{"match":{"claims":{"iss":"https://dev.revokd.test","sub":"canary-a"}}}`)
			if r.Code != want || want != "ok" && (r.Detail.GetKind() != "not_allowed" || r.Detail.GetLimit() != "one of the roles writer, admin, node") {
				t.Errorf("%s over %s: revoke: %+v", role, p.name, r)
			}
		}
		stream := s.Client().RevokeStream(t.Context())
		err = stream.Send(&revokdv1.RevokeStreamRequest{Items: []*revokdv1.RevokeRequest{{
			Target: &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{Claims: map[string]string{"iss": "https://dev.revokd.test", "sid": "canary"}}},
		}}})
		if err != nil && !errors.Is(err, io.EOF) {
			t.Error(err)
		}
		if err := stream.CloseRequest(); err != nil {
			t.Error(err)
		}
		_, err = stream.Receive()
		if role == pki.RoleReader && connect.CodeOf(err) != connect.CodePermissionDenied || role == pki.RoleWriter && err != nil {
			t.Errorf("%s: a stream: %v", role, err)
		}
		if err := stream.CloseResponse(); err != nil && role == pki.RoleWriter {
			t.Error(err)
		}
	}
}

func TestStreamGRPC(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	conn, err := grpc.NewClient(strings.TrimPrefix(f.URL, "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	s, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, revokdv1connect.RevocationServiceRevokeStreamProcedure)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		m := new(revokdv1.RevokeStreamRequest)
		for j := range 1000 {
			match := &revokdv1.Match{Claims: map[string]string{"iss": "i", "jti": fmt.Sprint("canary-", i*1000+j)}}
			m.Items = append(m.Items, &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: match}})
		}
		if err := s.SendMsg(m); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.CloseSend(); err != nil {
		t.Fatal(err)
	}
	var last *revokdv1.RevokeStreamResponse
	for {
		m := new(revokdv1.RevokeStreamResponse)
		if err := s.RecvMsg(m); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		last = m
	}
	if last.GetAcknowledged() != 3000 || last.GetReceipt().GetDurability() != revokdv1.Durability_DURABILITY_MEMORY {
		t.Errorf("last message %v", last)
	}
	if got := f.Node.Status().Table.Items; got != 3000 {
		t.Errorf("%d records, want 3000", got)
	}
}
