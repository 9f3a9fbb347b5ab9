package token

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// secretFilesVerifier writes each of the contents to a secret file, and returns a verifier that uses these files for
// any iss.
func secretFilesVerifier(t *testing.T, contents ...string) (*Verifier, error) {
	t.Helper()
	i := Issuer{}
	for n, text := range contents {
		i.SecretFiles = append(i.SecretFiles, filepath.Join(t.TempDir(), fmt.Sprint(n)))
		if err := os.WriteFile(i.SecretFiles[n], []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return NewVerifier(Config{Issuers: []Issuer{i}, Together: true})
}

// A secret file verifies tokens whether the application uses its text, trims it, or decodes it.
func TestSecretFileWorksInEveryEncoding(t *testing.T) {
	binary := make([]byte, 48)
	rand.Read(binary)
	binary[0], binary[47] = 0xff, 0xfe // neither valid UTF-8 nor white space at the ends
	jwk := string(must(json.Marshal(newSigner("HS256", "k1", binary).jwk())))

	// file is the content of the secret file, and secret is the key with which the application signs.
	for name, c := range map[string]struct{ file, secret string }{
		"text":                       {"super-secret", "super-secret"},
		"line end":                   {"super-secret\n", "super-secret"},
		"line end of Windows":        {"super-secret\r\n", "super-secret"},
		"byte-order mark":            {"\ufeffsuper-secret\r\n", "super-secret"},
		"the line end belongs to it": {"super-secret\n", "super-secret\n"},
		"space around":               {" super-secret \n", "super-secret"},
		"space that counts":          {"super secret \n", "super secret "},
		"a brace":                    {"{super-secret}", "{super-secret}"},
		"bytes":                      {string(binary), string(binary)},
		"base64, used as text": {
			base64.StdEncoding.EncodeToString(binary) + "\n", base64.StdEncoding.EncodeToString(binary),
		},
		"base64":                 {base64.StdEncoding.EncodeToString(binary) + "\n", string(binary)},
		"base64url":              {base64.RawURLEncoding.EncodeToString(binary), string(binary)},
		"base64 without padding": {base64.RawStdEncoding.EncodeToString(binary[:47]), string(binary[:47])},
		"hex, used as text":      {hex.EncodeToString(binary) + "\n", hex.EncodeToString(binary)},
		"hex":                    {hex.EncodeToString(binary) + "\n", string(binary)},
		"base32, used as text":   {"JBSWY3DPEHPK3PXP======\n", "JBSWY3DPEHPK3PXP======"},
		"a JWK":                  {jwk, string(binary)},
		"a JWK set":              {`{"keys":[` + jwk + `]}`, string(binary)},
	} {
		v, err := secretFilesVerifier(t, c.file)
		if err != nil {
			t.Errorf("NewVerifier(%s) = %v, want nil", name, err)
			continue
		}

		for _, alg := range hmacAlgorithms {
			raw := newSigner(alg, "", []byte(c.secret)).sign(fmt.Sprintf(`{"alg":%q}`, alg), payload(""))
			expectVerify(t, v, name+", "+alg, raw, nil)
		}
		if err := verifyHS256(t, v, []byte("another")); !errors.Is(err, ErrSignature) {
			t.Errorf("%s: Verify(a token of another secret) = %v, want ErrSignature", name, err)
		}
	}
}

// With several secret files, a token may be signed with any of them. Secrets below 32 bytes work, but set
// KeyState.ShortSecret.
func TestSeveralShortSecretsAreAcceptedAndReported(t *testing.T) {
	v := must(secretFilesVerifier(t, "the old secret\n", "the new secret\n"))
	for _, secret := range []string{"the old secret", "the new secret"} {
		raw := newSigner("HS256", "", []byte(secret)).sign(`{"alg":"HS256","kid":"any"}`, payload(""))
		expectVerify(t, v, "a token of "+secret, raw, nil)
	}
	if !v.Keys()[0].ShortSecret {
		t.Error("Keys()[0].ShortSecret = false, want true")
	}
}

// A public key in a secret file verifies RS256 tokens, and never counts as an HMAC secret, whatever its format.
func TestPublicKeyIsNoSecret(t *testing.T) {
	private := rs.key.(*rsa.PrivateKey)
	spki := must(x509.MarshalPKIXPublicKey(private.Public()))
	public := inPEM("PUBLIC KEY", spki)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "x"},
		NotAfter: now.Add(time.Hour),
	}
	certificate := must(x509.CreateCertificate(rand.Reader, template, template, private.Public(), private))

	for name, file := range map[string]string{
		"PEM":                    public,
		"with line ends":         strings.ReplaceAll(public, "\n", "\r\n"),
		"in one line":            strings.ReplaceAll(public, "\n", " "),
		"as in a variable":       `"` + strings.ReplaceAll(public, "\n", `\n`) + `"`,
		"with a byte-order mark": "\ufeff" + public,
		"PKCS 1":                 inPEM("RSA PUBLIC KEY", x509.MarshalPKCS1PublicKey(&private.PublicKey)),
		"certificate":            inPEM("CERTIFICATE", certificate),
		"private key":            inPEM("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(private))),
		"without PEM armor":      base64.StdEncoding.EncodeToString(spki) + "\n",
		"DER":                    string(spki),
		"a JWK set":              string(keySet(rs)),
		"several keys": public + inPEM("PUBLIC KEY",
			must(x509.MarshalPKIXPublicKey(ec256.key.(*ecdsa.PrivateKey).Public()))),
		"certificates by key ids": `{"k1":"` + strings.ReplaceAll(inPEM("CERTIFICATE", certificate), "\n", `\n`) + `"}`,
	} {
		v, err := secretFilesVerifier(t, file)
		if err != nil {
			t.Errorf("NewVerifier(%s) = %v, want nil", name, err)
			continue
		}

		expectVerify(t, v, name+", RS256", rs.sign(`{"alg":"RS256"}`, payload("")), nil)
		for _, secret := range []string{file, strings.TrimSpace(file), string(spki), public} {
			if err := verifyHS256(t, v, []byte(secret)); !errors.Is(err, ErrUnknownKey) {
				t.Errorf("%s: Verify(HS256 with the public key as secret) = %v, want ErrUnknownKey", name, err)
			}
		}
	}
}

// A secret file that is empty, or has a key that is incomplete or unusable, is refused and not taken for a secret.
func TestSecretFileWithUnusableKeyIsRefused(t *testing.T) {
	spki := must(x509.MarshalPKIXPublicKey(publicKey(rs.key)))
	public := inPEM("PUBLIC KEY", spki)
	half := base64.StdEncoding.EncodeToString(spki)[:101]
	for name, file := range map[string]string{
		"empty":            "\n",
		"among settings":   "PORT=80\nJWT_KEY=" + base64.StdEncoding.EncodeToString(spki) + "\n",
		"OpenSSH":          "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAABAQ== me@example\n",
		"half a PEM block": public[:200],
		"half a key":       half,
		"half a JWK set":   string(keySet(rs)[:100]),
		"an encrypted key": inPEM("ENCRYPTED PRIVATE KEY", spki[:90]),
	} {
		if _, err := secretFilesVerifier(t, file); !errors.Is(err, revocation.ErrInvalid) {
			t.Errorf("NewVerifier(%s) = %v, want ErrInvalid", name, err)
		}
	}
}

// After a secret file has changed, the new secret is accepted and the old one is refused.
func TestChangedSecretFileIsReloaded(t *testing.T) {
	v, err := secretFilesVerifier(t, "the first secret\n")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(v.issuers.Load().first.SecretFiles[0], []byte("another one\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	// The order matters: the token of the new secret is what triggers the read.
	wait.ForSuccess(t, 10*time.Second, "the new secret is accepted", func() error {
		return verifyHS256(t, v, []byte("another one"))
	})
	wait.For(t, 10*time.Second, "the old secret is refused", func() bool {
		return errors.Is(verifyHS256(t, v, []byte("the first secret")), ErrSignature)
	})
}
