package gateway

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/server"
)

// direct returns the answer to a request without net/http; false if it is left to that.
func (f *fixture) direct(request string) (*http.Response, bool) {
	f.Helper()
	answer, ok := f.Direct([]byte(request), nil, now)
	if !ok {
		return nil, false
	}
	r := bufio.NewReader(bytes.NewReader(answer))
	res, err := http.ReadResponse(r, nil)
	if err != nil {
		f.Fatalf("%q: %v", answer, err)
	}
	if body, err := io.ReadAll(res.Body); err != nil || len(body) > 0 || r.Buffered() > 0 {
		f.Errorf("%q: %v, %d bytes of body", answer, err, len(body))
	}
	return res, true
}

// What proxies send is answered directly, and as net/http answers it.
func TestDirect(t *testing.T) {
	for name, s := range map[string]Settings{"defaults": {}, "cookie and user": {Cookie: "session", UserHeader: "X-User", Origins: "https://app.example"}} {
		f := start(t, s)
		var list []string
		for _, sub := range []string{"ann", "revoked", "old", "stale"} {
			list = append(list, "Authorization: Bearer "+f.mint(sub), "authorization:  bearer "+f.mint(sub), "Cookie: a=b; session="+f.mint(sub),
				"x-original-uri: /a?jwt="+f.mint(sub), "Origin: https://app.example\r\nSec-WebSocket-Protocol: a, "+f.mint(sub))
		}
		list = append(list, "Accept: */*", "Authorization: Basic YTpi", "Authorization: Bearer "+f.mint("ann")+"\r\nAuthorization: Bearer "+f.mint("ann"),
			"Authorization: Bearer "+f.mint("ann")+"\r\nRevokd-After: a\r\nrevokd-after: b", "X-Forwarded-For: 10.0.0.1\r\nX-Forwarded-Proto: https\r\nConnection: keep-alive")
		for _, path := range []string{CheckPath, RequirePath, RenewPath, OpenPath, CheckPath + "?a=b", CheckPath + "?token=" + f.mint("old"), CheckPath + "/orders/1"} {
			for _, headers := range list {
				text := "GET " + path + " HTTP/1.1\r\nHost: shop.example\r\n" + headers + "\r\n\r\n"
				got, ok := f.direct(text)
				if !ok {
					t.Errorf("%s: left to net/http: %.60q", name, headers)
					continue
				}
				r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(text)))
				if err != nil {
					t.Fatal(err)
				}
				w := httptest.NewRecorder()
				f.server.ServeHTTP(w, r)
				want := w.Result()
				got.Header.Del("Date")
				got.Header.Del("Content-Length")
				if got.StatusCode != want.StatusCode || fmt.Sprint(got.Header) != fmt.Sprint(want.Header) {
					t.Errorf("%s, %s with %.60q: %d %v, net/http: %d %v", name, path, headers, got.StatusCode, got.Header, want.StatusCode, want.Header)
				}
			}
		}
	}
}

// Whatever is not simply one question is left to net/http, whole.
func TestNotDirect(t *testing.T) {
	f := start(t, Settings{})
	const head, host = "GET /gateway/check HTTP/1.1\r\n", "Host: a\r\n"
	if _, ok := f.direct(head + host + "\r\n"); !ok {
		t.Fatal("the plainest question is left")
	}
	for _, text := range []string{
		"", "G", "PRI * HTTP/2.0\r\n", head, head + host, head + host + "\r", head + "\r\n", head + host + host + "\r\n",
		head + host + "\r\n" + head + host + "\r\n", head + host + "\r\nhello\r\n\r\n", head + host + "\r\n\r\n",
		"HEAD /gateway/check HTTP/1.1\r\n" + host + "\r\n", "POST /gateway/check HTTP/1.1\r\n" + host + "\r\n", "GET /gateway/check HTTP/1.0\r\n" + host + "\r\n",
		"GET /healthz HTTP/1.1\r\n" + host + "\r\n", "GET /gateway/checkout HTTP/1.1\r\n" + host + "\r\n", "GET  /gateway/check HTTP/1.1\r\n" + host + "\r\n",
		"GET /gateway/check%zz HTTP/1.1\r\n" + host + "\r\n", "GET /gateway/check /x HTTP/1.1\r\n" + host + "\r\n", "GET http://a/gateway/check HTTP/1.1\r\n" + host + "\r\n",
		head + host + "Content-Length: 5\r\n\r\n", head + host + "content-length: 0\r\n\r\n", head + host + "Transfer-Encoding: chunked\r\n\r\n", head + host + "Connection: close\r\n\r\n",
		head + host + "Expect: 100-continue\r\n\r\n", head + host + "Upgrade: h2c\r\n\r\n", head + host + "TE: trailers\r\n\r\n", head + host + "Trailer: a\r\n\r\n",
		head + host + "Content-Length : 5\r\n\r\n", head + host + " folded: x\r\n\r\n", head + host + "a: b\n c: d\r\n\r\n", head + host + "a: b\rContent-Length: 5\r\n\r\n", head + host + "no colon\r\n\r\n", head + host + ": x\r\n\r\n", head + host + "a: \x00\r\n\r\n",
	} {
		if _, ok := f.direct(text); ok {
			t.Errorf("answered: %q", text)
		}
	}
	if _, ok := start(t, Settings{Verified: true}).direct(head + host + "\r\n"); ok {
		t.Error("answered without looking at who asks")
	}
}

// FuzzDirect: what is answered directly is, to net/http, one request without a body, up to the last byte, with the same credentials.
func FuzzDirect(f *testing.F) {
	for _, s := range []string{"", "Content-Length: 5\r\n", "Connection: keep-alive\r\n", "Authorization: Bearer a\r\n", "A:b\r\n\r\nGET / HTTP/1.1\r\n", "Te:x\r\n", "X: \tb\r\n"} {
		f.Add([]byte("GET /gateway/check HTTP/1.1\r\nHost: a\r\n" + s + "\r\n"))
	}
	fx := start(f, Settings{})
	f.Fuzz(func(t *testing.T, b []byte) {
		fx.TB = t
		if _, ok := fx.direct(string(b)); !ok {
			return
		}
		reader := bufio.NewReaderSize(bytes.NewReader(b), len(b)+16)
		r, err := http.ReadRequest(reader)
		if err != nil {
			t.Fatalf("net/http refuses it: %v", err)
		}
		if r.Method != http.MethodGet || r.ContentLength != 0 || r.Close || len(r.TransferEncoding) > 0 || reader.Buffered() > 0 || r.Host == "" && !bytes.Contains(bytes.ToLower(b), []byte("host:")) {
			t.Fatalf("net/http reads %+v, and %d bytes are left", r, reader.Buffered())
		}
		if !slices.ContainsFunc(paths[:], func(p string) bool { return server.Under(r.URL.Path, p) }) || slices.Contains(r.Header["Authorization"], "\r") {
			t.Fatalf("net/http reads %+v", r)
		}
	})
}

func BenchmarkDirect(b *testing.B) {
	f := start(b, Settings{})
	request := []byte("GET /gateway/check HTTP/1.1\r\nHost: shop.example\r\nUser-Agent: nginx\r\nAccept: */*\r\nAuthorization: Bearer " + f.mint("ann") + "\r\n\r\n")
	out := make([]byte, 0, 512)
	b.ReportAllocs()
	for b.Loop() {
		if _, ok := f.Direct(request, out, now); !ok {
			b.Fatal("it is left to net/http")
		}
	}
}

// The usual question allocates only the copies of its headers.
func TestAllocations(t *testing.T) {
	f := start(t, Settings{Cookie: "session"})
	bearer, out := "Authorization: Bearer "+f.mint("ann"), make([]byte, 0, 512)
	for headers, want := range map[string]float64{
		bearer + "\r\nX-Original-URI: /orders\r\nOrigin: https://a.example": 1,
		bearer + "\r\nX-Original-URI: /orders?page=2&sort=date":             2,
		"Cookie: a=b; session=" + f.mint("ann"):                             1,
	} {
		request := []byte("GET /gateway/check HTTP/1.1\r\nHost: a\r\n" + headers + "\r\n\r\n")
		if got := testing.AllocsPerRun(100, func() { f.Direct(request, out, now) }); got > want {
			t.Errorf("%.20s: %v allocations, want %v", headers, got, want)
		}
	}
}
