package token

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

// savedByJJWT returns secrets, and the tokens that a program in testdata/jjwt has signed with them.
func savedByJJWT(t *testing.T, program string) (secrets, tokens []string) {
	t.Helper()
	for line := range strings.Lines(string(must(os.ReadFile("testdata/jjwt/" + program + ".txt")))) {
		secret, token, _ := strings.Cut(strings.TrimRight(line, "\r\n"), "\t")
		secrets, tokens = append(secrets, secret), append(tokens, token)
	}
	if len(secrets) == 0 {
		t.Fatal("no tokens")
	}
	return secrets, tokens
}

func TestTokensOfJJWT(t *testing.T) {
	for _, program := range []string{"Old", "Current", "Base64Text"} {
		secrets, tokens := savedByJJWT(t, program)
		for i, secret := range secrets {
			v := must(together(t, secret+"\n"))
			if token, err := v.Verify(t.Context(), tokens[i], now.UnixMilli()); err != nil || token.User != "ann" {
				t.Errorf("%s, %s: %v", program, secret, err)
			}
			if _, err := v.Verify(t.Context(), tokens[(i+1)%len(tokens)], now.UnixMilli()); !errors.Is(err, ErrSignature) {
				t.Errorf("%s, %s: the token of another secret: %v", program, secret, err)
			}
		}
	}
}

// logged returns a verifier for a secret, and its log.
func logged(t *testing.T, secret string) (*Verifier, *bytes.Buffer) {
	t.Helper()
	file, log := filepath.Join(t.TempDir(), "secret"), new(bytes.Buffer)
	if err := os.WriteFile(file, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	logger := hclog.New(&hclog.LoggerOptions{Output: log, Level: hclog.Warn})
	return must(NewVerifier(Config{Issuers: []Issuer{{SecretFiles: []string{file}}}, Together: true, Logger: logger})), log
}

func verifySigned(t *testing.T, v *Verifier, secret []byte) error {
	_, err := v.Verify(t.Context(), newSigner("HS256", "", secret).sign(`{"alg":"HS256"}`, payload("")), now.UnixMilli())
	return err
}

// A secret that is long enough can be a short key for jjwt. The node says so when it sees a token with that key.
func TestJJWTShortensSecret(t *testing.T) {
	const secret = "our-shop-signs-its-tokens-with-this-long-text"
	v, log := logged(t, secret)
	if err := verifySigned(t, v, []byte(secret)); err != nil || v.Keys()[0].ShortSecret || log.Len() > 0 {
		t.Errorf("signed with the text: %v, log %q", err, log)
	}
	for range 2 {
		err := verifySigned(t, v, must(base64.StdEncoding.DecodeString("ourshopsignsitstokenswiththislongtex")))
		if err != nil || !v.Keys()[0].ShortSecret || strings.Count(log.String(), "fewer than 32 bytes") != 1 {
			t.Errorf("signed by jjwt: %v, log %q", err, log)
		}
	}
}

// A good secret does not open the node to the few bytes that jjwt would keep of it.
func TestJJWTKeepsTooLittle(t *testing.T) {
	for _, secret := range []string{"a!b@c#d$%^&*()-_[]{}<>?,.;:~|!@#$%^&*", "abcd" + strings.Repeat("=", 60)} {
		v, log := logged(t, secret+"!")
		loose, _ := decodeAsJJWT([]byte(secret))
		if err := verifySigned(t, v, loose); !errors.Is(err, ErrSignature) || !strings.Contains(log.String(), "jjwt") {
			t.Errorf("%s: %v, log %q", secret, err, log)
		}
	}
	// The way out that the log names.
	v, _ := logged(t, "abcd")
	if err := verifySigned(t, v, []byte{0x69, 0xb7, 0x1d}); err != nil || !v.Keys()[0].ShortSecret {
		t.Errorf("only the letters: %v", err)
	}
}

// A public key is no secret, also if only jjwt would see it among other characters.
func TestJJWTReadsNoPublicKey(t *testing.T) {
	der := must(x509.MarshalPKIXPublicKey(publicKey(ec256.key)))
	if _, err := together(t, `"`+base64.StdEncoding.EncodeToString(der)+`",`); err == nil {
		t.Error("a public key in quotes is a secret")
	}
}

// Spring tutorials pad a few words with = to the length that jjwt demands.
func TestJJWTPaddedSecret(t *testing.T) {
	const secret = "====================ShopOf=Flowers=============================="
	v, log := logged(t, secret)
	err := verifySigned(t, v, must(base64.StdEncoding.DecodeString(strings.ReplaceAll(secret, "=", "A")))[:46])
	if err != nil || !v.Keys()[0].ShortSecret || strings.Contains(log.String(), "cannot be used") {
		t.Errorf("%v, log %q", err, log)
	}
}

// Padding admits no key that is nearly constant, or that lacks much of the secret.
func TestJJWTPaddingIsNoKey(t *testing.T) {
	pad := strings.Repeat("=", 32)
	for _, secret := range []string{
		pad + pad, pad + "abcd" + pad, pad + "AAAAAAAAAAAAA" + pad, "!@#$%^&*" + pad + "abcdefgh" + pad,
	} {
		v, log := logged(t, secret)
		for _, k := range jjwtKeys([]byte(secret)) {
			if err := verifySigned(t, v, k.secret); !errors.Is(err, ErrSignature) ||
				!strings.Contains(log.String(), "base64") {
				t.Errorf("%s: %v, log %q", secret, err, log)
			}
			// The way out that the log names.
			if err := verifySigned(t, must(together(t, inBase64(string(k.secret)))), k.secret); err != nil {
				t.Errorf("%s, saved as base64: %v", secret, err)
			}
		}
	}
}
