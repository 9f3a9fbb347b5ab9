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
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/revocation"
)

func TestPages(t *testing.T) {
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
			t.Errorf("%s: %d %.200s", path, res.StatusCode, body)
		}
		if res.Header.Get("Cache-Control") != "no-store" || res.Header.Get("X-Content-Type-Options") != "nosniff" {
			t.Errorf("%s: headers %v", path, res.Header)
		}
	}
	for _, path := range []string{"/x", "/revokd.v1.RevocationService/Nothing", "/healthz/", "/debug/pprof/"} {
		if res, _ := f.Get(path); res.StatusCode != http.StatusNotFound {
			t.Errorf("%s: %d", path, res.StatusCode)
		}
	}
}

// Without the dev issuer nothing signs tokens, and a match without an issuer is refused if there are several.
func TestWithoutDev(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Dev, c.Others = nil, []string{"https://other.example"} })
	for _, path := range []string{"/.well-known/jwks.json", revokdv1connect.DevServiceMintTokenProcedure} {
		if res, _ := f.Get(path); res.StatusCode != http.StatusNotFound {
			t.Errorf("%s: %d", path, res.StatusCode)
		}
	}
	if _, body := f.Get("/"); strings.Contains(body, "development") {
		t.Error("the page speaks of a development node")
	}
	for method, body := range map[string]string{
		"Revoke": `{"match":{"claims":{"sub":"canary"}}}`, "Block": `{"match":{}}`, "Unblock": `{"match":{}}`,
	} {
		if r := f.Post(method, body); r.Code != "permission_denied" || r.Detail.GetField() != "match.iss" {
			t.Errorf("%s: %s %v", method, r.Code, r.Detail)
		}
	}
	if r := f.Post("Status", `{}`); r.Field("dev") != "" {
		t.Error("the status says dev")
	}
}

func TestAnyIssuer(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Dev, c.API.AnyIssuer = nil, true })
	if r := f.Post("Revoke", `{"match":{"claims":{"sub":"canary"}}}`); r.Code != "ok" {
		t.Errorf("%s %v", r.Code, r.Detail)
	}
}

// Web pages can make a browser send requests here, and can point a name of theirs at this machine.
func TestBrowsers(t *testing.T) {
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
		{"curl", "", nil, 200, ""},
		{"localhost", "localhost" + port, nil, 200, ""},
		{"no port", "LOCALHOST", nil, 200, ""},
		{"another loopback", "127.8.9.10" + port, nil, 200, ""},
		{"IPv6", "[::1]" + port, nil, 200, ""},
		{"IPv4 in IPv6", "[::ffff:127.0.0.1]", nil, 200, ""},
		{"configured", "revokd.internal" + port, nil, 200, ""},
		{"rebound", "evil.example" + port, nil, 403, "host"},
		{"suffix", "localhost.evil.example", nil, 403, "host"},
		{"prefix", "127.0.0.1.evil.example", nil, 403, "host"},
		{"not loopback", "10.0.0.1" + port, nil, 403, "host"},
		{"same origin", "", map[string]string{"Sec-Fetch-Site": "same-origin", "Origin": f.URL}, 200, ""},
		{"typed in", "", map[string]string{"Sec-Fetch-Site": "none"}, 200, ""},
		{"cross site", "", map[string]string{"Sec-Fetch-Site": "cross-site", "Origin": "https://evil.example"}, 403, "cross_site"},
		{"another port", "", map[string]string{"Sec-Fetch-Site": "same-site", "Origin": "http://127.0.0.1:3000"}, 403, "cross_site"},
		{"old browser", "", map[string]string{"Origin": "https://evil.example"}, 403, "cross_site"},
		{"sandbox", "", map[string]string{"Origin": "null"}, 403, "cross_site"},
		{"old browser, same origin", "", map[string]string{"Origin": f.URL}, 200, ""},
		{"form", "", map[string]string{"Content-Type": "text/plain"}, 415, ""},
		{"form", "", map[string]string{"Content-Type": "application/x-www-form-urlencoded"}, 415, ""},
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.URL+apitest.CheckPath, strings.NewReader(`{"token":"`+token+`"}`))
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
			t.Errorf("%s: %d %s", c.name, res.StatusCode, body)
		}
		if res.Header.Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s: pages may read the answer", c.name)
		}
	}
	for _, method := range []string{http.MethodGet, http.MethodPut, http.MethodOptions} {
		r, err := http.NewRequestWithContext(t.Context(), method, f.URL+apitest.CheckPath+"?encoding=json&message=%7B%7D", nil)
		if err != nil {
			t.Fatal(err)
		}
		if res, _ := f.Do(r); res.StatusCode != http.StatusMethodNotAllowed {
			t.Errorf("%s: %d", method, res.StatusCode)
		}
	}
	// Pages, too, are for our own names only.
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, f.URL+"/metrics", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Host = "evil.example"
	if res, _ := f.Do(r); res.StatusCode != http.StatusForbidden {
		t.Errorf("metrics: %d", res.StatusCode)
	}
}

func TestAnyHost(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Hosts = []string{"*"} })
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, f.URL+"/healthz", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Host = "node-1.example"
	if res, _ := f.Do(r); res.StatusCode != http.StatusOK {
		t.Errorf("%d", res.StatusCode)
	}
}

// All requests together have a limit as well.
func TestTotal(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Limits.Total = 100_000 })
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
	if r := f.Post("Check", `{"claims":{}`+strings.Repeat(" ", 20_000)+`}`); r.Code != "resource_exhausted" || r.Detail.GetKind() != "busy" || r.Retry != "1" {
		t.Errorf("%s %v %q", r.Code, r.Detail, r.Retry)
	}
	if _, err := io.WriteString(w, `}`); err != nil {
		t.Fatal(err)
	}
	_ = w.Close()
	if got := <-answered; got != http.StatusOK {
		t.Errorf("status %d", got)
	}
	apitest.Eventually(t, "the bytes are given back", func() bool { return f.Gauge("pending_bytes") == 0 })
}

// A body that does not arrive is not waited for, and does not occupy a place.
func TestSlowBody(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Limits.Read = 200 * time.Millisecond })
	c := dialAPI(f)
	fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 100\r\n\r\n{\"tok", apitest.CheckPath)
	b, _ := io.ReadAll(c)
	if !strings.Contains(string(b), "deadline_exceeded") || !strings.Contains(string(b), "504") {
		t.Errorf("%s", b)
	}
	f.NoSecrets("the answer", string(b))
	apitest.Eventually(t, "the bytes are given back", func() bool { return f.Gauge("pending_bytes") == 0 })
}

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

// Whatever comes to the port, the server goes on.
func TestGarbage(t *testing.T) {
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
			t.Errorf("%d: the connection stays open", i)
		}
		_ = c.Close()
	}
	if res, _ := f.Get("/healthz"); res.StatusCode != http.StatusOK {
		t.Errorf("status %d", res.StatusCode)
	}
	apitest.Eventually(t, "connections are counted out", func() bool { return f.Gauge("connections") <= 1 })
}

func TestHeaderLimit(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	for n, want := range map[int]string{14 << 10: " 200 ", 21 << 10: " 431 "} {
		c := dialAPI(f)
		fmt.Fprintf(c, "GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nX: %s\r\n\r\n", strings.Repeat("a", n))
		if b, _ := io.ReadAll(c); !strings.Contains(string(b), want) {
			t.Errorf("%d bytes: %s", n, b)
		}
	}
}

func TestConnectionLimit(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Limits.Connections = 2 })
	a, b := dialAPI(f), dialAPI(f)
	for _, c := range []net.Conn{a, b} {
		fmt.Fprintf(c, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
		if _, err := io.ReadAtLeast(c, make([]byte, 4096), 12); err != nil {
			t.Fatal(err)
		}
	}
	c := dialAPI(f)
	if _, err := c.Read(make([]byte, 1)); err == nil || strings.Contains(err.Error(), "timeout") {
		t.Errorf("a third connection: %v", err)
	}
	_ = a.Close()
	apitest.Eventually(t, "a place is free", func() bool { return f.Gauge("connections") == 1 })
	if res, _ := f.Get("/metrics"); res.StatusCode != http.StatusOK {
		t.Error("no metrics")
	}
}

// A panic ends its call, in the log stands where and not what.
func TestPanic(t *testing.T) {
	t.Parallel()
	const path, streamPath = "/revokd.v1.Test/Panic", "/revokd.v1.Test/PanicStream"
	page := func(http.ResponseWriter, *http.Request) { panic("canary") }
	unary := func(context.Context, *server.Request, *revokdv1.StatusRequest) (*revokdv1.StatusResponse, error) {
		panic(fmt.Errorf("canary"))
	}
	stream := func(_ context.Context, st *connect.BidiStream[revokdv1.RevokeStreamRequest, revokdv1.RevokeStreamResponse]) error {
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
				connectapi.Unary(s, path, access.Readers, unary), connectapi.Stream(s, streamPath, access.Readers, stream),
			}
		}
	})
	if res, body := f.Get("/panic"); res.StatusCode != http.StatusInternalServerError || body != "internal error\n" {
		t.Errorf("%d %s", res.StatusCode, body)
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.URL+path, strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	if res, body := f.Do(r); res.StatusCode != http.StatusInternalServerError || !strings.Contains(body, `"message":"internal error"`) {
		t.Errorf("%d %s", res.StatusCode, body)
	}
	st := connect.NewClient[revokdv1.RevokeStreamRequest, revokdv1.RevokeStreamResponse](f.H2C(), f.URL+streamPath).CallBidiStream(t.Context())
	if err := st.Send(&revokdv1.RevokeStreamRequest{Items: []*revokdv1.RevokeRequest{{Target: &revokdv1.RevokeRequest_Token{Token: "canary"}}}}); err != nil {
		t.Fatal(err)
	}
	if _, err := st.Receive(); connect.CodeOf(err) != connect.CodeInternal || strings.Contains(err.Error(), apitest.Canary) {
		t.Errorf("a stream: %v", err)
	}
	_ = st.CloseRequest() // it has ended
	if n := int(f.Gauge("panics_total")); n != 3 {
		t.Errorf("%d panics counted", n)
	}
	if log := f.Logs.String(); strings.Count(log, "handler panicked") != 3 || !strings.Contains(log, "server_test.go") {
		t.Errorf("log %s", log)
	}
}

// Serve lets calls end and refuses new ones.
func TestDrain(t *testing.T) {
	f := apitest.Start(t)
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
		t.Error("still ready")
	}
	if _, err := io.WriteString(w, `}`); err != nil {
		t.Fatal(err)
	}
	_ = w.Close()
	if a := <-answered; a.err != nil || a.status != http.StatusOK {
		t.Errorf("%+v", a)
	}
	if err := <-stopped; err != nil {
		t.Error(err)
	}
}

// Before it stops accepting, it says for a while that it will: whoever sends callers here looks at /readyz.
func TestLinger(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Linger = 3 * time.Second })
	stopped := make(chan error, 1)
	go func() { stopped <- f.Stop() }()
	apitest.Eventually(t, "a new connection is told that the node is not ready", func() bool {
		res, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get(f.URL + "/readyz")
		if err != nil {
			t.Fatalf("it accepts no more: %v", err)
		}
		return res.Body.Close() == nil && res.StatusCode == http.StatusServiceUnavailable
	})
	if err := <-stopped; err != nil {
		t.Error(err)
	}
}

// After the time for that it cuts off.
func TestDrainEnds(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Drain = 50 * time.Millisecond })
	c := dialAPI(f)
	fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 100\r\n\r\n{\"tok", apitest.CheckPath)
	apitest.Eventually(t, "the call has begun", func() bool { return f.Gauge("pending_bytes") > 0 })
	if err := f.Stop(); err != nil {
		t.Error(err)
	}
	if !strings.Contains(f.Logs.String(), "interrupted at the end") {
		t.Error("the log does not say so")
	}
}

func TestServeFails(t *testing.T) {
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
		t.Error("no error")
	}
}

func TestConfig(t *testing.T) {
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
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The limits of the node below, each with its code.
func TestFull(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.Node.Store.MaxItems, c.Node.Store.Reserve, c.Node.Store.Shards = 200, 100, 1 })
	var last apitest.Reply
	for i := range 300 {
		last = f.Post("Revoke", fmt.Sprintf(`{"match":{"claims":{"iss":"i","jti":"canary-%d"}}}`, i))
		if last.Code != "ok" {
			break
		}
	}
	if last.Code != "resource_exhausted" || last.Detail.GetKind() != "full" || last.Retry == "" {
		t.Errorf("%s %v", last.Code, last.Detail)
	}
	if r := f.Post("Check", `{"claims":{"iss":"i","jti":"canary-0","iat":1793620000,"exp":1793623600}}`); r.Field("verdict") != "VERDICT_REVOKED" {
		t.Errorf("a check of a full node: %v", r)
	}
}

func TestShapes(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	var last apitest.Reply
	for i := range revocation.MaxLiveShapes + 1 {
		last = f.Post("Revoke", fmt.Sprintf(`{"match":{"claims":{"iss":"i","claim%d":"canary"}}}`, i))
		if (last.Code == "ok") != (i < revocation.MaxLiveShapes) {
			t.Fatalf("%d: %s %v", i, last.Code, last.Detail)
		}
	}
	if last.Code != "resource_exhausted" || last.Detail.GetKind() != "shapes" {
		t.Errorf("%s %v", last.Code, last.Detail)
	}
}

// What nobody foresaw is logged once, with an id that the caller gets instead of the text.
func TestUnexpected(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	err := f.Server.Error(errors.New("a surprise"), "/m", "")
	id := err.Meta().Get(server.HeaderRequestID)
	if err.Code() != connect.CodeInternal || err.Message() != "internal error" || len(id) != 16 {
		t.Errorf("%v %q", err, id)
	}
	if log := f.Logs.String(); strings.Count(log, "a surprise") != 1 || strings.Count(log, id) != 1 {
		t.Errorf("log %s", log)
	}
	// Passing it on changes nothing.
	if f.Server.Error(err, "/m", "") != err || strings.Count(f.Logs.String(), "a surprise") != 1 {
		t.Error("logged twice")
	}
}
