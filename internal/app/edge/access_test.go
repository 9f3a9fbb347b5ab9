package edge_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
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

// statusOf sends a request, and returns the status and the body of the response.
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

// The metrics list each client whose certificate expires within 30 days, until an hour after its last call.
func TestMetricsListExpiringClientCertificates(t *testing.T) {
	t.Parallel()
	var elapsed atomic.Int64 // the time since Noon
	s := apitest.StartTLS(t, func(c *apitest.Setup) {
		c.API.Now = func() time.Time { return apitest.Noon.Add(time.Duration(elapsed.Load())) }
	})

	// listedClients fetches the metrics as the named client, and returns the clients that they list.
	listedClients := func(caller string) string {
		t.Helper()
		s.As(s.Source(t, pki.RoleReader, caller).ClientConfig("n1"))
		code, text := statusOf(s, http.MethodGet, "/metrics")
		if code != http.StatusOK {
			t.Fatalf("GET /metrics = %d %s, want 200", code, text)
		}
		var names []string
		const series = `revokd_client_certificate_end_timestamp_seconds\{client="(\w+)",role="reader"\}`
		for _, m := range regexp.MustCompile(series).FindAllStringSubmatch(text, -1) {
			names = append(names, m[1])
		}
		return strings.Join(names, " ")
	}

	// The certificates are valid for a year.
	for _, x := range []struct {
		elapsed      time.Duration
		caller, want string
	}{
		{elapsed: 0, caller: "a", want: ""},
		// With 25 days left, each caller is listed. An hour after its call, b drops out.
		{elapsed: 340 * 24 * time.Hour, caller: "b", want: "b"},
		{elapsed: 340*24*time.Hour + time.Minute, caller: "c", want: "b c"},
		{elapsed: 340*24*time.Hour + time.Hour + time.Second, caller: "d", want: "c d"},
	} {
		elapsed.Store(int64(x.elapsed))
		if got := listedClients(x.caller); got != x.want {
			t.Errorf("after %s the metrics list %q, want %q", x.elapsed, got, x.want)
		}
	}
}

// A node with TLS serves an ordinary HTTP/1.1 client that trusts its CA, with any Host header. It refuses plain HTTP.
func TestTLSNodeServesHTTPSAndRefusesHTTP(t *testing.T) {
	t.Parallel()
	s := apitest.StartTLS(t)
	pem, err := os.ReadFile(filepath.Join(s.Dir, pki.AuthorityCert))
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		t.Fatal("AppendCertsFromPEM() of the CA file = false, want true")
	}
	tr := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, Time: s.CertClock.Now}}
	defer tr.CloseIdleConnections()
	s.HTTP = &http.Client{Transport: tr, Timeout: 20 * time.Second}

	// The start page shows example commands with the host name of the request.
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
		t.Errorf("GET / = %d over HTTP/%d (%v), want 200 over HTTP/1 with the request's host in: %s",
			res.StatusCode, res.ProtoMajor, err, b)
	}

	plain, err := http.Get(strings.Replace(s.URL, "https://", "http://", 1) + "/healthz")
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Body.Close()
	if plain.StatusCode != http.StatusBadRequest {
		t.Errorf("GET /healthz without TLS = %d, want 400", plain.StatusCode)
	}
	http.DefaultClient.CloseIdleConnections()
}

// On a node with several issuers, only an admin may write a match without iss. The audit log names the caller of each
// attempt.
func TestOnlyAdminsWriteForAllIssuers(t *testing.T) {
	t.Parallel()
	s := apitest.StartTLS(t, func(c *apitest.Setup) { c.API.Dev, c.Others = nil, []string{"https://other.example"} })
	for role, want := range map[pki.Role]string{
		pki.RoleAdmin: "ok", pki.RoleWriter: "permission_denied",
		pki.RoleNode: "permission_denied",
	} {
		s.As(s.Source(t, role, "b-"+string(role)).ClientConfig("n1"))
		for method, body := range map[string]string{
			"Revoke": `{"match":{"claims":{"sub":"canary"}}}`, "Block": `{"match":{"claims":{"sub":"canary"}}}`,
		} {
			if r := s.Post(method, body); r.Code != want {
				t.Errorf("%s as %s = %+v, want %s", method, role, r, want)
			}
		}

		caller := fmt.Sprintf(`"who":"revokd://prod/%[1]s/b-%[1]s","role":"%[1]s","from":"127.0.0.1:`, role)
		if n := strings.Count(s.AuditText(), caller); n != 2 {
			t.Errorf("the audit log has %s %d times, want 2", caller, n)
		}
	}
}
