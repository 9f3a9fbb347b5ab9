package token

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"errors"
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

func TestCertificateMapRotates(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := new(moody)
		m.keys.Store(new(certificateMap(rs)))
		v := runningWith(t, m, Issuer{Name: iss, JWKSURL: iss + "/keys"})
		expect := func(what string, s signer, want error) {
			t.Helper()
			_, err := v.Verify(t.Context(), s.sign(s.header(), payload("")), now.UnixMilli())
			if !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", what, err, want)
			}
			time.Sleep(minRefetchInterval) // virtual: the keys may be fetched again
		}
		expect("the first key", rs, nil)
		expect("another id, which would evade a revocation of the key", newSigner("RS256", "x", rs.key), ErrUnknownKey)
		m.keys.Store(new(certificateMap(rs, ec256)))
		expect("a new key", ec256, nil)
		m.keys.Store(new(certificateMap(ec256)))
		time.Sleep(time.Hour)
		expect("a removed key", rs, ErrUnknownKey)
		m.keys.Store(new([]byte(`{"error":"try again"}`)))
		time.Sleep(time.Hour)
		expect("the last good set", ec256, nil)
	})
}

func TestCertificateMapMembers(t *testing.T) {
	m := map[string]string{
		"chain": certificateOf(rs) + certificateOf(ed), "cut": certificateOf(ed)[:99], "text": "no secret",
		"damaged": inPEM("CERTIFICATE", []byte("0000")),
	}
	s, err := parseKeySet(must(json.Marshal(m)))
	if err != nil || !slices.EqualFunc(s.keys, []key{{kid: "chain", key: publicKey(rs.key)}}, key.equal) {
		t.Errorf("%d keys, want only the first of the chain: %v", len(s.keys), err)
	}
	for n := range maxKeys {
		m[fmt.Sprint(n)] = m["chain"]
	}
	if _, err := parseKeySet(must(json.Marshal(m))); err == nil {
		t.Error("too many keys are accepted")
	}
}

// Google signs the tokens of all Firebase projects with the same keys.
func TestCertificateMapOfGoogleNeedsIssuer(t *testing.T) {
	m := new(moody)
	m.status.Store(http.StatusOK)
	m.keys.Store(new(certificateMap(rs)))
	for _, c := range []struct {
		name, host string
		refused    bool
	}{{"", "identitytoolkit.googleapis.com", true}, {iss, "www.googleapis.com", false}, {"", "id.example", false}} {
		err := must(NewVerifier(Config{
			Issuers:  []Issuer{{Name: c.name, JWKSURL: "https://" + c.host + "/keys"}},
			Together: true, HTTPClient: &http.Client{Transport: m},
		})).Fetch(t.Context())
		if (err != nil) != c.refused || c.refused && !strings.Contains(err.Error(), "configure the issuer") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
