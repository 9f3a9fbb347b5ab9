package app

import (
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/testkit/logtest"
)

var printedMetrics = regexp.MustCompile(`(?m)^  metrics +(http://\S+)/metrics$`)

// sendWithToken sends a request with a token in its header and in its body.
func sendWithToken(t *testing.T, token, method, url, host string) (status int, body string) {
	t.Helper()
	req := must(http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(`{"token":"`+token+`"}`)))
	req.Header.Set("Authorization", "Bearer "+token)
	req.Header.Set("Content-Type", "application/json")
	req.Host = host

	res := must(http.DefaultClient.Do(req))
	defer res.Body.Close()
	return res.StatusCode, string(must(io.ReadAll(res.Body)))
}

// The port of --metrics-addr serves the metrics and nothing of the API, and the metrics reveal no claim or path.
func TestMetricsAddrServesNoAPI(t *testing.T) {
	t.Parallel()
	domain := DomainConfig{Secret: []byte(oneSecret)}
	node := startAgent(t, AgentConfig{NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(), Domain: domain})
	const private = "hunter2"
	claims := jwt.MapClaims{"iss": private, "sub": private, "iat": time.Now().Unix(), "exp": time.Now().Unix() + 600}
	token := must(jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(oneSecret)))

	for kind := range followers {
		t.Run(kind, func(t *testing.T) {
			out := new(logtest.Buffer)
			cfg := GatewayConfig{Domain: domain, MetricsAddr: "127.0.0.1:0", Stdout: out}
			api, _ := runFollower(t, kind, node.url, cfg)
			scraped := printedMetrics.FindStringSubmatch(out.String())[1]

			for _, path := range []string{
				"/", "/gateway/check", "/oauth2/revoke", "/oauth2/introspect", "/metrics/../gateway/check",
				"/revokd.v1.RevocationService/Check", "/revokd.v1.RevocationService/Revoke",
			} {
				if status, _ := sendWithToken(t, token, "POST", scraped+path, ""); status != http.StatusNotFound {
					t.Errorf("POST %s at --metrics-addr: status %d, want 404", path, status)
				}
			}

			// Send the private word to the real API, in a token and in paths.
			if status, _ := sendWithToken(t, token, "GET", api+"/gateway/check/"+private, ""); status != http.StatusOK {
				t.Errorf("a check at the API: status %d, want 200", status)
			}
			sendWithToken(t, token, "POST", api+"/revokd.v1.RevocationService/"+private, "")

			// Prometheus calls a target by any name.
			status, page := sendWithToken(t, "", "GET", scraped+"/metrics", "app.example:7951")
			for _, want := range []string{"\nrevokd_ready 1\n", `verdict="active"} 1` + "\n"} {
				if status != http.StatusOK || !strings.Contains(page, want) {
					t.Errorf("GET /metrics: status %d, want 200 and %q in:\n%s", status, want, page)
				}
			}
			if strings.Contains(page, private) {
				t.Errorf("GET /metrics shows a claim or a path, want neither:\n%s", page)
			}
		})
	}
}

// A gateway or sidecar does not start if --metrics-addr is malformed or in use, and the error names the flag.
func TestUnusableMetricsAddrFailsStart(t *testing.T) {
	t.Parallel()
	taken := must(net.Listen("tcp", "127.0.0.1:0"))
	defer taken.Close()

	for kind, serve := range followers {
		for _, addr := range []string{"7951", "127.0.0.1:metrics", taken.Addr().String()} {
			cfg := GatewayConfig{APIAddr: "127.0.0.1:0", MetricsAddr: addr}
			cfg.Domain.Secret = []byte(oneSecret)
			cfg.Client.Addrs = []string{taken.Addr().String()}
			want := "--metrics-addr " + addr + ": "
			if err := serve(t.Context(), cfg); err == nil || !strings.HasPrefix(err.Error(), want) {
				t.Errorf("%s: error %v, want %s...", kind, err, want)
			}
		}
	}
}
