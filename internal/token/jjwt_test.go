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
		t.Fatalf("%s.txt has no tokens, want some", program)
	}
	return secrets, tokens
}

// Tokens that the Java library jjwt has signed verify with the text of their own secret, and not with another.
func TestTokensSignedByJJWTVerify(t *testing.T) {
	// Each name is that of a Java program in testdata/jjwt, whose secrets and tokens are saved there.
	for _, program := range []string{"Old", "Current", "Base64Text"} {
		secrets, tokens := savedByJJWT(t, program)
		for i, secret := range secrets {
			v := must(secretFilesVerifier(t, secret+"\n"))
			if token, err := v.Verify(t.Context(), tokens[i], atNow); err != nil || token.User != "ann" {
				t.Errorf("%s, %s: Verify() = %+v, %v, want a token of user ann", program, secret, token, err)
			}
			expectVerify(t, v, program+", a secret other than "+secret, tokens[(i+1)%len(tokens)], ErrSignature)
		}
	}
}

// verifierWithLog returns a verifier for a secret, and its log.
func verifierWithLog(t *testing.T, secret string) (*Verifier, *bytes.Buffer) {
	t.Helper()
	file, log := filepath.Join(t.TempDir(), "secret"), new(bytes.Buffer)
	if err := os.WriteFile(file, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	logger := hclog.New(&hclog.LoggerOptions{Output: log, Level: hclog.Warn})
	cfg := Config{Issuers: []Issuer{{SecretFiles: []string{file}}}, Together: true, Logger: logger}
	return must(NewVerifier(cfg)), log
}

// verifyHS256 returns the error of verifying an HS256 token that is signed with secret.
func verifyHS256(t *testing.T, v *Verifier, secret []byte) error {
	return verifyErr(t, v, newSigner("HS256", "", secret).sign(`{"alg":"HS256"}`, payload("")))
}

// The Java library jjwt decodes a secret as base64, which can turn a long secret into a short key. The verifier warns
// once, and only when a token is signed with that key.
func TestShortJJWTKeyIsReportedWhenUsed(t *testing.T) {
	const secret = "our-shop-signs-its-tokens-with-this-long-text"
	v, log := verifierWithLog(t, secret)
	if err := verifyHS256(t, v, []byte(secret)); err != nil || v.Keys()[0].ShortSecret || log.Len() > 0 {
		t.Errorf("Verify(signed with the text) = %v with log %q, want nil and no report of a short secret", err, log)
	}

	for range 2 { // the second token must not repeat the warning
		// jjwt skips the dashes, and drops the last letter, which does not complete a group of four.
		err := verifyHS256(t, v, must(base64.StdEncoding.DecodeString("ourshopsignsitstokenswiththislongtex")))
		if err != nil || !v.Keys()[0].ShortSecret || strings.Count(log.String(), "fewer than 32 bytes") != 1 {
			t.Errorf("Verify(signed as by jjwt) = %v with log %q, want nil, ShortSecret and one warning", err, log)
		}
	}
}

// The Java library jjwt decodes a secret as base64, and skips punctuation. If that leaves only a few bytes of a long
// secret, the guessable key is not accepted, and the log says why.
func TestTinyJJWTKeyIsRefused(t *testing.T) {
	for _, secret := range []string{"a!b@c#d$%^&*()-_[]{}<>?,.;:~|!@#$%^&*", "abcd" + strings.Repeat("=", 60)} {
		v, log := verifierWithLog(t, secret+"!")
		tinyKey, _ := decodeAsJJWT([]byte(secret))
		if err := verifyHS256(t, v, tinyKey); !errors.Is(err, ErrSignature) || !strings.Contains(log.String(), "jjwt") {
			t.Errorf("%s: Verify() = %v with log %q, want ErrSignature and a warning about jjwt", secret, err, log)
		}
	}
}

// A key of only three bytes verifies tokens if the secret file holds exactly its base64. It is reported as short.
func TestTinyKeyWorksIfSavedAsBase64(t *testing.T) {
	v, _ := verifierWithLog(t, "abcd") // the base64 of the three bytes below
	if err := verifyHS256(t, v, []byte{0x69, 0xb7, 0x1d}); err != nil || !v.Keys()[0].ShortSecret {
		t.Errorf("Verify(signed with the decoded bytes) = %v with %+v, want nil and ShortSecret", err, v.Keys())
	}
}

// A public key in base64 with stray punctuation is refused. jjwt's decoder would skip the punctuation, and so turn the
// public key into a secret.
func TestPublicKeyWithStrayPunctuationIsRefused(t *testing.T) {
	der := must(x509.MarshalPKIXPublicKey(publicKey(ec256.key)))
	if _, err := secretFilesVerifier(t, `"`+base64.StdEncoding.EncodeToString(der)+`",`); err == nil {
		t.Error("NewVerifier(a public key with quotes and a comma) = nil, want an error")
	}
}

// Spring tutorials pad a few words with = to the length that jjwt demands. Such a secret works, and counts as short.
func TestPaddedJJWTSecretWorksAndCountsAsShort(t *testing.T) {
	const secret = "====================ShopOf=Flowers=============================="
	v, log := verifierWithLog(t, secret)
	// jjwt reads = as zero bits, like A, and drops two of the 48 bytes for the = signs at the end.
	err := verifyHS256(t, v, must(base64.StdEncoding.DecodeString(strings.ReplaceAll(secret, "=", "A")))[:46])
	if err != nil || !v.Keys()[0].ShortSecret || strings.Contains(log.String(), "cannot be used") {
		t.Errorf("Verify() = %v with log %q, want nil, ShortSecret and no skipped key", err, log)
	}
}

// The Java library jjwt decodes a secret as base64. If the secret is mostly = signs, the decoded key is refused when it
// is nearly constant, or leaves out much of the secret. The log advises saving it in base64, which works.
func TestGuessablePaddedJJWTKeyIsRefused(t *testing.T) {
	pad := strings.Repeat("=", 32)
	for _, secret := range []string{
		pad + pad, pad + "abcd" + pad, pad + "AAAAAAAAAAAAA" + pad, "!@#$%^&*" + pad + "abcdefgh" + pad,
	} {
		v, log := verifierWithLog(t, secret)
		for _, k := range jjwtKeys([]byte(secret)) {
			if err := verifyHS256(t, v, k.secret); !errors.Is(err, ErrSignature) ||
				!strings.Contains(log.String(), "base64") {
				t.Errorf("%s: Verify() = %v with log %q, want ErrSignature and advice to use base64", secret, err, log)
			}

			// The log's advice works: the key is accepted if it is saved in base64.
			if err := verifyHS256(t, must(secretFilesVerifier(t, inBase64(string(k.secret)))), k.secret); err != nil {
				t.Errorf("%s: Verify with the key saved in base64 = %v, want nil", secret, err)
			}
		}
	}
}
