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
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/revocation"
)

// together returns a verifier for files of secrets, and its error.
func together(t *testing.T, contents ...string) (*Verifier, error) {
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

// A secret is found in the file however the application and people's editors write it.
func TestSecretFile(t *testing.T) {
	binary := make([]byte, 48)
	rand.Read(binary)
	binary[0], binary[47] = 0xff, 0xfe // no text, and nothing to trim
	jwk := string(must(json.Marshal(newSigner("HS256", "k1", binary).jwk())))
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
		"base64, used as text":       {base64.StdEncoding.EncodeToString(binary) + "\n", base64.StdEncoding.EncodeToString(binary)},
		"base64":                     {base64.StdEncoding.EncodeToString(binary) + "\n", string(binary)},
		"base64url":                  {base64.RawURLEncoding.EncodeToString(binary), string(binary)},
		"base64 without padding":     {base64.RawStdEncoding.EncodeToString(binary[:47]), string(binary[:47])},
		"hex, used as text":          {hex.EncodeToString(binary) + "\n", hex.EncodeToString(binary)},
		"hex":                        {hex.EncodeToString(binary) + "\n", string(binary)},
		"base32, used as text":       {"JBSWY3DPEHPK3PXP======\n", "JBSWY3DPEHPK3PXP======"},
		"a JWK":                      {jwk, string(binary)},
		"a JWK set":                  {`{"keys":[` + jwk + `]}`, string(binary)},
	} {
		v, err := together(t, c.file)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		for _, alg := range hmacAlgorithms {
			if _, err := v.Verify(t.Context(), newSigner(alg, "", []byte(c.secret)).sign(fmt.Sprintf(`{"alg":%q}`, alg), payload("")), now.UnixMilli()); err != nil {
				t.Errorf("%s, %s: %v", name, alg, err)
			}
		}
		if _, err := v.Verify(t.Context(), newSigner("HS256", "", []byte("another")).sign(`{"alg":"HS256"}`, payload("")), now.UnixMilli()); !errors.Is(err, ErrSignature) {
			t.Errorf("%s: another secret: %v", name, err)
		}
	}
	v, err := together(t, "the old secret\n", "the new secret\n")
	if err != nil {
		t.Fatal(err)
	}
	for _, secret := range []string{"the old secret", "the new secret"} {
		if _, err := v.Verify(t.Context(), newSigner("HS256", "", []byte(secret)).sign(`{"alg":"HS256","kid":"any"}`, payload("")), now.UnixMilli()); err != nil {
			t.Errorf("%s: %v", secret, err)
		}
	}
	if !v.Keys()[0].ShortSecret {
		t.Error("a short secret is not reported")
	}
}

// Whatever a public key looks like in the file, nobody who has it can sign a token with it.
func TestPublicKeyIsNoSecret(t *testing.T) {
	private := rs.key.(*rsa.PrivateKey)
	spki := must(x509.MarshalPKIXPublicKey(private.Public()))
	in := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	public := in("PUBLIC KEY", spki)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "x"}, NotAfter: now.Add(time.Hour)}
	certificate := must(x509.CreateCertificate(rand.Reader, template, template, private.Public(), private))
	for name, file := range map[string]string{
		"PEM":                     public,
		"with line ends":          strings.ReplaceAll(public, "\n", "\r\n"),
		"in one line":             strings.ReplaceAll(public, "\n", " "),
		"as in a variable":        `"` + strings.ReplaceAll(public, "\n", `\n`) + `"`,
		"with a byte-order mark":  "\ufeff" + public,
		"PKCS 1":                  in("RSA PUBLIC KEY", x509.MarshalPKCS1PublicKey(&private.PublicKey)),
		"certificate":             in("CERTIFICATE", certificate),
		"private key":             in("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(private))),
		"without its frame":       base64.StdEncoding.EncodeToString(spki) + "\n",
		"DER":                     string(spki),
		"a JWK set":               string(keySet(rs)),
		"several keys":            public + in("PUBLIC KEY", must(x509.MarshalPKIXPublicKey(ec256.key.(*ecdsa.PrivateKey).Public()))),
		"certificates by key ids": `{"k1":"` + strings.ReplaceAll(in("CERTIFICATE", certificate), "\n", `\n`) + `"}`,
	} {
		v, err := together(t, file)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if _, err := v.Verify(t.Context(), rs.sign(`{"alg":"RS256"}`, payload("")), now.UnixMilli()); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		for _, secret := range []string{file, strings.TrimSpace(file), string(spki), public} {
			if _, err := v.Verify(t.Context(), newSigner("HS256", "", []byte(secret)).sign(`{"alg":"HS256"}`, payload("")), now.UnixMilli()); !errors.Is(err, ErrUnknownKey) {
				t.Errorf("%s is a secret: %v", name, err)
			}
		}
	}
	half := base64.StdEncoding.EncodeToString(spki)[:101]
	for name, file := range map[string]string{
		"empty":            "\n",
		"among settings":   "PORT=80\nJWT_KEY=" + base64.StdEncoding.EncodeToString(spki) + "\n",
		"OpenSSH":          "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAABAQ== me@example\n",
		"half a frame":     public[:200],
		"half a key":       half,
		"half a JWK set":   string(keySet(rs)[:100]),
		"an encrypted key": in("ENCRYPTED PRIVATE KEY", spki[:90]),
	} {
		if _, err := together(t, file); !errors.Is(err, revocation.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A secret that is replaced in its file is the one that counts from then on.
func TestSecretFileIsReadAnew(t *testing.T) {
	v, err := together(t, "the first secret\n")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(v.issuers.Load().first.SecretFiles[0], []byte("another one\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct { // in this order: a token of the new secret is what makes the file be read
		secret string
		want   error
	}{{"another one", nil}, {"the first secret", ErrSignature}} {
		wait(t, func() bool {
			_, err := v.Verify(t.Context(), newSigner("HS256", "", []byte(c.secret)).sign(`{"alg":"HS256"}`, payload("")), now.UnixMilli())
			return errors.Is(err, c.want)
		})
	}
}
