package token

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func certificateOf(s signer) string {
	c := new(x509.Certificate)
	return inPEM("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, c, c, publicKey(s.key), s.key)))
}

func certificateMap(signers ...signer) []byte {
	m := map[string]string{}
	for _, s := range signers {
		m[s.kid] = certificateOf(s)
	}
	return must(json.Marshal(m))
}

// A map from key ids to certificates, as Firebase publishes, follows key rotations like a JWK set.
func TestCertificateMapRotates(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		provider := new(fakeProvider)
		provider.keys.Store(new(certificateMap(rs)))
		v := startVerifier(t, provider, Issuer{Name: iss, JWKSURL: iss + "/keys"})
		expect := func(what string, s signer, want error) {
			t.Helper()
			expectVerify(t, v, what, s.token(), want)
			time.Sleep(minRefetchInterval) // virtual: the keys may be fetched again
		}
		expect("the first key", rs, nil)
		expect("another id, which would evade a revocation of the key", newSigner("RS256", "x", rs.key), ErrUnknownKey)

		// The provider adds a key.
		provider.keys.Store(new(certificateMap(rs, ec256)))
		expect("a new key", ec256, nil)

		// It removes the first key.
		provider.keys.Store(new(certificateMap(ec256)))
		time.Sleep(time.Hour) // virtual: past the next regular refresh
		expect("a removed key", rs, ErrUnknownKey)

		// It serves an object without certificates, which must not replace the keys.
		provider.keys.Store(new([]byte(`{"error":"try again"}`)))
		time.Sleep(time.Hour) // virtual: past the next regular refresh
		expect("the last good set", ec256, nil)
	})
}

// In a certificate map, only the first certificate of a chain is a key, and invalid members are skipped.
func TestCertificateMapUsesOnlyLeafCertificates(t *testing.T) {
	m := map[string]string{
		"chain": certificateOf(rs) + certificateOf(ed), "cut": certificateOf(ed)[:99], "text": "no secret",
		"damaged": inPEM("CERTIFICATE", []byte("0000")),
	}
	s, err := parseKeySet(must(json.Marshal(m)))
	if err != nil || !slices.EqualFunc(s.keys, []key{{kid: "chain", key: publicKey(rs.key)}}, key.equal) {
		t.Errorf("parseKeySet() = %d keys, %v, want only the first key of the chain", len(s.keys), err)
	}
}

// A certificate map with more than maxKeys members is refused.
func TestCertificateMapIsLimitedInSize(t *testing.T) {
	certificate := certificateOf(rs) + certificateOf(ed)
	m := map[string]string{ // invalid members count too
		"cut": certificateOf(ed)[:99], "text": "no secret", "damaged": inPEM("CERTIFICATE", []byte("0000")),
	}
	for n := range maxKeys + 1 - len(m) {
		m[fmt.Sprint(n)] = certificate
	}
	if _, err := parseKeySet(must(json.Marshal(m))); err == nil {
		t.Errorf("parseKeySet(%d certificates) = nil, want an error", len(m))
	}
}

// Google's certificates are refused without an issuer name, because they sign the tokens of all Firebase projects.
func TestCertificateMapOfGoogleNeedsIssuer(t *testing.T) {
	provider := new(fakeProvider)
	provider.status.Store(http.StatusOK)
	provider.keys.Store(new(certificateMap(rs)))
	for _, c := range []struct {
		name, host string
		refused    bool
	}{
		{host: "identitytoolkit.googleapis.com", refused: true},
		{name: iss, host: "www.googleapis.com"},
		{host: "id.example"},
	} {
		err := must(NewVerifier(Config{
			Issuers:  []Issuer{{Name: c.name, JWKSURL: "https://" + c.host + "/keys"}},
			Together: true, HTTPClient: &http.Client{Transport: provider},
		})).Fetch(t.Context())
		failed := err != nil
		demandsIssuer := failed && strings.Contains(err.Error(), "configure the issuer")
		if failed != c.refused || demandsIssuer != c.refused {
			t.Errorf("Fetch(issuer %q, host %s) = %v, want a demand for the issuer: %t", c.name, c.host, err, c.refused)
		}
	}
}
