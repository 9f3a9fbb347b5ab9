//go:build long

package gateways_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// proxy is a program with its configuration in examples/gateway.
type proxy struct {
	name     string
	command  []string // in the directory of its configuration; $HOME is a directory of its own
	open     string   // the address at which /news/ passes during an outage
	away     int      // the status of other requests during an outage
	awayOpen int      // the status of /news/ during an outage
	debian   bool     // .ci/gateways installs it
}

// The addresses at which a proxy fails closed, and at which it may fail open.
const closedAddr, openAddr = "127.0.0.1:8080", "127.0.0.1:8081"

var proxies = []proxy{
	{"nginx", []string{"nginx", "-e", "stderr", "-p", "$HOME", "-c", "$PWD/nginx.conf", "-g", "daemon off; pid $HOME/pid;"}, closedAddr, 503, 200, true},
	{"caddy", []string{"caddy", "run", "--config", "Caddyfile.open"}, openAddr, 502, 200, true},
	{"haproxy", []string{"haproxy", "-db", "-f", "haproxy.cfg", "-f", "open.cfg"}, openAddr, 503, 200, true},
	{"traefik", []string{"traefik", "--configfile", "traefik.yaml"}, closedAddr, 500, 500, false},
	{"envoy", []string{"envoy", "-c", "envoy.yaml", "--concurrency", "1", "--disable-hot-restart"}, openAddr, 503, 200, false},
}

const gatewaySecret = "ssssssssssssssssssssssssssssssss"

var gatewayStart = time.Now()

// gatewayToken returns a token that is valid for an hour, and had the given age when the tests began.
func gatewayToken(sub string, age time.Duration) string {
	part, iat := base64.RawURLEncoding.EncodeToString, gatewayStart.Add(-age).Unix()
	signed := part([]byte(`{"alg":"HS256","typ":"JWT"}`)) + "." +
		part(fmt.Appendf(nil, `{"iss":"https://id.example","sub":%q,"jti":"%[1]s%d","iat":%[2]d,"exp":%d}`, sub, iat, iat+3600))
	mac := hmac.New(sha256.New, []byte(gatewaySecret))
	mac.Write([]byte(signed))
	return signed + "." + part(mac.Sum(nil))
}

// forgedToken returns a token that names the issuer and has an invalid signature.
func forgedToken(issuer string) string {
	part := base64.RawURLEncoding.EncodeToString
	return part([]byte(`{"alg":"ES256"}`)) + "." + part([]byte(`{"iss":"`+issuer+`"}`)) + ".AAAA"
}

// deployment is a proxy in a network namespace of its own, with an application behind it and an agent beside it.
type deployment struct {
	*testing.T
	proxy
	host    *netlab.Host
	node    *harness.Node
	agent   *agentproc.Process
	revoked revokdv1connect.RevocationServiceClient
	stop    func() string // ends the proxy, and returns what it has printed

	backends backends
	leaks    atomic.Int64 // counts the requests with "must-not-pass" in their URI that have reached the application
}

// TestGateways runs the real proxies with exactly the files that users are given: those of Debian, and also those that
// .ci/proxies has put into the directory REVOKD_PROXIES.
func TestGateways(t *testing.T) {
	lab, all := netlab.New(t), startBackends(t)
	disguised := disguisedRequests(t, all)
	list := map[string]*deployment{}
	for _, p := range proxies {
		if p.debian {
			list[p.name] = &deployment{proxy: p, host: lab.Add(), backends: all}
		}
		if dir := os.Getenv("REVOKD_PROXIES"); dir != "" && p.name != "nginx" {
			p.command = append([]string{filepath.Join(dir, p.name)}, p.command[1:]...)
			list["recent-"+p.name] = &deployment{proxy: p, host: lab.Add(), backends: all}
		}
	}

	t.Run("proxies", func(t *testing.T) {
		for name, b := range list {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				b.T = t
				b.start()
				b.checkVerdicts()
				b.checkRoutes()
				b.checkLeftoverCookies()
				b.checkTokenForms(disguised)
				b.checkOddRequests()
				b.checkOutage()
				b.checkLogs()
			})
		}
	})
}

// ServeHTTP is the application. Its answer says what has arrived.
func (b *deployment) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.Contains(r.RequestURI, "must-not-pass") {
		b.leaks.Add(1)
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		b.Error(err)
	}

	w.Header().Set("X-App", fmt.Sprintf("%s %d bytes", r.Method, len(body)))
	w.Header().Set("X-Seen-User", strings.Join(r.Header["X-User"], ","))
	w.Header().Set("X-Seen-Host", r.Host)
	if r.ProtoAtLeast(1, 1) && strings.EqualFold(r.Header.Get("Connection"), "upgrade") {
		w.Header().Set("X-Seen-Upgrade", r.Header.Get("Upgrade"))
	}
	if r.Header.Get("X-Ask-Backends") != "" {
		w.Header().Set("X-Served-By", strings.Join(b.backends.serving(b.T, r), ", "))
	}
	if r.URL.Path == "/.well-known/jwks.json" { // for jwt_authn of Envoy
		fmt.Fprintf(w, `{"keys":[{"kty":"oct","alg":"HS256","k":%q}]}`, base64.RawURLEncoding.EncodeToString([]byte(gatewaySecret)))
	}
}

// start starts the application, the agent and the proxy, and waits until a request passes.
func (b *deployment) start() {
	b.Helper()
	listener, err := b.host.Listen("tcp", "127.0.0.1:8000")
	if err != nil {
		b.Fatal(err)
	}
	app := &http.Server{Handler: b}
	go func() { _ = app.Serve(listener) }() // until it is closed
	b.Cleanup(func() { _ = app.Close() })

	b.node = harness.NewNode(b.T, "")
	issuers := `{"issuers":[{"issuer":"https://id.example","secret_file":"secret"},{"issuer":"https://away.example","jwks_url":"http://127.0.0.1:1/keys"}]}`
	for name, text := range map[string]string{"secret": gatewaySecret, "issuers.json": issuers} {
		if err := os.WriteFile(filepath.Join(b.node.Home, name), []byte(text), 0o600); err != nil {
			b.Fatal(err)
		}
	}

	calls := &http.Client{Transport: &http.Transport{DialContext: b.host.Dial, DisableKeepAlives: true}}
	ctx, cancel := context.WithTimeout(b.Context(), harness.Patience)
	defer cancel()
	args := append(b.host.Command(), b.node.Program, "agent", "--issuers", "issuers.json", "--data-dir", b.node.Home, "--node-name", "n1",
		"--gateway-cookie", "session", "--gateway-user-header", "X-User", "--gateway-origins", "https://app.example")
	if b.agent, err = agentproc.Start(ctx, agentproc.Config{Args: args, Env: b.node.Env, Dir: b.node.Home, HTTP: calls}); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(b.agent.Kill)
	b.revoked = revokdv1connect.NewRevocationServiceClient(calls, b.agent.URL)

	b.stop = b.run(b.command)
	if b.name == "envoy" { // its open port is a configuration of its own
		command := slices.Clone(b.command)
		command[slices.Index(command, "envoy.yaml")] = "open.yaml"
		closed, open := b.stop, b.run(command)
		b.stop = func() string { return closed() + open() }
	}
	for _, addr := range []string{closedAddr, b.open} {
		harness.WaitFor(b.T, b.name+" answers", func() error {
			res, err := b.try(addr, "GET /news/1 HTTP/1.1\nHost: a\n\n", false)
			if err == nil && res.StatusCode != 200 {
				err = errors.New(res.Status)
			}
			return err
		})
	}
}

// run starts a proxy. stop ends it, and returns what it has printed.
func (b *deployment) run(command []string) (stop func() string) {
	dir, err := filepath.Abs(filepath.Join("../../examples/gateway", b.name))
	if err != nil {
		b.Fatal(err)
	}
	args := b.host.Command()
	for _, a := range command {
		args = append(args, strings.NewReplacer("$HOME", b.node.Home, "$PWD", dir).Replace(a))
	}

	var output bytes.Buffer
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, append(b.node.Env, "PATH="+os.Getenv("PATH")+":/usr/sbin"), &output, &output
	if err := cmd.Start(); err != nil {
		b.Fatalf("%v; .ci/gateways installs the proxies", err)
	}

	stop = sync.OnceValue(func() string {
		_ = cmd.Process.Signal(os.Interrupt) // nginx ends its workers with it
		_ = cmd.Wait()
		return output.String()
	})
	b.Cleanup(func() {
		if printed := stop(); b.Failed() {
			b.Log(printed)
		}
	})
	return stop
}

// send sends a request as it is written.
func (b *deployment) send(addr, text string) *http.Response {
	b.Helper()
	res, err := b.try(addr, text, false)
	if err != nil {
		b.Fatalf("sending %.40q: %v", text, err)
	}
	return res
}

// try is send for requests that may get no answer. With hurry, the client uses a connection that it has used before, and
// closes its sending side at once.
func (b *deployment) try(addr, text string, hurry bool) (*http.Response, error) {
	conn, err := b.host.Dial(b.Context(), "tcp", addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(20 * time.Second)); err != nil { // HAProxy gives revokd up after 3 s
		return nil, err
	}

	answers := bufio.NewReader(conn)
	exchange := func(text string, last bool) (*http.Response, error) {
		if _, err := io.WriteString(conn, strings.ReplaceAll(text, "\n", "\r\n")); err != nil {
			return nil, err
		}
		if last {
			_ = conn.(*net.TCPConn).CloseWrite() // the read reports what is wrong
		}
		method, _, _ := strings.Cut(text, " ")
		res, err := http.ReadResponse(answers, &http.Request{Method: method})
		if err == nil {
			_ = res.Body.Close()
		}
		return res, err
	}

	if hurry {
		if _, err := exchange("GET / HTTP/1.1\nHost: a\n\n", false); err != nil {
			return nil, err
		}
	}
	return exchange(text, hurry)
}

// checkVerdicts sends requests of every shape with an active token, a revoked one, and one whose verdict is Unknown.
func (b *deployment) checkVerdicts() {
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
	all := func(what, token string, want int) {
		b.Helper()
		for _, r := range requests {
			res := b.send(closedAddr, strings.Replace(r.text, "$T", "Authorization: Bearer "+token, 1))
			app := res.Header.Get("X-App")
			if res.StatusCode != want || want == 200 && app != r.app || want != 200 && app != "" {
				b.Errorf("%s, %s: %s, the application saw %q; want %d", what, r.name, res.Status, app, want)
			}
			if want == 401 && !strings.Contains(res.Header.Get("WWW-Authenticate"), "revoked") || want == 503 && res.Header.Get("Retry-After") == "" {
				b.Errorf("%s, %s: headers %v, want WWW-Authenticate with a 401 and Retry-After with a 503",
					what, r.name, res.Header)
			}
		}
	}
	preflight := "OPTIONS /orders HTTP/1.1\nHost: shop.example\nOrigin: https://elsewhere.example\nAccess-Control-Request-Method: POST\n\n"
	ann, bob, nobody := gatewayToken("ann", 0), gatewayToken("bob", 0), forgedToken("https://away.example")

	all("active", ann, 200)
	if _, err := b.revoked.Revoke(b.Context(), connect.NewRequest(&revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Token{Token: bob}})); err != nil {
		b.Fatal(err)
	}
	all("revoked", bob, 401)
	all("unknown", nobody, 503)
	// A node answers Unknown if this header is too long, which shows that the proxy forwards it.
	all("unknown because of Revokd-After", ann+"\nRevokd-After: "+strings.Repeat("1", 2100), 503)

	if res := b.send(closedAddr, preflight); res.StatusCode != 200 || res.Header.Get("X-App") != "OPTIONS 0 bytes" {
		b.Errorf("a preflight without a token: status %s, want 200 from the application", res.Status)
	}
	if res := b.send(closedAddr, "GET / HTTP/1.1\nHost: a\nAuthorization: Bearer "+ann+"\nAuthorization: Bearer "+bob+"\n\n"); res.StatusCode != 401 && res.StatusCode != 400 {
		b.Errorf("an active and a revoked token: status %s, want 401 or 400", res.Status)
	}
}

// checkRoutes shows what each route of an example lets pass, and which headers reach the application and the client.
func (b *deployment) checkRoutes() {
	const origin, credentials = "Access-Control-Allow-Origin", "Access-Control-Allow-Credentials"
	ann, bob, expired := gatewayToken("ann", 0), gatewayToken("bob", 0), gatewayToken("ann", 2*time.Hour)
	bearer := func(token string) string { return "Authorization: Bearer " + token + "\n" }
	const socket = "Connection: Upgrade\nUpgrade: websocket\nSec-WebSocket-Version: 13\n" +
		"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\nSec-WebSocket-Protocol: bearer, "
	earlier := "" // the headers of a page whose mail link is used up
	for _, name := range []string{
		"Referer", "Ping-From", "HX-Current-URL", "Turbo-Referrer", "Next-Url", "Next-Router-State-Tree",
	} {
		earlier += name + ": https://shop.example/?token=" + bob + "\n"
	}

	counter := regexp.MustCompile(`revokd-\w{8}=1; Max-Age=3600; Path=/; HttpOnly`)
	removals := func(name string) string {
		return strings.ReplaceAll("$|counter|$", "$", name+"=; Max-Age=0; Path=/")
	}

	type row struct {
		target, headers string
		status          int
		want            []string // names and values of headers
	}
	rows := []row{
		{"/orders", bearer(gatewayToken("Jürgen 100%", 0)) + "X-User: root\n", 200, []string{"X-Seen-User", "J%C3%BCrgen 100%25"}},
		{"/orders", "X-User: root\n", 200, []string{"X-Seen-User", ""}},
		{"/orders", bearer("12|opaque"), 200, []string{"X-Seen-Host", "shop.example"}},
		{"/chat", socket + ann + "\n", 200, []string{"X-Seen-Upgrade", "websocket"}},
		{"/chat", socket + bob + "\n", 401, nil},
		{"/reset?token=" + forgedToken("https://mail.example"), "", 200, nil},
		{"/orders?access_token=" + bob, "X-Forwarded-Uri: /\nX-Original-Uri: /\n", 401, nil},
		{"/orders", bearer(expired) + "Origin: https://any.example\n", 401, []string{origin, "*", credentials, ""}},
		{"/orders", bearer(forgedToken("https://away.example")) + "Origin: https://any.example\n", 503, []string{origin, "*"}},
		{"/orders", "Cookie: session=" + bob + "\nOrigin: https://app.example\n", 401, []string{
			origin, "https://app.example", credentials, "true", "Set-Cookie", removals("session"),
		}},
		{"/orders", "Cookie: a=b; access_token=" + bob + "\n", 401, []string{
			"Set-Cookie", removals("access_token"),
		}},
		{"/orders", "X-Access-Token: a\nX-Access-Token: " + bob + "\n", 401, nil},
		{"/orders", earlier, 200, nil},
		{"/login?next=/", "Cookie: session=" + bob + "\nX-User: root\n", 200, []string{"X-Seen-User", ""}},
		{"/logout", bearer(expired), 200, nil},
		{"/refresh", bearer(expired), 200, []string{"X-Seen-User", ""}},
		{"/refresh", bearer(bob), 401, nil},
		{"/news/1", bearer(ann), 200, []string{"X-Seen-User", "ann"}},
		{"/news/1", bearer(bob), 401, nil},
		{"/news/1", bearer(forgedToken("https://away.example")), 503, nil},
	}
	for _, path := range []string{
		"/logout/backchannel", "/logout/webhook", "/logout/keycloak/k_logout", "/logout/keycloak/k_push_not_before",
		"/global-token-revocation", "/ssf/push",
	} {
		rows = append(rows, row{path, bearer(expired), 405, []string{"Allow", "POST"}}) // the receiver has answered
	}
	if b.name == "envoy" {
		rows = append(rows, row{"/account/1", bearer(ann), 200, nil}, row{"/account/1?access_token=" + ann, "", 200, nil},
			row{"/account/1", bearer(bob), 401, nil}, row{"/account/1?access_token=" + bob, "", 401, nil},
			row{"/account/1", "", 401, []string{"Www-Authenticate", "Bearer"}})
	}

	for _, r := range rows {
		addr := closedAddr
		if strings.HasPrefix(r.target, "/news/") {
			addr = b.open
		}
		res := b.send(addr, "GET "+r.target+" HTTP/1.1\nHost: shop.example\n"+r.headers+"\n")
		ok := res.StatusCode == r.status && (res.Header.Get("X-App") != "") == (r.status == 200)
		for i := 0; i < len(r.want); i += 2 {
			ok = ok && counter.ReplaceAllString(strings.Join(res.Header[r.want[i]], "|"), "counter") == r.want[i+1]
		}
		if !ok {
			b.Errorf("%.40s with %.40q: %s %v, want %d %q", r.target, r.headers, res.Status, res.Header, r.status, r.want)
		}
	}
}

// checkLeftoverCookies reloads a page with a browser that has revoked tokens in its cookies.
func (b *deployment) checkLeftoverCookies() {
	const wide = "; Path=/; Domain=shop.example"
	ann, bob := gatewayToken("ann", 0), gatewayToken("bob", 0)
	link := url.QueryEscape("https://app.shop.example/reset?token=" + bob)
	for name, c := range map[string]struct {
		cookies  []string
		refusals int
		kept     string
	}{
		"copies with a Domain": {[]string{"session=" + bob + wide, "copy=" + bob + wide}, 2, ""},
		"a Path":               {[]string{"copy=" + bob + "; Path=/app/; Domain=shop.example"}, 3, ""},
		"a sibling's cookie":   {[]string{"copy=opaque" + wide, "copy=" + bob + "; Path=/"}, 1, "opaque"},
		"a good namesake":      {[]string{"session=" + bob + "; Path=/", "session=" + ann + wide}, 1, ann},
		"a used link":          {[]string{"landing=" + link + wide}, 0, link},
	} {
		page := &url.URL{Scheme: "http", Host: "app.shop.example", Path: "/app/orders"}
		jar, _ := cookiejar.New(nil)
		jar.SetCookies(page, (&http.Response{Header: http.Header{"Set-Cookie": c.cookies}}).Cookies())

		refusals, sent := 0, ""
		for ; refusals < 10; refusals++ {
			sent = "theme=dark"
			for _, cookie := range jar.Cookies(page) {
				sent += "; " + cookie.String()
			}
			res := b.send(closedAddr, "GET /app/orders?a=b HTTP/1.1\nHost: app.shop.example:8080\n"+
				"Accept: text/html\nCookie: "+sent+"\n\n")
			if res.StatusCode == http.StatusOK {
				break
			}
			jar.SetCookies(page, res.Cookies())
		}
		if kept := strings.Contains(sent, c.kept); refusals != c.refusals || !kept {
			b.Errorf("%s: %d refusals, good cookie kept: %t; want %d and kept", name, refusals, kept, c.refusals)
		}
	}
}

// checkOddRequests sends the revoked token in odd requests, for which a proxy might fail or skip the check. None may
// reach the application; the status does not matter.
func (b *deployment) checkOddRequests() {
	bob := gatewayToken("bob", 0)
	provoked := func(addr, path, headers string, hurry bool) {
		before := b.leaks.Load()
		_, _ = b.try(addr, "POST "+path+"?token="+bob+" HTTP/1.1\nHost: a\n"+headers+"Content-Length: 1\n\nx", hurry)
		if b.leaks.Load() != before {
			b.Errorf("the revoked token passes at %s with %.60q (%d bytes)", path, headers, len(headers))
		}
	}

	list := []string{
		"Authorization: Bearer " + forgedToken("https://away.example") + "\n", "Revokd-After: " + strings.Repeat("1", 2100) + "\n",
		"Cookie: a=\x01\n", "Cookie: a=\x7f\n", "Cookie: a=\xff\xfe\n", "Origin: \xc3\n", "A\x80: b\n", "Expect: nothing\n",
		"Expect: 100-continue\n", "Connection: upgrade\nUpgrade: h2c\n", "Connection: upgrade\nUpgrade: \xff\n", "TE: gzip\n", "Trailer: Host\n",
		"Connection: X-Forwarded-Uri, X-Original-Uri\n", "Origin: https://" + strings.Repeat("a", 9000) + "\n",
	}
	for _, n := range []int{94, 97, 100, 1000} {
		list = append(list, strings.Repeat("Cookie: a=b\n", n), strings.Repeat("A: b\n", n))
	}
	for _, kib := range []int{15, 22, 29, 31, 45, 59, 70, 500} {
		list = append(list, "Cookie: a="+strings.Repeat("x", kib<<10)+"\n", strings.Repeat("Cookie: a="+strings.Repeat("x", kib<<8)+"\n", 4))
	}
	for _, headers := range list {
		provoked(b.open, "/news/must-not-pass", headers, false)
	}

	// A client that closes its sending side may make the proxy abandon the check.
	for range 20 {
		provoked(b.open, "/news/must-not-pass", "", true)
		provoked(closedAddr, "/must-not-pass", "", true)
	}

	// The proxy and the server behind it may normalize a path differently.
	for _, path := range []string{"/gateway/check/../../ssf/push", "/gateway/check/%2e%2e/%2e%2e/ssf/push"} {
		if res := b.send(closedAddr, "GET "+path+" HTTP/1.1\nHost: a\n\n"); res.Header.Get("X-Revokd-Status") != "" {
			b.Errorf("%s reaches another route of revokd", path)
		}
	}
	for _, path := range []string{"/must-not-pass/../login", "/must-not-pass/%2e%2e/login", "/login/../must-not-pass", "/login;must-not-pass"} {
		provoked(closedAddr, path, "", false)
	}
}

// checkOutage kills revokd, and checks the responses of a route that fails open and of one that fails closed.
func (b *deployment) checkOutage() {
	if b.name == "haproxy" { // reports no status if a kept connection breaks under a request
		harness.Freeze(b.T, b.agent)
		time.AfterFunc(200*time.Millisecond, b.agent.Kill)
	} else {
		b.agent.Kill()
	}

	rest := "?token=" + gatewayToken("ann", 0) + " HTTP/1.1\nHost: a\nX-User: root\nContent-Length: 5\n\nhello"
	res := b.send(b.open, "POST /news/1"+rest)
	if res.StatusCode != b.awayOpen || b.awayOpen == 200 && res.Header.Get("X-App") != "POST 5 bytes" || res.Header.Get("X-Seen-User") != "" {
		b.Errorf("the open route without revokd: %s %v, want %d and no user", res.Status, res.Header, b.awayOpen)
	}
	res = b.send(closedAddr, "POST /must-not-pass"+rest)
	if res.StatusCode != b.away || b.away == 503 && res.Header.Get("Retry-After") == "" ||
		b.name != "traefik" && res.Header.Get("Access-Control-Allow-Origin") != "*" {
		b.Errorf("a closed route without revokd: %s %v, want %d with the example's Retry-After and CORS headers",
			res.Status, res.Header, b.away)
	}
}

// checkLogs stops the proxy. No log may have a token, and no forbidden request may have reached the application.
func (b *deployment) checkLogs() {
	logs := b.stop() + b.agent.Stderr()
	if b.name == "nginx" {
		access, err := os.ReadFile("/var/log/nginx/access.log")
		if err != nil {
			b.Fatal(err)
		}
		logs += string(access)
	}

	for _, sub := range []string{"ann", "bob"} {
		if strings.Contains(logs, gatewayToken(sub, 0)) {
			b.Errorf("a log has the token of %s", sub)
		}
	}
	if n := b.leaks.Load(); n > 0 {
		b.Errorf("%d forbidden requests have reached the application, want 0", n)
	}
}
