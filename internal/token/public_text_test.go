package token

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/revocation"
)

// Text that strangers know does not become a secret, neither from a file nor from the configuration.
func TestPublicTextIsNoSecret(t *testing.T) {
	for text, what := range map[string]string{
		"https://id.example/.well-known/jwks.json\n":              "a URL",
		`{"jwk_url":"https:\/\/id.example\/jwks"}`:                "a URL",
		`JWKS_URL="http://keycloak:8080/certs"`:                   "a URL",
		"eyJhbGciOiJIUzI1NiJ9.eyJyb2xlIjoiYW5vbiJ9.c2lnbmF0dXJl":  "a JWT",
		"sb_publishable_Zk3v9QnT2xLr7YwB5cHd1A_u8Jm4PeS":          "for browsers",
		"<html><head><title>404 Not Found</title></head></html>":  "a web page",
		`<?xml version="1.0"?><Error><Code>Denied</Code></Error>`: "a web page",
		"{\n  \"error\": \"Realm does not exist\"\n}\n":           "a JSON object",
		"404 page not found\n":                                    "an error message",
		"Unauthorized":                                            "an error message",
		"null\n":                                                  "a placeholder",
		"${JWT_SECRET}":                                           "a placeholder",
	} {
		_, fromFile := secretFilesVerifier(t, text)
		_, direct := NewVerifier(Config{Issuers: []Issuer{{Name: iss, Secret: []byte(text)}}})
		for _, err := range []error{fromFile, direct} {
			if !errors.Is(err, revocation.ErrInvalid) || !strings.Contains(err.Error(), what) {
				t.Errorf("NewVerifier(secret %q) = %v, want ErrInvalid that calls it %s", text, err, what)
			}
		}
	}
}

// Secrets that resemble public text work. So does such text in base64, for an application that signs with it.
func TestSecretsBesidePublicTextWork(t *testing.T) {
	const jwt = "eyJhbGciOiJIUzI1NiJ9.eyJyb2xlIjoiYW5vbiJ9.c2lnbmF0dXJl"
	secrets := map[string]string{base64.StdEncoding.EncodeToString([]byte(jwt)): jwt}
	for _, s := range []string{
		"{3F2504E0-4F89-11D3-9A0C-0305E82C3301}", "<k9$x!7Qp#2Lm@4Zr^8Vt&1Ny*5Bw>", "$2b$10$N9qo8uLOickgx2ZMRZoMye",
		"forbidden fruit tastes the sweetest 4711", "eyJ0aGlzIGlzIG9ubHkgYmFzZTY0IjoxMjM0NTY3ODl9",
	} {
		secrets[s] = s
	}

	for file, secret := range secrets {
		v, err := secretFilesVerifier(t, file)
		if err == nil {
			err = verifyHS256(t, v, []byte(secret))
		}
		if err != nil {
			t.Errorf("a token that is signed with %q gets %v, want nil", secret, err)
		}
	}
}

// A key file that anybody could get a token for is refused at the start. At a reload the former keys stay, and the
// error lasts as long as the file does.
func TestUnsafeKeyFileIsRefused(t *testing.T) {
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: firebaseSigner}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, publicKey(rs.key), rs.key)
	if err != nil {
		t.Fatal(err)
	}
	firebase, _ := json.Marshal(map[string]string{
		"k1": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})),
	})
	entra := `{"keys":[` + editedJWK(ed, map[string]any{"issuer": "https://login.example/{tenantid}/v2.0"}) + `]}`

	const secret = "a secret with more than thirty-two bytes"
	path := filepath.Join(t.TempDir(), "key")
	open := func(name, content string) (*Verifier, error) {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return NewVerifier(Config{Issuers: []Issuer{{Name: name, SecretFiles: []string{path}}}, Together: name == ""})
	}

	for content, want := range map[string]string{
		entra: "--user-claim sub", string(firebase): "all its customers", "https://id.example/keys": "a URL",
	} {
		v, err := open("", secret)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := open("", content); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("NewVerifier(%.20s) = %v, want an error with %q", content, err, want)
		}

		for range 2 {
			err := v.issuers.Load().list[0].readKeys(t.Context())
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("readKeys(%.20s) = %v, want an error with %q", content, err, want)
			}
		}
		if err := verifyHS256(t, v, []byte(secret)); err != nil {
			t.Errorf("Verify() after a refused reload = %v, want nil", err)
		}
	}

	for _, content := range []string{entra, string(firebase)} {
		if _, err := open(iss, content); err != nil {
			t.Errorf("NewVerifier(%.20s, with an issuer) = %v, want nil", content, err)
		}
	}
}
