package token

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
)

// send verifies n tokens of s.
func send(t *testing.T, v *Verifier, s signer, n int) {
	raw := s.sign(s.header(), payload(""))
	for range n {
		_, _ = v.Verify(t.Context(), raw, now.UnixMilli())
	}
}

func expectNoneVerified(t *testing.T, v *Verifier, when string, want bool) {
	t.Helper()
	if got := v.Keys()[0].NoneVerified; got != want {
		t.Errorf("%s: Keys()[0].NoneVerified = %t, want %t", when, got, want)
	}
}

// Any text is taken for a secret. Only the tokens show whether it is the right one.
func TestWrongSecretIsReported(t *testing.T) {
	const secret = "c2lnbnMgdGhlIHRva2VucyBvZiBvdXIgbGl0dGxlIHNob3AuLi4="
	for _, form := range []string{
		`"@"`, `name=@`, `JWT_SECRET=@`, "# login\nPORT=80\nSECRET=@", `#@`, `base64:@`, `{"secret":"@"}`, `x@`,
		"https://id.example/realms/shop/jwks.json", "${APPLICATION_JWT_SIGNING_SECRET_KEY}",
	} {
		for _, issuer := range []signer{newSigner("HS256", "", []byte(secret)), ed} {
			text := strings.ReplaceAll(form, "@", secret)
			v, log := logged(t, text+"\r\n")
			send(t, v, issuer, manyRejected-1)
			expectNoneVerified(t, v, form+", after a few tokens", false)

			send(t, v, issuer, 2*manyRejected)
			expectNoneVerified(t, v, form+", after many tokens", true)
			if got := log.String(); strings.Count(got, "verified none") != 1 || strings.Contains(got, text) {
				t.Errorf("%s: the log is %q, want one report without the secret", form, got)
			}

			if err := verifySigned(t, v, []byte(text)); err != nil {
				t.Errorf("Verify(a token signed with %s) = %v, want nil", form, err)
			}
			expectNoneVerified(t, v, form+", after a good token", false)
		}
	}
}

func TestUsageBelongsToOneSet(t *testing.T) {
	good, forger := newSigner("HS256", "", []byte("the old secret")), newSigner("HS256", "", []byte("forged"))
	v := must(together(t, "the next secret", "the old secret"))
	send(t, v, good, 1)
	send(t, v, forger, 2*manyRejected)
	expectNoneVerified(t, v, "forged tokens beside a good one", false)

	i := v.issuers.Load().first
	replace := func(secret string) {
		if err := errors.Join(os.WriteFile(i.SecretFiles[1], []byte(secret), 0o600), i.read(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	replace("a typo")
	send(t, v, good, manyRejected)
	expectNoneVerified(t, v, "a good key is replaced by a wrong one", true)

	replace("another typo")
	expectNoneVerified(t, v, "that key is replaced", false)
}

// The URL is that of another issuer's keys. A refetch of the same keys starts nothing anew.
func TestWrongKeySetIsReported(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]signer{
		"another id": rs, "the same id": newSigner("EdDSA", ed.kid, must(ed25519Key())), "another algorithm": oct,
	} {
		synctest.Test(t, func(t *testing.T) {
			m := new(moody)
			m.keys.Store(new(keySet(ed)))
			v := runningWith(t, m, Issuer{Name: iss, JWKSURL: iss + "/keys"})
			send(t, v, s, manyRejected)
			if err := v.Fetch(t.Context()); err != nil {
				t.Fatal(err)
			}
			expectNoneVerified(t, v, name, true)
		})
	}
}
