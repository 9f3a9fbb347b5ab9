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

	"github.com/revokd/revokd/revocation"
)

// odd returns the key of a set with members changed; nil takes one away.
func odd(s signer, change map[string]any) string {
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

// Key sets as providers publish them: a key that is odd in what does not matter is used, and one
// that is of no use is passed over (RFC 7517, section 5).
func TestOddKeys(t *testing.T) {
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: now.Add(time.Hour)}
	certificate := base64.StdEncoding.EncodeToString(must(x509.CreateCertificate(rand.Reader, template, template, publicKey(ed.key), ed.key)))
	small := newSigner("RS256", "small", must(rsa.GenerateKey(rand.Reader, 1024)))
	for name, c := range map[string]struct {
		key  string
		used bool
	}{
		"x5t of something else (Auth0)": {odd(ed, map[string]any{"x5c": []string{certificate}, "x5t": "NEZGOTlBNzBC"}), true},
		"Ed25519 with x5c":              {odd(ed, map[string]any{"x5c": []string{certificate}, "alg": nil}), true},
		"a certificate that is none":    {odd(ed, map[string]any{"x5c": "x", "x5u": 7}), true},
		"alg Ed25519 (RFC 9864)":        {odd(ed, map[string]any{"alg": "Ed25519"}), true},
		"alg EdDSA":                     {odd(ed, map[string]any{"alg": "EdDSA"}), true},
		"no use":                        {odd(ed, map[string]any{"use": nil}), true},
		"key_ops verify and another":    {odd(ed, map[string]any{"key_ops": []string{"verify", "attest"}}), true},
		"unknown members":               {odd(ed, map[string]any{"issuer": "x", "KID": "y", "exp": 1}), true},
		"the other alphabet":            {odd(ed, map[string]any{"x": base64.StdEncoding.EncodeToString(publicKey(ed.key).(ed25519.PublicKey))}), true},
		"unknown use":                   {odd(ed, map[string]any{"use": "tls"}), false},
		"unknown key_ops":               {odd(ed, map[string]any{"key_ops": []string{"attest"}}), false},
		"key_ops of another type":       {odd(ed, map[string]any{"key_ops": "verify"}), false},
		"for encryption":                {odd(ed, map[string]any{"use": "enc"}), false},
		"unknown type":                  {odd(ed, map[string]any{"kty": "AKP"}), false},
		"unknown curve":                 {odd(ed, map[string]any{"crv": "Ed448"}), false},
		"a member is missing":           {odd(ed, map[string]any{"x": nil}), false},
		"small":                         {odd(small, nil), false},
		"no object":                     {`7`, false},
	} {
		alone, err := NewVerifier(Config{Issuers: []Issuer{{Name: iss, KeysJSON: []byte(`{"keys":[` + c.key + `]}`)}}})
		if !c.used {
			if !errors.Is(err, revocation.ErrInvalid) {
				t.Errorf("%s, alone: %v", name, err)
			}
		} else if err != nil {
			t.Errorf("%s, alone: %v", name, err)
		} else {
			for _, alg := range []string{"EdDSA", "Ed25519"} {
				if _, err := alone.Verify(t.Context(), ed.sign(fmt.Sprintf(`{"alg":%q,"kid":"ed"}`, alg), payload("")), now.UnixMilli()); err != nil {
					t.Errorf("%s, %s: %v", name, alg, err)
				}
			}
		}
		beside, err := NewVerifier(Config{Issuers: []Issuer{{Name: iss, KeysJSON: []byte(`{"keys":[` + c.key + `,` + odd(rs, nil) + `]}`)}}})
		if err != nil {
			t.Errorf("%s, beside a good one: %v", name, err)
			continue
		}
		if _, err := beside.Verify(t.Context(), rs.sign(rs.header(), payload("")), now.UnixMilli()); err != nil {
			t.Errorf("%s, beside a good one: %v", name, err)
		}
	}
}

// Keys with which a provider signs for all its customers are for stated issuers only.
func TestSharedKeys(t *testing.T) {
	set := []byte(`{"keys":[` + odd(ed, map[string]any{"issuer": "https://login.example/{tenantid}/v2.0"}) + `]}`)
	if _, err := NewVerifier(Config{Issuers: []Issuer{{Name: "https://login.example/*/v2.0", KeysJSON: set}}}); err != nil {
		t.Error(err)
	}
	if _, err := NewVerifier(Config{Issuers: []Issuer{{KeysJSON: set}}, Together: true}); !errors.Is(err, revocation.ErrInvalid) {
		t.Errorf("whatever iss: %v", err)
	}
}

// What is passed over is logged once, not at every refresh.
func TestSkippedKeysAreLoggedOnce(t *testing.T) {
	var log lockedBuffer
	body := []byte(`{"keys":[` + odd(ed, map[string]any{"use": "tls"}) + `,` + odd(rs, nil) + `]}`)
	v := &Verifier{
		client: keyClient(&http.Client{Transport: pages{"/keys": body}}),
		log:    hclog.New(&hclog.LoggerOptions{Output: &log}),
	}
	i := v.newIssuer(Issuer{Name: iss, JWKSURL: iss + "/keys"})
	for range 3 {
		if err := i.readKeys(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if n := strings.Count(log.String(), "another use than sig"); n != 1 {
		t.Errorf("logged %d times: %s", n, log.String())
	}
}

// A token that names no key is tried with every one that fits, and its claims have the id of the
// one that has signed it, before the check begins.
func TestNoKeyID(t *testing.T) {
	var many []signer
	for n := range maxCandidates {
		many = append(many, newSigner("HS256", fmt.Sprint("k", n), []byte(fmt.Sprint("secret ", n))))
	}
	v := newVerifier(t, func(i *Issuer) { i.KeysJSON = keySet(many...) })
	last := many[len(many)-1]
	for _, header := range []string{`{"alg":"HS256"}`, `{"alg":"HS256","kid":""}`, `{"alg":"HS256","kid":null}`} {
		var began string
		tok, err := v.VerifyWith(t.Context(), last.sign(header, payload("")), now.UnixMilli(), func(c *revocation.Claims) {
			began, _ = c.Lookup(revocation.HeaderKID).AsString()
		})
		if err != nil {
			t.Fatalf("%s: %v", header, err)
		}
		if kid, _ := tok.Claims.Lookup(revocation.HeaderKID).AsString(); kid != last.kid || began != kid {
			t.Errorf("%s: key id %q, and %q when the check began; want %q", header, kid, began, last.kid)
		}
	}
	// A secret has no id, and that is known of the token: a check without a key id could not be
	// judged once a key was revoked.
	v, err := together(t, "secret")
	if err != nil {
		t.Fatal(err)
	}
	tok, err := v.Verify(t.Context(), newSigner("HS256", "", []byte("secret")).sign(`{"alg":"HS256"}`, payload("")), now.UnixMilli())
	if err != nil {
		t.Fatal(err)
	}
	if kid, known := tok.Claims.Lookup(revocation.HeaderKID).AsString(); kid != "" || !known {
		t.Errorf("the key id of a secret: %q, %v", kid, known)
	}
	// A key without an id may be that of any token.
	v = newVerifier(t, func(i *Issuer) { i.KeysJSON = []byte(`{"keys":[` + odd(ed, map[string]any{"kid": nil}) + `]}`) })
	tok, err = v.Verify(t.Context(), ed.sign(ed.header(), payload("")), now.UnixMilli())
	if err != nil {
		t.Fatal(err)
	}
	if kid, _ := tok.Claims.Lookup(revocation.HeaderKID).AsString(); kid != "ed" {
		t.Errorf("key id %q", kid)
	}
}

// moody is an issuer that can be out of order.
type moody struct {
	status atomic.Int32 // 0: not reachable
	keys   atomic.Pointer[[]byte]
	asked  atomic.Int32
}

func (m *moody) RoundTrip(r *http.Request) (*http.Response, error) {
	m.asked.Add(1)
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

// While an issuer is out of order, it is open whether a new key is one of its own: its tokens can
// be verified later, and are as soon as it is back.
func TestIssuerOutOfOrder(t *testing.T) {
	t.Parallel()
	for _, status := range []int{0, http.StatusTooManyRequests, http.StatusInternalServerError, http.StatusServiceUnavailable} {
		synctest.Test(t, func(t *testing.T) {
			m := new(moody)
			put := func(b []byte) { m.keys.Store(&b) }
			put(keySet(ed))
			m.status.Store(http.StatusOK)
			v := must(NewVerifier(Config{Issuers: []Issuer{{Name: iss, JWKSURL: iss + "/keys"}}, HTTPClient: &http.Client{Transport: m}}))
			go func() { _ = v.Run(t.Context()) }()
			verify := func(s signer) error {
				_, err := v.Verify(t.Context(), s.sign(s.header(), payload("")), now.UnixMilli())
				return err
			}
			synctest.Wait()
			time.Sleep(time.Minute) // of the bubble: the issuer may be asked again
			put(keySet(ed, rs))
			m.status.Store(int32(status))
			for range 60 {
				if err := verify(rs); !errors.Is(err, ErrKeysUnavailable) {
					t.Fatalf("%d: a new key: %v", status, err)
				}
				if err := verify(ed); err != nil {
					t.Fatalf("%d: a known key: %v", status, err)
				}
				time.Sleep(time.Second) // of the bubble: a token a second
			}
			if n := m.asked.Load(); n > 14 || status == http.StatusTooManyRequests && n > 8 {
				t.Errorf("%d: asked %d times in a minute", status, n)
			}
			m.status.Store(http.StatusOK)
			patience := minRefetchInterval + time.Second
			if status == http.StatusTooManyRequests {
				patience = 21 * time.Second
			}
			_ = verify(rs)
			time.Sleep(patience) // of the bubble: past the next question to the issuer
			if err := verify(rs); err != nil {
				t.Errorf("%d: the issuer is back: %v", status, err)
			}
			made := newSigner("RS256", "made-up", rs.key)
			if err := verify(made); !errors.Is(err, ErrUnknownKey) {
				t.Errorf("%d: a key that there is not: %v", status, err)
			}
		})
	}
}
