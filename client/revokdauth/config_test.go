package revokdauth_test

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/revokdtest"
)

const fileSecret = "a secret of more than thirty-two bytes"

// writeSecret writes content to the file at path, and returns path.
func writeSecret(t *testing.T, path, content string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatalf("os.WriteFile: %v", err)
	}
	return path
}

// A secret file works whatever an editor or a shell has added to it, and also in base64 or hex. A missing or empty file
// is refused, as are settings that contradict it.
func TestSecretFileIsReadInAnyEncoding(t *testing.T) {
	t.Parallel()
	n, dir := revokdtest.New(t, revokdtest.WithSecret([]byte(fileSecret))), t.TempDir()
	for name, content := range map[string]string{
		"bare":   fileSecret,
		"LF":     fileSecret + "\n",
		"CRLF":   fileSecret + "\r\n",
		"BOM":    "\ufeff" + fileSecret + "\r\n",
		"blanks": " " + fileSecret + " \n\n",
		"UTF-16": "\xff\xfe" + strings.Join(strings.Split(fileSecret+"\r\n", ""), "\x00") + "\x00",
		"base64": base64.StdEncoding.EncodeToString([]byte(fileSecret)) + "\n",
		"hex":    hex.EncodeToString([]byte(fileSecret)) + "\n",
	} {
		path := writeSecret(t, filepath.Join(dir, name), content)
		v := must(revokdauth.New(n.Client, revokdauth.Config{SecretFile: path}))
		if _, err := v.Verify(t.Context(), n.Token("ann")); err != nil {
			t.Errorf("%s: Verify = %v, want nil", name, err)
		}
	}

	// Config.Secret, in contrast, is used byte for byte.
	v := must(revokdauth.New(n.Client, revokdauth.Config{Secret: []byte(fileSecret + "\n")}))
	if _, err := v.Verify(t.Context(), n.Token("ann")); !errors.Is(err, revokdauth.ErrInvalidToken) {
		t.Errorf("Verify with a newline in Secret = %v, want ErrInvalidToken", err)
	}

	// New refuses these settings. Each map key is a text that the error must contain.
	good := filepath.Join(dir, "LF")
	for says, cfg := range map[string]revokdauth.Config{
		"cannot read the file in " + dir: {SecretFile: filepath.Join(dir, "absent.txt")},
		"the file is empty":              {SecretFile: writeSecret(t, filepath.Join(dir, "empty"), "\n")},
		"exactly one":                    {SecretFile: good, Secret: n.Secret},
		"set NoKeyID":                    {SecretFile: good, KeyID: "k1"},
	} {
		_, err := revokdauth.New(n.Client, cfg)
		if !errors.Is(err, revokdauth.ErrConfig) || !strings.Contains(err.Error(), says) {
			t.Errorf("New = %v, want ErrConfig with %q", err, says)
		}
	}
}

// Within 5 s after the secret file is replaced, tokens of the former secret are refused. A service that kept that
// secret would accept tokens that the nodes can no longer log out.
func TestReplacedSecretIsRefusedWithinFiveSeconds(t *testing.T) {
	t.Parallel()
	path := writeSecret(t, filepath.Join(t.TempDir(), "secret.txt"), fileSecret)
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t, revokdtest.WithSecret([]byte(fileSecret)))
		v, raw := must(revokdauth.New(n.Client, revokdauth.Config{SecretFile: path})), n.Token("ann")
		must(v.Verify(t.Context(), raw))

		writeSecret(t, path, fileSecret+", and another")
		time.Sleep(5 * time.Second) // the documented limit, in virtual time
		synctest.Wait()
		if _, err := v.Verify(t.Context(), raw); !errors.Is(err, revokdauth.ErrInvalidToken) {
			t.Errorf("Verify of a token of the former secret = %v, want ErrInvalidToken", err)
		}
	})
}
