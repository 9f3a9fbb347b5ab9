package token

import (
	"context"
	"errors"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// sendTokens verifies a token of s n times, and ignores the results.
func sendTokens(t *testing.T, v *Verifier, s signer, n int) {
	raw := s.token()
	for range n {
		_, _ = v.Verify(t.Context(), raw, atNow)
	}
}

// expectNoneVerified checks whether the keys of v's first issuer are reported as probably wrong.
func expectNoneVerified(t *testing.T, v *Verifier, when string, want bool) {
	t.Helper()
	if got := v.Keys()[0].NoneVerified; got != want {
		t.Errorf("%s: Keys()[0].NoneVerified = %t, want %t", when, got, want)
	}
}

// A secret that has rejected rejectionThreshold tokens and verified none is reported as probably wrong: in
// KeyState.NoneVerified, and once in the log. The first token that verifies clears NoneVerified.
func TestWrongSecretIsReported(t *testing.T) {
	const secret = "c2lnbnMgdGhlIHRva2VucyBvZiBvdXIgbGl0dGxlIHNob3AuLi4="
	// These are typical mistakes in a secret file. @ stands for the secret.
	for _, form := range []string{
		`"@"`, `name=@`, `JWT_SECRET=@`, "# login\nPORT=80\nSECRET=@", `#@`, `base64:@`, `x@`,
	} {
		for _, issuer := range []signer{newSigner("HS256", "", []byte(secret)), ed} {
			text := strings.ReplaceAll(form, "@", secret)
			v, log := verifierWithLog(t, text+"\r\n")
			sendTokens(t, v, issuer, rejectionThreshold-1)
			expectNoneVerified(t, v, form+", after a few tokens", false)

			sendTokens(t, v, issuer, 2*rejectionThreshold)
			expectNoneVerified(t, v, form+", after many tokens", true)
			if got := log.String(); strings.Count(got, "verified none") != 1 || strings.Contains(got, text) {
				t.Errorf("%s: the log is %q, want one report without the secret", form, got)
			}

			// Sign a token with the file's literal text, which proves the secret right after all.
			if err := verifyHS256(t, v, []byte(text)); err != nil {
				t.Errorf("Verify(a token signed with %s) = %v, want nil", form, err)
			}
			expectNoneVerified(t, v, form+", after a good token", false)
		}
	}
}

// Keys are reported as wrong once they have rejected rejectionThreshold tokens and verified none. When the keys change,
// neither the verified nor the rejected tokens of the removed keys count for the new set.
func TestKeyChangeResetsWrongKeyReport(t *testing.T) {
	good, forger := newSigner("HS256", "", []byte("the old secret")), newSigner("HS256", "", []byte("forged"))
	v := must(secretFilesVerifier(t, "the next secret", "the old secret"))
	sendTokens(t, v, good, 1)
	sendTokens(t, v, forger, 2*rejectionThreshold)
	expectNoneVerified(t, v, "forged tokens beside a good one", false)

	// Overwrite the second file, whose secret has verified the good token.
	i := v.issuers.Load().first
	replace := func(secret string) {
		err := errors.Join(os.WriteFile(i.SecretFiles[1], []byte(secret), 0o600), i.readKeys(t.Context()))
		if err != nil {
			t.Fatal(err)
		}
	}
	replace("a typo")
	sendTokens(t, v, good, rejectionThreshold)
	expectNoneVerified(t, v, "a good key is replaced by a wrong one", true)

	replace("another typo")
	expectNoneVerified(t, v, "that key is replaced", false)
}

// Keys from a URL are reported as wrong once they have rejected rejectionThreshold tokens and verified none. Fetching
// the same keys again does not clear the report.
func TestWrongKeySetIsReported(t *testing.T) {
	t.Parallel()
	// The URL serves the key ed. Each case signs with a different key, and is named for how that compares with ed.
	for name, s := range map[string]signer{
		"another id": rs, "the same id": newSigner("EdDSA", ed.kid, must(ed25519Key())), "another algorithm": oct,
	} {
		synctest.Test(t, func(t *testing.T) {
			provider := new(fakeProvider)
			provider.keys.Store(new(keySet(ed)))
			v := startVerifier(t, provider, Issuer{Name: iss, JWKSURL: iss + "/keys"})
			sendTokens(t, v, s, rejectionThreshold)
			if err := v.Fetch(t.Context()); err != nil {
				t.Fatal(err)
			}
			expectNoneVerified(t, v, name, true)
		})
	}
}

// With KeyDir, a key that has verified a token is not reported as wrong after a restart. A different key still is.
func TestProvenKeyIsNotReportedAsWrongAfterRestart(t *testing.T) {
	dir := t.TempDir()
	forger := newSigner("EdDSA", ed.kid, must(ed25519Key()))
	start := func(keys ...signer) *Verifier {
		return must(NewVerifier(Config{KeyDir: dir, Issuers: []Issuer{{Name: iss, KeysJSON: []byte(keySet(keys...))}}}))
	}
	synctest.Test(t, func(t *testing.T) {
		v := start(ed)
		go v.Run(t.Context())
		sendTokens(t, v, ed, 1)
		synctest.Wait() // Run saves in KeyDir that the key has verified a token
	})

	// Restart with ed among the keys, and send enough forged tokens to get unproven keys reported.
	v := start(rs, ed)
	sendTokens(t, v, forger, rejectionThreshold)
	expectNoneVerified(t, v, "the same key", false)

	// Restart with a key that has the id of ed, but has never verified a token.
	v = start(forger)
	sendTokens(t, v, ed, rejectionThreshold)
	expectNoneVerified(t, v, "another key", true)
}

// Once keys from a URL have verified a token, later keys from that URL are not reported as wrong.
func TestRotatedKeysAreNotReportedAsWrong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		provider := new(fakeProvider)
		provider.keys.Store(new(keySet(ed)))
		v := startVerifier(t, provider, Issuer{Name: iss, JWKSURL: iss + "/keys"})
		sendTokens(t, v, ed, 1)

		// Rotate the key, and send enough tokens of the old one to get unproven keys reported.
		provider.keys.Store(new(keySet(rs)))
		if err := v.Fetch(t.Context()); err != nil {
			t.Fatal(err)
		}
		sendTokens(t, v, ed, rejectionThreshold)
		expectNoneVerified(t, v, "tokens of the former key", false)
	})
}

// While another issuer verifies tokens, the keys of an idle issuer are reported as wrong (NoneVerified) only for
// rejected tokens that match their id and algorithm. Other rejected tokens set NoneMatched.
func TestIdleKeyIsReportedOnlyForTokensThatNameIt(t *testing.T) {
	const idle, busy = iss + "/realms/idle", iss + "/realms/used"
	v := must(NewVerifier(Config{Issuers: []Issuer{
		{Name: idle, KeysJSON: []byte(keySet(ed))}, {Name: busy, KeysJSON: []byte(keySet(rs))},
	}}))
	forger := newSigner("EdDSA", ed.kid, must(ed25519Key()))
	sendAs := func(name string, s signer) {
		for range rejectionThreshold {
			_, _ = v.Verify(t.Context(), s.sign(s.header(), `{"iss":"`+name+`"}`), atNow)
		}
	}

	// A Keycloak action has no iss, so it is tried on all realms. Its rejection must count against none.
	for range rejectionThreshold {
		_, _ = v.VerifyAction(t.Context(), forger.sign(forger.header(), `{"action":"LOGOUT"}`))
	}
	expectNoneVerified(t, v, "messages of another realm", false)

	// Once the busy issuer has verified a token, tokens with other algorithms or key ids do not count against the idle
	// one.
	sendAs(busy, rs)
	sendAs(idle, oct)
	sendAs(idle, newSigner("EdDSA", "made-up", must(ed25519Key())))
	expectNoneVerified(t, v, "other algorithms and key ids", false)
	if !v.Keys()[0].NoneMatched {
		t.Error("NoneMatched = false after other algorithms and key ids, want true")
	}

	// Wrong signatures under the idle issuer's own key id do count.
	sendAs(idle, forger)
	expectNoneVerified(t, v, "tokens that name the key", true)
}

// slowProvider answers after a second.
type slowProvider struct{ fakeProvider }

func (p *slowProvider) RoundTrip(r *http.Request) (*http.Response, error) {
	if !sleep(r.Context(), time.Second, nil) {
		return nil, r.Context().Err()
	}
	return p.fakeProvider.RoundTrip(r)
}

// A caller that gives up during a refetch does not make the provider look down, and the new key still arrives.
func TestCanceledRefetchIsNotAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(slowProvider)
		p.status.Store(http.StatusOK)
		p.keys.Store(new(keySet(ed)))
		v := must(NewVerifier(Config{
			HTTPClient: &http.Client{Transport: p}, Issuers: []Issuer{{Name: iss, JWKSURL: iss + "/keys"}},
		}))
		go v.Run(t.Context())
		time.Sleep(time.Minute) // virtual: the first fetch ends
		p.keys.Store(new(keySet(ed, rs)))

		// A fetch takes a second, and each caller gives up after 100 ms. Repeat until the new key is accepted.
		raw := rs.token()
		for range 100 {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			_, err := v.Verify(ctx, raw, atNow)
			<-ctx.Done()
			cancel()
			if err == nil {
				return
			}
			if failure := v.Keys()[0].Err; failure != "" || !errors.Is(err, ErrRefetchPending) {
				t.Fatalf("Verify() = %v and the keys have the error %q, want a pending refetch", err, failure)
			}
		}
		t.Error("Verify(a token of the new key) still fails after 10 s, want nil")
	})
}

// LearnVerified asks another verifier which keys have verified a token there. That clears a report of wrong keys only
// if both have the same key. Ids that were not asked for are ignored.
func TestLearnVerifiedClearsReportOnlyForSameKey(t *testing.T) {
	const secret = "the secret of the shop"
	busy := must(secretFilesVerifier(t, secret))
	sendTokens(t, busy, newSigner("HS256", "", []byte(secret)), 1)

	// own is the secret of the verifier that asks, and blamed says whether it is still reported afterwards.
	for own, blamed := range map[string]bool{secret: false, secret + "\n": false, "a typo": true} {
		v := must(secretFilesVerifier(t, own))
		sendTokens(t, v, newSigner("HS256", "", []byte("forged")), rejectionThreshold)
		// The answer includes an id that was not asked for, which would be unsafe as a file name.
		v.LearnVerified(func(ids []string) []string { return append(busy.WhichVerified(ids), "../unasked") })
		expectNoneVerified(t, v, own, blamed)
		if v.proofs.has("../unasked") {
			t.Error("LearnVerified stored an id that it had not asked for, want it ignored")
		}
	}
}
