package token

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

// verifyStated verifies raw at the time at, with the caller's statement that it has verified the token.
func verifyStated(t *testing.T, v *Verifier, raw string, at time.Time) (*Token, error) {
	return v.Verify(t.Context(), raw, Options{Now: at.UnixMilli(), CallerVerified: true})
}

// forger has the id of the key ed, but another key.
var forger = newSigner(ed.alg, ed.kid, must(ed25519Key()))

// A statement lets a token pass that no key verifies, and gets the reason, by which the service confines it. The cache
// does not remember such a token.
func TestStatementExcusesTheKeyForOneCall(t *testing.T) {
	withKey := Config{Issuers: []Issuer{{Name: iss, KeysJSON: keySet(ed)}}}
	for name, c := range map[string]struct {
		cfg    Config
		by     signer
		keyErr error
	}{
		"right key":       {withKey, ed, nil},
		"wrong signature": {withKey, forger, ErrSignature},
		"unknown key":     {withKey, ec256, ErrUnknownKey},
		"no keys":         {Config{Issuers: []Issuer{{NoKeys: true}}, Together: true}, ed, ErrUnknownIssuer},
	} {
		c.cfg.Remember = 1 << 20
		v, raw := must(NewVerifier(c.cfg)), c.by.token()

		tok, err := verifyStated(t, v, raw, now)
		if err != nil || tok.User != "canary-sub" || !errors.Is(tok.KeyErr, c.keyErr) {
			t.Errorf("%s: Verify(stated) = %+v, %v; want the token with KeyErr %v", name, tok, err, c.keyErr)
		}
		expectVerify(t, v, name+", no longer stated", raw, c.keyErr)
	}
}

// The rules for claims apply in spite of a statement. As with a key, an expired token is returned with its error.
func TestStatementExcusesNoClaim(t *testing.T) {
	v := newVerifier(t, func(i *Issuer) { i.Audiences = []string{"shop"} })
	early := fmt.Sprintf(`,"aud":"shop","nbf":%d`, now.Add(time.Hour/2).Unix())

	for name, c := range map[string]struct {
		payload string
		at      time.Time
		want    error
	}{
		"expired":        {payload(`,"aud":"shop"`), now.Add(2 * time.Hour), ErrExpired},
		"not yet valid":  {payload(early), now, ErrNotYetValid},
		"other audience": {payload(`,"aud":"admin"`), now, ErrAudience},
		"other issuer":   {strings.Replace(payload(`,"aud":"shop"`), iss, "other", 1), now, ErrUnknownIssuer},
	} {
		tok, err := verifyStated(t, v, forger.sign(forger.header(), c.payload), c.at)
		if !errors.Is(err, c.want) || (tok != nil) != errors.Is(c.want, ErrExpired) {
			t.Errorf("%s: Verify(stated) = %v, %v; want %v, and a token only if it has expired", name, tok, err, c.want)
		}
	}
}

// Until its discovery document is read, an issuer's name may have a trailing slash or not, and a statement counts for
// both. It never counts for another issuer.
func TestStatementBeforeAndAfterDiscovery(t *testing.T) {
	s := newKeyServer(t, keySet(ed))
	v := must(NewVerifier(Config{
		Issuers: []Issuer{{Name: s.URL, Discovery: true}}, Together: true, HTTPClient: s.Client(),
	}))
	expect := func(when string, wants map[string]error) {
		t.Helper()
		for name, want := range wants {
			raw := forger.sign(forger.header(), strings.Replace(payload(""), iss, name, 1))
			if _, err := verifyStated(t, v, raw, now); !errors.Is(err, want) {
				t.Errorf("Verify(a stated token of %s) %s = %v, want %v", name, when, err, want)
			}
		}
	}

	expect("before discovery", map[string]error{s.URL: nil, s.URL + "/": nil, iss: ErrUnknownIssuer})
	if err := v.Fetch(t.Context()); err != nil {
		t.Fatalf("Fetch() = %v, want nil", err)
	}
	expect("after discovery", map[string]error{s.URL: nil, s.URL + "/": ErrUnknownIssuer, iss: ErrUnknownIssuer})
}
