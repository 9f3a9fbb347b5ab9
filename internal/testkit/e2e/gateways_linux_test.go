//go:build long

package e2e_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/testkit/e2e"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// proxy is a program of Debian's packages, which .ci/gateways installs, with the configuration in examples/gateway.
type proxy struct {
	name    string
	command []string // in the directory of its configuration; $HOME is a directory of its own
	open    string   // the address and path at which requests pass while nobody can say
	away    int      // what others get then
}

var proxies = []proxy{
	{"nginx", []string{"nginx", "-e", "stderr", "-p", "$HOME", "-c", "$PWD/nginx.conf", "-g", "daemon off; pid $HOME/pid;"}, "127.0.0.1:8080/news/1", 503},
	{"caddy", []string{"caddy", "run", "--config", "Caddyfile"}, "127.0.0.1:8081/news/1", 502},
	{"haproxy", []string{"haproxy", "-db", "-f", "haproxy.cfg"}, "127.0.0.1:8081/news/1", 503},
}

// behind is a proxy on a machine of its own, with an application behind it and an agent beside it.
type behind struct {
	*testing.T
	proxy
	host    *host
	node    *node
	agent   *e2e.Process
	revoked revokdv1connect.RevocationServiceClient
	secret  string
}

// TestGateways runs the real proxies with exactly the files that users are given.
func TestGateways(t *testing.T) {
	lab := newLab(t)
	var list []*behind
	for _, p := range proxies {
		list = append(list, &behind{proxy: p, host: lab.add()})
	}
	t.Run("proxies", func(t *testing.T) {
		for _, b := range list {
			t.Run(b.name, func(t *testing.T) {
				t.Parallel()
				b.T = t
				b.start()
				b.journey()
			})
		}
	})
}

func (b *behind) start() {
	b.Helper()
	listener, err := b.host.listen("tcp", "127.0.0.1:8000")
	if err != nil {
		b.Fatal(err)
	}
	app := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			b.Error(err)
		}
		w.Header().Set("X-App", fmt.Sprintf("%s %d bytes", r.Method, len(body)))
	})}
	go func() { _ = app.Serve(listener) }() // until it is closed
	b.Cleanup(func() { _ = app.Close() })

	b.node = newNode(b.T, "")
	b.secret = filepath.Join(b.node.home, "secret")
	issuers := `{"issuers":[{"issuer":"","secret_file":"secret"},{"issuer":"https://away.example","jwks_url":"http://127.0.0.1:1/keys"}]}`
	for name, text := range map[string]string{"secret": strings.Repeat("s", 32), "issuers.json": issuers} {
		if err := os.WriteFile(filepath.Join(b.node.home, name), []byte(text), 0o600); err != nil {
			b.Fatal(err)
		}
	}
	calls := &http.Client{Transport: &http.Transport{DialContext: b.host.dial, DisableKeepAlives: true}}
	ctx, cancel := context.WithTimeout(b.Context(), patience)
	defer cancel()
	args := append(b.host.command(), b.node.program, "agent", "--issuers", "issuers.json", "--data-dir", b.node.home, "--node-name", "n1")
	if b.agent, err = e2e.Start(ctx, e2e.Config{Args: args, Env: b.node.env, Dir: b.node.home, HTTP: calls}); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(b.agent.Kill)
	b.revoked = revokdv1connect.NewRevocationServiceClient(calls, b.agent.URL)

	dir, err := filepath.Abs(filepath.Join("../../../examples/gateway", b.name))
	if err != nil {
		b.Fatal(err)
	}
	args = b.host.command()
	for _, a := range b.command {
		args = append(args, strings.NewReplacer("$HOME", b.node.home, "$PWD", dir).Replace(a))
	}
	var output bytes.Buffer
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, append(b.node.env, "PATH="+os.Getenv("PATH")+":/usr/sbin"), &output, &output
	if err := cmd.Start(); err != nil {
		b.Fatalf("%v; .ci/gateways installs the proxies", err)
	}
	b.Cleanup(func() {
		_ = cmd.Process.Signal(os.Interrupt) // nginx ends its workers with it
		_ = cmd.Wait()
		if b.Failed() {
			b.Log(output.String())
		}
	})
	waitFor(b.T, b.name+" listens", func() error {
		conn, err := b.host.dial(b.Context(), "tcp", "127.0.0.1:8080")
		if err == nil {
			_ = conn.Close()
		}
		return err
	})
}

func (b *behind) mint(sub string) string {
	b.Helper()
	cmd := exec.Command(b.node.program, "dev", "token", "--sub", sub, "--jwt-secret-file", b.secret)
	cmd.Env = b.node.env
	out, err := cmd.Output()
	if err != nil {
		b.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

// send sends a request as it is written.
func (b *behind) send(addr, text string) *http.Response {
	b.Helper()
	conn, err := b.host.dial(b.Context(), "tcp", addr)
	if err != nil {
		b.Fatal(err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(20 * time.Second)); err != nil { // HAProxy gives revokd up after 3 s
		b.Fatal(err)
	}
	if _, err := io.WriteString(conn, strings.ReplaceAll(text, "\n", "\r\n")); err != nil {
		b.Fatal(err)
	}
	method, _, _ := strings.Cut(text, " ")
	res, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
	if err != nil {
		b.Fatalf("%.40q: %v", text, err)
	}
	_ = res.Body.Close()
	return res
}

// journey is what becomes of requests of every kind: with an active token, a revoked one, one that nobody can judge, and without revokd.
func (b *behind) journey() {
	requests := []struct{ name, text, app string }{
		{"GET", "GET /orders HTTP/1.1\nHost: shop.example\n$T\n\n", "GET 0 bytes"},
		{"HEAD", "HEAD /orders HTTP/1.1\nHost: shop.example\n$T\n\n", "HEAD 0 bytes"},
		{"POST", "POST /orders HTTP/1.1\nHost: shop.example\n$T\nContent-Length: 5\n\nhello", "POST 5 bytes"},
		{"POST in chunks", "POST /orders HTTP/1.1\nHost: shop.example\n$T\nTransfer-Encoding: chunked\n\n5\nhello\n0\n\n", "POST 5 bytes"},
		{"20 KiB of cookies", "GET /orders HTTP/1.1\nHost: shop.example\n$T\nCookie: a=" + strings.Repeat("x", 20<<10) + "\n\n", "GET 0 bytes"},
		{"//", "GET //orders HTTP/1.1\nHost: shop.example\n$T\n\n", "GET 0 bytes"},
		{"..", "GET /news/../orders?a=/gateway/check HTTP/1.1\nHost: shop.example\n$T\n\n", "GET 0 bytes"},
		{"HTTP/1.0", "GET /orders HTTP/1.0\n$T\n\n", "GET 0 bytes"},
	}
	open, path, _ := strings.Cut(b.open, "/")
	all := func(what, token string, want int) {
		b.Helper()
		for _, r := range requests {
			res := b.send("127.0.0.1:8080", strings.Replace(r.text, "$T", "Authorization: Bearer "+token, 1))
			app := res.Header.Get("X-App")
			if res.StatusCode != want || want == 200 && app != r.app || want != 200 && app != "" {
				b.Errorf("%s, %s: %s, the application saw %q; want %d", what, r.name, res.Status, app, want)
			}
			if want == 401 && !strings.Contains(res.Header.Get("WWW-Authenticate"), "revoked") || want == 503 && res.Header.Get("Retry-After") == "" {
				b.Errorf("%s, %s: %v", what, r.name, res.Header)
			}
		}
	}
	// Nobody can say, or the token is good: both pass where that is open.
	passes := func(what, token string, want int) {
		b.Helper()
		if res := b.send(open, "POST /"+path+" HTTP/1.1\nHost: a\nAuthorization: Bearer "+token+"\nContent-Length: 5\n\nhello"); res.StatusCode != want || want == 200 && res.Header.Get("X-App") != "POST 5 bytes" {
			b.Errorf("%s, where that is open: %s, %v", what, res.Status, res.Header)
		}
	}
	preflight := "OPTIONS /orders HTTP/1.1\nHost: shop.example\nOrigin: https://elsewhere.example\nAccess-Control-Request-Method: POST\n\n"
	part := base64.RawURLEncoding.EncodeToString
	ann, bob, nobody := b.mint("ann"), b.mint("bob"), part([]byte(`{"alg":"ES256"}`))+"."+part([]byte(`{"iss":"https://away.example"}`))+".AAAA"

	all("active", ann, 200)
	if _, err := b.revoked.Revoke(b.Context(), connect.NewRequest(&revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Token{Token: bob}})); err != nil {
		b.Fatal(err)
	}
	all("revoked", bob, 401)
	passes("revoked", bob, 401)
	all("unknown", nobody, 503)
	passes("unknown", nobody, 200)
	// More than a node reads of this header is Unknown, so this shows that it arrives.
	all("unknown because of Revokd-After", ann+"\nRevokd-After: "+strings.Repeat("1", 2100), 503)
	if res := b.send("127.0.0.1:8080", preflight); res.StatusCode != 200 || res.Header.Get("X-App") != "OPTIONS 0 bytes" {
		b.Errorf("a preflight, which has no token: %s", res.Status)
	}
	if res := b.send("127.0.0.1:8080", "GET / HTTP/1.1\nHost: a\nAuthorization: Bearer "+ann+"\nAuthorization: Bearer "+bob+"\n\n"); res.StatusCode != 401 && res.StatusCode != 400 {
		b.Errorf("two tokens: %s", res.Status)
	}

	b.agent.Kill()
	passes("without revokd", ann, 200)
	requests = requests[2:3]
	all("without revokd", ann, b.away)
}
