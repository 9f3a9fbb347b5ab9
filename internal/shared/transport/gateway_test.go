package transport

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// A call goes through a gateway that ends TLS and speaks HTTP/1.1 only, as nginx does unless told
// otherwise, and is HTTP/2 where that is spoken.
func TestGateway(t *testing.T) {
	for _, want := range []string{"HTTP/1.1", "HTTP/2.0"} {
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { w.Header().Set("Spoken", r.Proto) }))
		s.EnableHTTP2 = want == "HTTP/2.0"
		s.StartTLS()
		roots := x509.NewCertPool()
		roots.AddCert(s.Certificate())
		tr := New(&tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS13}, nil)
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, s.URL, strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		res, err := (&http.Client{Transport: tr}).Do(req)
		if err != nil {
			t.Errorf("%s: %v", want, err)
		} else if got := res.Header.Get("Spoken"); res.Body.Close() != nil || got != want {
			t.Errorf("%s, want %s", got, want)
		}
		if err := tr.Close(); err != nil {
			t.Error(err)
		}
		s.Close()
	}
}
