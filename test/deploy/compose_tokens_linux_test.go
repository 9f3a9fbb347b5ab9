//go:build long

package deploy_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/test/internal/harness"
)

// headerCommand returns the service and the command line of the command at the top of docker-compose.yml that contains
// part. The manual must have the same line.
func headerCommand(t *testing.T, part string) (service, command string) {
	t.Helper()
	for line := range strings.Lines(harness.ReadFile(t, "../../docker-compose.yml")) {
		_, rest, _ := strings.Cut(line, "docker compose exec ")
		if !strings.Contains(rest, part) {
			continue
		}
		if !strings.Contains(harness.ReadFile(t, "../../docs/operations/compose.md"), strings.Trim(line, "# \n")) {
			t.Errorf("the manual lacks %s", line)
		}
		service, command, _ = strings.Cut(strings.TrimPrefix(strings.TrimRight(rest, ")\n"), "-T "), " ")
		return service, command
	}
	t.Fatalf("docker-compose.yml has no command with %q", part)
	return "", ""
}

// header runs a [headerCommand] after replacing pairs of old and new strings, and expects an exit code.
func (c *composed) header(part string, want int, oldnew ...string) string {
	c.Helper()
	service, command := headerCommand(c.T, part)
	code, out := c.exec(service, strings.Fields(strings.NewReplacer(oldnew...).Replace(command))...)
	if code != want {
		c.Fatalf("%s: exit code %d, want %d: %s", command, code, want, out)
	}
	return strings.TrimSpace(out)
}

// logOut logs an active token out, and waits until every node rejects it.
func (c *composed) logOut(token string) {
	c.Helper()
	c.header("revokd check", harness.ExitActive, `"$TOKEN"`, token)
	c.header("revokd logout", 0, `"$TOKEN"`, token)
	c.verdicts(harness.ExitRevoked, token)
}

// verdicts waits until every node gives a verdict on the tokens.
func (c *composed) verdicts(want int, tokens ...string) {
	c.Helper()
	for _, node := range composeNodes {
		for _, token := range tokens {
			c.await(node, want, "check", token)
		}
	}
}

// hostURL returns the REVOKD_URL for the host, with the ports that the test has published.
func (c *composed) hostURL() string {
	c.Helper()
	return c.header("url --nodes 127", 0, "127.0.0.1:7950", c.published("n1", "7950"),
		"127.0.0.1:7960", c.published("n2", "7950"), "127.0.0.1:7970", c.published("n3", "7950"))
}

// login returns a new token, signed with a secret or an Ed25519 key.
func (c *composed) login(key any, claims jwt.MapClaims) string {
	c.Helper()
	var method jwt.SigningMethod = jwt.SigningMethodEdDSA
	if secret, ok := key.(string); ok {
		method, key = jwt.SigningMethodHS256, []byte(secret)
	}
	claims["jti"], claims["iat"], claims["exp"] = rand.Text(), time.Now().Unix(), time.Now().Unix()+3600
	token, err := jwt.NewWithClaims(method, claims).SignedString(key)
	c.must(err)
	return token
}

func TestComposeOwnTokens(t *testing.T) { composeOwnTokens(newComposed(t, newDockerEngine)) }

func TestComposeOwnTokensInNamespaces(t *testing.T) {
	composeOwnTokens(newComposed(t, newNamespaceEngine))
}

// composeOwnTokens runs the commands at the top of docker-compose.yml, first with a trial token and then with the keys
// of an application.
func composeOwnTokens(c *composed) {
	c.build()
	c.upWith()
	trial := c.header("dev token", 0)
	c.logOut(trial)
	writePublic(c.T, filepath.Join(c.dir, "docker-compose.override.yml"), fmt.Sprintf(`services:
  app: {image: %s, command: [sidecar, --jwt-secret-file=/secrets/jwt.key], environment: {REVOKD_URL: %q},
        volumes: ["secrets:/secrets:ro"]}`, c.project, c.header("url --nodes n1", 0)))
	c.upWith()
	c.await("app", harness.ExitRevoked, "check", trial)
	c.signIn()
	c.down()
	mustRun(c.T, "rm", filepath.Join(c.dir, "docker-compose.override.yml"))

	const secret = `a $ecret #of an "ordinary" application`
	writePublic(c.T, filepath.Join(c.dir, ".env"), "JWT_KEY='"+secret+"'\r\nREVOKD_USER_CLAIM=account\r\n")
	c.upWith()
	first, second := c.login(secret, jwt.MapClaims{"account": 7}), c.login(secret, jwt.MapClaims{"account": 7})
	c.logOut(first)
	c.logOut(c.header("dev token", 0))
	mustRun(c.T, "rm", filepath.Join(c.dir, ".env"))

	c.cli.env = []string{"JWT_KEY=./secret.txt"}
	if err := c.up(); err == nil || !strings.Contains(c.logs("setup"), "want the key itself") {
		c.Errorf("a file name as the key: %v: %s", err, c.logs("setup"))
	}
	c.upWith() // the key and the claim are remembered
	c.verdicts(harness.ExitActive, second)
	c.do("n2", "revoke", "--user", "7")
	c.verdicts(harness.ExitRevoked, first, second)

	public, private, _ := ed25519.GenerateKey(nil)
	der, _ := x509.MarshalPKIXPublicKey(public)
	c.upWith("JWT_KEY=" + string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})))
	token := c.login(private, jwt.MapClaims{"account": 8})
	c.logOut(token)
	onHost := "REVOKD_URL=" + c.hostURL()
	c.kill("n1")
	c.revokedOnHost(onHost, token)
}

// signIn opens the console with the token that docker-compose.yml prints.
func (c *composed) signIn() {
	c.Helper()
	if log := c.logs("n1"); !strings.Contains(log, "https://127.0.0.1:7950/console") {
		c.Errorf("the banner has no address for a browser: %s", log)
	}
	roots := x509.NewCertPool()
	_, ca := c.call("n1", "secret", "ca")
	roots.AppendCertsFromPEM([]byte(ca))
	browser := &http.Client{
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true},
	}
	browser.Jar, _ = cookiejar.New(nil)
	res, err := browser.PostForm("https://"+c.published("n1", "7950")+"/console/sign-in",
		url.Values{"token": {c.header("secret token", 0)}})
	c.must(err)
	defer res.Body.Close()
	page, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK || !strings.Contains(string(page), "History") { // an admin's page
		c.Errorf("sign-in: %s, %v: %s", res.Status, err, page)
	}
}

// The provider listens on the host. Under Docker that would be beyond loopback, so this runs only in namespaces.
func TestComposeProviderInNamespaces(t *testing.T) {
	const issuer = "http://host.docker.internal:8080"
	c := newComposed(t, newNamespaceEngine)
	public, private, _ := ed25519.GenerateKey(nil)
	mux := http.NewServeMux()
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q}`, issuer, issuer+"/keys")
	})
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"keys":[{"kty":"OKP","crv":"Ed25519","x":%q}]}`, base64.RawURLEncoding.EncodeToString(public))
	})
	ln, err := c.engine.(*namespaceEngine).hostAt(defaultSubnet.Addr().Next()).Listen("tcp", ":8080")
	c.must(err)
	provider := &httptest.Server{Listener: ln, Config: &http.Server{Handler: mux}}
	provider.Start()
	defer provider.Close()

	c.build()
	c.upWith("JWT_ISSUER=" + issuer)
	token := c.login(private, jwt.MapClaims{"iss": issuer, "sub": "alice"})
	c.logOut(token)
	c.upWith("JWT_JWKS_URL=" + issuer + "/keys")
	c.logOut(c.login(private, jwt.MapClaims{"iss": "http://localhost:8080", "sub": "alice"}))
	c.verdicts(harness.ExitRevoked, token)
}
