package token

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/revocation"
)

func inBase64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

func inPEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

var linePattern = regexp.MustCompile(`.{1,76}`)

func inLines(s string) string { return linePattern.ReplaceAllString(s, "$0\r\n") }

func inUTF16(s string) string {
	return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00"
}

// encodings wrap a key and nothing else, so a verifier must decode and use it.
var encodings = map[string]func(string) string{
	"plain":           func(s string) string { return s },
	"base64":          inBase64,
	"base64 in lines": func(s string) string { return inLines(inBase64(s)) },
	"base64url":       func(s string) string { return base64.RawURLEncoding.EncodeToString([]byte(s)) },
	"base64 twice":    func(s string) string { return inBase64(inBase64(s) + "\n") },
	"quoted base64":   func(s string) string { return "\ufeff'" + inBase64(s) + "'\r\n" },
	"UTF-16":          func(s string) string { return inUTF16(inBase64(s)) },
	"hex":             func(s string) string { return inLines(hex.EncodeToString([]byte(s))) },
	"hex with colons": func(s string) string { return strings.ReplaceAll(fmt.Sprintf("% X", s), " ", ":") },
	"data URL":        func(s string) string { return "data:application/octet-stream;base64," + inBase64(s) },
	"escaped URL":     func(s string) string { return "data:," + url.PathEscape(s) },
}

// embeddings embed a key in other data, so a verifier must refuse them.
var embeddings = map[string]func(string) string{
	".env":       func(s string) string { return "PORT=80\nJWT_KEY=" + inBase64(s) + "\n" },
	"properties": func(s string) string { return "jwt.public-key=" + inBase64(s) },
	"prefix":     func(s string) string { return "base64:" + inBase64(s) },
	"Kubernetes": func(s string) string { return "kind: Secret\ndata:\n  key: " + inBase64(inBase64(s)) },
	"JSON":       func(s string) string { return fmt.Sprintf(`{"Jwt":{"Key":%q}}`, inLines(inBase64(s))) },
	"XML":        func(s string) string { return "<key>\n" + inLines(inBase64(s)) + "</key>" },
	"numbers":    func(s string) string { return fmt.Sprint([]byte(s)) },
	"source":     func(s string) string { return fmt.Sprintf("{% #x}", s) },
}

// publicForms returns a signer's public key in each format that a verifier reads.
func publicForms(s signer) map[string]string {
	spki := must(x509.MarshalPKIXPublicKey(publicKey(s.key)))
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	certificate := must(x509.CreateCertificate(rand.Reader, template, template, publicKey(s.key), s.key))
	jwk := string(must(json.Marshal(s.jwk())))
	forms := map[string]string{
		"PEM":                 inPEM("PUBLIC KEY", spki),
		"PEM in UTF-16":       inUTF16(inPEM("PUBLIC KEY", spki)),
		"DER":                 string(spki),
		"certificate":         inPEM("CERTIFICATE", certificate),
		"certificate in DER":  string(certificate),
		"Keycloak realm":      `{"realm":"keys","public_key":"` + inBase64(string(spki)) + `","tokens-not-before":0}`,
		"JWK":                 jwk,
		"JWK set":             string(keySet(s)),
		"JWK array":           "[" + jwk + "]",
		"JWK in quotes":       "'" + jwk + "'",
		"JWK in plain quotes": `"` + jwk + `"`,
		"JWK in a string":     string(must(json.Marshal(jwk))),
	}
	if k, ok := s.key.(*rsa.PrivateKey); ok {
		forms["PKCS 1"] = string(x509.MarshalPKCS1PublicKey(&k.PublicKey))
	}
	return forms
}

func newTogetherVerifier(i Issuer) (*Verifier, error) {
	return NewVerifier(Config{Issuers: []Issuer{i}, Together: true})
}

func verifyTokenOf(t *testing.T, v *Verifier, s signer) error {
	_, err := v.Verify(t.Context(), s.sign(fmt.Sprintf(`{"alg":%q}`, s.alg), payload("")), atNow)
	return err
}

// expectRefusedAsSecret checks that value, a public key, is refused both as Issuer.Secret and as a symmetric JWK.
func expectRefusedAsSecret(t *testing.T, name, value string) {
	t.Helper()
	for source, i := range map[string]Issuer{
		"Secret":  {Secret: []byte(value)},
		"oct JWK": {KeysJSON: keySet(newSigner("HS256", "k", []byte(value))), Algorithms: hmacAlgorithms},
	} {
		_, err := newTogetherVerifier(i)
		if !errors.Is(err, revocation.ErrInvalid) || !strings.Contains(err.Error(), "public key") {
			t.Errorf("NewVerifier(%s as %s) = %v, want ErrInvalid about a public key", name, source, err)
		}
	}
}

// A public key is recognized in every combination of format and encoding, and never becomes an HMAC secret.
func TestEncodedPublicKeyIsUsed(t *testing.T) {
	t.Parallel()
	for _, s := range []signer{rs, ec256, ed} {
		raw := s.sign(fmt.Sprintf(`{"alg":%q}`, s.alg), payload(""))
		for form, text := range publicForms(s) {
			for encoding, encode := range encodings {
				name := s.alg + ", " + form + ", " + encoding
				value := encode(text)
				expectOnlyKey := func(v *Verifier, err error) {
					t.Helper()
					if err != nil {
						t.Errorf("NewVerifier(%s) = %v, want nil", name, err)
						return
					}
					expectVerify(t, v, name, raw, nil)
					if n := v.Keys()[0].Keys; n != 1 {
						t.Errorf("%s: Keys()[0].Keys = %d, want 1, the public key and no secret", name, n)
					}
				}

				expectOnlyKey(secretFilesVerifier(t, value))
				expectRefusedAsSecret(t, name, value)

				// Issuer.PublicKey accepts all formats except JWKs.
				v, err := newTogetherVerifier(Issuer{PublicKey: value})
				if !strings.HasPrefix(form, "JWK") {
					expectOnlyKey(v, err)
				} else if err == nil || !strings.Contains(err.Error(), "JWK") {
					t.Errorf("NewVerifier(%s as PublicKey) = %v, want an error about JWKs", name, err)
				}
			}
		}
	}
}

// expectKeyRefused checks that value is refused in every place for a secret. For a secret file, the error must mention
// cause.
func expectKeyRefused(t *testing.T, name, value, cause string) {
	t.Helper()
	_, err := secretFilesVerifier(t, value)
	if !errors.Is(err, revocation.ErrInvalid) || !strings.Contains(err.Error(), cause) {
		t.Errorf("NewVerifier(%s) = %v, want ErrInvalid with %q", name, err, cause)
	}
	expectRefusedAsSecret(t, name, value)
}

// A file that has a public key among other data is refused, and not taken for a secret.
func TestEmbeddedPublicKeyIsRefused(t *testing.T) {
	t.Parallel()
	for _, s := range []signer{rs, ec256, ed} {
		for form, text := range publicForms(s) {
			for document, embed := range embeddings {
				expectKeyRefused(t, s.alg+", "+form+", "+document, embed(text), "public key")
			}
		}
	}
}

// A public key that is truncated or in an unsupported format is refused, with an error that names the format.
func TestUnreadablePublicKeyIsRefused(t *testing.T) {
	t.Parallel()
	n := inBase64(string(rs.key.(*rsa.PrivateKey).N.Bytes())) // the RSA modulus
	// text is a key as some tool writes it, and cause is a word that the error must contain.
	for _, c := range []struct{ cause, text string }{
		{"XML", "<RSAKeyValue><Modulus>" + n + "</Modulus><Exponent>AQAB</Exponent></RSAKeyValue>"},
		{"JWK", "kty: RSA\ne: AQAB\nn: " + n},
		{"JWK", "{'kty': 'RSA', 'e': 'AQAB', 'n': '" + n + "'}"},
		{"JWK", `{"Modulus":"` + n + `","Exponent":"AQAB"}`},
		{"OpenSSH", `from="a" ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAABAQ` + n},
		{"openssl", "Public-Key: (2048 bit)\nModulus:\n    00:c3:5a"},
		{"OpenSSH", "---- BEGIN SSH2 PUBLIC KEY ----\nAAAAB3NzaC1yc2EAAAADAQABAAABAQ" + n},
		{"openssl", "Modulus=C35A74"},
		{"Python", "<RSAPublicNumbers(e=65537, n=2466)>"},
		{"Windows", "\x06\x02\x00\x00\x00\xa4\x00\x00RSA1\x00\x08\x00\x00"},
		{"DER", `b'0\x82\x01"0\r\x06\t*\x86H\x86\xf7\r\x01\x01\x01\x05\x00\''`},
		{"DER", "[48, -126, 1, 34, 48, 13, 6, 9, 42, -122, 72, -122, -9, 13, 1, 1, 1, 5, 0]"},
		{"point", string(must(ec256.key.(*ecdsa.PrivateKey).PublicKey.Bytes()))},
		{"DER", publicForms(rs)["DER"][:100]},
		{"PEM", publicForms(rs)["PEM"][:200]},
	} {
		for encoding, encode := range encodings {
			expectKeyRefused(t, c.cause+", "+encoding, encode(c.text), c.cause)
		}
	}
}

// Issuer.Secret accepts the text of a private key, because some applications sign HS256 tokens with it.
func TestPrivateKeyMayBeSecret(t *testing.T) {
	private := inPEM("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(rs.key)))
	body := inBase64(string(x509.MarshalPKCS1PrivateKey(rs.key.(*rsa.PrivateKey))))
	for n, secret := range []string{private, inBase64(private), body} {
		v := must(newTogetherVerifier(Issuer{Secret: []byte(secret)}))
		if err := verifyTokenOf(t, v, newSigner("HS256", "", []byte(secret))); err != nil {
			t.Errorf("Verify(a token of secret %d) = %v, want nil", n, err)
		}
	}
}

// A secret file with a private key in base64 works both as that key and as an HMAC secret.
func TestEncodedPrivateKeyIsBothKeyAndSecret(t *testing.T) {
	private := inPEM("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(rs.key)))
	v := must(secretFilesVerifier(t, inBase64(private)))
	for _, s := range []signer{rs, newSigner("HS256", "", []byte(inBase64(private)))} {
		if err := verifyTokenOf(t, v, s); err != nil {
			t.Errorf("Verify(%s) = %v, want nil", s.alg, err)
		}
	}
}

// KeyKinds counts each issuer's keys by type. A secret counts once, however many decodings it has.
func TestKeyKindsCountsKeysByType(t *testing.T) {
	files := must(secretFilesVerifier(t, inBase64("the old secret")+"\n", publicForms(rs)["PEM"], "the new secret\n"))
	issuers := must(NewVerifier(Config{Issuers: []Issuer{
		{Name: "a", KeysJSON: keySet(ec256, ed)}, {Name: "b", JWKSURL: "https://id.example/keys"},
	}}))
	for v, want := range map[*Verifier][]string{
		files:   {"2 HMAC secrets, 1 RSA-2048 public key"},
		issuers: {"a: 1 ECDSA P-256 public key, 1 Ed25519 public key", "b: not fetched yet"},
	} {
		if got := v.KeyKinds(); !slices.Equal(got, want) {
			t.Errorf("KeyKinds() = %q, want %q", got, want)
		}
	}
}
