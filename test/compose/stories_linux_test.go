//go:build long

package compose_test

import (
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/test/internal/composelab"
	"github.com/revokd/revokd/test/internal/harness"
)

// withAndWithoutKey runs a story on two projects at once, because the stories mostly wait. The stories of an identity
// provider and of an upgrade need a key by design, and that of the rotation has Prometheus watch nodes without one.
func withAndWithoutKey(t *testing.T, story func(*composelab.Project)) {
	harness.WithAndWithoutKey(t, func(t *testing.T, keyless bool) {
		t.Parallel()
		c := composelab.NewProject(t, newNamespaceEngine)
		c.Keyless = keyless
		story(c)
	})
}

// The cluster loses no revocation when containers are paused, killed, disconnected or replaced.
func TestComposeInNamespaces(t *testing.T) { withAndWithoutKey(t, composelab.ClusterStory) }

// A real Prometheus scrapes the nodes, with the user, volumes and command of the profile.
func TestComposeMonitoringInNamespaces(t *testing.T) {
	c := composelab.NewProject(t, newNamespaceEngine)
	c.Build()
	c.UpWith("COMPOSE_PROFILES=monitoring")
	awaitScrapes(c)
}

// awaitScrapes waits until Prometheus has seen three ready nodes since the call.
func awaitScrapes(c *composelab.Project) {
	query := fmt.Sprintf("sum(revokd_ready and timestamp(revokd_ready) > %d)", time.Now().Unix()+1)
	harness.WaitFor(c.T, "Prometheus sees three ready nodes", func() error {
		_, out := c.Exec("prometheus", "/usr/bin/promtool", "query", "instant", "http://127.0.0.1:9090", query)
		if !strings.Contains(out, "=> 3 ") {
			return errors.New(out)
		}
		return nil
	})
}

// The manual's commands replace the cluster secret. Revocations stay, and Prometheus goes on without a restart.
func TestComposeRotationInNamespaces(t *testing.T) { withAndWithoutKey(t, rotationStory) }

func rotationStory(c *composelab.Project) {
	const secret = "a secret of an ordinary application"
	p := &composePage{Project: c, e: c.Engine.(*namespaceEngine)}
	c.Build()
	c.UpWith(c.KeyVariable(secret))
	c.UpWith("COMPOSE_PROFILES=monitoring") // without the key, as in the commands of the page
	token := c.Login(secret, jwt.MapClaims{"sub": "ann"})
	c.LogOut(token)
	_, oldCA := c.Exec("n1", "revokd", "secret", "ca")

	for _, step := range []string{"begin", "switch", "finish"} {
		p.follow("Rotate the cluster secret", 0, "begin", step)
		c.LogOut(c.Login(secret, jwt.MapClaims{"sub": step}))
	}

	if code, ca := c.Exec("n1", "revokd", "secret", "ca"); code != 0 || strings.Contains(ca, oldCA) {
		c.Errorf("secret ca after the rotation: exit code %d: %s; want 0 and only a new CA", code, ca)
	}
	c.AwaitVerdicts(harness.ExitRevoked, token)
	awaitScrapes(c)
}

// The commands at the top of docker-compose.yml work with a trial token and with the keys of an application.
func TestComposeOwnTokensInNamespaces(t *testing.T) { withAndWithoutKey(t, composelab.OwnTokensStory) }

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

// The volumes of a cluster with certificates keep their revocations under today's compose file.
func TestComposeUpgradeInNamespaces(t *testing.T) { composelab.UpgradeStories(t, newNamespaceEngine) }

// An application in another container can use a single node, as the manual describes.
func TestComposeBesideApplicationInNamespaces(t *testing.T) { withAndWithoutKey(t, libraryStory) }

func libraryStory(c *composelab.Project) {
	t := c.T
	composelab.ApplicationStory(c)

	// With the same environment, a library finds the node too.
	e := c.Engine.(*namespaceEngine)
	e.images["app"] = hostImage(t, "/usr/bin/python3")
	harness.MustRun(t, "cp", "-r", "../../libraries/python/src/revokd", e.images["app"].root)
	harness.MustRun(t, "chmod", "-R", "a+rX", filepath.Join(e.images["app"].root, "revokd"))
	token := c.Login("a secret of an ordinary application", jwt.MapClaims{"sub": "ann"})
	argument := "sys.argv[1]"
	if c.Keyless {
		argument = "revokd.verified(sys.argv[1])"
	}
	c.RunOnce("app", "-c", "import revokd, sys; revokd.Revokd().logout("+argument+")", token)

	check := append([]string{"/revokd", "check"}, c.TokenArgs(token)...)
	if code, out := c.Exec("revokd", check...); code != harness.ExitRevoked {
		t.Errorf("check after the library's logout: exit code %d, want %d: %s", code, harness.ExitRevoked, out)
	}
}
