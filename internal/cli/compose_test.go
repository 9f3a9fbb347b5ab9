package cli

import (
	"encoding/base64"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/clustersecret"
)

const composePublicKey = "-----BEGIN PUBLIC KEY-----\n" +
	"MCowBQYDK2VwAyEA11qYAYKxCrfVS/7TyWQHOg7hcvPapiMlrwIaaPcHURo=\n-----END PUBLIC KEY-----"

// composeVolume is a directory for revokd setup compose.
type composeVolume struct {
	*testing.T
	dir string
}

func (v composeVolume) path(name string) string { return filepath.Join(v.dir, name) }

func (v composeVolume) must(args ...string) string {
	v.Helper()
	code, out, errs := command(nil, args...)
	if code != cmdutil.ExitOK {
		v.Fatalf("%s: %s", args, errs)
	}
	return out
}

// setup expects success, and a configuration that a node accepts.
func (v composeVolume) setup(want string, env ...string) {
	v.Helper()
	code, out, errs := command(env, "setup", "compose", v.dir)
	if code != cmdutil.ExitOK || !strings.Contains(out, want) {
		v.Fatalf("%q: %s%s; want %s", env, out, errs, want)
	}
	v.must("config", "validate", "--config", v.path("agent.yaml"), "--data-dir", v.path("data"), "--node-name", "n1")
}

// refuse expects an error that changes no file.
func (v composeVolume) refuse(want string, env ...string) {
	v.Helper()
	before := v.files()
	code, _, errs := command(env, "setup", "compose", v.dir)
	if code != cmdutil.ExitError || !strings.Contains(errs, want) ||
		strings.Contains(errs, "hunter2") || strings.Contains(errs, ".new") {
		v.Errorf("%q: exit code %d: %s; want %s", env, code, errs, want)
	}
	if !maps.Equal(before, v.files()) {
		v.Errorf("%q changed the files", env)
	}
}

func (v composeVolume) files() map[string]string {
	entries, err := os.ReadDir(v.dir)
	if err != nil {
		v.Fatal(err)
	}
	all := map[string]string{}
	for _, e := range entries {
		text, _ := os.ReadFile(v.path(e.Name())) // a directory counts as empty
		all[e.Name()] = string(text)
	}
	return all
}

func (v composeVolume) write(name, text string) {
	if err := os.WriteFile(v.path(name), []byte(text), 0o600); err != nil {
		v.Fatal(err)
	}
}

func (v composeVolume) hasNoTrialToken() {
	v.Helper()
	code, _, errs := command(nil, "dev", "token", "--sub", "alice", "--jwt-secret-file", v.path("jwt.key"))
	if code != cmdutil.ExitError || !strings.Contains(errs, "log in at your application") {
		v.Errorf("a trial token: exit code %d: %s", code, errs)
	}
}

func TestComposeGeneratesSecretsOnce(t *testing.T) {
	a, b := composeVolume{t, t.TempDir()}, composeVolume{t, t.TempDir()}
	a.setup("cluster  a new cluster secret\n")
	b.setup("generated for trials", "JWT_KEY=", "JWT_ISSUER=")
	first := a.files()
	for name, text := range b.files() {
		if text == first[name] {
			t.Errorf("two clusters have the same %s", name)
		}
	}
	a.setup("the existing one\nkeys     1 HMAC secret, generated for trials", `JWT_KEY=""`)
	if !maps.Equal(first, a.files()) {
		t.Error("a second start changed the files")
	}
}

func TestComposeRemembers(t *testing.T) {
	v := composeVolume{t, t.TempDir()}
	const rest = "user-claim: uid\nsession-claim: /s/id\ntoken-lifetime: 7d\nlog-level: debug\n"
	v.setup("HMAC", "REVOKD_USER_CLAIM=uid", "REVOKD_SESSION_CLAIM=/s/id", "REVOKD_TOKEN_LIFETIME=7d")
	v.write("agent.yaml", v.files()["agent.yaml"]+"log-level: debug\n")
	for _, c := range []struct{ env, want string }{
		{"JWT_ISSUER=https://id.example", "those of https://id.example\n"},
		{"JWT_KEY=" + composePublicKey, "1 Ed25519 public key\n"},
		{"JWT_JWKS_URL='http://host.docker.internal:1/keys'\r", "those of http://host.docker.internal:1/keys\n"},
		{"JWT_KEY=" + strings.ReplaceAll(composePublicKey, "\n", `\n`), "1 Ed25519 public key\n"},
	} {
		v.setup(c.want, c.env)
		v.setup(c.want)
		v.hasNoTrialToken()
		if got := v.files()["agent.yaml"]; !strings.HasSuffix(got, rest) {
			t.Errorf("after %s: %s", c.env, got)
		}
	}
	v.setup("user claim uid, session claim /s/id, lifetime 0\nnote     If the lifetime", "REVOKD_TOKEN_LIFETIME=0")
	v.write("mine.json", `{"issuers":[{"issuer":"https://id.example","discovery":true}]}`)
	v.setup("mine.json", "REVOKD_ISSUERS="+v.path("mine.json"))
	v.refuse("REVOKD_USER_CLAIM, REVOKD_ISSUERS: conflict", "REVOKD_USER_CLAIM=uid")
}

func TestComposeTakesSecrets(t *testing.T) {
	v := composeVolume{t, t.TempDir()}
	secrets := []string{
		"jwt-secret-key", `"quoted"`, " a b ", "django-insecure-$(a#b)/c.d", "$ecret", "sëcret", "my.jwt.secret",
		"K3Y=hunter2", "#hunter2",
	}
	random := rand.NewChaCha8([32]byte{})
	for range 10 {
		var b [32]byte
		random.Read(b[:])
		secrets = append(secrets, "/"+base64.StdEncoding.EncodeToString(b[:])[1:])
	}
	for _, secret := range secrets {
		v.setup("1 HMAC secret\n", "JWT_KEY="+secret)
		if got := v.files()["jwt.key"]; got != secret {
			t.Errorf("%q is stored as %q", secret, got)
		}
	}
}

func TestComposeRefuses(t *testing.T) {
	fresh, used := composeVolume{t, t.TempDir()}, composeVolume{t, t.TempDir()}
	used.setup("HMAC", "JWT_KEY=the good one")
	former := composeVolume{t, t.TempDir()}
	former.must("setup", "--node=n1", "--node=n2", "--node=n3", "--out", former.path("all"))
	for _, v := range []composeVolume{fresh, used, former} {
		for _, location := range []string{
			"./hunter2.txt", "./secret.txt\r", `"./keys/public.PEM"`, "../secret", "~/secret", "/run/secrets/jwt",
			"/Users/Zoë B/key", `C:\keys\jwt`, `.\secret`, "https://id.example", "https//id.example",
			"file:///key", "$(cat secret)", "`cat secret`", "${SECRET}", "$JWT_SECRET",
		} {
			v.refuse("JWT_KEY: malformed: want the key itself", "JWT_KEY="+location)
		}
		for _, host := range []string{"LocalHost:8080", "127.0.0.1", "[::1]:1", "0.0.0.0", "id.localhost"} {
			v.refuse("set only JWT_JWKS_URL", "JWT_ISSUER=http://"+host+"/realms/a")
			v.refuse("host.docker.internal", "JWT_JWKS_URL=http://"+host+"/keys")
		}
		v.refuse("without its END line", "JWT_KEY="+composePublicKey[:60])
		v.refuse("JWT_KEY, JWT_ISSUER: conflict", "JWT_KEY=hunter2", "JWT_ISSUER=https://id.example")
		v.refuse("JWT_ISSUER: issuer: malformed", "JWT_ISSUER=id.example")
		v.refuse("Use JWT_ISSUER", "JWT_JWKS_URL=https://www.googleapis.com/oauth2/v3/certs")
		v.refuse("REVOKD_TOKEN_LIFETIME: want a duration", "JWT_KEY=hunter2", "REVOKD_TOKEN_LIFETIME=3600")
		v.refuse("REVOKD_USER_CLAIM: not allowed", "JWT_KEY=hunter2", "REVOKD_USER_CLAIM=iss")
		v.refuse("a file in the containers", "REVOKD_ISSUERS="+v.path("missing.json"))
	}
	used.write("agent.yaml", "[")
	used.refuse("agent.yaml")
}

func TestComposeFollowsTheClusterSecret(t *testing.T) {
	v := composeVolume{t, t.TempDir()}
	v.setup("new")
	flag := "--cluster-secret-file=" + v.path("cluster.secret")
	v.write("cluster.secret", v.files()["cluster.secret"]+v.must("secret", "next", flag))
	v.setup("existing")
	if got := v.files(); got["prometheus.token"]+"\n" != v.must("secret", "token", "prometheus", flag) ||
		strings.Count(got["ca.crt"], "BEGIN") != 2 {
		t.Error("Prometheus has the files from before the rotation")
	}
	v.write("cluster.secret", strings.Replace(v.files()["cluster.secret"], "reader prometheus", "# ", 1))
	v.setup("existing")
	if v.files()["prometheus.token"] != "" {
		t.Error("a caller that was locked out has a token")
	}
}

func TestComposeAfterCertificates(t *testing.T) {
	v := composeVolume{t, t.TempDir()}
	v.write("old.key", "01000000000000000000000000000000")
	former := []string{"setup", "--node=n1", "--node=n2", "--node=n3", "--key-file", v.path("old.key"), "--out"}
	v.must(append(former, v.path("all"))...)
	const issuers = `{"issuers":[{"issuer":"https://id.example","discovery":true}]}`
	for _, node := range []string{"n3", "n2"} {
		v.write("all/nodes/"+node+"/issuers.json", issuers)
		v.refuse("differs from the file of " + node)
	}
	v.write("all/nodes/n1/issuers.json", issuers)
	v.setup("new REVOKD_URL\nkeys     those of " + v.path("all/nodes/n1/issuers.json"))
	v.hasNoTrialToken()
	if secret, err := clustersecret.Read(v.path("cluster.secret")); err != nil || secret.Key() != [16]byte{1} {
		t.Errorf("the fingerprint key is lost: %v", err)
	}
	v.setup("this replaces the issuers file", "JWT_KEY=mine")

	v = composeVolume{t, t.TempDir()}
	v.must(append(former, v.path("all"))...)
	v.setup("example issuer: set JWT_KEY")

	// A cluster without an issuers file must not get a trial secret in place of its own key.
	v = composeVolume{t, t.TempDir()}
	v.must(append(former, v.path("all"), "--issuer=https://id.example")...)
	v.refuse("set JWT_KEY, JWT_ISSUER or JWT_JWKS_URL")
}
