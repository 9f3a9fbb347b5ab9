package revokdauth_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/revokdtest"
)

// A JWKSURL may serve a map from key ids to certificates in place of JWKs, as Firebase does. Its keys can be replaced
// like those of a key set.
func TestJWKSURLMayServeCertificateMap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, set := revokdtest.New(t), new(keySet)

		// publish makes a new key the only one in the map, and returns a token that it has signed.
		publish := func(kid string) (raw string) {
			key, template := ed25519.NewKeyFromSeed(bytes.Repeat([]byte(kid), 32)), new(x509.Certificate)
			der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
			if err != nil {
				t.Fatalf("x509.CreateCertificate: %v", err)
			}
			text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
			set.body.Store(new(fmt.Sprintf(`{%q:%q}`, kid, text)))
			return signed(jwt.SigningMethodEdDSA, key, kid)
		}

		first := publish("a")
		c := protections["http"](n.Client, revokdauth.Config{
			JWKSURL: "https://id.example/keys", Issuer: "i", AnyAudience: true,
			HTTPClient: &http.Client{Transport: set},
		})
		c.expect(t, "the first key", first, 200)
		synctest.Wait() // let the first background fetch finish
		c.expect(t, "the new key", publish("b"), 200)
		time.Sleep(10 * time.Second) // virtual: the key set may be fetched again
		c.expect(t, "a removed key", first, 401)
	})
}
