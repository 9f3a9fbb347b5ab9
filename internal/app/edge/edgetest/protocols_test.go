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
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// A node that is not ready says so in its health checks and over every protocol: checks are Unknown, and writes are
// refused as unavailable.
func TestUnreadyNodeSaysSoOverEveryProtocol(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.NoRun = true })

	// The HTTP probes report a node that is alive but not ready.
	res, body := f.Get("/readyz")
	var answer struct {
		Ready      bool
		WaitingFor []string
	}
	if err := json.Unmarshal([]byte(body), &answer); err != nil {
		t.Fatal(err)
	}
	if res.StatusCode != http.StatusServiceUnavailable || answer.Ready || len(answer.WaitingFor) != 1 {
		t.Errorf("GET /readyz = %d %s, want 503, not ready, and one thing that it waits for", res.StatusCode, body)
	}
	if res.Header.Get("Retry-After") == "" {
		t.Error("GET /readyz has no Retry-After header, want one")
	}
	if res, _ := f.Get("/healthz"); res.StatusCode != http.StatusOK {
		t.Errorf("GET /healthz = %d, want 200", res.StatusCode)
	}

	request := `{"token":"` + f.Mint(devissuer.Params{Sub: "canary"}) + `"}`
	for _, p := range protocolsOf(f, dialGRPC(f)) {
		r := p.call("Check", request)
		if r.Field("verdict") != "VERDICT_UNKNOWN" || r.Field("unknownCause") != "not_ready" {
			t.Errorf("Check over %s = %v, want VERDICT_UNKNOWN with the cause not_ready", p.name, r)
		}

		r = p.call("Revoke", request)
		if r.Code != "unavailable" || r.Detail.GetKind() != "not_ready" {
			t.Errorf("Revoke over %s = %v, want unavailable with the kind not_ready", p.name, r)
		}
		if p.name != "grpc" && r.Retry != "1" { // viaGRPC reads no headers
			t.Errorf("Revoke over %s has Retry-After %q, want 1", p.name, r.Retry)
		}

		if r := p.call("Status", `{}`); r.Field("ready") != "" || r.Field("waitingFor") == "" {
			t.Errorf("Status over %s = %v, want not ready, with waitingFor", p.name, r)
		}
	}

	if got := healthOf(f, ""); got != healthv1.HealthCheckResponse_NOT_SERVING {
		t.Errorf("Health.Check = %s, want NOT_SERVING", got)
	}
}

// healthOf returns the result of the gRPC health check for a service, or UNKNOWN if the call fails.
func healthOf(f *apitest.Fixture, service string) healthv1.HealthCheckResponse_ServingStatus {
	f.Helper()
	res, err := healthv1.NewHealthClient(dialGRPC(f)).Check(f.Context(), &healthv1.HealthCheckRequest{Service: service})
	if err != nil {
		f.Logf("health: %v", err)
	}
	return res.GetStatus()
}

// The gRPC health check reports SERVING for the whole server and for RevocationService, but not for an unknown service.
func TestGRPCHealthKnowsOnlyServedServices(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	for service, want := range map[string]healthv1.HealthCheckResponse_ServingStatus{
		"":                                    healthv1.HealthCheckResponse_SERVING,
		revokdv1connect.RevocationServiceName: healthv1.HealthCheckResponse_SERVING,
		"x.Y":                                 healthv1.HealthCheckResponse_UNKNOWN,
	} {
		if got := healthOf(f, service); got != want {
			t.Errorf("Health.Check(%q) = %s, want %s", service, got, want)
		}
	}
}

// A request of exactly the size limit is read. One byte more is refused with an error that names the limit.
func TestRequestSizeLimitsAreExact(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Limits.Message, c.API.Limits.Batch = 4096, 16384 })

	// JSON requests are padded with blanks to the size under test.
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
			t.Errorf("%s with %d bytes = %s (%s), want ok", c.method, c.limit, r.Code, r.Text)
		}

		for _, chunked := range []bool{false, true} {
			var body io.Reader = strings.NewReader(pad(c.body, c.limit+1))
			if chunked {
				body = io.MultiReader(body) // hides the length from net/http
			}
			url := f.URL + "/revokd.v1.RevocationService/" + c.method
			req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, body)
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("Content-Type", "application/json")

			res, text := f.Do(req)
			r := f.ReadJSON(c.method, res, []byte(text))
			wantLimit := fmt.Sprintf("at most %d bytes", c.limit)
			if r.Code != "invalid_argument" || r.Detail.GetKind() != "too_large" || r.Detail.GetLimit() != wantLimit {
				t.Errorf("%s with %d bytes (chunked: %t) = %s %v, want invalid_argument, too_large and %q",
					c.method, c.limit+1, chunked, r.Code, r.Detail, wantLimit)
			}
		}
	}

	// In the binary protocols a CheckRequest with a payload of n bytes has n+3, and gRPC's envelope does not count.
	// The payload is all zeros, so a request that is read is refused as malformed.
	for _, p := range protocolsOf(f, dialGRPC(f)) {
		if p.name == "json" {
			continue
		}
		for n, want := range map[int]string{4096 - 3: "malformed", 4096 - 2: "too_large"} {
			body := fmt.Sprintf(`{"payload":%q}`, base64.StdEncoding.EncodeToString(make([]byte, n)))
			if r := p.call("Check", body); r.Detail.GetKind() != want {
				t.Errorf("Check over %s with a payload of %d bytes = %s (%s) %v, want the kind %s",
					p.name, n, r.Code, r.Text, r.Detail, want)
			}
		}
	}

	// Neither accepted nor refused requests keep their share of the server's memory budget.
	apitest.Eventually(t, "all bytes are given back", func() bool { return f.Gauge("pending_bytes") == 0 })
}

// The role in the caller's certificate applies over every protocol: a writer may check and revoke, and a reader may
// only check.
func TestCertificateRoleAppliesInEveryProtocol(t *testing.T) {
	t.Parallel()
	s := apitest.StartTLS(t)
	for _, role := range []pki.Role{pki.RoleWriter, pki.RoleReader} {
		src := s.Source(t, role, "app-"+string(role))
		s.As(src.ClientConfig("n1"))
		creds := grpc.WithTransportCredentials(grpccreds.NewTLS(src.ClientConfig("n1")))
		conn, err := grpc.NewClient(strings.TrimPrefix(s.URL, "https://"), creds)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		want := "ok"
		if role == pki.RoleReader {
			want = "permission_denied"
		}
		for _, p := range protocolsOf(s.Fixture, conn) {
			if r := p.call("Check", `{"claims":{"iss":"https://dev.revokd.test","sub":"canary-a"}}`); r.Code != "ok" {
				t.Errorf("Check as a %s over %s = %+v, want ok", role, p.name, r)
			}
			r := p.call("Revoke", `{"match":{"claims":{"iss":"https://dev.revokd.test","sub":"canary-a"}}}`)
			if r.Code != want {
				t.Errorf("Revoke as a %s over %s = %+v, want %s", role, p.name, r, want)
			}
			const allowed = "one of the roles writer, admin, node"
			if want != "ok" && (r.Detail.GetKind() != "not_allowed" || r.Detail.GetLimit() != allowed) {
				t.Errorf("Revoke as a %s over %s = %+v, want not_allowed with %q", role, p.name, r, allowed)
			}
		}

		// The same holds for a stream, whose refusal arrives with the first Receive.
		stream := s.Client().RevokeStream(t.Context())
		match := &revokdv1.Match{Claims: map[string]string{"iss": "https://dev.revokd.test", "sid": "canary"}}
		err = stream.Send(&revokdv1.RevokeStreamRequest{Items: []*revokdv1.RevokeRequest{{
			Target: &revokdv1.RevokeRequest_Match{Match: match},
		}}})
		if err != nil && !errors.Is(err, io.EOF) {
			t.Errorf("Send as a %s = %v, want nil or io.EOF", role, err)
		}
		if err := stream.CloseRequest(); err != nil {
			t.Errorf("CloseRequest as a %s = %v, want nil", role, err)
		}

		_, err = stream.Receive()
		denied := connect.CodeOf(err) == connect.CodePermissionDenied
		if role == pki.RoleReader && !denied || role == pki.RoleWriter && err != nil {
			t.Errorf("Receive as a %s = %v, want %s", role, err, want)
		}
		if err := stream.CloseResponse(); err != nil && role == pki.RoleWriter {
			t.Errorf("CloseResponse as a writer = %v, want nil", err)
		}
	}
}

// RevokeStream works with grpc-go: the node stores and acknowledges all items of several messages.
func TestRevokeStreamWorksOverGRPC(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	bidirectional := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}

	s, err := dialGRPC(f).NewStream(t.Context(), bidirectional, revokdv1connect.RevocationServiceRevokeStreamProcedure)
	if err != nil {
		t.Fatal(err)
	}

	// Send three messages with 1000 token ids each.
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

	// The last response has the totals. The test's node has no journal, so it reports the durability "memory".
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
		t.Errorf("the last response = %v, want 3000 items acknowledged with DURABILITY_MEMORY", last)
	}
	if got := f.Node.Status().Table.Items; got != 3000 {
		t.Errorf("the node has %d records, want 3000", got)
	}
}
