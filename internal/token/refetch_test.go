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

// startVerifier returns a running verifier that has fetched a key set from provider a minute ago. It needs a synctest
// bubble.
func startVerifier(t *testing.T, provider *fakeProvider, issuers ...Issuer) *Verifier {
	provider.status.Store(http.StatusOK)
	v := must(NewVerifier(Config{Issuers: issuers, HTTPClient: &http.Client{Transport: provider}}))
	go func() { _ = v.Run(t.Context()) }()
	time.Sleep(time.Minute) // virtual: the first fetch ends, and the rate limit allows another
	return v
}

// rotateWhileRateLimited returns a running verifier that may not refetch its keys yet, because a token with the then
// unknown key id of rs has just caused a refetch. Afterwards the provider has added the keys rs and ec256. It needs a
// synctest bubble.
func rotateWhileRateLimited(t *testing.T) (*Verifier, *fakeProvider) {
	provider := new(fakeProvider)
	provider.keys.Store(new(keySet(ed)))
	v := startVerifier(t, provider, Issuer{Name: iss, JWKSURL: iss + "/keys"})
	guessed := rs.sign(rs.header(), payload(`,"guess":true`))
	for range 2 {
		expectVerify(t, v, "a key that the refetch has not found", guessed, ErrUnknownKey)
	}

	provider.keys.Store(new(keySet(ed, rs, ec256)))
	return v, provider
}

// While the rate limit prevents a refetch, a token of an unknown key gets ErrKeysUnavailable, because the key may be
// new. After the next fetch, it is accepted or gets ErrUnknownKey.
func TestNewKeyIsUndecidedUntilNextFetch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, _ := rotateWhileRateLimited(t)
		withKID := rs.token()
		withoutKID := ec256.sign(`{"alg":"ES256"}`, payload(""))
		madeUp := ed.sign(`{"alg":"EdDSA","kid":"made-up"}`, payload(""))
		for _, raw := range []string{withKID, withKID, withoutKID} {
			expectVerify(t, v, "a new key before the fetch", raw, ErrKeysUnavailable)
		}
		expectVerify(t, v, "a made-up key before the fetch", madeUp, ErrKeysUnavailable)

		// VerifyReport waits for the rate limit, and then fetches the keys.
		began := time.Now()
		_, err := v.VerifyReport(t.Context(), withKID)
		if limit := minRefetchInterval + time.Second; err != nil || time.Since(began) > limit {
			t.Fatalf("VerifyReport() = %v after %s, want nil within %s", err, time.Since(began), limit)
		}

		expectVerify(t, v, "a new key after the fetch", withKID, nil)
		expectVerify(t, v, "a new key without kid after the fetch", withoutKID, nil)
		expectVerify(t, v, "a made-up key after the fetch", madeUp, ErrUnknownKey)
	})
}

// A flood of tokens with made-up key ids causes few fetches, and takes bounded memory.
func TestMadeUpKeyIDsHaveBoundedCost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, provider := rotateWhileRateLimited(t)
		must(v.VerifyReport(t.Context(), rs.token())) // waits until the new keys are fetched

		// Send three times as many tokens as the issuer may remember.
		before := provider.requests.Load()
		for n := range 3 * maxUnknownKeyTokens {
			if verifyErr(t, v, ed.sign(fmt.Sprintf(`{"alg":"EdDSA","kid":"%d"}`, n), payload(""))) == nil {
				t.Fatal("Verify(a made-up key id) = nil, want an error")
			}
			time.Sleep(10 * time.Millisecond) // virtual: half a minute in all
		}

		// The rate limit allows one fetch every 5 s, which makes 7 in 30 s, counting both ends.
		if n := provider.requests.Load() - before; n > 7 {
			t.Errorf("the provider saw %d fetches in half a minute, want at most 7", n)
		}
		if n := len(v.issuers.Load().first.unknownKeyTokens.arrivals); n > maxUnknownKeyTokens {
			t.Errorf("the issuer remembers %d tokens, want at most %d", n, maxUnknownKeyTokens)
		}
	})
}

// An issuer URL with plain HTTP is accepted on loopback, accepted with a warning in a private network, and otherwise
// refused.
func TestPlainHTTPNeedsPrivateNetwork(t *testing.T) {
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
				t.Errorf("NewVerifier(%s): %s, want %s", name, got, want)
			}
		}
	}
}

// A discovery document may name a key set without TLS only if the issuer's own URL has no TLS either.
func TestDiscoveryRefusesDowngradeToHTTP(t *testing.T) {
	// Both issuers name a key set at an http URL. want is the number of keys that get loaded.
	for name, want := range map[string]int{"http://keycloak:8080": 1, "https://id.example": 0} {
		synctest.Test(t, func(t *testing.T) {
			provider := new(fakeProvider) // serves one JSON object that is both the discovery document and the key set
			provider.keys.Store(new(fmt.Appendf(nil, `{"issuer":%q,"jwks_uri":"http://keycloak:8080/certs",%s`, name,
				keySet(ed)[1:])))
			if got := startVerifier(t, provider, Issuer{Name: name, Discovery: true}).Keys()[0]; got.Keys != want {
				t.Errorf("Keys()[0] = %+v, want %d keys", got, want)
			}
		})
	}
}

// An action is a token that Keycloak sends to announce a logout. It has no iss, so VerifyAction attributes it to a
// realm (a Keycloak issuer) only if exactly one realm has its key.
func TestVerifyActionFindsRealmByKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		provider := new(fakeProvider)
		provider.keys.Store(new(keySet(ed)))
		v := startVerifier(t, provider,
			Issuer{Name: iss + "/realms/a", JWKSURL: iss + "/keys"},
			Issuer{Name: iss + "/realms/b", KeysJSON: keySet(rs)},
			Issuer{Name: iss, KeysJSON: keySet(ec256)})
		// realmOf returns the realm of an action that s has signed, or the text of the error.
		realmOf := func(s signer) string {
			r, err := v.VerifyAction(t.Context(), s.sign(s.header(), `{"action":"LOGOUT"}`))
			if err != nil {
				return err.Error()
			}
			return strings.TrimPrefix(r.Issuer, iss+"/realms/")
		}

		if got := realmOf(ed); got != "a" {
			t.Errorf("VerifyAction(key of realm a) = %q, want a", got)
		}
		if got := realmOf(rs); got != "b" {
			t.Errorf("VerifyAction(key of realm b) = %q, want b", got)
		}
		if got := realmOf(ec256); got != ErrUnknownKey.Error() {
			t.Errorf("VerifyAction(key of an issuer that is no realm) = %q, want ErrUnknownKey", got)
		}

		// Realm a publishes a new key, and also the key of realm b.
		next := newSigner("EdDSA", "next", ed.key)
		provider.keys.Store(new(keySet(next, rs)))
		if got := realmOf(next); got != "a" {
			t.Errorf("VerifyAction(new key of realm a) = %q, want a", got)
		}
		if got := realmOf(rs); !strings.Contains(got, "several realms") {
			t.Errorf("VerifyAction(key of both realms) = %q, want an error about several realms", got)
		}
	})
}

// If the caller's context has ended, an unknown key id triggers a refetch in the background.
func TestEndedContextRefetchesInBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		provider := new(fakeProvider)
		provider.keys.Store(new(keySet(ed)))
		v := startVerifier(t, provider, Issuer{Name: iss, JWKSURL: iss + "/keys"})
		ended, cancel := context.WithCancel(t.Context())
		cancel()

		// The provider adds a key. Verify cannot wait for it, but the background fetch may be quick enough.
		provider.keys.Store(new(keySet(ed, rs)))
		fresh := rs.token()
		before := provider.requests.Load()
		if _, err := v.Verify(ended, fresh, atNow); err != nil && !errors.Is(err, ErrKeysUnavailable) {
			t.Fatalf("Verify before the fetch = %v, want nil or ErrKeysUnavailable", err)
		}

		synctest.Wait()
		if _, err := v.Verify(ended, fresh, atNow); err != nil {
			t.Fatalf("Verify after the fetch = %v, want nil", err)
		}

		// Such refetches obey the rate limit, and the ended context does not count as a failure of the provider.
		madeUp := ed.sign(`{"alg":"EdDSA","kid":"made-up"}`, payload(""))
		for range 50 {
			_, err := v.Verify(ended, madeUp, atNow)
			if err == nil || v.issuers.Load().first.lastReadFailed() {
				t.Fatalf("Verify(a made-up key id) = %v with %+v, want an error and no failed read", err, v.Keys())
			}
			synctest.Wait()
		}
		if n := provider.requests.Load() - before; n > 3 {
			t.Errorf("the provider saw %d fetches, want at most 3", n)
		}
	})
}

// If the issuer replaces its key and keeps the id, the first wrong signature triggers a refetch that finds the new key.
func TestNewKeyUnderSameIDIsRefetched(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		provider := new(fakeProvider)
		provider.keys.Store(new(keySet(ed)))
		provider.status.Store(http.StatusOK)
		v := must(NewVerifier(Config{
			Issuers: []Issuer{{Name: iss, JWKSURL: iss + "/keys"}}, HTTPClient: &http.Client{Transport: provider},
			Remember: ampleCacheBytes,
		}))
		go func() { _ = v.Run(t.Context()) }()
		expect := func(what string, s signer, want error) {
			t.Helper()
			synctest.Wait()
			_, err := v.Verify(t.Context(), s.token(), atNow)
			if !errors.Is(err, want) {
				t.Fatalf("Verify(%s) = %v, want %v", what, err, want)
			}
		}
		// next publishes a new key under the old id.
		next := func() signer {
			s := newSigner("EdDSA", ed.kid, must(ed25519Key()))
			provider.keys.Store(new(keySet(s)))
			return s
		}
		expect("a token of the first key", ed, nil)

		// The new key works after one failure, and the old one no longer does.
		second := next()
		expect("the first token of the second key", second, ErrSignature)
		expect("that token after the refetch", second, nil)
		expect("the cached token of the first key", ed, ErrSignature)

		// If the key changes again at once, the refetch must wait for the rate limit.
		third := next()
		expect("a token of the third key, within the rate limit", third, ErrSignature)
		time.Sleep(minRefetchInterval + time.Second) // virtual: the refetch is put off, not dropped
		expect("that token later", third, nil)

		// A provider sends a logout token only once, so VerifyReport waits for the refetch instead of failing.
		fourth := next()
		if _, err := v.VerifyReport(t.Context(), fourth.token()); err != nil {
			t.Errorf("VerifyReport(a token of the fourth key) = %v, want nil", err)
		}
	})
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// All triggers of refetches share a limit of one fetch in five seconds, whatever the provider answers.
func TestRefetchesShareOneLimit(t *testing.T) {
	t.Parallel()
	forger := newSigner("EdDSA", ed.kid, must(ed25519Key()))
	// Each token triggers a refetch: by a wrong signature with a known kid, by one without a kid, or by an unknown kid.
	tokens := []string{
		forger.token(), forger.sign(`{"alg":"EdDSA"}`, payload("")),
		forger.sign(`{"alg":"EdDSA","kid":"made-up"}`, payload("")),
	}
	// first is the HTTP status of the initial fetch, and then that of all later ones. 0 means unreachable.
	for _, c := range []struct{ first, then int32 }{{200, 200}, {200, 500}, {200, 0}, {500, 500}} {
		synctest.Test(t, func(t *testing.T) {
			provider := new(fakeProvider)
			provider.keys.Store(new(keySet(ed)))
			provider.status.Store(c.first)
			v := must(NewVerifier(Config{
				Issuers: []Issuer{{Name: iss, JWKSURL: iss + "/keys"}}, HTTPClient: &http.Client{Transport: provider},
			}))
			go func() { _ = v.Run(t.Context()) }()
			synctest.Wait()

			provider.status.Store(c.then)
			const rounds = 2 * 59 // two a second, for 59 s
			for n := range rounds {
				_, _ = v.Verify(t.Context(), tokens[n%len(tokens)], atNow)
				v.Refetch(iss)
				time.Sleep(time.Second / 2) // virtual: just under a minute in all
			}
			// Not counting the initial fetch, there must be one every 5 s.
			if got := provider.requests.Load() - 1; got < 11 || got > 12 {
				t.Errorf("status %d, then %d: %d refetches in a minute, want 11 or 12", c.first, c.then, got)
			}
		})
	}
}

// Neither a forged token nor a good one waits for the refetch that a failed signature has asked for.
func TestFailedSignatureDoesNotWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		provider := new(fakeProvider)
		provider.keys.Store(new(keySet(ed)))
		provider.status.Store(http.StatusOK)
		// The provider answers the first fetch, and hangs on all later ones. Any wait would advance the virtual clock.
		hangs := roundTripper(func(r *http.Request) (*http.Response, error) {
			if provider.requests.Load() == 0 {
				return provider.RoundTrip(r)
			}
			<-r.Context().Done()
			return nil, r.Context().Err()
		})
		v := must(NewVerifier(Config{
			Issuers: []Issuer{{Name: iss, JWKSURL: iss + "/keys"}}, HTTPClient: &http.Client{Transport: hangs},
		}))
		go func() { _ = v.Run(t.Context()) }()

		forger := newSigner("EdDSA", ed.kid, must(ed25519Key()))
		began := time.Now()
		for range 3 {
			synctest.Wait()
			_, forged := v.Verify(t.Context(), forger.token(), atNow)
			_, good := v.Verify(t.Context(), ed.token(), atNow)
			if !errors.Is(forged, ErrSignature) || good != nil || time.Since(began) > 0 {
				t.Fatalf("Verify(forged) = %v and Verify(good) = %v after %s, want ErrSignature and nil at once",
					forged, good, time.Since(began))
			}
		}
	})
}

// A verifier that starts during a long outage is ready within seconds of its end. It must not back off, because it gets
// no tokens that would trigger a refetch.
func TestVerifierIsReadySoonAfterOutageEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		provider := new(fakeProvider) // unreachable until its status is set
		provider.keys.Store(new(keySet(ed)))
		v := must(NewVerifier(Config{
			Issuers: []Issuer{{Name: iss, JWKSURL: iss + "/keys"}}, HTTPClient: &http.Client{Transport: provider},
		}))
		go func() { _ = v.Run(t.Context()) }()
		time.Sleep(5 * time.Minute) // virtual: the issuer is down

		provider.status.Store(http.StatusOK)
		time.Sleep(minRefetchInterval + time.Second) // virtual: past the next refetch
		if !v.Ready() {
			t.Error("Ready() = false 6 s after the issuer is up, want true")
		}
	})
}

// An outage of the provider is logged once, and the warning says whether earlier keys are still in use.
func TestOutageLogSaysWhetherKeysRemain(t *testing.T) {
	t.Parallel()
	// If the first fetch fails (status 0: unreachable), there are no keys. If it succeeds, its keys remain.
	for status, want := range map[int32]string{0: "tokens cannot be verified", http.StatusOK: "the last good one"} {
		var log strings.Builder
		synctest.Test(t, func(t *testing.T) {
			provider := new(fakeProvider)
			provider.keys.Store(new(keySet(ed)))
			provider.status.Store(status)
			v := must(NewVerifier(Config{
				Issuers: []Issuer{{Name: iss, JWKSURL: iss + "/keys"}}, HTTPClient: &http.Client{Transport: provider},
				Logger: hclog.New(&hclog.LoggerOptions{Output: &log}),
			}))
			go func() { _ = v.Run(t.Context()) }()
			synctest.Wait()

			provider.status.Store(0)
			time.Sleep(time.Hour) // virtual: the issuer is down for several refetches
		})
		if got := log.String(); strings.Count(got, "is not available") != 1 || !strings.Contains(got, want) {
			t.Errorf("after a first fetch with status %d, the log is %q, want one warning with %q", status, got, want)
		}
	}
}

// The error of Fetch names the URL and the cause, without the parts of URLs that may hold secrets.
func TestFetchErrorNamesURL(t *testing.T) {
	t.Parallel()
	// "canary" marks the parts of URLs that must not appear in an error.
	byURL, discovery := Issuer{Name: iss, JWKSURL: iss + "/keys?key=canary"}, Issuer{Name: iss, Discovery: true}
	for _, c := range []struct {
		issuer               Issuer
		status               int // 0: not reachable
		location, body, want string
	}{
		{issuer: byURL, status: 0, want: iss + "/keys: connection refused"},
		{issuer: byURL, status: 404, want: iss + "/keys: status 404"},
		{
			issuer: byURL, status: 301, location: "keys/?key=canary",
			want: iss + "/keys: status 301, a redirect to " + iss + "/keys/,",
		},
		{
			issuer: byURL, status: 302, location: "https://a:canary@sso.example/in?s=canary#canary",
			want: "a redirect to https://sso.example/in,",
		},
		{issuer: byURL, status: 200, body: "<html>", want: iss + "/keys: keys: malformed"},
		{issuer: byURL, status: 200, body: `{"keys":[]}`, want: iss + "/keys: keys: missing"},
		{issuer: discovery, status: 404, want: iss + "/.well-known/openid-configuration: status 404"},
		{
			issuer: discovery, status: 200, body: "<html>",
			want: iss + "/.well-known/openid-configuration: the document is not JSON",
		},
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

// VerifyReport, which verifies logout tokens, rereads a keys file regardless of the rate limit. So it accepts a token
// of a new key at once, even right after another read.
func TestVerifyReportRereadsKeysFileAtOnce(t *testing.T) {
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
		next := newSigner("EdDSA", ed.kid, must(ed25519Key()))
		began := time.Now()
		raw := next.token()
		if _, err := v.VerifyReport(t.Context(), raw); !errors.Is(err, ErrSignature) {
			t.Errorf("VerifyReport before the change = %v, want ErrSignature", err)
		}

		publish(string(keySet(next)) + "\n") // the newline changes the size, so that the change is noticed
		if _, err := v.VerifyReport(t.Context(), raw); err != nil || time.Since(began) > 0 {
			t.Errorf("VerifyReport = %v after %s, want nil at once", err, time.Since(began))
		}
	})
}

// If Verify has already triggered a refetch for a forged token, VerifyReport rejects it without waiting for another.
func TestVerifyReportReusesEarlierRefetch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		provider := new(fakeProvider)
		provider.keys.Store(new(keySet(ed)))
		v := startVerifier(t, provider, Issuer{Name: iss, JWKSURL: iss + "/keys"})
		forger := newSigner("EdDSA", ed.kid, must(ed25519Key()))
		began := time.Now()
		raw := forger.token()

		_, _ = v.Verify(t.Context(), raw, atNow) // fails, and starts a refetch in the background
		synctest.Wait()
		if _, err := v.VerifyReport(t.Context(), raw); !errors.Is(err, ErrSignature) || time.Since(began) > 0 {
			t.Errorf("VerifyReport = %v after %s, want ErrSignature at once", err, time.Since(began))
		}
	})
}
