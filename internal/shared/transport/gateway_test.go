package transport

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// Over TLS a call uses HTTP/2 if the server offers it, and otherwise HTTP/1.1, which is all that nginx offers by
// default.
func TestTLSFallsBackToHTTP1(t *testing.T) {
	for _, want := range []string{"HTTP/1.1", "HTTP/2.0"} {
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Spoken", r.Proto)
		}))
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
			t.Errorf("Do(request to a server of %s) = %v, want nil", want, err)
		} else if got := res.Header.Get("Spoken"); res.Body.Close() != nil || got != want {
			t.Errorf("the server saw the protocol %s, want %s", got, want)
		}

		if err := tr.Close(); err != nil {
			t.Errorf("Close() = %v, want nil", err)
		}
		s.Close()
	}
}
