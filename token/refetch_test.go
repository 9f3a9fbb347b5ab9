package token

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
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
		if _, err := v.VerifyReport(t.Context(), fresh); err != nil || time.Since(began) > minRefetchInterval+time.Second {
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
		n, held := m.asked.Load()-before, len(v.issuers.Load().first.unknownKeyTokens.arrivals)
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
			if err == nil || v.issuers.Load().first.lastReadFailed() {
				t.Fatalf("a made-up key passes, or makes the issuer fail: %v", err)
			}
			synctest.Wait()
		}
		if n := m.asked.Load() - before; n > 3 {
			t.Errorf("%d fetches", n)
		}
	})
}

// The issuer replaces its key and keeps the id.
func TestNewKeyUnderSameID(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := new(moody)
		m.keys.Store(new(keySet(ed)))
		m.status.Store(http.StatusOK)
		v := must(NewVerifier(Config{
			Issuers: []Issuer{{Name: iss, JWKSURL: iss + "/keys"}}, HTTPClient: &http.Client{Transport: m},
			Remember: 1 << 20,
		}))
		go func() { _ = v.Run(t.Context()) }()
		expect := func(what string, s signer, want error) {
			t.Helper()
			synctest.Wait()
			_, err := v.Verify(t.Context(), s.sign(s.header(), payload("")), now.UnixMilli())
			if !errors.Is(err, want) {
				t.Fatalf("Verify(%s) = %v, want %v", what, err, want)
			}
		}
		next := func() signer {
			s := newSigner("EdDSA", ed.kid, must(ed25519Key()))
			m.keys.Store(new(keySet(s)))
			return s
		}
		expect("a token of the first key", ed, nil)

		second := next()
		expect("the first token of the second key", second, ErrSignature)
		expect("that token after the refetch", second, nil)
		expect("the cached token of the first key", ed, ErrSignature)

		third := next()
		expect("a token of the third key, within the rate limit", third, ErrSignature)
		time.Sleep(minRefetchInterval + time.Second) // virtual: the refetch is put off, not dropped
		expect("that token later", third, nil)

		// A logout is sent once, so it waits for the refetch.
		fourth := next()
		if _, err := v.VerifyReport(t.Context(), fourth.sign(fourth.header(), payload(""))); err != nil {
			t.Errorf("VerifyReport(a token of the fourth key) = %v, want nil", err)
		}
	})
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// Whatever asks for a refetch, and whatever the issuer answers, there is one in five seconds.
func TestRefetchesShareOneLimit(t *testing.T) {
	t.Parallel()
	forger := newSigner("EdDSA", ed.kid, must(ed25519Key()))
	tokens := []string{
		forger.sign(forger.header(), payload("")), forger.sign(`{"alg":"EdDSA"}`, payload("")),
		forger.sign(`{"alg":"EdDSA","kid":"made-up"}`, payload("")),
	}
	for _, c := range []struct{ first, then int32 }{{200, 200}, {200, 500}, {200, 0}, {500, 500}} {
		synctest.Test(t, func(t *testing.T) {
			m := new(moody)
			m.keys.Store(new(keySet(ed)))
			m.status.Store(c.first)
			v := must(NewVerifier(Config{
				Issuers: []Issuer{{Name: iss, JWKSURL: iss + "/keys"}}, HTTPClient: &http.Client{Transport: m},
			}))
			go func() { _ = v.Run(t.Context()) }()
			synctest.Wait()

			m.status.Store(c.then)
			for n := range 118 {
				_, _ = v.Verify(t.Context(), tokens[n%len(tokens)], now.UnixMilli())
				v.Refetch(iss)
				time.Sleep(time.Second / 2) // virtual: just under a minute in all
			}
			if got := m.asked.Load() - 1; got < 11 || got > 12 {
				t.Errorf("status %d, then %d: %d refetches in a minute, want 11 or 12", c.first, c.then, got)
			}
		})
	}
}

// Neither a forged token nor a good one waits for the refetch that a failed signature has asked for.
func TestFailedSignatureDoesNotWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := new(moody)
		m.keys.Store(new(keySet(ed)))
		m.status.Store(http.StatusOK)
		hangs := roundTripper(func(r *http.Request) (*http.Response, error) {
			if m.asked.Load() == 0 {
				return m.RoundTrip(r)
			}
			<-r.Context().Done()
			return nil, r.Context().Err()
		})
		v := must(NewVerifier(Config{
			Issuers: []Issuer{{Name: iss, JWKSURL: iss + "/keys"}}, HTTPClient: &http.Client{Transport: hangs},
		}))
		go func() { _ = v.Run(t.Context()) }()

		forger, began := newSigner("EdDSA", ed.kid, must(ed25519Key())), time.Now()
		for range 3 {
			synctest.Wait()
			_, forged := v.Verify(t.Context(), forger.sign(forger.header(), payload("")), now.UnixMilli())
			_, good := v.Verify(t.Context(), ed.sign(ed.header(), payload("")), now.UnixMilli())
			if !errors.Is(forged, ErrSignature) || good != nil || time.Since(began) > 0 {
				t.Fatalf("Verify = %v and %v after %s, want ErrSignature and nil at once",
					forged, good, time.Since(began))
			}
		}
	})
}

// A verifier that is not ready gets no tokens, which would ask for a refetch.
func TestReadySoonAfterIssuer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := new(moody)
		m.keys.Store(new(keySet(ed)))
		v := must(NewVerifier(Config{
			Issuers: []Issuer{{Name: iss, JWKSURL: iss + "/keys"}}, HTTPClient: &http.Client{Transport: m},
		}))
		go func() { _ = v.Run(t.Context()) }()
		time.Sleep(5 * time.Minute) // virtual: the issuer is down

		m.status.Store(http.StatusOK)
		time.Sleep(minRefetchInterval + time.Second) // virtual: past the next refetch
		if !v.Ready() {
			t.Error("Ready() = false 6 s after the issuer is up, want true")
		}
	})
}

func TestOutageLogSaysWhetherKeysRemain(t *testing.T) {
	t.Parallel()
	for status, want := range map[int32]string{0: "tokens cannot be verified", http.StatusOK: "the last good one"} {
		var log strings.Builder
		synctest.Test(t, func(t *testing.T) {
			m := new(moody)
			m.keys.Store(new(keySet(ed)))
			m.status.Store(status)
			v := must(NewVerifier(Config{
				Issuers: []Issuer{{Name: iss, JWKSURL: iss + "/keys"}}, HTTPClient: &http.Client{Transport: m},
				Logger: hclog.New(&hclog.LoggerOptions{Output: &log}),
			}))
			go func() { _ = v.Run(t.Context()) }()
			synctest.Wait()

			m.status.Store(0)
			time.Sleep(time.Hour) // virtual: the issuer is down for several refetches
		})
		if got := log.String(); strings.Count(got, "is not available") != 1 || !strings.Contains(got, want) {
			t.Errorf("after a first fetch with status %d, the log is %q, want one warning with %q", status, got, want)
		}
	}
}

func TestFetchErrorNamesURL(t *testing.T) {
	t.Parallel()
	byURL, discovery := Issuer{Name: iss, JWKSURL: iss + "/keys?key=canary"}, Issuer{Name: iss, Discovery: true}
	for _, c := range []struct {
		issuer               Issuer
		status               int // 0: not reachable
		location, body, want string
	}{
		{byURL, 0, "", "", iss + "/keys: connection refused"},
		{byURL, 404, "", "", iss + "/keys: status 404"},
		{byURL, 301, "keys/?key=canary", "", iss + "/keys: status 301, a redirect to " + iss + "/keys/,"},
		{byURL, 302, "https://a:canary@sso.example/in?s=canary#canary", "", "a redirect to https://sso.example/in,"},
		{byURL, 200, "", "<html>", iss + "/keys: keys: malformed"},
		{byURL, 200, "", `{"keys":[]}`, iss + "/keys: keys: missing"},
		{discovery, 404, "", "", iss + "/.well-known/openid-configuration: status 404"},
		{discovery, 200, "", "<html>", iss + "/.well-known/openid-configuration: the document is not JSON"},
	} {
		answer := roundTripper(func(*http.Request) (*http.Response, error) {
			if c.status == 0 {
				return nil, errors.New("connection refused")
			}
			h, body := http.Header{"Location": {c.location}}, io.NopCloser(strings.NewReader(c.body))
			return &http.Response{StatusCode: c.status, Header: h, Body: body}, nil
		})
		v := must(NewVerifier(Config{Issuers: []Issuer{c.issuer}, HTTPClient: &http.Client{Transport: answer}}))
		if got := fmt.Sprint(v.Fetch(t.Context())); !strings.Contains(got, c.want) || strings.Contains(got, "canary") {
			t.Errorf("Fetch() = %s, want %q and no secret", got, c.want)
		}
	}
}

// The rate limit for files must not make a logout fail that comes just after a new secret.
func TestReportReadsFileAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "keys.json")
		publish := func(keys string) {
			if err := os.WriteFile(path, []byte(keys), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		publish(string(keySet(ed)))
		v := must(NewVerifier(Config{Issuers: []Issuer{{Name: iss, KeysFile: path}}}))
		next, began := newSigner("EdDSA", ed.kid, must(ed25519Key())), time.Now()
		raw := next.sign(next.header(), payload(""))
		if _, err := v.VerifyReport(t.Context(), raw); !errors.Is(err, ErrSignature) {
			t.Errorf("VerifyReport before the change = %v, want ErrSignature", err)
		}

		publish(string(keySet(next)) + "\n")
		if _, err := v.VerifyReport(t.Context(), raw); err != nil || time.Since(began) > 0 {
			t.Errorf("VerifyReport = %v after %s, want nil at once", err, time.Since(began))
		}
	})
}

// The refetch that a failed signature has asked for also serves the revocation of that token.
func TestReportAfterFailedSignature(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := new(moody)
		m.keys.Store(new(keySet(ed)))
		v := runningWith(t, m, Issuer{Name: iss, JWKSURL: iss + "/keys"})
		forger, began := newSigner("EdDSA", ed.kid, must(ed25519Key())), time.Now()
		raw := forger.sign(forger.header(), payload(""))
		_, _ = v.Verify(t.Context(), raw, now.UnixMilli())
		synctest.Wait()
		if _, err := v.VerifyReport(t.Context(), raw); !errors.Is(err, ErrSignature) || time.Since(began) > 0 {
			t.Errorf("VerifyReport = %v after %s, want ErrSignature at once", err, time.Since(began))
		}
	})
}
