package gateway_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
	"github.com/revokd/revokd/ttlstore"
)

// The gateway accepts requests that the API would refuse: with a foreign Host or Origin, the user's token as the only
// credential, many cookies, any method, or the length of a body that never comes. It still rejects them once the token
// is revoked, and the other routes stay strict.
func TestGatewayAcceptsWhatProxiesForward(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(s *apitest.Setup) { s.Gateway, s.API.Credentials = &gateway.Settings{}, apitest.Tokens(t) })
	raw := f.Mint(devissuer.Params{Sub: "canary-ann"})
	const path = "/gateway/check"
	auth := "Authorization: Bearer " + raw
	send := func(line string, headers ...string) *http.Response {
		t.Helper()
		conn, err := net.Dial("tcp", strings.TrimPrefix(f.URL, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		// The server would wait longer than this for a body, so a test case fails if the gateway reads the body.
		if err := conn.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if _, err := fmt.Fprintf(conn, "%s\r\n%s\r\n\r\n", line, strings.Join(headers, "\r\n")); err != nil {
			t.Fatal(err)
		}
		method, _, _ := strings.Cut(line, " ")
		res, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
		if err != nil {
			t.Fatalf("%s: reading the response: %v, want a response", line, err)
		}
		defer res.Body.Close()
		return res
	}

	// Each of these requests passes while its token is active.
	requests := []struct {
		name, line string
		headers    []string
	}{
		{"another Host", "GET " + path + " HTTP/1.1", []string{"Host: shop.example", auth}},
		{"another Origin", "POST " + path + " HTTP/1.1", []string{"Host: shop.example", "Origin: https://elsewhere.example", "Sec-Fetch-Site: cross-site", auth}},
		{"a length without a body", "POST " + path + " HTTP/1.1", []string{"Host: a", "Content-Length: 1000000", auth}},
		{"chunks that do not come", "PUT " + path + " HTTP/1.1", []string{"Host: a", "Transfer-Encoding: chunked", auth}},
		{"HEAD", "HEAD " + path + " HTTP/1.1", []string{"Host: a", auth}},
		{"a nonstandard method", "PURGE " + path + " HTTP/1.1", []string{"Host: a", auth}},
		{"HTTP/1.0", "GET " + path + " HTTP/1.0", []string{auth}},
		{"60 KiB of cookies", "GET " + path + " HTTP/1.1", []string{"Host: a", "Cookie: a=" + strings.Repeat("x", 60<<10), auth}},
		{"the client's path appended", "GET " + path + "//a/../b%2f?c HTTP/1.1", []string{"Host: a", auth}},
	}
	for _, c := range requests {
		if res := send(c.line, c.headers...); res.StatusCode != 200 || res.Header.Get("X-Revokd-Status") != "active" {
			t.Errorf("%s: status = %s, want 200 active", c.name, res.Status)
		}
	}

	// After a revocation of the user, each is rejected.
	ann, err := revocation.ParseMatch("iss=" + devissuer.Name + ",sub=canary-ann")
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := f.Node.Write(t.Context(), []revocation.Request{{Match: ann}}, node.WriteOptions{}); err != nil {
		t.Fatal(err)
	}
	for _, c := range requests {
		if res := send(c.line, c.headers...); res.StatusCode != 401 {
			t.Errorf("%s: status after the revocation = %s, want 401", c.name, res.Status)
		}
	}

	// The other routes keep their stricter rules, and the gateway has a header limit of its own. 431 means that the
	// headers are too large. 421 tells a misconfigured proxy that it has asked the wrong path.
	for name, c := range map[string]struct {
		want    int
		line    string
		headers []string
	}{
		"API with a user's token": {
			401, "POST " + apitest.CheckPath + " HTTP/1.1", []string{"Host: localhost", "Content-Length: 0", auth},
		},
		"/healthz with 20 KiB of cookies": {
			431, "GET /healthz HTTP/1.1", []string{"Host: localhost", "Cookie: a=" + strings.Repeat("x", 20<<10)},
		},
		"gateway with 80 KiB of cookies": {
			431, "GET " + path + " HTTP/1.1", []string{"Host: a", "Cookie: a=" + strings.Repeat("x", 80<<10)},
		},
		"/healthz with a user's token": {421, "GET /healthz HTTP/1.1", []string{"Host: localhost", auth}},
		"plain health probe":           {200, "GET /healthz HTTP/1.1", []string{"Host: localhost"}},
	} {
		if res := send(c.line, c.headers...); res.StatusCode != c.want {
			t.Errorf("%s: status = %s, want %d", name, res.Status, c.want)
		}
	}
}

// discard is an http.ResponseWriter that drops the response.
type discard struct{ h http.Header }

func (d discard) Header() http.Header       { return d.h }
func (discard) Write(b []byte) (int, error) { return len(b), nil }
func (discard) WriteHeader(int)             {}

// BenchmarkGateway measures a gateway request with a cached token, without the cost of net/http.
func BenchmarkGateway(b *testing.B) {
	f := apitest.Start(b, func(s *apitest.Setup) { s.Gateway = &gateway.Settings{}; s.Tokens.Remember = 1 << 20 })
	r := httptest.NewRequest(http.MethodGet, "/gateway/check", nil)
	r.RemoteAddr = "127.0.0.1:1"
	r.Header.Set("Authorization", "Bearer "+f.Mint(devissuer.Params{Sub: "ann", Sid: "s1"}))
	w := discard{http.Header{}}
	b.ReportAllocs()
	for b.Loop() {
		f.Server.ServeHTTP(w, r)
	}
}

// pipeListener is a net.Listener that accepts the connections in the channel.
type pipeListener struct {
	conns chan net.Conn
	once  sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	if c, ok := <-l.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.conns) })
	return nil
}

func (*pipeListener) Addr() net.Addr { return loopback }

var loopback = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}

// loopbackConn gives a pipe a loopback address, so that the server needs no credential.
type loopbackConn struct{ net.Conn }

func (loopbackConn) LocalAddr() net.Addr  { return loopback }
func (loopbackConn) RemoteAddr() net.Addr { return loopback }

// startInBubble starts a node in a synctest bubble. It returns an in-memory connection to it, and an active token.
func startInBubble(t *testing.T, limits server.Limits) (conn net.Conn, raw string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(time.Until(apitest.Noon)) // virtual time starts in the year 2000

	issuer := token.Issuer{Name: apitest.AppIssuer, Secret: []byte(apitest.AppSecret)}
	verifier, err := token.NewVerifier(token.Config{Issuers: []token.Issuer{issuer}})
	must(err)
	n, err := node.New(node.Config{
		Name: "n1", Durability: node.DurabilityMemory, Key: revocation.Key{1}, Policy: verifier.Policy(),
		Store: ttlstore.Config{Heap: true, MaxItems: 1000},
	})
	must(err)
	e, err := edge.New(edge.Config{Node: n, Verifier: verifier, Limits: limits})
	must(err)

	conn, serverEnd := net.Pipe()
	ln := &pipeListener{conns: make(chan net.Conn, 1)}
	ln.conns <- loopbackConn{serverEnd}
	ended := make(chan error, 2)
	go func() { ended <- n.Run(t.Context()) }()
	go func() { ended <- e.Serve(t.Context(), ln) }()
	t.Cleanup(func() { must(errors.Join(conn.Close(), <-ended, <-ended, n.Close())) })

	apitest.Eventually(t, "the node is ready", func() bool { return len(n.Ready()) == 0 })
	return conn, apitest.Sign(t, `{"sub":"ann"}`)
}

// The server answers simple HTTP/1.1 requests in a loop of its own, the fast path, and hands the connection back to
// net/http for all others. The next request must then get its full read timeout, and no byte may be lost or read twice.
func TestConnectionSurvivesLeavingFastPath(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const readTimeout = 500 * time.Millisecond
		conn, raw := startInBubble(t, server.Limits{Read: readTimeout})
		responses := bufio.NewReader(conn)
		send := func(text string) {
			t.Helper()
			if _, err := io.WriteString(conn, text); err != nil {
				t.Fatal(err)
			}
		}
		expect := func(request, want string) {
			t.Helper()
			res, err := http.ReadResponse(responses, nil)
			if err != nil {
				t.Fatalf("response to %s: %v, want %s", request, err, want)
			}
			defer res.Body.Close()
			b, err := io.ReadAll(res.Body)
			if err != nil || !strings.Contains(res.Status+string(b), want) {
				t.Fatalf("response to %s = %s %s, %v, want %s", request, res.Status, b, err, want)
			}
		}
		// The fast path waits readTimeout/16 for the rest of a request, and then hands the connection back.
		awaitHandBack := func() { time.Sleep(readTimeout / 10) } // virtual time

		// Keep the connection on the fast path for 700 ms, which is longer than readTimeout.
		check := "GET /gateway/check HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer " + raw + "\r\n\r\n"
		for range 70 {
			time.Sleep(10 * time.Millisecond) // virtual time
			send(check)
			expect("a gateway check", "200 OK")
		}

		// Stall in the middle of a body, which makes the connection leave the fast path.
		body := `{"token":"` + raw + `"}`
		const post = "POST %s HTTP/1.1\r\nHost: localhost\r\n" +
			"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n"
		send(fmt.Sprintf(post, apitest.CheckPath, len(body)) + body[:10])
		awaitHandBack()
		send(body[10:])
		expect("an API call with a pause in its body", "VERDICT_ACTIVE")

		// Send two requests in one write.
		send(check + check)
		expect("the first pipelined check", "200 OK")
		expect("the second pipelined check", "200 OK")

		// Stall in the middle of a request line.
		send(check[:20])
		awaitHandBack()
		send(check[20:])
		expect("a check with a pause in its first line", "200 OK")

		// Each gateway check was counted once: 70 in the loop, 2 pipelined and 1 with a pause.
		send("GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")
		expect("GET /metrics", `revokd_gateway_answers_total{answer="active",cause=""} 73`)
	})
}

// An idle keep-alive connection of a proxy does not count as a running call at shutdown. If it did, the server would
// wait for its drain timeout, and then log that calls were interrupted.
func TestIdleProxyConnectionIsNoRunningCallAtShutdown(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(s *apitest.Setup) { s.Gateway, s.API.Drain = &gateway.Settings{}, 3*time.Second })
	conn, err := net.Dial("tcp", strings.TrimPrefix(f.URL, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "GET /gateway/check HTTP/1.1\r\nHost: a\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if _, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil {
		t.Fatal(err)
	}

	if err := f.Stop(); err != nil {
		t.Errorf("Stop = %v, want nil", err)
	}
	if log := f.Logs.String(); strings.Contains(log, "some calls were interrupted") {
		t.Errorf("log after Stop = %s, want no interrupted calls", log)
	}
}
