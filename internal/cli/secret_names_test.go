package cli

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/revokd/revokd/client"
)

// If a secret is given where the path of its file is expected, no error prints it, whatever it looks like.
func TestSecretGivenAsPathIsNotEchoed(t *testing.T) {
	dir := t.TempDir()
	save := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	save("key", "000102030405060708090a0b0c0d0e0f")
	const agent = "agent --data-dir DIR/data --api-addr 127.0.0.1:0 "

	// Every secret contains "hunter2", which is what the output is searched for.
	for _, secret := range []string{
		"hunter2", "/hunter2/hunter2+==", "~hunter2", "hunter2.txt", strings.Repeat("hunter2", 700),
		"-----BEGIN PRIVATE KEY-----\nhunter2\n-----END PRIVATE KEY-----",
	} {
		// Put the secret into the files that name other files.
		quoted := strconv.Quote(secret)
		save("config.yaml", "jwt-secret-file: "+quoted)
		for _, field := range []string{"secret_file", "keys_file"} {
			save(field, `{"issuers":[{"issuer":"a","`+field+`":`+quoted+`}]}`)
		}
		const realm = `{"issuers":[{"issuer":"http://127.0.0.1:1/realms/a","secret_file":"key",`
		save("webhook", realm+`"webhook":{"provider":"clerk","secret_file":`+quoted+`}}]}`)
		save("keycloak", realm+`"keycloak":{"client_id":"a","secret_file":`+quoted+`}}]}`)

		// In these command lines, $ stands for the secret.
		for _, line := range []string{
			agent + "--jwt-secret-file=$",
			agent + "--config DIR/config.yaml",
			agent + "--issuers DIR/secret_file",
			agent + "--issuers DIR/keys_file",
			agent + "--issuers DIR/webhook",
			agent + "--issuers DIR/keycloak",
			agent + "--no-issuer --key-file=$",
			agent + "--no-issuer --cluster-secret-file=$",
			agent + "--no-issuer --credentials=$",
			agent + "--no-issuer --audit-key-file=$",
			agent + "--no-issuer --key-file DIR/key --bootstrap-expect 1 --gossip-key-file=$",
			agent + "--no-issuer --tls-ca DIR/key --tls-cert DIR/key --tls-key=$",
			"REVOKD_JWT_SECRET_FILE=$ config validate --data-dir DIR/data",
			"REVOKD_URL_FILE=$ status",
			"status --token-file=$",
			"status --cluster-secret-file=$",
			"audit verify DIR/key --key-file=$",
			"check @$",
			"doctor @$",
			"dev token --sub a --jwt-secret-file=$",
			"secret new --key-file=$",
			"secret ca --cluster-secret-file=$",
			"restore DIR/key DIR/restored --key-file=$",
			"setup --node n1 --out DIR/out --key-file=$",
			"setup --node n1 --out DIR/out --jwt-secret-file=$",
		} {
			args, env := strings.Fields(line), []string(nil)
			for i := range args {
				args[i] = strings.NewReplacer("DIR", dir, "$", secret).Replace(args[i])
			}
			if strings.HasPrefix(line, "REVOKD_") {
				env, args = args[:1], args[1:]
			}
			_, out := runCombined(env, args...)
			if strings.Contains(out, "hunter2") || !strings.Contains(out, "cannot read the file") {
				t.Errorf("revokd %s with %.20q = %.300q, want the cause without the secret", line, secret, out)
			}
		}

		// The Go client's TokenFile option must not leak it either.
		_, err := client.Open(t.Context(), client.Config{Addrs: []string{"127.0.0.1:1"}, TokenFile: secret})
		if err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Open(TokenFile: %.20q) = %v, want an error without the secret", secret, err)
		}
	}
}
