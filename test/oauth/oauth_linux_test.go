//go:build long

package oauth_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io/fs"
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

// oauthlib is a script that revokes two tokens with that library's defaults, which call each an access token.
const oauthlib = `
import sys, requests
from oauthlib.oauth2 import WebApplicationClient
node, secret, *tokens = sys.argv[1:]
for token in tokens:
    url, headers, body = WebApplicationClient("web").prepare_token_revocation_request(node + "/oauth2/revoke", token)
    requests.post(url, body, headers=headers, auth=("web", secret)).raise_for_status()
`

// install copies a folder of testdata, runs a package manager in the copy, and returns its path.
func install(t *testing.T, folder string, command ...string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata", folder))); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v; .ci/oauth installs what is needed\n%s", command[0], err, out)
	}
	return dir
}

// classPath returns the jars below dir.
func classPath(t *testing.T, dir string) string {
	t.Helper()
	var jars []string
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".jar") {
			jars = append(jars, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(jars, ":")
}

// Standard OAuth software works with revokd: client libraries revoke and introspect tokens, and Apache refuses a
// revoked one.
func TestOAuthPrograms(t *testing.T) {
	h, n := netlab.New(t).Add(), harness.NewNode(t, "")
	run := func(name string, args ...string) string {
		t.Helper()
		cmd := exec.Command(h.Command()[0], append(append(h.Command()[1:], name), args...)...)
		var stderr bytes.Buffer
		ca := filepath.Join(n.Home, "ca.crt")
		cmd.Dir, cmd.Stderr = n.Home, &stderr
		cmd.Env = append(n.Env, "REQUESTS_CA_BUNDLE="+ca, "NODE_EXTRA_CA_CERTS="+ca)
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
	mint := func(sub string, flags ...string) string {
		args := []string{"dev", "token", "--jwt-secret-file", "secret.txt", "--sub", sub}
		return run(n.Program, append(args, flags...)...)
	}

	t.Run("authlib", func(t *testing.T) {
		got := run("/usr/bin/python3", "-c", authlib, "https://localhost:7950", secret, mint("ann"), mint("bob"), mint("eve"))
		want := "client_secret_basic True ann 200 {'active': False}\nclient_secret_post True bob 200 {'active': False}\nnone True eve 200 {'active': False}"
		if got != want {
			t.Errorf("the script prints\n%s\nwant\n%s", got, want)
		}
	})

	script := filepath.Join(install(t, "node", "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund",
		"--no-update-notifier", "--prefer-offline"), "client.mjs")
	java := install(t, "java", "mvn", "-B", "-q", "-Dmaven.repo.local=repository", "validate")
	run("keytool", "-importcert", "-noprompt", "-file", "ca.crt", "-keystore", "ca.p12", "-storepass", "public")

	// Each library authenticates in its default way. The verdicts are what it prints of its introspections.
	for _, c := range []struct {
		name, verdicts string
		command        []string
	}{
		{"simple-oauth2", "", []string{"node", script, "simple-oauth2"}},
		{"openid-client", "true\nfalse", []string{"node", script, "openid-client"}},
		{"oauth2-client", "true\nfalse", []string{"node", script, "oauth2-client"}},
		{"oauthlib", "", []string{"/usr/bin/python3", "-c", oauthlib}},
		{"Nimbus and Spring", "true\ntrue\nfalse\nfalse", []string{
			"java", "-XX:TieredStopAtLevel=1", "-Djavax.net.ssl.trustStore=ca.p12",
			"-Djavax.net.ssl.trustStorePassword=public", "-cp", classPath(t, java), filepath.Join(java, "Client.java"),
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			sid := rand.Text()
			access, other := mint("ann", "--sid", sid), mint("ann", "--sid", sid)
			refresh := mint("ann", "--sid", sid, "--claim", "type=refresh")

			got := run(c.command[0], append(c.command[1:], "https://localhost:7950", secret, access, refresh)...)
			if got != c.verdicts {
				t.Errorf("the client prints %q, want %q", got, c.verdicts)
			}
			got = run("curl", "-sf", "--cacert", "ca.crt", "-u", "api:"+secret, "-d", "token="+other,
				"https://localhost:7950/oauth2/introspect")
			if got != `{"active":false}` {
				t.Errorf("introspecting another token of the session = %s, want it inactive", got)
			}
		})
	}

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
