package edge_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// The node serves its pages with headers that forbid caching and sniffing, and answers 404 for other paths.
func TestPagesAreServedWithSecurityHeaders(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	for path, want := range map[string]string{
		"/":                      "curl -H 'content-type: application/json' -d '{\"sub\":\"alice\"}' " + f.URL,
		"/healthz":               "ok\n",
		"/readyz":                `{"ready":true}`,
		"/metrics":               "\nrevokd_ready 1\n",
		"/.well-known/jwks.json": `"keys"`,
	} {
		res, body := f.Get(path)
		if res.StatusCode != http.StatusOK || !strings.Contains(body, want) {
			t.Errorf("GET %s = %d %.200s, want 200 with %q", path, res.StatusCode, body, want)
		}
		if res.Header.Get("Cache-Control") != "no-store" || res.Header.Get("X-Content-Type-Options") != "nosniff" {
			t.Errorf("GET %s has the headers %v, want no-store and nosniff", path, res.Header)
		}
	}

	for _, path := range []string{"/x", "/revokd.v1.RevocationService/Nothing", "/healthz/", "/debug/pprof/"} {
		if res, _ := f.Get(path); res.StatusCode != http.StatusNotFound {
			t.Errorf("GET %s = %d, want 404", path, res.StatusCode)
		}
	}
}

// A node without --dev has no routes for minting tokens. If it has several issuers, it refuses a match without iss.
func TestNodeWithoutDevHasNoDevFeatures(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Dev, c.Others = nil, []string{"https://other.example"} })
	for _, path := range []string{"/.well-known/jwks.json", revokdv1connect.DevServiceMintTokenProcedure} {
		if res, _ := f.Get(path); res.StatusCode != http.StatusNotFound {
			t.Errorf("GET %s = %d, want 404", path, res.StatusCode)
		}
	}
	if _, body := f.Get("/"); strings.Contains(body, "development") {
		t.Error("GET / mentions a development node, want no mention")
	}

	for method, body := range map[string]string{
		"Revoke": `{"match":{"claims":{"sub":"canary"}}}`, "Block": `{"match":{}}`, "Unblock": `{"match":{}}`,
	} {
		if r := f.Post(method, body); r.Code != "permission_denied" || r.Detail.GetField() != "match.iss" {
			t.Errorf("%s without iss = %s %v, want permission_denied for match.iss", method, r.Code, r.Detail)
		}
	}

	if r := f.Post("Status", `{}`); r.Field("dev") != "" {
		t.Error("Status has dev set, want it unset")
	}
}

// With AnyIssuer, a match needs no iss.
func TestAnyIssuerAllowsMatchWithoutIss(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Dev, c.API.AnyIssuer = nil, true })
	if r := f.Post("Revoke", `{"match":{"claims":{"sub":"canary"}}}`); r.Code != "ok" {
		t.Errorf("Revoke without iss = %s %v, want ok", r.Code, r.Detail)
	}
}

// A web page cannot use the node, either by a cross-site request or by pointing its own host name at this machine (DNS
// rebinding).
func TestRequestsOfWebPagesAreRefused(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Hosts = []string{"Revokd.Internal"} })
	token := f.Mint(devissuer.Params{Sub: "canary"})
	port := f.URL[strings.LastIndex(f.URL, ":"):]

	for _, c := range []struct {
		name, host string
		header     map[string]string
		status     int
		kind       string
	}{
		{name: "curl", status: 200},
		{name: "localhost", host: "localhost" + port, status: 200},
		{name: "no port", host: "LOCALHOST", status: 200},
		{name: "another loopback", host: "127.8.9.10" + port, status: 200},
		{name: "IPv6", host: "[::1]" + port, status: 200},
		{name: "IPv4 in IPv6", host: "[::ffff:127.0.0.1]", status: 200},
		{name: "configured", host: "revokd.internal" + port, status: 200},
		{name: "rebound", host: "evil.example" + port, status: 403, kind: "host"},
		{name: "suffix", host: "localhost.evil.example", status: 403, kind: "host"},
		{name: "prefix", host: "127.0.0.1.evil.example", status: 403, kind: "host"},
		{name: "not loopback", host: "10.0.0.1" + port, status: 403, kind: "host"},
		{
			name: "same origin", header: map[string]string{"Sec-Fetch-Site": "same-origin", "Origin": f.URL},
			status: 200,
		},
		{name: "typed in", header: map[string]string{"Sec-Fetch-Site": "none"}, status: 200},
		{
			name:   "cross site",
			header: map[string]string{"Sec-Fetch-Site": "cross-site", "Origin": "https://evil.example"}, status: 403,
			kind: "cross_site",
		},
		{
			name:   "another port",
			header: map[string]string{"Sec-Fetch-Site": "same-site", "Origin": "http://127.0.0.1:3000"}, status: 403,
			kind: "cross_site",
		},
		{
			name: "old browser", header: map[string]string{"Origin": "https://evil.example"}, status: 403,
			kind: "cross_site",
		},
		{name: "sandbox", header: map[string]string{"Origin": "null"}, status: 403, kind: "cross_site"},
		{name: "old browser, same origin", header: map[string]string{"Origin": f.URL}, status: 200},
		// An HTML form can send only such content types.
		{name: "text form", header: map[string]string{"Content-Type": "text/plain"}, status: 415},
		{name: "form", header: map[string]string{"Content-Type": "application/x-www-form-urlencoded"}, status: 415},
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.URL+apitest.CheckPath,
			strings.NewReader(`{"token":"`+token+`"}`))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/json")
		for name, v := range c.header {
			r.Header.Set(name, v)
		}
		r.Host = c.host

		res, body := f.Do(r)
		if res.StatusCode != c.status || c.kind != "" && !strings.Contains(body, `"kind":"`+c.kind+`"`) {
			t.Errorf("%s: Check = %d %s, want %d %s", c.name, res.StatusCode, body, c.status, c.kind)
		}
		if res.Header.Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s: the response has Access-Control-Allow-Origin, want none", c.name)
		}
	}

	// RPCs accept only POST.
	for _, method := range []string{http.MethodGet, http.MethodPut, http.MethodOptions} {
		r, err := http.NewRequestWithContext(t.Context(), method,
			f.URL+apitest.CheckPath+"?encoding=json&message=%7B%7D", nil)
		if err != nil {
			t.Fatal(err)
		}
		if res, _ := f.Do(r); res.StatusCode != http.StatusMethodNotAllowed {
			t.Errorf("Check with %s = %d, want 405", method, res.StatusCode)
		}
	}

	// The Host is also checked for pages.
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, f.URL+"/metrics", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Host = "evil.example"
	if res, _ := f.Do(r); res.StatusCode != http.StatusForbidden {
		t.Errorf("GET /metrics with a foreign Host = %d, want 403", res.StatusCode)
	}
}

// With "*" in Hosts, any Host header is accepted.
func TestWildcardAllowsAnyHostHeader(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Hosts = []string{"*"} })
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, f.URL+"/healthz", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Host = "node-1.example"
	if res, _ := f.Do(r); res.StatusCode != http.StatusOK {
		t.Errorf("GET /healthz with a foreign Host = %d, want 200", res.StatusCode)
	}
}

// A request is refused as busy if the bodies of all requests in progress would exceed Limits.Total.
func TestBodyBeyondSharedBudgetIsRefused(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Limits.Total = 100_000 })

	// An unfinished request holds 90 % of the limit.
	r, w := io.Pipe()
	slow, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.URL+apitest.CheckPath, r)
	if err != nil {
		t.Fatal(err)
	}
	slow.Header.Set("Content-Type", "application/json")
	answered := make(chan int, 1)
	go func() {
		res, err := f.HTTP.Do(slow)
		if err != nil {
			answered <- 0
			return
		}
		defer res.Body.Close()
		answered <- res.StatusCode
	}()
	if _, err := io.WriteString(w, `{"claims":{}`+strings.Repeat(" ", 90_000)); err != nil {
		t.Fatal(err)
	}
	apitest.Eventually(t, "the bytes are counted", func() bool { return f.Gauge("pending_bytes") > 90_000 })

	if r := f.Post("Check", `{"claims":{}`+strings.Repeat(" ", 20_000)+`}`); r.Code != "resource_exhausted" ||
		r.Detail.GetKind() != "busy" || r.Retry != "1" {
		t.Errorf("a second Check = %s %v with Retry-After %q, want the refusal busy with 1", r.Code, r.Detail, r.Retry)
	}

	// The first request still succeeds, and releases its bytes.
	if _, err := io.WriteString(w, `}`); err != nil {
		t.Fatal(err)
	}
	_ = w.Close()
	if got := <-answered; got != http.StatusOK {
		t.Errorf("the first Check = %d, want 200", got)
	}
	waitForNoPendingBytes(f)
}

// A request whose body stalls gets 504 after Limits.Read, and releases its bytes.
func TestStalledBodyTimesOut(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Limits.Read = 200 * time.Millisecond })
	c := dialAPI(f)
	fmt.Fprint(c, unfinishedCheck)

	b, _ := io.ReadAll(c)
	if !strings.Contains(string(b), "deadline_exceeded") || !strings.Contains(string(b), "504") {
		t.Errorf("the response is %s, want 504 deadline_exceeded", b)
	}
	f.NoSecrets("the answer", string(b))
	waitForNoPendingBytes(f)
}

// unfinishedCheck is a request that lacks most of its body.
const unfinishedCheck = "POST " + apitest.CheckPath + " HTTP/1.1\r\nHost: localhost\r\n" +
	"Content-Type: application/json\r\nContent-Length: 100\r\n\r\n{\"tok"

func dialAPI(f *apitest.Fixture) net.Conn {
	f.Helper()
	c, err := net.Dial("tcp", strings.TrimPrefix(f.URL, "http://"))
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { c.Close() })
	if err := c.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
		f.Fatal(err)
	}
	return c
}

// The server closes connections that send random bytes, broken HTTP or other protocols, and keeps serving.
func TestServerSurvivesGarbage(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	rnd := rand.New(rand.NewPCG(1, 2))
	noise := func(n int) []byte {
		b := make([]byte, n)
		for i := range b {
			b[i] = byte(rnd.Uint32())
		}
		return b
	}
	preface := []byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
	send := [][]byte{
		noise(1), noise(100), noise(100_000), preface, append(slices.Clone(preface), noise(10_000)...),
		[]byte("GET / HTTP/9.9\r\n\r\n"), []byte("POST /x HTTP/1.1\r\nHost: localhost\r\nContent-Length: -1\r\n\r\n"),
		[]byte("GET / HTTP/1.1\r\nHost: localhost\r\nX: " + strings.Repeat("a", 1<<20) + "\r\n\r\n"),
		[]byte("GET /" + strings.Repeat("a", 1<<20) + " HTTP/1.1\r\nHost: localhost\r\n\r\n"),
		[]byte("POST " + apitest.CheckPath + " HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/grpc\r\nTransfer-Encoding: chunked\r\n\r\nfffffffff\r\n"),
		[]byte("*1\r\n$4\r\nPING\r\n"), []byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"),
	}

	for i, b := range send {
		c := dialAPI(f)
		_, _ = c.Write(b)
		_ = c.(*net.TCPConn).CloseWrite()
		if _, err := io.Copy(io.Discard, c); err != nil && strings.Contains(err.Error(), "timeout") {
			t.Errorf("input %d: the connection stays open, want it closed", i)
		}
		_ = c.Close()
	}

	if res, _ := f.Get("/healthz"); res.StatusCode != http.StatusOK {
		t.Errorf("GET /healthz afterwards = %d, want 200", res.StatusCode)
	}
	// The connection of that health check may still be open.
	apitest.Eventually(t, "the closed connections are no longer counted",
		func() bool { return f.Gauge("connections") <= 1 })
}

// A request with more than 16 KiB of headers gets 431.
func TestOversizedHeadersGet431(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	const KiB = 1 << 10
	for n, want := range map[int]string{14 * KiB: " 200 ", 21 * KiB: " 431 "} {
		c := dialAPI(f)
		fmt.Fprintf(c, "GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nX: %s\r\n\r\n",
			strings.Repeat("a", n))
		if b, _ := io.ReadAll(c); !strings.Contains(string(b), want) {
			t.Errorf("GET with a header of %d bytes = %s, want the status %q", n, b, want)
		}
	}
}

// A connection beyond Limits.Connections is closed. Once another one ends, there is room again.
func TestConnectionBeyondLimitIsClosed(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Limits.Connections = 2 })

	// Each connection makes a request, so that it counts as authenticated and cannot be evicted.
	a, b := dialAPI(f), dialAPI(f)
	for _, c := range []net.Conn{a, b} {
		fmt.Fprintf(c, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
		if _, err := io.ReadAtLeast(c, make([]byte, 4096), len("HTTP/1.1 200")); err != nil {
			t.Fatal(err)
		}
	}

	c := dialAPI(f)
	if _, err := c.Read(make([]byte, 1)); err == nil || strings.Contains(err.Error(), "timeout") {
		t.Errorf("Read() on a third connection = %v, want it closed", err)
	}

	_ = a.Close()
	apitest.Eventually(t, "only one connection is open", func() bool { return f.Gauge("connections") == 1 })
	if res, _ := f.Get("/metrics"); res.StatusCode != http.StatusOK {
		t.Errorf("GET /metrics on a new connection = %d, want 200", res.StatusCode)
	}
}

// A panic in a page, a unary call or a stream becomes an internal error, and is counted. The log has its stack but not
// its value "canary", which the fixture's cleanup looks for.
func TestHandlerPanicBecomesInternalError(t *testing.T) {
	t.Parallel()
	const path, streamPath = "/revokd.v1.Test/Panic", "/revokd.v1.Test/PanicStream"
	page := func(http.ResponseWriter, *http.Request) { panic("canary") }
	unary := func(context.Context, *server.Request, *revokdv1.StatusRequest) (*revokdv1.StatusResponse, error) {
		panic(fmt.Errorf("canary"))
	}
	stream := func(_ context.Context,
		st *connect.BidiStream[revokdv1.RevokeStreamRequest, revokdv1.RevokeStreamResponse],
	) error {
		m, err := st.Receive()
		if err != nil {
			return err
		}
		panic(m.GetItems()[0].GetToken())
	}
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.Routes = func(s *server.Server) []server.Route {
			return []server.Route{
				{Path: "/panic", Open: server.Anybody, Handler: page},
				connectapi.Unary(s, path, access.Readers, unary),
				connectapi.Stream(s, streamPath, access.Readers, stream),
			}
		}
	})

	if res, body := f.Get("/panic"); res.StatusCode != http.StatusInternalServerError || body != "internal error\n" {
		t.Errorf("GET /panic = %d %s, want 500 internal error", res.StatusCode, body)
	}

	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.URL+path, strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	if res, body := f.Do(r); res.StatusCode != http.StatusInternalServerError ||
		!strings.Contains(body, `"message":"internal error"`) {
		t.Errorf("the unary call = %d %s, want 500 internal error", res.StatusCode, body)
	}

	st := connect.NewClient[revokdv1.RevokeStreamRequest, revokdv1.RevokeStreamResponse](f.H2C(),
		f.URL+streamPath).CallBidiStream(t.Context())
	if err := st.Send(&revokdv1.RevokeStreamRequest{Items: []*revokdv1.RevokeRequest{{Target: &revokdv1.RevokeRequest_Token{Token: "canary"}}}}); err != nil {
		t.Fatal(err)
	}
	if _, err := st.Receive(); connect.CodeOf(err) != connect.CodeInternal ||
		strings.Contains(err.Error(), apitest.Canary) {
		t.Errorf("Receive() = %v, want an internal error without the panic's value", err)
	}
	_ = st.CloseRequest() // the stream has already failed

	if n := int(f.Gauge("panics_total")); n != 3 {
		t.Errorf("panics_total = %d, want 3", n)
	}
	if log := f.Logs.String(); strings.Count(log, "handler panicked") != 3 || !strings.Contains(log, "server_test.go") {
		t.Errorf("the log is %s, want 3 panics with their stacks", log)
	}
}

// At shutdown the server refuses new connections, but lets a running call finish.
func TestShutdownLetsRunningCallFinish(t *testing.T) {
	f := apitest.Start(t)

	// Begin a call, and hold back the end of its body.
	r, w := io.Pipe()
	slow, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.URL+apitest.CheckPath, r)
	if err != nil {
		t.Fatal(err)
	}
	slow.Header.Set("Content-Type", "application/json")
	type answer struct {
		status int
		err    error
	}
	answered := make(chan answer, 1)
	go func() {
		res, err := f.HTTP.Do(slow)
		if err != nil {
			answered <- answer{err: err}
			return
		}
		defer res.Body.Close()
		answered <- answer{status: res.StatusCode}
	}()
	if _, err := io.WriteString(w, `{"claims":{}`); err != nil {
		t.Fatal(err)
	}
	apitest.Eventually(t, "the call has begun", func() bool { return f.Gauge("pending_bytes") > 0 })

	stopped := make(chan error, 1)
	go func() { stopped <- f.Stop() }()
	apitest.Eventually(t, "nothing is accepted any more", func() bool {
		c, err := net.Dial("tcp", strings.TrimPrefix(f.URL, "http://"))
		if err == nil {
			c.Close()
		}
		return err != nil
	})
	if len(f.Server.WaitingFor()) == 0 {
		t.Error("WaitingFor() is empty during shutdown, want the server not ready")
	}

	// Finish the call.
	if _, err := io.WriteString(w, `}`); err != nil {
		t.Fatal(err)
	}
	_ = w.Close()
	if a := <-answered; a.err != nil || a.status != http.StatusOK {
		t.Errorf("Check during shutdown = %+v, want 200", a)
	}
	if err := <-stopped; err != nil {
		t.Errorf("Stop() = %v, want nil", err)
	}
}

// During Linger a stopping server still accepts connections but fails /readyz, so that load balancers can notice.
func TestLingeringServerServesButIsNotReady(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Linger = 3 * time.Second })
	stopped := make(chan error, 1)
	go func() { stopped <- f.Stop() }()

	apitest.Eventually(t, "a new connection is told that the node is not ready", func() bool {
		res, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get(f.URL + "/readyz")
		if err != nil {
			t.Fatalf("GET /readyz during Linger = %v, want a response", err)
		}
		return res.Body.Close() == nil && res.StatusCode == http.StatusServiceUnavailable
	})
	if err := <-stopped; err != nil {
		t.Errorf("Stop() = %v, want nil", err)
	}
}

// Shutdown interrupts a call that is still running after Drain, and logs that.
func TestShutdownInterruptsCallAfterDrain(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Drain = 50 * time.Millisecond })
	c := dialAPI(f)
	fmt.Fprint(c, unfinishedCheck)
	apitest.Eventually(t, "the call has begun", func() bool { return f.Gauge("pending_bytes") > 0 })

	if err := f.Stop(); err != nil {
		t.Errorf("Stop() = %v, want nil", err)
	}
	if !strings.Contains(f.Logs.String(), "interrupted at the end") {
		t.Errorf("the log is %s, want a warning about interrupted calls", f.Logs.String())
	}
}

// Serve returns an error if its listener fails.
func TestServeReturnsListenerError(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	s, err := edge.New(edge.Config{Node: f.Node, Verifier: f.Config.Verifier})
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	_ = ln.Close()
	if err := s.Serve(t.Context(), ln); err == nil {
		t.Error("Serve() on a closed listener = nil, want an error")
	}
}

// New requires a node and a verifier, and refuses negative limits.
func TestNewRefusesInvalidConfig(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	good := edge.Config{Node: f.Node, Verifier: f.Config.Verifier}
	for name, change := range map[string]func(*edge.Config){
		"node": func(c *edge.Config) { c.Node = nil }, "verifier": func(c *edge.Config) { c.Verifier = nil },
		"limits": func(c *edge.Config) { c.Limits.Message = -1 },
	} {
		c := good
		change(&c)
		if _, err := edge.New(c); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("New() with invalid %s = %v, want an error that names it", name, err)
		}
	}
}

// A node whose table is full refuses further writes, and still answers checks.
func TestFullNodeRefusesWrites(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.Node.Store.MaxItems = 200
		c.Node.Store.Reserve = 100
		c.Node.Store.Shards = 1
	})

	var last apitest.Reply
	for i := range 300 {
		last = f.Post("Revoke", fmt.Sprintf(`{"match":{"claims":{"iss":"i","jti":"canary-%d"}}}`, i))
		if last.Code != "ok" {
			break
		}
	}
	if last.Code != "resource_exhausted" || last.Detail.GetKind() != "full" || last.Retry == "" {
		t.Errorf("the last Revoke = %s %v, want the refusal full with Retry-After", last.Code, last.Detail)
	}

	if r := f.Post("Check", `{"claims":{"iss":"i","jti":"canary-0","iat":1793620000,"exp":1793623600}}`); r.Field("verdict") != "VERDICT_REVOKED" {
		t.Errorf("Check at the full node = %v, want VERDICT_REVOKED", r)
	}
}

// A node accepts revocations with MaxLiveShapes different shapes (combinations of claim names), and refuses one more.
func TestClaimCombinationsAreLimitedPerNode(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	var last apitest.Reply
	for i := range revocation.MaxLiveShapes + 1 {
		last = f.Post("Revoke", fmt.Sprintf(`{"match":{"claims":{"iss":"i","claim%d":"canary"}}}`, i))
		if (last.Code == "ok") != (i < revocation.MaxLiveShapes) {
			t.Fatalf("Revoke with shape %d = %s %v, want ok exactly below MaxLiveShapes", i, last.Code, last.Detail)
		}
	}
	if last.Code != "resource_exhausted" || last.Detail.GetKind() != "shapes" {
		t.Errorf("Revoke beyond the limit = %s %v, want the refusal shapes", last.Code, last.Detail)
	}
}

// An unexpected error is logged once. The caller gets the id of the log line instead of the error's text.
func TestUnexpectedErrorIsLoggedOnce(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	err := f.Server.Error(errors.New("a surprise"), "/m", "")
	id := err.Meta().Get(server.HeaderRequestID)
	if err.Code() != connect.CodeInternal || err.Message() != "internal error" || len(id) != 16 {
		t.Errorf("Error() = %v with the id %q, want an internal error with an id of 16 characters", err, id)
	}
	if log := f.Logs.String(); strings.Count(log, "a surprise") != 1 || strings.Count(log, id) != 1 {
		t.Errorf("the log is %s, want the error and its id once", log)
	}

	// Passing it on changes nothing.
	if f.Server.Error(err, "/m", "") != err || strings.Count(f.Logs.String(), "a surprise") != 1 {
		t.Error("Error() of its own result wraps or logs it again, want it returned unchanged")
	}
}

// waitForNoPendingBytes waits until no request body counts against Limits.Total.
func waitForNoPendingBytes(f *apitest.Fixture) {
	f.Helper()
	wait.ForSuccess(f, 20*time.Second, "all request bodies are released", func() error {
		if n := f.Gauge("pending_bytes"); n != 0 {
			return fmt.Errorf("pending_bytes = %v, want 0", n)
		}
		return nil
	})
}
