//go:build long

package compose_test

import (
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/test/internal/composelab"
	"github.com/revokd/revokd/test/internal/harness"
)

// The cluster loses no revocation when containers are paused, killed, disconnected or replaced.
func TestComposeInNamespaces(t *testing.T) {
	composelab.ClusterStory(composelab.NewProject(t, newNamespaceEngine))
}

// A real Prometheus scrapes the nodes of both files, with the user, volumes and command of the profile.
func TestComposeMonitoringInNamespaces(t *testing.T) {
	c := composelab.NewProject(t, newNamespaceEngine)
	c.Build()
	for _, flags := range [][]string{composelab.CertificateFlags, nil} {
		c.CLI.Flags = flags
		c.UpWith("COMPOSE_PROFILES=monitoring")
		harness.WaitFor(t, "Prometheus sees three ready nodes", func() error {
			_, out := c.Exec("prometheus",
				"/usr/bin/promtool", "query", "instant", "http://127.0.0.1:9090", "sum(revokd_ready)")
			if !strings.Contains(out, "=> 3 ") {
				return errors.New(out)
			}
			return nil
		})
	}
}

// The commands at the top of docker-compose.yml work with a trial token and with the keys of an application.
func TestComposeOwnTokensInNamespaces(t *testing.T) {
	composelab.OwnTokensStory(composelab.NewProject(t, newNamespaceEngine))
}

// The nodes fetch the keys of an identity provider on the host, by JWT_ISSUER or JWT_JWKS_URL. Under Docker the
// provider would have to listen beyond loopback, so this test runs only in namespaces.
func TestComposeProviderInNamespaces(t *testing.T) {
	const issuer = "http://host.docker.internal:8080"
	c := composelab.NewProject(t, newNamespaceEngine)
	public, private, _ := ed25519.GenerateKey(nil)
	mux := http.NewServeMux()
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q}`, issuer, issuer+"/keys")
	})
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"keys":[{"kty":"OKP","crv":"Ed25519","x":%q}]}`, base64.RawURLEncoding.EncodeToString(public))
	})
	ln, err := c.Engine.(*namespaceEngine).hostAt(defaultSubnet.Addr().Next()).Listen("tcp", ":8080")
	c.Must(err)
	provider := &httptest.Server{Listener: ln, Config: &http.Server{Handler: mux}}
	provider.Start()
	defer provider.Close()

	c.Build()
	c.UpWith("JWT_ISSUER=" + issuer)
	token := c.Login(private, jwt.MapClaims{"iss": issuer, "sub": "alice"})
	c.LogOut(token)
	c.UpWith("JWT_JWKS_URL=" + issuer + "/keys")
	c.LogOut(c.Login(private, jwt.MapClaims{"iss": "http://localhost:8080", "sub": "alice"}))
	c.AwaitVerdicts(harness.ExitRevoked, token)
}

// The volumes of release 0.4 keep their revocations under both of today's compose files.
func TestComposeUpgradeInNamespaces(t *testing.T) {
	composelab.UpgradeStory(composelab.NewProject(t, newNamespaceEngine))
}

// An application in another container can use a single node, as the manual describes.
func TestComposeBesideApplicationInNamespaces(t *testing.T) {
	composelab.ApplicationStory(t, composelab.NewProject(t, newNamespaceEngine))
}
