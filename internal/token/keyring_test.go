package token

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/logtest"
)

// editedJWK returns the JWK of s as JSON, with some members changed. A nil value removes the member.
func editedJWK(s signer, change map[string]any) string {
	members := map[string]any{}
	if err := json.Unmarshal(must(json.Marshal(s.jwk())), &members); err != nil {
		panic(err)
	}
	for name, v := range change {
		members[name] = v
		if v == nil {
			delete(members, name)
		}
	}
	return string(must(json.Marshal(members)))
}

// A JWK with harmless quirks is used. An unusable one is skipped, and does not affect the other keys of its set (RFC
// 7517, section 5).
func TestUnusualJWKIsUsedOrSkipped(t *testing.T) {
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: now.Add(time.Hour)}
	certificate := base64.StdEncoding.EncodeToString(must(x509.CreateCertificate(rand.Reader, template, template,
		publicKey(ed.key), ed.key)))
	small := newSigner("RS256", "small", must(rsa.GenerateKey(rand.Reader, 1024)))

	for name, c := range map[string]struct {
		key  string
		used bool
	}{
		"x5t of something else (Auth0)": {
			key: editedJWK(ed, map[string]any{"x5c": []string{certificate}, "x5t": "NEZGOTlBNzBC"}), used: true,
		},
		"Ed25519 with x5c": {
			key: editedJWK(ed, map[string]any{"x5c": []string{certificate}, "alg": nil}), used: true,
		},
		"malformed x5c and x5u":  {key: editedJWK(ed, map[string]any{"x5c": "x", "x5u": 7}), used: true},
		"alg Ed25519 (RFC 9864)": {key: editedJWK(ed, map[string]any{"alg": "Ed25519"}), used: true},
		"alg EdDSA":              {key: editedJWK(ed, map[string]any{"alg": "EdDSA"}), used: true},
		"no use":                 {key: editedJWK(ed, map[string]any{"use": nil}), used: true},
		"key_ops verify and another": {
			key: editedJWK(ed, map[string]any{"key_ops": []string{"verify", "attest"}}), used: true,
		},
		"unknown members": {
			key: editedJWK(ed, map[string]any{"issuer": "x", "KID": "y", "exp": 1}), used: true,
		},
		"base64 instead of base64url": {
			key:  editedJWK(ed, map[string]any{"x": inBase64(string(publicKey(ed.key).(ed25519.PublicKey)))}),
			used: true,
		},
		"unknown use":             {key: editedJWK(ed, map[string]any{"use": "tls"}), used: false},
		"unknown key_ops":         {key: editedJWK(ed, map[string]any{"key_ops": []string{"attest"}}), used: false},
		"key_ops of another type": {key: editedJWK(ed, map[string]any{"key_ops": "verify"}), used: false},
		"for encryption":          {key: editedJWK(ed, map[string]any{"use": "enc"}), used: false},
		"unknown type":            {key: editedJWK(ed, map[string]any{"kty": "AKP"}), used: false},
		"unknown curve":           {key: editedJWK(ed, map[string]any{"crv": "Ed448"}), used: false},
		"a member is missing":     {key: editedJWK(ed, map[string]any{"x": nil}), used: false},
		"1024-bit RSA":            {key: editedJWK(small, nil), used: false},
		"no object":               {key: `7`, used: false},
	} {
		// As the only key of a set, it either verifies tokens or makes the set invalid.
		alone, err := NewVerifier(Config{Issuers: []Issuer{{Name: iss, KeysJSON: []byte(`{"keys":[` + c.key + `]}`)}}})
		if !c.used {
			if !errors.Is(err, revocation.ErrInvalid) {
				t.Errorf("%s: NewVerifier(only this key) = %v, want ErrInvalid", name, err)
			}
		} else if err != nil {
			t.Errorf("%s: NewVerifier(only this key) = %v, want nil", name, err)
		} else {
			for _, alg := range []string{"EdDSA", "Ed25519"} {
				raw := ed.sign(fmt.Sprintf(`{"alg":%q,"kid":"ed"}`, alg), payload(""))
				expectVerify(t, alone, name+", "+alg, raw, nil)
			}
		}

		// A good key in the same set works in either case.
		set := []byte(`{"keys":[` + c.key + `,` + editedJWK(rs, nil) + `]}`)
		both, err := NewVerifier(Config{Issuers: []Issuer{{Name: iss, KeysJSON: set}}})
		if err != nil {
			t.Errorf("%s: NewVerifier(this key and a good one) = %v, want nil", name, err)
			continue
		}
		expectVerify(t, both, "the good key next to "+name, rs.token(), nil)
	}
}

// Keys that a provider uses for all its tenants need an issuer name. With any iss allowed, they would accept the tokens
// of every tenant.
func TestMultiTenantKeysNeedIssuerName(t *testing.T) {
	// Microsoft Entra marks such a key with {tenantid} in its member "issuer".
	set := []byte(`{"keys":[` + editedJWK(ed, map[string]any{"issuer": "https://login.example/{tenantid}/v2.0"}) + `]}`)
	_, err := NewVerifier(Config{Issuers: []Issuer{{Name: "https://login.example/*/v2.0", KeysJSON: set}}})
	if err != nil {
		t.Errorf("NewVerifier(named issuer) = %v, want nil", err)
	}
	_, err = NewVerifier(Config{Issuers: []Issuer{{KeysJSON: set}}, Together: true})
	if !errors.Is(err, revocation.ErrInvalid) {
		t.Errorf("NewVerifier(any iss) = %v, want ErrInvalid", err)
	}
}

// A skipped key is logged once, not at every refresh.
func TestSkippedKeysAreLoggedOnce(t *testing.T) {
	var log logtest.Buffer
	// The first key is skipped, because its "use" is not "sig".
	body := []byte(`{"keys":[` + editedJWK(ed, map[string]any{"use": "tls"}) + `,` + editedJWK(rs, nil) + `]}`)
	v := &Verifier{
		client: newNoRedirectClient(&http.Client{Transport: staticTransport{"/keys": body}}),
		log:    hclog.New(&hclog.LoggerOptions{Output: &log}),
	}
	i := v.newIssuer(Issuer{Name: iss, JWKSURL: iss + "/keys"})

	for range 3 {
		if err := i.readKeys(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if n := strings.Count(log.String(), "another use than sig"); n != 1 {
		t.Errorf("three reads logged the skipped key %d times, want once: %s", n, log.String())
	}
}

// A token without a kid gets the id of the key that verifies it.
func TestTokenWithoutKeyIDGetsIDOfItsKey(t *testing.T) {
	// Configure as many keys as are tried for a token without a kid, and sign with the last one.
	var many []signer
	for n := range maxKeysTried {
		many = append(many, newSigner("HS256", fmt.Sprint("k", n), []byte(fmt.Sprint("secret ", n))))
	}
	v := newVerifier(t, func(i *Issuer) { i.KeysJSON = keySet(many...) })
	last := many[len(many)-1]

	for _, header := range []string{`{"alg":"HS256"}`, `{"alg":"HS256","kid":""}`, `{"alg":"HS256","kid":null}`} {
		tok, err := v.Verify(t.Context(), last.sign(header, payload("")), atNow)
		if err != nil {
			t.Fatalf("Verify(header %s) = %v, want nil", header, err)
		}
		if kid, _ := tok.Claims.Lookup(revocation.HeaderKID).AsString(); kid != last.kid {
			t.Errorf("Verify(header %s) gave kid %q, want %q", header, kid, last.kid)
		}
	}
}

// If neither the token nor the key has an id, header.kid is empty and not missing. With a missing one, checks could
// answer Unknown once any key is revoked.
func TestSecretWithoutIDGivesEmptyKeyID(t *testing.T) {
	v, err := secretFilesVerifier(t, "secret")
	if err != nil {
		t.Fatal(err)
	}

	raw := newSigner("HS256", "", []byte("secret")).sign(`{"alg":"HS256"}`, payload(""))
	tok, err := v.Verify(t.Context(), raw, atNow)
	if err != nil {
		t.Fatal(err)
	}
	if kid, known := tok.Claims.Lookup(revocation.HeaderKID).AsString(); kid != "" || !known {
		t.Errorf("header.kid = %q, present: %t, want it present and empty", kid, known)
	}
}

// A key without an id verifies tokens with any kid, and the claims keep the token's kid.
func TestKeyWithoutIDAcceptsAnyKeyID(t *testing.T) {
	set := []byte(`{"keys":[` + editedJWK(ed, map[string]any{"kid": nil}) + `]}`)
	v := newVerifier(t, func(i *Issuer) { i.KeysJSON = set })

	tok, err := v.Verify(t.Context(), ed.token(), atNow)
	if err != nil {
		t.Fatal(err)
	}
	if kid, _ := tok.Claims.Lookup(revocation.HeaderKID).AsString(); kid != "ed" {
		t.Errorf("header.kid = %q, want ed", kid)
	}
}

// fakeProvider is an HTTP transport that answers every request with a status and a key set that the test can change.
type fakeProvider struct {
	status   atomic.Int32 // 0: not reachable
	keys     atomic.Pointer[[]byte]
	requests atomic.Int32
}

func (m *fakeProvider) RoundTrip(r *http.Request) (*http.Response, error) {
	m.requests.Add(1)
	status := int(m.status.Load())
	if status == 0 {
		return nil, errors.New("connection refused")
	}
	w := httptest.NewRecorder()
	if status == http.StatusTooManyRequests {
		w.Header().Set("Retry-After", "20")
	}
	w.WriteHeader(status)
	_, _ = w.Write(*m.keys.Load())
	return w.Result(), nil
}

// During an outage of the provider, known keys keep working, an unknown key gives ErrKeysUnavailable, and retries are
// rate limited. Soon after the outage, a new key is accepted and a made-up one gives ErrUnknownKey.
func TestNewKeyIsUndecidedDuringOutage(t *testing.T) {
	t.Parallel()
	for _, status := range []int{
		0, http.StatusTooManyRequests, http.StatusInternalServerError, http.StatusServiceUnavailable, // 0: unreachable
	} {
		synctest.Test(t, func(t *testing.T) {
			provider := new(fakeProvider)
			provider.keys.Store(new(keySet(ed)))
			v := startVerifier(t, provider, Issuer{Name: iss, JWKSURL: iss + "/keys"})
			oldKeyToken, newKeyToken := ed.token(), rs.token()
			outage := fmt.Sprint("an outage with status ", status)

			// The provider adds a key, and is down for a minute.
			provider.keys.Store(new(keySet(ed, rs)))
			provider.status.Store(int32(status))
			for range 60 {
				expectVerify(t, v, "a new key during "+outage, newKeyToken, ErrKeysUnavailable)
				expectVerify(t, v, "a known key during "+outage, oldKeyToken, nil)
				time.Sleep(time.Second) // virtual: one round a second
			}

			// Retries obey the rate limit, or else the Retry-After of 20 s that comes with status 429.
			maxFetches := int32(14) // one every 5 s for a minute, counting both ends, and the initial fetch
			retryWithin := minRefetchInterval + time.Second
			if status == http.StatusTooManyRequests {
				maxFetches = 8
				retryWithin = 21 * time.Second
			}
			if n := provider.requests.Load(); n > maxFetches {
				t.Errorf("the provider saw %d fetches during %s, want at most %d", n, outage, maxFetches)
			}

			// The provider is back, and one more token triggers a refetch.
			provider.status.Store(http.StatusOK)
			_ = verifyErr(t, v, newKeyToken)
			time.Sleep(retryWithin) // virtual: past the next fetch
			expectVerify(t, v, "a new key after "+outage, newKeyToken, nil)
			madeUp := newSigner("RS256", "made-up", rs.key)
			expectVerify(t, v, "a made-up key after "+outage, madeUp.token(), ErrUnknownKey)
		})
	}
}
