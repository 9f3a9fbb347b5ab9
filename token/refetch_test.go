package token

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// runningWith returns a verifier that has fetched a key set from m a minute ago. It must be called in a bubble.
func runningWith(t *testing.T, m *moody, issuers ...Issuer) *Verifier {
	m.status.Store(http.StatusOK)
	v := must(NewVerifier(Config{Issuers: issuers, HTTPClient: &http.Client{Transport: m}}))
	go func() { _ = v.Run(t.Context()) }()
	time.Sleep(time.Minute) // of the bubble
	return v
}

// Made-up keys have used up the fetches when the issuer gets a new key. No token of that key is called forged, and no
// report is lost.
func TestNewKeyBetweenFetches(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := new(moody)
		m.keys.Store(new(keySet(ed)))
		v := runningWith(t, m, Issuer{Name: iss, JWKSURL: iss + "/keys"})
		verify := func(raw string) error { _, err := v.Verify(t.Context(), raw, now.UnixMilli()); return err }
		guessed := newSigner("RS256", rs.kid, rs.key).sign(rs.header(), payload(`,"guess":true`))
		for range 2 {
			if err := verify(guessed); !errors.Is(err, ErrUnknownKey) {
				t.Fatalf("a key that a fetch has not brought: %v", err)
			}
		}
		m.keys.Store(new(keySet(ed, rs, ec256)))
		fresh, nameless := rs.sign(rs.header(), payload("")), ec256.sign(`{"alg":"ES256"}`, payload(""))
		for _, raw := range []string{fresh, fresh, nameless} {
			if err := verify(raw); !errors.Is(err, ErrKeysUnavailable) {
				t.Fatalf("a new key before the next fetch: %v", err)
			}
		}
		madeUp := ed.sign(`{"alg":"EdDSA","kid":"made-up"}`, payload(""))
		if err := verify(madeUp); !errors.Is(err, ErrKeysUnavailable) {
			t.Fatalf("a made-up key before the next fetch: %v", err)
		}
		began := time.Now()
		if _, err := v.VerifyReport(t.Context(), fresh); err != nil || time.Since(began) > unknownEvery+time.Second {
			t.Fatalf("a report, after %s: %v", time.Since(began), err)
		}
		if err := errors.Join(verify(fresh), verify(nameless)); err != nil || !errors.Is(verify(madeUp), ErrUnknownKey) {
			t.Fatalf("after the fetch: %v, and for the made-up key %v", err, verify(madeUp))
		}

		before := m.asked.Load()
		for n := range 3 * maxUnknownKeyTokens {
			if verify(ed.sign(fmt.Sprintf(`{"alg":"EdDSA","kid":"%d"}`, n), payload(""))) == nil {
				t.Fatal("a made-up key passes")
			}
			time.Sleep(10 * time.Millisecond) // of the bubble: half a minute in all
		}
		n, held := m.asked.Load()-before, len(v.issuers.Load().first.unknownKeyTokens.came)
		if n > 7 || held > maxUnknownKeyTokens {
			t.Errorf("%d fetches, and %d tokens are remembered", n, held)
		}
	})
}

func TestPrivateNetworks(t *testing.T) {
	for want, urls := range map[string]string{
		"safe": "https://id.example http://localhost:1 http://127.0.0.1 http://[::1]:1 https://keycloak",
		"warning": "http://keycloak:8080/realms/shop http://Keycloak http://10.1.2.3 http://192.168.0.1:1 http://[fd00::1] " +
			"http://keycloak.auth.svc http://keycloak.auth.svc.cluster.local http://host.docker.internal",
		"refused": "http://id.example http://keycloak.auth http://203.0.113.9 http://[2001:db8::1] http://3405803785 " +
			"http://0xcb007109 http://id.local.example ftp://keycloak http://:8080",
	} {
		for name := range strings.FieldsSeq(urls) {
			got := "safe" // nothing is fetched without Run
			if v, err := NewVerifier(Config{Issuers: []Issuer{{Name: name, Discovery: true}}}); err != nil {
				got = "refused"
			} else if v.Keys()[0].WithoutTLS {
				got = "warning"
			}
			if got != want {
				t.Errorf("%s: %s, want %s", name, got, want)
			}
		}
	}
}

// An issuer with TLS cannot send the node to a key set without.
func TestDiscoveryKeepsTLS(t *testing.T) {
	for name, want := range map[string]int{"http://keycloak:8080": 1, "https://id.example": 0} {
		synctest.Test(t, func(t *testing.T) {
			m := new(moody) // its one answer is both the document and the set
			m.keys.Store(new(fmt.Appendf(nil, `{"issuer":%q,"jwks_uri":"http://keycloak:8080/certs",%s`, name, keySet(ed)[1:])))
			if got := runningWith(t, m, Issuer{Name: name, Discovery: true}).Keys()[0]; got.Keys != want {
				t.Errorf("%+v", got)
			}
		})
	}
}

// An action of Keycloak belongs to the one realm that has its key.
func TestVerifyAction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := new(moody)
		m.keys.Store(new(keySet(ed)))
		v := runningWith(t, m,
			Issuer{Name: iss + "/realms/a", JWKSURL: iss + "/keys"}, Issuer{Name: iss + "/realms/b", KeysJSON: keySet(rs)},
			Issuer{Name: iss, KeysJSON: keySet(ec256)})
		realmOf := func(s signer) string {
			r, err := v.VerifyAction(t.Context(), s.sign(s.header(), `{"action":"LOGOUT"}`))
			if err != nil {
				return err.Error()
			}
			return strings.TrimPrefix(r.Issuer, iss+"/realms/")
		}
		if a, b, none := realmOf(ed), realmOf(rs), realmOf(ec256); a != "a" || b != "b" || none != ErrUnknownKey.Error() {
			t.Errorf("%s; %s; %s", a, b, none)
		}
		next := newSigner("EdDSA", "next", ed.key)
		m.keys.Store(new(keySet(next, rs)))
		if a, both := realmOf(next), realmOf(rs); a != "a" || !strings.Contains(both, "several realms") {
			t.Errorf("a new key: %s; the key of two realms: %s", a, both)
		}
	})
}

// A caller that cannot wait has a new key fetched in the background.
// The issuer does not fail, and fetches stay limited.
func TestNewKeyWithoutWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := new(moody)
		m.keys.Store(new(keySet(ed)))
		v := runningWith(t, m, Issuer{Name: iss, JWKSURL: iss + "/keys"})
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		m.keys.Store(new(keySet(ed, rs)))
		fresh, before := rs.sign(rs.header(), payload("")), m.asked.Load()
		if _, err := v.Verify(ended, fresh, now.UnixMilli()); err != nil && !errors.Is(err, ErrKeysUnavailable) {
			t.Fatalf("before the fetch: %v", err)
		}
		synctest.Wait()
		if _, err := v.Verify(ended, fresh, now.UnixMilli()); err != nil {
			t.Fatalf("after the fetch: %v", err)
		}
		madeUp := ed.sign(`{"alg":"EdDSA","kid":"made-up"}`, payload(""))
		for range 50 {
			_, err := v.Verify(ended, madeUp, now.UnixMilli())
			if err == nil || v.issuers.Load().first.failing() {
				t.Fatalf("a made-up key passes, or makes the issuer fail: %v", err)
			}
			synctest.Wait()
		}
		if n := m.asked.Load() - before; n > 3 {
			t.Errorf("%d fetches", n)
		}
	})
}
