package gateway_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// A gateway may send what an application may not: a Host and an Origin of others, the user's token as its
// only credential, many cookies, any method, and the length of a body that never comes.
func TestGateway(t *testing.T) {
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
		if err := conn.SetDeadline(time.Now().Add(10 * time.Second)); err != nil { // less than the server waits for a body
			t.Fatal(err)
		}
		if _, err := fmt.Fprintf(conn, "%s\r\n%s\r\n\r\n", line, strings.Join(headers, "\r\n")); err != nil {
			t.Fatal(err)
		}
		method, _, _ := strings.Cut(line, " ")
		res, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		defer res.Body.Close()
		return res
	}
	questions := []struct {
		name, line string
		headers    []string
	}{
		{"another Host", "GET " + path + " HTTP/1.1", []string{"Host: shop.example", auth}},
		{"another Origin", "POST " + path + " HTTP/1.1", []string{"Host: shop.example", "Origin: https://elsewhere.example", "Sec-Fetch-Site: cross-site", auth}},
		{"a length without a body", "POST " + path + " HTTP/1.1", []string{"Host: a", "Content-Length: 1000000", auth}},
		{"chunks that do not come", "PUT " + path + " HTTP/1.1", []string{"Host: a", "Transfer-Encoding: chunked", auth}},
		{"HEAD", "HEAD " + path + " HTTP/1.1", []string{"Host: a", auth}},
		{"a method of its own", "PURGE " + path + " HTTP/1.1", []string{"Host: a", auth}},
		{"HTTP/1.0", "GET " + path + " HTTP/1.0", []string{auth}},
		{"60 KiB of cookies", "GET " + path + " HTTP/1.1", []string{"Host: a", "Cookie: a=" + strings.Repeat("x", 60<<10), auth}},
		{"the client's path behind it", "GET " + path + "//a/../b%2f?c HTTP/1.1", []string{"Host: a", auth}},
	}
	for _, c := range questions {
		if res := send(c.line, c.headers...); res.StatusCode != 200 || res.Header.Get("X-Revokd-Status") != "active" {
			t.Errorf("%s: %s", c.name, res.Status)
		}
	}
	ann, err := revocation.ParseMatch("iss=" + devissuer.Name + ",sub=canary-ann")
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := f.Node.Write(t.Context(), []revocation.Request{{Match: ann}}, node.WriteOptions{}); err != nil {
		t.Fatal(err)
	}
	for _, c := range questions {
		if res := send(c.line, c.headers...); res.StatusCode != 401 {
			t.Errorf("%s, revoked: %s", c.name, res.Status)
		}
	}

	for name, c := range map[string]struct {
		want    int
		line    string
		headers []string
	}{
		"the API is as closed as before": {401, "POST " + apitest.CheckPath + " HTTP/1.1", []string{"Host: localhost", "Content-Length: 0", auth}},
		"so are its headers":             {431, "GET /healthz HTTP/1.1", []string{"Host: localhost", "Cookie: a=" + strings.Repeat("x", 20<<10)}},
		"a question has its limit, too":  {431, "GET " + path + " HTTP/1.1", []string{"Host: a", "Cookie: a=" + strings.Repeat("x", 80<<10)}},
		"a page that lets everybody in":  {421, "GET /healthz HTTP/1.1", []string{"Host: localhost", auth}},
		"a probe":                        {200, "GET /healthz HTTP/1.1", []string{"Host: localhost"}},
	} {
		if res := send(c.line, c.headers...); res.StatusCode != c.want {
			t.Errorf("%s: %s, want %d", name, res.Status, c.want)
		}
	}
}

// discard is a response that nobody reads.
type discard struct{ h http.Header }

func (d discard) Header() http.Header       { return d.h }
func (discard) Write(b []byte) (int, error) { return len(b), nil }
func (discard) WriteHeader(int)             {}

// BenchmarkGateway: what a gateway's question takes beside net/http, for a token seen before.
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

// Questions that were answered without net/http leave the connection as new for what comes after them: it has all of its time, and nothing is lost or doubled.
func TestGatewayThenAPI(t *testing.T) {
	f := apitest.Start(t, func(s *apitest.Setup) { s.Gateway, s.API.Limits.Read = &gateway.Settings{}, 500*time.Millisecond })
	raw := f.Mint(devissuer.Params{Sub: "canary-ann"})
	conn, err := net.Dial("tcp", strings.TrimPrefix(f.URL, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	answers := bufio.NewReader(conn)
	say := func(text string) {
		t.Helper()
		if _, err := io.WriteString(conn, text); err != nil {
			t.Fatal(err)
		}
	}
	hear := func(want string) {
		t.Helper()
		res, err := http.ReadResponse(answers, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		b, err := io.ReadAll(res.Body)
		if err != nil || !strings.Contains(res.Status+string(b), want) {
			t.Fatalf("%s %s: %v, want %s", res.Status, b, err, want)
		}
	}
	question := "GET /gateway/check HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer " + raw + "\r\n\r\n"
	for began := time.Now(); time.Since(began) < 700*time.Millisecond; { // longer than a request may take
		say(question)
		hear("200 OK")
	}
	body := `{"token":"` + raw + `"}`
	say(fmt.Sprintf("POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", apitest.CheckPath, len(body), body[:10]))
	time.Sleep(50 * time.Millisecond) // so that the rest comes by itself
	say(body[10:])
	hear("VERDICT_ACTIVE")
	say(question + question) // two at once
	hear("200 OK")
	hear("200 OK")
	say(question[:20])
	time.Sleep(50 * time.Millisecond) // the same
	say(question[20:])
	hear("200 OK")
	if _, text := f.Get("/metrics"); !strings.Contains(text, `revokd_gateway_answers_total{answer="active"`) {
		t.Error("answers are not counted")
	}
}

// A proxy that keeps its connection does not delay the end.
func TestGatewayAtTheEnd(t *testing.T) {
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
		t.Error(err)
	}
	if log := f.Logs.String(); strings.Contains(log, "cut off") {
		t.Error(log)
	}
}
