package edge_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// statusOf asks for a path and returns the code of the answer and its text.
func statusOf(s *apitest.TLSFixture, method, path string) (int, string) {
	s.Helper()
	var body io.Reader = http.NoBody
	if method == http.MethodPost {
		body = strings.NewReader("{}")
	}
	req, err := http.NewRequest(method, s.URL+path, body)
	if err != nil {
		s.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	if s.Bearer != "" {
		req.Header.Set("Authorization", "Bearer "+s.Bearer)
	}
	res, err := s.HTTP.Do(req)
	if err != nil {
		s.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		s.Fatal(err)
	}
	return res.StatusCode, string(b)
}

// The metrics name the clients whose certificates end within 30 days, for as long as they call.
func TestClientCertificatesEnding(t *testing.T) {
	t.Parallel()
	var later atomic.Int64 // than noon
	s := apitest.StartTLS(t, func(c *apitest.Setup) {
		c.API.Now = func() time.Time { return apitest.Noon.Add(time.Duration(later.Load())) }
	})
	shown := func(as string) string {
		t.Helper()
		s.As(s.Source(t, pki.RoleReader, as).ClientConfig("n1"))
		code, text := statusOf(s, http.MethodGet, "/metrics")
		if code != http.StatusOK {
			t.Fatalf("%d: %s", code, text)
		}
		var names []string
		for _, m := range regexp.MustCompile(`revokd_client_certificate_end_timestamp_seconds\{client="(\w+)",role="reader"\}`).FindAllStringSubmatch(text, -1) {
			names = append(names, m[1])
		}
		return strings.Join(names, " ")
	}
	for _, x := range []struct {
		later    time.Duration
		as, want string
	}{
		{0, "a", ""},
		{340 * 24 * time.Hour, "b", "b"},
		{340*24*time.Hour + time.Minute, "c", "b c"},
		{340*24*time.Hour + time.Hour + time.Second, "d", "c d"},
	} {
		later.Store(int64(x.later))
		if got := shown(x.as); got != x.want {
			t.Errorf("after %s: %q, want %q", x.later, got, x.want)
		}
	}
}

// Clients that are not revokd verify the name, and may speak HTTP/1.1. Any Host will do. Without TLS nothing is answered.
func TestTLSFromOutside(t *testing.T) {
	t.Parallel()
	s := apitest.StartTLS(t)
	pem, err := os.ReadFile(filepath.Join(s.Dir, pki.AuthorityCert))
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		t.Fatal("no authority")
	}
	tr := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, Time: s.CertClock.Now}}
	defer tr.CloseIdleConnections()
	s.HTTP = &http.Client{Transport: tr, Timeout: 20 * time.Second}
	req, err := http.NewRequest(http.MethodGet, s.URL+"/", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	req.Host = "revokd.internal:7950"
	res, err := s.HTTP.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK || res.ProtoMajor != 1 || !bytes.Contains(b, []byte("https://revokd.internal:7950/revokd.v1")) {
		t.Errorf("%d, HTTP/%d, %v: %s", res.StatusCode, res.ProtoMajor, err, b)
	}
	plain, err := http.Get(strings.Replace(s.URL, "https://", "http://", 1) + "/healthz")
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Body.Close()
	if plain.StatusCode != http.StatusBadRequest {
		t.Errorf("HTTP without TLS: %d", plain.StatusCode)
	}
	http.DefaultClient.CloseIdleConnections()
}

// A match that concerns every issuer is for admins, and the audit log says who wrote.
func TestWhatTheCallerMay(t *testing.T) {
	t.Parallel()
	s := apitest.StartTLS(t, func(c *apitest.Setup) { c.API.Dev, c.Others = nil, []string{"https://other.example"} })
	for role, want := range map[pki.Role]string{pki.RoleAdmin: "ok", pki.RoleWriter: "permission_denied", pki.RoleNode: "permission_denied"} {
		s.As(s.Source(t, role, "b-"+string(role)).ClientConfig("n1"))
		for method, body := range map[string]string{
			"Revoke": `{"match":{"claims":{"sub":"canary"}}}`, "Block": `{"match":{"claims":{"sub":"canary"}}}`,
		} {
			if r := s.Post(method, body); r.Code != want {
				t.Errorf("%s as %s: %+v", method, role, r)
			}
		}
		if caller := `"who":"revokd://prod/` + string(role) + `/b-` + string(role) + `","role":"` + string(role) + `","from":"127.0.0.1:`; strings.Count(s.AuditText(), caller) != 2 {
			t.Errorf("not twice in the audit: %s", caller)
		}
	}
}
