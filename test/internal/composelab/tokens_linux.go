//go:build long

package composelab

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/test/internal/harness"
)

// HeaderCommand returns the service and the command line of the command at the top of docker-compose.yml that contains
// part. The manual must have the same line.
func HeaderCommand(t *testing.T, part string) (service, command string) {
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

// runHeaderCommand runs a [HeaderCommand] after replacing pairs of old and new strings, and expects an exit code.
func (c *Project) runHeaderCommand(part string, want int, oldnew ...string) string {
	c.Helper()
	service, command := HeaderCommand(c.T, part)
	code, out := c.Exec(service, strings.Fields(strings.NewReplacer(oldnew...).Replace(command))...)
	if code != want {
		c.Fatalf("%s: exit code %d, want %d: %s", command, code, want, out)
	}
	return strings.TrimSpace(out)
}

// NoIssuer is the variable with which the nodes get no key.
const NoIssuer = "REVOKD_NO_ISSUER=true"

// KeyVariable returns the variable that a user sets whose tokens verify with key. A keyless project keeps the key from
// the nodes.
func (c *Project) KeyVariable(key string) string {
	if c.Keyless {
		return NoIssuer
	}
	return "JWT_KEY=" + key
}

// TokenArgs returns the arguments that pass a token to a command.
func (c *Project) TokenArgs(token string) []string {
	if c.Keyless {
		return []string{token, "--verified"}
	}
	return []string{token}
}

// expectNoKey checks, in a keyless project, that the services refuse a token which is not marked as verified.
func (c *Project) expectNoKey(services ...string) {
	c.Helper()
	if !c.Keyless {
		return
	}
	for _, service := range services {
		code, out := c.Exec(service, "/revokd", "check", harness.ShopToken())
		harness.ExpectNoKey(c.T, service, code, out)
	}
}

// LogOut logs an active token out, and waits until every node rejects it.
func (c *Project) LogOut(token string) {
	c.Helper()
	args := strings.Join(c.TokenArgs(token), " ")
	c.runHeaderCommand("revokd check", harness.ExitActive, `"$TOKEN"`, args)
	c.runHeaderCommand("revokd logout", 0, `"$TOKEN"`, args)
	c.AwaitVerdicts(harness.ExitRevoked, token)
}

// AwaitVerdicts waits until revokd check exits with want for each token on every node.
func (c *Project) AwaitVerdicts(want int, tokens ...string) {
	c.Helper()
	for _, node := range Nodes {
		for _, token := range tokens {
			c.awaitVerdict(node, want, token)
		}
	}
}

func (c *Project) awaitVerdict(service string, want int, token string) {
	c.Helper()
	c.await(service, want, append([]string{"check"}, c.TokenArgs(token)...)...)
}

// hostURL returns the REVOKD_URL for the host, with the ports that the test has published.
func (c *Project) hostURL() string {
	c.Helper()
	return c.runHeaderCommand("url --nodes 127", 0, "127.0.0.1:7950", c.Published("n1", "7950"),
		"127.0.0.1:7960", c.Published("n2", "7950"), "127.0.0.1:7970", c.Published("n3", "7950"))
}

// Login returns a new token, signed with a secret or an Ed25519 key.
func (c *Project) Login(key any, claims jwt.MapClaims) string {
	c.Helper()
	var method jwt.SigningMethod = jwt.SigningMethodEdDSA
	if secret, ok := key.(string); ok {
		method, key = jwt.SigningMethodHS256, []byte(secret)
	}

	claims["jti"] = rand.Text()
	claims["iat"] = time.Now().Unix()
	claims["exp"] = time.Now().Unix() + 3600
	token, err := jwt.NewWithClaims(method, claims).SignedString(key)
	c.Must(err)
	return token
}

// OwnTokensStory runs the commands at the top of docker-compose.yml, first with a trial token and then with the keys
// of an application. A keyless project has a key only for the trial, whose logout stays in force.
func OwnTokensStory(c *Project) {
	const secret = `a $ecret #of an "ordinary" application`
	keyFlag, keyLine := "--jwt-secret-file=/secrets/jwt.key", "JWT_KEY='"+secret+"'"
	var afterTrial []string
	if c.Keyless {
		keyFlag, keyLine, afterTrial = "--no-issuer", NoIssuer, []string{NoIssuer}
	}

	c.Build()
	c.up()
	trial := c.runHeaderCommand("dev token", 0)
	c.LogOut(trial)

	// A sidecar in another container follows the nodes.
	harness.WritePublic(c.T, filepath.Join(c.dir, "docker-compose.override.yml"), fmt.Sprintf(`services:
  app: {image: %s, command: [sidecar, %s], environment: {REVOKD_URL: %q},
        volumes: ["secrets:/secrets:ro"]}`, c.ID, keyFlag, c.runHeaderCommand("url --nodes n1", 0)))
	c.UpWith(afterTrial...)
	c.awaitVerdict("app", harness.ExitRevoked, trial)
	c.expectNoKey("app")
	c.signIn()
	c.Down()
	harness.MustRun(c.T, "rm", filepath.Join(c.dir, "docker-compose.override.yml"))

	// The key comes from a .env file with Windows line endings.
	harness.WritePublic(c.T, filepath.Join(c.dir, ".env"), keyLine+"\r\nREVOKD_USER_CLAIM=account\r\n")
	c.UpWith()
	first, second := c.Login(secret, jwt.MapClaims{"account": 7}), c.Login(secret, jwt.MapClaims{"account": 7})
	c.LogOut(first)
	if !c.Keyless {
		c.LogOut(c.runHeaderCommand("dev token", 0))
	} else if out := c.runHeaderCommand("dev token", 1); !strings.Contains(out, "no such file") {
		c.Errorf("dev token without a key says %q, want that jwt.key has been deleted", out)
	}
	harness.MustRun(c.T, "rm", filepath.Join(c.dir, ".env"))

	c.CLI.Env = []string{"JWT_KEY=./secret.txt"}
	if err := c.Up(); err == nil || !strings.Contains(c.Logs("setup"), "want the key itself") {
		c.Errorf("up with a file name as the key: %v: %s; want a failure that asks for the key", err, c.Logs("setup"))
	}
	c.UpWith() // the key and the claim are remembered
	c.AwaitVerdicts(harness.ExitActive, second)
	c.do("n2", "revoke", "--user", "7")
	c.AwaitVerdicts(harness.ExitRevoked, first, second)

	// A public key works too, and the host's URL still works without n1.
	public, private, _ := ed25519.GenerateKey(nil)
	der, _ := x509.MarshalPKIXPublicKey(public)
	c.UpWith(c.KeyVariable(string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))))
	token := c.Login(private, jwt.MapClaims{"account": 8})
	c.LogOut(token)
	onHost := "REVOKD_URL=" + c.hostURL()
	c.Kill("n1")
	c.expectRevokedOnHost(onHost, c.TokenArgs(token)...)
}

// signIn opens the console with the token that docker-compose.yml prints.
func (c *Project) signIn() {
	c.Helper()
	if log := c.Logs("n1"); !strings.Contains(log, "https://127.0.0.1:7950/console") {
		c.Errorf("the banner has no address for a browser: %s", log)
	}

	roots := x509.NewCertPool()
	_, ca := c.call("n1", "secret", "ca")
	roots.AppendCertsFromPEM([]byte(ca))
	browser := &http.Client{
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true},
	}
	browser.Jar, _ = cookiejar.New(nil)

	res, err := browser.PostForm("https://"+c.Published("n1", "7950")+"/console/sign-in",
		url.Values{"token": {c.runHeaderCommand("secret token", 0)}})
	c.Must(err)
	defer res.Body.Close()
	page, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK || !strings.Contains(string(page), "History") { // an admin's page
		c.Errorf("sign-in: %s, %v: %s; want 200 and a page with History", res.Status, err, page)
	}
}
