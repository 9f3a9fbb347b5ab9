package apitest

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
)

// Send sends a request and returns the response and its body. kind is the Content-Type, and headers alternates names
// and values.
func (f *Fixture) Send(method, path, kind, body string, headers ...string) (*http.Response, string) {
	f.Helper()
	r, err := http.NewRequestWithContext(f.Context(), method, f.URL+path, strings.NewReader(body))
	if err != nil {
		f.Fatal(err)
	}
	if kind != "" {
		r.Header.Set("Content-Type", kind)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Add(headers[i], headers[i+1])
	}

	res, err := f.HTTP.Do(r)
	if err != nil {
		f.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		f.Fatal(err)
	}
	return res, string(b)
}

// addrConn is a fake connection that has only its two addresses.
type addrConn struct {
	net.Conn
	local, remote string
}

func (f addrConn) LocalAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(f.local))
}

func (f addrConn) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(f.remote))
}

// Remote addresses for [Fixture.ServeFrom]. ContainerAddr is in the application network of [OnNetwork].
const (
	ContainerAddr = "172.18.0.3:40000"
	PublicAddr    = "203.0.113.9:40000"
	LocalAddr     = "127.0.0.1:40000"
)

// ServeFrom calls the server's handler directly, as if the request came from the address remote. Nothing is sent over
// the network.
func (f *Fixture) ServeFrom(method, remote, host, path, body string, header ...string) *httptest.ResponseRecorder {
	ctx := f.Server.ConnContext(context.Background(), addrConn{local: "172.18.0.2:7950", remote: remote})
	r := httptest.NewRequestWithContext(ctx, method, path, strings.NewReader(body))
	r.RemoteAddr = remote
	r.Host = host
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}

	w := httptest.NewRecorder()
	f.Server.ServeHTTP(w, r)
	return w
}

// FormType is the Content-Type of a form.
const FormType = "application/x-www-form-urlencoded; charset=UTF-8"

// SendForm serves a form as if an identity provider had posted it from a public address.
func (f *Fixture) SendForm(path string, form url.Values, header ...string) (*http.Response, string) {
	f.Helper()
	w := f.ServeFrom("POST", "203.0.113.9:443", "revokd.example", path, form.Encode(), append([]string{"Content-Type", FormType, "Origin", "https://shop.example"}, header...)...)
	res := w.Result()
	return res, w.Body.String()
}

// Do sends a request and returns the response and its body, which must pass [Fixture.NoSecrets].
func (f *Fixture) Do(r *http.Request) (*http.Response, string) {
	f.Helper()
	res, err := f.HTTP.Do(r)
	if err != nil {
		f.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		f.Fatal(err)
	}
	f.NoSecrets(r.URL.Path, string(b))
	return res, string(b)
}

// Get is [Fixture.Do] for a GET request.
func (f *Fixture) Get(path string) (*http.Response, string) {
	f.Helper()
	r, err := http.NewRequestWithContext(f.Context(), http.MethodGet, f.URL+path, nil)
	if err != nil {
		f.Fatal(err)
	}
	return f.Do(r)
}

// SyncTokens returns the JSON member "tokens" of a /v1/sync request, with a leading comma.
func SyncTokens(tokens ...string) string {
	var list []string
	for _, token := range tokens {
		list = append(list, fmt.Sprintf(`{"signed":%q}`, token[:strings.LastIndex(token, ".")]))
	}
	return `,"tokens":[` + strings.Join(list, ",") + `]`
}
