package relay_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/oauth"
	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/internal/front/relay"
	"github.com/revokd/revokd/internal/metrics"
	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/internal/token"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	rpc "github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

const annRequest = `{"who":{"user":"canary-ann"}}`

// upstream stands in for the Go client between a sidecar and one real node. It records the requests, and injects the
// faults that a test sets.
type upstream struct {
	node nodepool.Node
	base http.RoundTripper

	down         atomic.Bool  // requests fail before they reach the node
	lagging      atomic.Bool  // the sidecar's replica does not catch up with a write
	noQuorum     atomic.Bool  // the node has the write, but too few others confirm it
	later        atomic.Int64 // a time.Duration by which a second node's cutoff may be later, for Outcome.Later
	replicaWaits atomic.Int64 // the number of waits for the replica

	mu       sync.Mutex
	requests []*http.Request

	samples logtest.Buffer // the bodies of the sampled checks
}

func (u *upstream) RoundTrip(r *http.Request) (*http.Response, error) {
	u.mu.Lock()
	u.requests = append(u.requests, r.Clone(context.Background()))
	u.mu.Unlock()
	if u.down.Load() {
		return nil, errors.Join(errors.New("connection refused"), r.Body.Close())
	}

	if r.URL.Path == rpc.RevocationServiceCheckBatchProcedure {
		r = r.Clone(r.Context())
		r.Body = struct {
			io.Reader
			io.Closer
		}{io.TeeReader(r.Body, &u.samples), r.Body}
	}
	return u.base.RoundTrip(r)
}

// sent returns the requests so far, without the sampled checks that the sidecar sends in the background.
func (u *upstream) sent() []*http.Request {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(u.requests), func(r *http.Request) bool {
		return r.URL.Path == rpc.RevocationServiceCheckBatchProcedure
	})
}

// Call calls the node once. If the node is unreachable or unavailable, it leaves Outcome.Node zero, which is how the
// Go client reports that no node gave a final answer.
func (u *upstream) Call(ctx context.Context, _ nodepool.Retries, call nodepool.Attempt[any]) nodepool.Outcome[any] {
	v, err := call(ctx, u.node, func() {})
	if err != nil && (!connect.IsWireError(err) || connect.CodeOf(err) == connect.CodeUnavailable) {
		return nodepool.Outcome[any]{Err: err}
	}
	if res, ok := v.(*connect.Response[pb.RevokeResponse]); ok && u.noQuorum.Load() {
		unconfirmed := connect.NewWireError(connect.CodeDeadlineExceeded, errors.New("no quorum"))
		receipt, _ := connect.NewErrorDetail(res.Msg.GetReceipt())
		unconfirmed.AddDetail(receipt)
		unconfirmed.Meta().Set(server.HeaderAfter, res.Header().Get(server.HeaderAfter))
		err = unconfirmed
	}
	return nodepool.Outcome[any]{Value: v, Err: err, Node: u.node, Later: time.Duration(u.later.Load())}
}

func (u *upstream) Logout(ctx context.Context, call nodepool.Attempt[any]) nodepool.Outcome[any] {
	return u.Call(ctx, nodepool.Write, call)
}

func (u *upstream) Nodes(context.Context) []nodepool.Node { return []nodepool.Node{u.node} }

func (u *upstream) Await(context.Context, nodepool.Node, *pb.Receipt, []string) error {
	u.replicaWaits.Add(1)
	if u.lagging.Load() {
		return context.DeadlineExceeded
	}
	return nil
}

// sidecar is a running sidecar with a node behind it. The methods of the embedded Fixture send requests to the sidecar.
// Fixture.Node is a second, unconnected node that stands in for the sidecar's replica, so forwarded writes never reach
// it.
type sidecar struct {
	*apitest.Fixture
	node      *apitest.Fixture // the node behind the sidecar, called as an admin
	up        *upstream
	redis     string // the address of the sidecar's Redis protocol
	log       logtest.Buffer
	noNodeYet atomic.Bool // no node has answered the sidecar yet
}

// startSidecar starts a node that requires credentials, and a sidecar that has the bearer token of a role.
func startSidecar(t *testing.T, role string, change ...func(*apitest.Setup)) *sidecar {
	t.Helper()
	return startSidecarFor(t, role, apitest.Start(t, append(change, func(c *apitest.Setup) {
		c.API.Dev, c.API.Credentials, c.API.Now = nil, apitest.Tokens(t), func() time.Time { return apitest.Noon }
	})...))
}

func startSidecarFor(t *testing.T, role string, node *apitest.Fixture) *sidecar {
	t.Helper()
	node.UseToken(apitest.TokenOf("admin"))
	replica := *apitest.Start(t)
	s := &sidecar{Fixture: &replica, node: node, up: &upstream{base: node.H2C().Transport}}
	credential := &http.Client{Transport: &bearer.Transport{Base: s.up, Token: apitest.TokenOf(role)}}
	s.up.node = nodepool.Node{Addr: "n1", URL: node.URL, HTTP: credential, Bare: s.up}
	e, err := edge.NewSidecar(edge.SidecarConfig{
		Replica: service.NewNodeReplica(replica.Node, replica.Clock), Verifier: replica.Config.Verifier,
		Health: new(health.Tracker), Status: func() metrics.Replica { return metrics.Replica{} },
		Logger: hclog.New(&hclog.LoggerOptions{Output: &s.log}),
		Nodes: func() relay.Nodes {
			if s.noNodeYet.Load() {
				return nil
			}
			return s.up
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	s.URL, s.redis = "http://"+serve(t, e.Serve), serve(t, e.Redis.Serve)
	t.Cleanup(s.HTTP.CloseIdleConnections)
	return s
}

// serve runs a server on a loopback port until the test ends, and returns its address.
func serve(t *testing.T, run func(context.Context, net.Listener) error) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- run(ctx, ln) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return ln.Addr().String()
}

// wantVerdict checks a token at the node.
func (s *sidecar) wantVerdict(raw, want string) {
	s.Helper()
	if got := s.node.Post("Check", `{"token":"`+raw+`"}`).Field("verdict"); got != "VERDICT_"+want {
		s.Errorf("Check at the node = %s, want %s", got, want)
	}
}

// stream sends one revocation through RevokeStream, and returns the last response and the trailer.
func (s *sidecar) stream(raw string) (last *pb.RevokeStreamResponse, trailer http.Header, err error) {
	stream := s.Stream()
	defer stream.CloseResponse()
	items := []*pb.RevokeRequest{{Target: &pb.RevokeRequest_Token{Token: raw}}}
	_, _ = stream.Send(&pb.RevokeStreamRequest{Items: items}), stream.CloseRequest() // Receive has the error
	for {
		m, err := stream.Receive()
		if connect.IsWireError(err) {
			return last, nil, err
		}
		if err != nil {
			return last, stream.ResponseTrailer(), nil
		}
		last = m
	}
}

// wantWritesFail sends a write by each protocol, and expects a retryable failure with this message.
func (s *sidecar) wantWritesFail(message string) {
	s.Helper()
	mint := func() string { return s.Mint(devissuer.Params{Sub: "canary-ann"}) }
	_, _, streamed := s.stream(mint())
	if streamed == nil {
		s.Fatalf("RevokeStream succeeded, want the error %q", message)
	}
	for name, r := range map[string]apitest.Reply{
		"Revoke":       s.Post("Revoke", `{"token":"`+mint()+`"}`),
		"RevokeBatch":  s.Post("RevokeBatch", `{"items":[{"token":"`+mint()+`"}]}`),
		"Block":        s.Post("Block", annRequest),
		"Unblock":      s.Post("Unblock", annRequest),
		"RevokeStream": s.ConnectError(streamed),
	} {
		if r.Code != "unavailable" || r.Retry == "" || !strings.Contains(r.Text, message) {
			s.Errorf("%s = %+v, want unavailable with Retry-After: %s", name, r, message)
		}
	}

	got := apitest.DialRedis(s, s.redis).Do("SETEX", "blacklist:canary", "60", "1")
	if !strings.HasPrefix(got, "-TRYAGAIN") || !strings.Contains(got, message) {
		s.Errorf("SETEX = %s, want TRYAGAIN: %s", got, message)
	}

	res, body := s.Send(http.MethodPost, oauth.RevokePath, apitest.FormType, "token="+mint())
	if res.StatusCode != http.StatusServiceUnavailable || res.Header.Get("Access-Control-Allow-Origin") != "*" {
		s.Errorf("OAuth revocation = %s %s %v, want 503 with a CORS header", res.Status, body, res.Header)
	}
}

// The sidecar forwards each unary method to the node, and waits for its replica after those that change verdicts. The
// calls build on each other.
func TestForwardsUnaryCallsAndAwaitsReplica(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	raw := s.Mint(devissuer.Params{Sub: "canary-ann"})
	refresh := `{"token":"` + s.Mint(devissuer.Params{Sub: "canary-bob", Sid: "s1"}) + `"}`

	for _, c := range []struct {
		method, body, field, want string
		wantVerdict               string // the node's verdict on raw after the call
		wantWaits                 int64  // how often the sidecar waits for its replica
	}{
		{
			method: "Rehearse", body: `{"revoke":` + annRequest + `}`, field: "result.outcome",
			want: "OUTCOME_REVOKED", wantVerdict: "ACTIVE", wantWaits: 0,
		},
		{
			method: "Diagnose", body: `{"tokens":["` + raw + `"]}`, field: "logouts.0.name",
			want: "session", wantVerdict: "ACTIVE", wantWaits: 0,
		},
		{
			method: "Block", body: annRequest, field: "outcome", want: "OUTCOME_REVOKED", wantVerdict: "REVOKED",
			wantWaits: 1,
		},
		{
			method: "Explain", body: `{"token":"` + raw + `"}`, field: "verdict.verdict",
			want: "VERDICT_REVOKED", wantVerdict: "REVOKED", wantWaits: 0,
		},
		{
			method: "Unblock", body: annRequest, field: "outcome", want: "OUTCOME_UNBLOCKED", wantVerdict: "ACTIVE",
			wantWaits: 1,
		},
		{method: "Status", body: `{}`, field: "node", want: "n1", wantVerdict: "ACTIVE", wantWaits: 0},
		{
			method: "Rotate", body: refresh, field: "outcome", want: "ROTATION_ROTATED",
			wantVerdict: "ACTIVE", wantWaits: 0,
		},
		{
			method: "RotateBatch", body: `{"items":[` + refresh + `]}`,
			field: "results.0.response.outcome", want: "ROTATION_REPEATED", wantVerdict: "ACTIVE", wantWaits: 0,
		},
		{
			method: "Revoke", body: `{"token":"` + raw + `"}`, field: "outcome", want: "OUTCOME_REVOKED",
			wantVerdict: "REVOKED", wantWaits: 1,
		},
		{
			method: "RevokeBatch", body: `{"items":[` + annRequest + `]}`, field: "results.0.response.outcome",
			want: "OUTCOME_REVOKED", wantVerdict: "REVOKED", wantWaits: 1,
		},
	} {
		if r := s.Post(c.method, c.body); r.Field(c.field) != c.want {
			t.Errorf("%s = %+v, want %s in %s", c.method, r, c.want, c.field)
		}
		if got := s.up.replicaWaits.Swap(0); got != c.wantWaits {
			t.Errorf("%s: %d waits for the replica, want %d", c.method, got, c.wantWaits)
		}
		s.wantVerdict(raw, c.wantVerdict)
	}
}

// The node gets the caller's Revokd-After and Traceparent headers, but not its credential or cookies. The caller gets
// the node's Revokd-After header and request id.
func TestForwardsHeadersButNotCallerCredential(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	const trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

	// Send a read with Revokd-After, and a write with an admin's token. The node must see the sidecar's role, writer.
	s.Send(http.MethodPost, apitest.RevocationPath+"Status", "application/json", "{}", server.HeaderAfter, "earlier")
	res, body := s.Send(http.MethodPost, apitest.RevocationPath+"Revoke", "application/json", annRequest,
		"Authorization", "Bearer "+apitest.TokenOf("admin"), "Cookie", "a=b", "Traceparent", trace)

	sent, lines := s.up.sent(), s.node.AuditOf("write")
	if len(sent) != 2 || len(lines) != 1 {
		t.Fatalf("the node has %d requests and %d audit lines after Revoke = %s, want 2 and 1",
			len(sent), len(lines), body)
	}
	statusRequest, revokeRequest := sent[0], sent[1]
	if got := statusRequest.Header.Get(server.HeaderAfter); got != "earlier" {
		t.Errorf("Revokd-After at the node = %q, want %q", got, "earlier")
	}
	if h := revokeRequest.Header; h.Get("Traceparent") != trace || h.Get("Cookie") != "" ||
		lines[0]["role"] != "writer" {
		t.Errorf("the node got the headers %v and audited %v, want Traceparent, no Cookie and the role writer",
			h, lines[0])
	}
	after := res.Header.Get(server.HeaderAfter)
	ids := res.Header.Values(server.HeaderRequestID)
	if after == "" || !strings.Contains(body, after) || !slices.Contains(ids, fmt.Sprint(lines[0]["request"])) {
		t.Errorf("response headers = %v, want Revokd-After and the request id of the audit line %v",
			res.Header, lines[0])
	}
}

// The sidecar forwards RevokeStream, and waits until its own replica has the write. The trailer Revokd-After names the
// write, so that the caller can make later checks wait for it.
func TestForwardsStream(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	raw := s.Mint(devissuer.Params{Sub: "canary-ann"})
	last, trailer, err := s.stream(raw)
	if after := trailer.Get(server.HeaderAfter); last.GetRevoked() != 1 || after == "" ||
		s.up.replicaWaits.Load() != 1 {
		t.Errorf("RevokeStream = %v, %v, trailer %v, after %d waits; want 1 revoked, Revokd-After and 1 wait",
			last, err, trailer, s.up.replicaWaits.Load())
	}
	s.wantVerdict(raw, "REVOKED")
}

// The sidecar forwards the writes of the Redis protocol to the node.
func TestForwardsRedis(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	c := apitest.DialRedis(t, s.redis)

	// In the commands, RAW is a token, and ID is its jti, user and session.
	for _, command := range []string{
		"SETEX blacklist:ID 7200 logged-out", "SETEX blacklist:RAW 7200 1", "REVOKD.REVOKE USER ID",
		"REVOKD.REVOKE SESSION ID", "REVOKD.REVOKE TOKEN RAW SCOPE SESSION",
	} {
		id := fmt.Sprint("canary-", s.up.replicaWaits.Load()) // a new id for each command
		raw := s.Mint(devissuer.Params{Sub: id, Sid: id, Claims: map[string]any{"jti": id}})
		s.wantVerdict(raw, "ACTIVE")
		got := c.Do(strings.Fields(strings.NewReplacer("ID", id, "RAW", raw).Replace(command))...)
		if got != "+OK" && !strings.HasPrefix(got, `["outcome" "revoked"`) {
			t.Errorf("%s = %s, want OK or the outcome revoked", command, got)
		}
		s.wantVerdict(raw, "REVOKED")
	}

	// The value of the first SETEX has reached the node, and rotations are forwarded too.
	apitest.DialRedis(t, s.node.ServeRedis()).Script(
		"AUTH " + apitest.TokenOf("reader") + " -> +OK\n" + `GET blacklist:canary-0 -> "logged-out"`)
	c.Script("REVOKD.ROTATE " + s.Mint(devissuer.Params{Sub: "canary", Sid: "s1"}) + ` -> ["outcome" "rotated"...`)
}

// OAuth revocations are forwarded with the sidecar's credential. A back-channel logout of an identity provider is
// forwarded without it, because its signature must authenticate it.
func TestSidecarCredentialIsSentForOAuthButNotProviders(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	one, other := s.Mint(devissuer.Params{Sub: "canary-ann"}), s.Mint(devissuer.Params{Sub: "canary-bob"})
	logout := s.LogoutToken(devissuer.Params{Sub: "canary-bob"})

	for i, c := range []struct {
		path          string
		form          url.Values
		wantStatus    int
		authorization string // the Authorization header that the node must get
	}{
		{
			path: oauth.RevokePath, form: url.Values{"token": {one}}, wantStatus: 200,
			authorization: "Bearer " + apitest.TokenOf("writer"),
		},
		{
			path: oauth.RevokePath, form: url.Values{"token": {"opaque"}}, wantStatus: 400,
			authorization: "Bearer " + apitest.TokenOf("writer"),
		},
		{path: provider.BackchannelPath, form: url.Values{"logout_token": {logout}}, wantStatus: 200},
		{path: provider.BackchannelPath, form: url.Values{"logout_token": {one}}, wantStatus: 400},
	} {
		res, body := s.Send(http.MethodPost, c.path, apitest.FormType, c.form.Encode())
		if got := s.up.sent()[i].Header.Get("Authorization"); res.StatusCode != c.wantStatus || got != c.authorization {
			t.Errorf("POST %s = %s %s, forwarded with the credential %q, want %d and %q",
				c.path, res.Status, body, got, c.wantStatus, c.authorization)
		}
	}
	s.wantVerdict(one, "REVOKED")
	s.wantVerdict(other, "REVOKED")
}

// The sidecar forwards a webhook with the headers that authenticate it, because only the node can verify them.
func TestForwardsWebhook(t *testing.T) {
	t.Parallel()
	s := startSidecarFor(t, "writer",
		apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, Webhook: &token.Webhook{}}))
	event := fmt.Sprintf(`{"user":"canary","time":%d}`, apitest.Noon.Unix())
	for secret, want := range map[string]int{"wrong": 401, apitest.OtherSecret: 204} {
		res, body := s.Send(http.MethodPost, provider.WebhookPath, "application/json", event, "Authorization", secret)
		if res.StatusCode != want {
			t.Errorf("webhook with the secret %q = %s %s, want %d", secret, res.Status, body, want)
		}
	}
	if lines := s.node.AuditOf("write"); len(lines) != 1 || lines[0]["who"] != "issuer:"+apitest.AppIssuer {
		t.Errorf("audit lines = %v, want one write by the issuer", lines)
	}

	// The headers of signed webhooks are forwarded too.
	for _, name := range strings.Fields(
		"Webhook-Id Webhook-Timestamp Webhook-Signature Svix-Id Svix-Timestamp Svix-Signature") {
		s.Send(http.MethodPost, provider.WebhookPath, "application/json", event, name, "1")
		if sent := s.up.sent(); sent[len(sent)-1].Header.Get(name) != "1" {
			t.Errorf("headers at the node = %v, want %s: 1", sent[len(sent)-1].Header, name)
		}
	}
}

// A sidecar answers a check itself, and repeats it at the node in the background, without the signature. From such
// samples the node learns which claims tokens have.
func TestSidecarSendsSampleOfChecksToNode(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	raw := s.Mint(devissuer.Params{Sub: "canary-ann"})
	if got := s.Post("Check", `{"token":"`+raw+`"}`).Field("verdict"); got != "VERDICT_ACTIVE" || len(s.up.sent()) > 0 {
		t.Errorf("Check = %s after %d requests to the node, want VERDICT_ACTIVE and none", got, len(s.up.sent()))
	}
	wait.ForSuccess(t, 20*time.Second, "the node has seen the check", func() error {
		_, page := s.node.Get("/metrics")
		if want := `revokd_checks_total{cause="",verdict="active"} 1`; !strings.Contains(page, want) {
			return fmt.Errorf("GET /metrics = %s, want %s in it", page, want)
		}
		return nil
	})

	signature := raw[strings.LastIndex(raw, ".")+1:]
	if sent := s.up.samples.String(); !strings.Contains(sent, "canary-ann") || strings.Contains(sent, signature) {
		t.Errorf("the sidecar sent the sample %q, want the token's claims without its signature", sent)
	}
}

// The sidecar answers 404 for each administrative route of a node and forwards nothing, even if it has the credential
// of an admin.
func TestRefusesAdministration(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "admin")
	tried := 0

	for _, r := range s.node.Server.Routes() {
		if !strings.Contains(r.Path, "ClusterService") && !strings.Contains(r.Path, "ReplicationService") &&
			!slices.Contains([]string{"/backup", "/filter", "/console/", rpc.RevocationServiceWithdrawProcedure}, r.Path) {
			continue
		}
		tried++
		method := http.MethodPost
		if r.Method != "" {
			method = r.Method
		}
		if res, body := s.Send(method, r.Path, "application/json", "{}"); res.StatusCode != http.StatusNotFound {
			t.Errorf("%s %s at the sidecar = %s %s, want 404", method, r.Path, res.Status, body)
		}
	}

	// The lower bound on tried guards against a filter above that matches too few routes.
	if sent := s.up.sent(); tried < 15 || len(sent) > 0 {
		t.Errorf("%d routes were tried and %d requests reached the node, want at least 15 and 0", tried, len(sent))
	}
}

// The caller gets a node's refusal with its details. A request that cannot be decoded stops at the sidecar.
func TestForwardsRefusals(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	r := s.Post("Revoke", `{"who":{"user":"canary-ann"},"scoep":"SCOPE_TOKEN"}`)
	if r.Code != "invalid_argument" || r.Detail.GetKind() != "malformed" || len(s.up.sent()) > 0 {
		t.Errorf("Revoke(misspelled field) = %+v after %d requests to the node, want malformed and none",
			r, len(s.up.sent()))
	}

	// A malformed token gets the same error through the sidecar as from the node.
	got, want := s.Post("Revoke", `{"token":"a.b.c"}`), s.node.Post("Revoke", `{"token":"a.b.c"}`)
	if got.Code != "invalid_argument" || got.Text != want.Text || got.Detail.String() != want.Detail.String() {
		t.Errorf("Revoke(malformed token) = %+v, want invalid_argument as from the node: %+v", got, want)
	}

	// Revoking a whole issuer needs a confirmation, whose code must reach the caller.
	if r := s.Post("Revoke", `{"match":{"claims":{"iss":"`+devissuer.Name+`"}}}`); r.Confirm == "" {
		t.Errorf("Revoke(whole issuer) = %+v, want a confirmation code", r)
	}

	// If the sidecar's credential may not write, the node's refusal arrives in both protocols.
	s = startSidecar(t, "reader")
	if r := s.Post("Revoke", annRequest); r.Code != "permission_denied" {
		t.Errorf("Revoke with the credential of a reader = %+v, want permission_denied", r)
	}
	apitest.DialRedis(t, s.redis).Script("SETEX blacklist:canary 60 1 -> -NOPERM ...")
}

// If the node rejects the sidecar's credential, the caller gets "unavailable". A 401 would make it blame its own
// credential.
func TestRejectedSidecarCredentialIsAnOutage(t *testing.T) {
	t.Parallel()
	startSidecar(t, "nobody").wantWritesFail("do not accept the credential of this sidecar")
}

// While no node answers, writes fail with a retryable error and checks still work. An Unblock is not even sent. Writes
// work again when the node is back.
func TestWritesFailWhileNodeIsDown(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")

	// At first the sidecar has never reached a node. Then it knows one, which is down.
	s.noNodeYet.Store(true)
	s.wantWritesFail("no node has answered")
	s.noNodeYet.Store(false)
	s.up.down.Store(true)
	s.wantWritesFail("no node has answered")
	if n := s.node.Node.Status().Table.Items; n != 0 {
		t.Errorf("the node has %d records after the failed writes, want 0", n)
	}

	// A node that is frozen must not find an unblock in its queue when it resumes: it could lift a later block.
	for _, r := range s.up.sent() {
		if r.URL.Path == rpc.RevocationServiceUnblockProcedure {
			t.Errorf("Unblock was sent to a node that does not answer, want only a status call")
		}
	}

	raw := s.Mint(devissuer.Params{Sub: "canary-ann"})
	if got := s.Post("Check", `{"token":"`+raw+`"}`).Field("verdict"); got != "VERDICT_ACTIVE" {
		t.Errorf("Check during the outage = %s, want VERDICT_ACTIVE", got)
	}

	s.up.down.Store(false)
	if r := s.Post("Revoke", annRequest); r.Code != "ok" {
		t.Errorf("Revoke after the outage = %+v, want ok", r)
	}
}

// If no node takes a write, the caller learns the reason that the last one has given.
func TestCallerLearnsThatNodeIsNotReady(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer", func(c *apitest.Setup) { c.NoRun = true })
	if r := s.Post("Revoke", annRequest); r.Code != "unavailable" || r.Detail.GetKind() != "not_ready" ||
		r.Retry == "" {
		t.Errorf("Revoke = %+v, want unavailable of the kind not_ready, with Retry-After", r)
	}

	form := url.Values{"logout_token": {s.LogoutToken(devissuer.Params{Sub: "canary-ann"})}}
	res, body := s.Send(http.MethodPost, provider.BackchannelPath, apitest.FormType, form.Encode())
	if res.StatusCode != http.StatusServiceUnavailable || res.Header.Get("Retry-After") == "" {
		t.Errorf("back-channel logout = %s %s %v, want 503 with Retry-After", res.Status, body, res.Header)
	}
}

// A write fails if the sidecar's replica does not get it, because the sidecar's own checks would miss it. The exception
// is a Rotate that detects a reused token.
func TestWritesFailWhileReplicaLags(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	s.up.lagging.Store(true)
	s.wantWritesFail("do not see it yet")

	// Rotate succeeds anyway if it detects a reused refresh token, because the caller must learn that the session is
	// revoked. The minute between the calls exceeds the grace period for retries.
	refresh := `{"token":"` + s.Mint(devissuer.Params{Sub: "canary-bob", Sid: "s1"}) + `"}`
	s.Post("Rotate", refresh)
	s.node.Advance(time.Minute)
	s.up.replicaWaits.Store(0)
	if r := s.Post("Rotate", refresh); r.Field("outcome") != "ROTATION_REUSED" || s.up.replicaWaits.Load() != 1 {
		t.Errorf("second Rotate = %+v after %d waits for the replica, want ROTATION_REUSED and 1",
			r, s.up.replicaWaits.Load())
	}
}

// A sidecar passes on a grace period of many days.
func TestRotateKeepsLongGrace(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	refresh := `{"token":"` + s.Mint(devissuer.Params{Sub: "canary-bob", Sid: "s1", TTL: time.Hour}) +
		`","grace":"2592000s"}`
	for _, want := range []string{"ROTATION_ROTATED", "ROTATION_REPEATED"} {
		if r := s.Post("Rotate", refresh); r.Field("outcome") != want {
			t.Errorf("Rotate = %+v, want %s", r, want)
		}
		s.node.Advance(30 * time.Minute)
	}
}

// A write that missed its quorum returns a Revokd-After header only if the sidecar's replica has the write. A client
// library sends that header with every check, so a replica without the write would answer unknown for every user.
func TestUnconfirmedWriteReturnsAfterHeaderOnlyIfReplicaHasIt(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	s.up.noQuorum.Store(true)
	for _, lacks := range []bool{false, true} {
		s.up.lagging.Store(lacks)
		res, body := s.Send(http.MethodPost, rpc.RevocationServiceRevokeProcedure, "application/json", annRequest)
		if res.StatusCode != http.StatusGatewayTimeout || (res.Header.Get(server.HeaderAfter) == "") != lacks {
			t.Errorf("Revoke = %s %v %s, want 504, with Revokd-After: %t", res.Status, res.Header, body, !lacks)
		}
	}
}

// usable_after is the time from which newly issued tokens are accepted. If a write was also sent to a second node,
// which may have revoked tokens up to 3 s later, the sidecar adds those 3 s.
func TestUsableAfterCoversRetries(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	s.up.later.Store(int64(3 * time.Second))

	// The fake clock stands still, so a write directly at the node gives the time without the 3 s.
	direct := s.node.Post("Revoke", `{"who":{"user":"canary-joe"}}`).Message.(*pb.RevokeResponse).GetUsableAfter()
	want := direct.AsTime().Add(3 * time.Second).Format(time.RFC3339Nano)

	batch := s.Post("RevokeBatch", `{"items":[{"who":{"user":"canary-bob"}}]}`)
	for method, got := range map[string]string{
		"Revoke":      s.Post("Revoke", annRequest).Field("usableAfter"),
		"RevokeBatch": batch.Field("results.0.response.usableAfter"),
	} {
		if got != want {
			t.Errorf("usableAfter of %s through the sidecar = %s, want %s", method, got, want)
		}
	}
}
