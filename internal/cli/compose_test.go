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

// mustRun runs a command that must succeed, and returns its stdout.
func (v composeVolume) mustRun(args ...string) string {
	v.Helper()
	code, out, errs := runCommand(nil, args...)
	if code != cmdutil.ExitOK {
		v.Fatalf("revokd %q: exit code %d, want 0: %s", args, code, errs)
	}
	return out
}

// wantSetup runs "setup compose" with env. It must succeed, print want, and write a configuration that a node accepts.
func (v composeVolume) wantSetup(want string, env ...string) {
	v.Helper()
	code, out, errs := runCommand(env, "setup", "compose", v.dir)
	if code != cmdutil.ExitOK || !strings.Contains(out, want) {
		v.Fatalf("setup compose with %q: exit code %d, %s%s; want 0 and %q", env, code, out, errs, want)
	}
	v.mustRun("config", "validate", "--config", v.path("agent.yaml"), "--data-dir", v.path("data"), "--node-name", "n1")
}

// wantRefusal runs "setup compose" with env. It must fail with want, change no file, and print neither the secret
// hunter2 nor the name of the staged key file.
func (v composeVolume) wantRefusal(want string, env ...string) {
	v.Helper()
	before := v.files()
	code, _, errs := runCommand(env, "setup", "compose", v.dir)
	if code != cmdutil.ExitError || !strings.Contains(errs, want) ||
		strings.Contains(errs, "hunter2") || strings.Contains(errs, ".new") {
		v.Errorf("setup compose with %q: exit code %d, %s; want 1 and %q", env, code, errs, want)
	}
	if !maps.Equal(before, v.files()) {
		v.Errorf("the failed setup compose with %q changed the files, want no change", env)
	}
}

// files returns the content of the volume's files, by name.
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

// write creates or replaces a file in the volume.
func (v composeVolume) write(name, text string) {
	if err := os.WriteFile(v.path(name), []byte(text), 0o600); err != nil {
		v.Fatal(err)
	}
}

// wantNoTrialToken checks that "dev token" cannot sign with the volume's key, and says what to do instead.
func (v composeVolume) wantNoTrialToken() {
	v.Helper()
	code, _, errs := runCommand(nil, "dev", "token", "--sub", "alice", "--jwt-secret-file", v.path("jwt.key"))
	if code != cmdutil.ExitError || !strings.Contains(errs, "log in at your application") {
		v.Errorf("dev token: exit code %d, %s; want 1 and the advice to log in", code, errs)
	}
}

// Each new volume gets its own secrets, and a second run leaves them unchanged.
func TestComposeGeneratesSecretsOnce(t *testing.T) {
	// Set up two volumes. Empty variables count as unset, so both get a generated JWT secret.
	a, b := composeVolume{t, t.TempDir()}, composeVolume{t, t.TempDir()}
	a.wantSetup("cluster  a new cluster secret\n")
	b.wantSetup("generated for trials", "JWT_KEY=", "JWT_ISSUER=")
	first := a.files()
	for name, text := range b.files() {
		if text == first[name] {
			t.Errorf("two volumes have the same %s, want different ones", name)
		}
	}

	// Run it again on the first volume. A pair of quotes, as an env file may leave it, counts as unset too.
	a.wantSetup("the existing one\nkeys     1 HMAC secret, generated for trials", `JWT_KEY=""`)
	if !maps.Equal(first, a.files()) {
		t.Error("a second setup compose changed the files, want no change")
	}
}

// REVOKD_NO_ISSUER removes the key from the volume, is remembered, and gives way to a key.
func TestComposeWithoutKey(t *testing.T) {
	v := composeVolume{t, t.TempDir()}
	v.wantSetup("generated for trials", "REVOKD_NO_ISSUER=false")
	v.wantRefusal("JWT_ISSUER, REVOKD_NO_ISSUER: conflict", "REVOKD_NO_ISSUER=true", "JWT_ISSUER=https://id.example")
	v.wantRefusal("want true or false", "REVOKD_NO_ISSUER=please")

	v.wantSetup("keys     none", "REVOKD_NO_ISSUER=true", "REVOKD_TOKEN_LIFETIME=7d")
	v.wantSetup("keys     none")
	if _, ok := v.files()["jwt.key"]; ok {
		t.Error("the volume has jwt.key after REVOKD_NO_ISSUER=true, want it removed")
	}

	v.wantSetup("1 Ed25519 public key", "JWT_KEY="+composePublicKey)
	v.wantSetup("keys     none", "REVOKD_NO_ISSUER=true")
	v.wantSetup("generated for trials", "REVOKD_NO_ISSUER=false")
}

// A volume with both a key and no-issuer is refused, and each variable that the error names is a way out.
func TestComposeWithKeyAndNoIssuer(t *testing.T) {
	for env, want := range map[string]string{
		"REVOKD_NO_ISSUER=true":         "keys     none",
		"JWT_KEY=" + composePublicKey:   "1 Ed25519 public key",
		"JWT_ISSUER=https://id.example": "those of https://id.example",
	} {
		v := composeVolume{t, t.TempDir()}
		v.wantSetup("generated for trials")
		v.write("agent.yaml", v.files()["agent.yaml"]+"no-issuer: true\n")

		v.wantRefusal("Set REVOKD_NO_ISSUER=true to go on without a key, or give the right one in JWT_KEY")
		v.wantSetup(want, env)
	}
}

// A setting whose variable is not set keeps its stored value, and so does a line that an operator has added.
func TestComposeKeepsUnsetSettings(t *testing.T) {
	v := composeVolume{t, t.TempDir()}
	const keptSettings = "user-claim: uid\nsession-claim: /s/id\ntoken-lifetime: 7d\nlog-level: debug\n"
	v.wantSetup("HMAC", "REVOKD_USER_CLAIM=uid", "REVOKD_SESSION_CLAIM=/s/id", "REVOKD_TOKEN_LIFETIME=7d")
	v.write("agent.yaml", v.files()["agent.yaml"]+"log-level: debug\n")

	// Change the source of the keys, then run without any variable. Both runs keep the other settings. None of these
	// sources is an HMAC secret, so "dev token" can no longer sign tokens.
	for _, c := range []struct{ env, want string }{
		{"JWT_ISSUER=https://id.example", "those of https://id.example\n"},
		{"JWT_KEY=" + composePublicKey, "1 Ed25519 public key\n"},
		{"JWT_JWKS_URL='http://host.docker.internal:1/keys'\r", "those of http://host.docker.internal:1/keys\n"},
		{"JWT_KEY=" + strings.ReplaceAll(composePublicKey, "\n", `\n`), "1 Ed25519 public key\n"},
	} {
		v.wantSetup(c.want, c.env)
		v.wantSetup(c.want)
		v.wantNoTrialToken()
		if got := v.files()["agent.yaml"]; !strings.HasSuffix(got, keptSettings) {
			t.Errorf("agent.yaml after %s = %q, want it to end with %q", c.env, got, keptSettings)
		}
	}

	// A changed lifetime is reported with a note.
	v.wantSetup("user claim uid, session claim /s/id, lifetime 0\nnote     If the lifetime", "REVOKD_TOKEN_LIFETIME=0")

	// An issuers file has its own claim names, so setting REVOKD_USER_CLAIM afterwards is a conflict.
	v.write("mine.json", `{"issuers":[{"issuer":"https://id.example","discovery":true}]}`)
	v.wantSetup("mine.json", "REVOKD_ISSUERS="+v.path("mine.json"))
	v.wantRefusal("REVOKD_USER_CLAIM, REVOKD_ISSUERS: conflict", "REVOKD_USER_CLAIM=uid")
}

// JWT_KEY is stored byte for byte, even if it has quotes or spaces, or resembles a path.
func TestComposeStoresSecretVerbatim(t *testing.T) {
	v := composeVolume{t, t.TempDir()}
	secrets := []string{
		"jwt-secret-key", `"quoted"`, " a b ", "django-insecure-$(a#b)/c.d", "$ecret", "sëcret", "my.jwt.secret",
		"K3Y=hunter2", "#hunter2",
	}

	// Random base64 that begins with a slash is not taken for a path.
	random := rand.NewChaCha8([32]byte{})
	for range 10 {
		var b [32]byte
		random.Read(b[:])
		secrets = append(secrets, "/"+base64.StdEncoding.EncodeToString(b[:])[1:])
	}

	for _, secret := range secrets {
		v.wantSetup("1 HMAC secret\n", "JWT_KEY="+secret)
		if got := v.files()["jwt.key"]; got != secret {
			t.Errorf("jwt.key = %q, want %q", got, secret)
		}
	}
}

// An invalid variable is explained and changes no file, whether the volume is new, in use, or has certificates.
func TestComposeRejectsInvalidSettings(t *testing.T) {
	fresh, used := composeVolume{t, t.TempDir()}, composeVolume{t, t.TempDir()}
	used.wantSetup("HMAC", "JWT_KEY=the good one")
	withCerts := composeVolume{t, t.TempDir()}
	withCerts.mustRun("setup", "--node=n1", "--node=n2", "--node=n3", "--out", withCerts.path("all"))

	for _, v := range []composeVolume{fresh, used, withCerts} {
		// JWT_KEY holds a path, URL or shell expression instead of the key.
		for _, location := range []string{
			"./hunter2.txt", "./secret.txt\r", `"./keys/public.PEM"`, "../secret", "~/secret", "/run/secrets/jwt",
			"/Users/Zoë B/key", `C:\keys\jwt`, `.\secret`, "https://id.example", "https//id.example",
			"file:///key", "$(cat secret)", "`cat secret`", "${SECRET}", "$JWT_SECRET",
		} {
			v.wantRefusal("JWT_KEY: malformed: want the key itself", "JWT_KEY="+location)
		}

		// Inside a container, a loopback address would not reach the identity provider.
		for _, host := range []string{"LocalHost:8080", "127.0.0.1", "[::1]:1", "0.0.0.0", "id.localhost"} {
			v.wantRefusal("set only JWT_JWKS_URL", "JWT_ISSUER=http://"+host+"/realms/a")
			v.wantRefusal("host.docker.internal", "JWT_JWKS_URL=http://"+host+"/keys")
		}

		// Other values are malformed or conflict with each other.
		v.wantRefusal("without its END line", "JWT_KEY="+composePublicKey[:60])
		v.wantRefusal("JWT_KEY, JWT_ISSUER: conflict", "JWT_KEY=hunter2", "JWT_ISSUER=https://id.example")
		v.wantRefusal("JWT_ISSUER: issuer: malformed", "JWT_ISSUER=id.example")
		v.wantRefusal("Use JWT_ISSUER", "JWT_JWKS_URL=https://www.googleapis.com/oauth2/v3/certs")
		v.wantRefusal("REVOKD_TOKEN_LIFETIME: want a duration", "JWT_KEY=hunter2", "REVOKD_TOKEN_LIFETIME=3600")
		v.wantRefusal("REVOKD_USER_CLAIM: not allowed", "JWT_KEY=hunter2", "REVOKD_USER_CLAIM=iss")
		v.wantRefusal("a file in the containers", "REVOKD_ISSUERS="+v.path("missing.json"))
	}

	// A stored agent.yaml that is not valid YAML is reported too.
	used.write("agent.yaml", "[")
	used.wantRefusal("agent.yaml")
}

// Each run derives the token and the CA file of Prometheus from the current cluster secret.
func TestComposeUpdatesPrometheusCredentials(t *testing.T) {
	v := composeVolume{t, t.TempDir()}
	v.wantSetup("new")

	// Appending the output of "secret next" begins a rotation. Prometheus then gets the new token and both CAs.
	flag := "--cluster-secret-file=" + v.path("cluster.secret")
	v.write("cluster.secret", v.files()["cluster.secret"]+v.mustRun("secret", "next", flag))
	v.wantSetup("existing")
	files := v.files()
	if got, want := files["prometheus.token"]+"\n", v.mustRun("secret", "token", "prometheus", flag); got != want {
		t.Errorf("prometheus.token during a rotation = %q, want %q", got, want)
	}
	if got := strings.Count(files["ca.crt"], "BEGIN"); got != 2 {
		t.Errorf("ca.crt during a rotation has %d certificates, want 2", got)
	}

	// Once its line is removed from the secret, it gets no token.
	v.write("cluster.secret", strings.Replace(v.files()["cluster.secret"], "reader prometheus", "# ", 1))
	v.wantSetup("existing")
	if v.files()["prometheus.token"] != "" {
		t.Error("prometheus.token has a token after its line was removed, want an empty file")
	}
}

// A volume that was set up with certificates moves to a cluster secret, and keeps its fingerprint key and issuers.
func TestComposeMigratesFromCertificates(t *testing.T) {
	// Create the old setup with a known fingerprint key (the key that hashes stored ids): [16]byte{1} in hex.
	v := composeVolume{t, t.TempDir()}
	v.write("old.key", "01000000000000000000000000000000")
	certSetup := []string{"setup", "--node=n1", "--node=n2", "--node=n3", "--key-file", v.path("old.key"), "--out"}
	v.mustRun(append(certSetup, v.path("all"))...)

	// The move is refused while the nodes' issuers files differ.
	const issuers = `{"issuers":[{"issuer":"https://id.example","discovery":true}]}`
	for _, node := range []string{"n3", "n2"} {
		v.write("all/nodes/"+node+"/issuers.json", issuers)
		v.wantRefusal("differs from the file of " + node)
	}

	// Once they agree, the cluster keeps its issuers and its fingerprint key.
	v.write("all/nodes/n1/issuers.json", issuers)
	v.wantSetup("new REVOKD_URL\nkeys     those of " + v.path("all/nodes/n1/issuers.json"))
	v.wantNoTrialToken()
	if secret, err := clustersecret.Read(v.path("cluster.secret")); err != nil || secret.Key() != [16]byte{1} {
		t.Errorf("Read(cluster.secret) = error %v or another fingerprint key, want that of old.key", err)
	}

	// Setting JWT_KEY later replaces the migrated issuers, with a notice.
	v.wantSetup("this replaces the issuers file", "JWT_KEY=mine")

	// A cluster with the example issuer is told how to set its own key.
	v = composeVolume{t, t.TempDir()}
	v.mustRun(append(certSetup, v.path("all"))...)
	v.wantSetup("example issuer: set JWT_KEY")

	// A cluster that used --issuer has no issuers file to migrate. Setup asks for its keys instead of generating one.
	v = composeVolume{t, t.TempDir()}
	v.mustRun(append(certSetup, v.path("all"), "--issuer=https://id.example")...)
	v.wantRefusal("set JWT_KEY, JWT_ISSUER or JWT_JWKS_URL")
}
