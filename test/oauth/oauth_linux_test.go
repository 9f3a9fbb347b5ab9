//go:build long

package oauth_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// authlib is a script that introspects a token before and after revoking it, with each client authentication method.
const authlib = `
import sys
from authlib.integrations.requests_client import OAuth2Session
node, secret, *tokens = sys.argv[1:]
api = OAuth2Session("api", secret)
for token, method in zip(tokens, ("client_secret_basic", "client_secret_post", "none")):
    client = OAuth2Session("web", None if method == "none" else secret, revocation_endpoint_auth_method=method)
    before = api.introspect_token(node + "/oauth2/introspect", token=token).json()
    revoked = client.revoke_token(node + "/oauth2/revoke", token=token, token_type_hint="access_token")
    after = api.introspect_token(node + "/oauth2/introspect", token=token).json()
    print(method, before["active"], before["sub"], revoked.status_code, after)
`

// Standard OAuth software works with revokd: Authlib revokes and introspects tokens, and Apache refuses a revoked one.
func TestOAuthPrograms(t *testing.T) {
	h, n := netlab.New(t).Add(), harness.NewNode(t, "")
	run := func(name string, args ...string) string {
		t.Helper()
		cmd := exec.Command(h.Command()[0], append(append(h.Command()[1:], name), args...)...)
		var stderr bytes.Buffer
		cmd.Dir, cmd.Env, cmd.Stderr = n.Home, append(n.Env, "REQUESTS_CA_BUNDLE="+filepath.Join(n.Home, "ca.crt")), &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("running %s %.60s: %v\n%s", name, args, err, &stderr)
		}
		return strings.TrimSpace(string(out))
	}
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(n.Home, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	// The node has TLS, and a bearer token that serves as the client secret.
	run(n.Program, "ca", "init", "--cluster", "test")
	run(n.Program, "ca", "issue", "node", "n1", "--host", "localhost")
	entry := run(n.Program, "credentials", "new", "--name", "api", "--role", "reader", "--out", "api.token")
	write("credentials.yaml", "tokens:\n"+entry+"\n")
	write("secret.txt", strings.Repeat("s", 32))
	secret, ca := run("cat", "api.token"), x509.NewCertPool()
	ca.AppendCertsFromPEM([]byte(run("cat", "ca.crt")))

	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	agent, err := agentproc.Start(ctx, agentproc.Config{
		Args: append(h.Command(), n.Program, "agent", "--node-name", "n1", "--data-dir", n.Home, "--jwt-secret-file", "secret.txt",
			"--tls-cert", "n1.crt", "--tls-key", "n1.key", "--tls-ca", "ca.crt", "--credentials", "credentials.yaml"),
		Env: n.Env, Dir: n.Home,
		HTTP: &http.Client{Transport: &http.Transport{DialContext: h.Dial, TLSClientConfig: &tls.Config{RootCAs: ca, ServerName: "localhost"}, DisableKeepAlives: true}},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(agent.Kill)
	mint := func(sub string) string {
		return run(n.Program, "dev", "token", "--jwt-secret-file", "secret.txt", "--sub", sub)
	}

	t.Run("authlib", func(t *testing.T) {
		got := run("/usr/bin/python3", "-c", authlib, "https://localhost:7950", secret, mint("ann"), mint("bob"), mint("eve"))
		want := "client_secret_basic True ann 200 {'active': False}\nclient_secret_post True bob 200 {'active': False}\nnone True eve 200 {'active': False}"
		if got != want {
			t.Errorf("the script prints\n%s\nwant\n%s", got, want)
		}
	})

	t.Run("Apache", func(t *testing.T) {
		example, err := filepath.Abs("../../examples/oauth/apache.conf")
		if err != nil {
			t.Fatal(err)
		}
		conf := "ServerName localhost\nListen 127.0.0.1:8080\nPidFile " + n.Home + "/pid\nErrorLog /dev/stderr\nDocumentRoot " + n.Home + "\n"
		for _, m := range []string{"mpm_event", "authn_core", "authz_core", "authz_user", "auth_openidc"} {
			conf += "LoadModule " + m + "_module /usr/lib/apache2/modules/mod_" + m + ".so\n"
		}
		write("apache.conf", conf+"Include "+example+"\n")

		var output bytes.Buffer
		apache := exec.Command(h.Command()[0], append(h.Command()[1:], "/usr/sbin/apache2", "-X", "-f", filepath.Join(n.Home, "apache.conf"))...)
		apache.Env, apache.Stdout, apache.Stderr = append(n.Env, "REVOKD_TOKEN="+secret, "REVOKD_CA="+filepath.Join(n.Home, "ca.crt")), &output, &output
		if err := apache.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = apache.Process.Kill()
			_ = apache.Wait()
			if t.Failed() {
				t.Log(output.String())
			}
		})

		client := &http.Client{Transport: &http.Transport{DialContext: h.Dial, DisableKeepAlives: true}}
		status := func(token string) int {
			t.Helper()
			var res *http.Response
			harness.WaitFor(t, "Apache answers", func() error {
				r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://127.0.0.1:8080/api/nothing", nil)
				if err != nil {
					return err
				}
				r.Header.Set("Authorization", "Bearer "+token)
				res, err = client.Do(r)
				if err == nil {
					_ = res.Body.Close()
				}
				return err
			})
			return res.StatusCode
		}

		token := mint("ann")
		if got := status(token); got != http.StatusNotFound { // it was let in, and there is no such page
			t.Errorf("GET with an active token: status %d, want 404", got)
		}
		run("curl", "-sf", "--cacert", "ca.crt", "-d", "token="+token, "https://localhost:7950/oauth2/revoke")
		if got := status(token); got != http.StatusUnauthorized {
			t.Errorf("GET with a revoked token: status %d, want 401", got)
		}
	})
}
