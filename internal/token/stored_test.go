package token

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// After a restart, the keys saved in KeyDir are used only if the provider is down and the file is recent, intact and
// from the same URL.
func TestSavedKeysAreUsedWhileProviderIsDown(t *testing.T) {
	t.Parallel()
	// edit returns a step that replaces text in the saved file, and age one that lets time pass.
	edit := func(from, to string) func(string, *fakeProvider, *Issuer) {
		return func(file string, _ *fakeProvider, _ *Issuer) {
			_ = os.WriteFile(file, []byte(strings.Replace(string(must(os.ReadFile(file))), from, to, 1)), 0o600)
		}
	}
	age := func(d time.Duration) func(string, *fakeProvider, *Issuer) {
		return func(string, *fakeProvider, *Issuer) { time.Sleep(d) } // virtual: the saved keys age
	}

	for name, c := range map[string]struct {
		between func(file string, provider *fakeProvider, i *Issuer) // what happens between the two starts
		want    error
	}{
		"nearly too old":  {age(maxStoredAge - time.Minute), nil},
		"too old":         {age(maxStoredAge + time.Minute), ErrKeysUnavailable},
		"missing":         {func(file string, _ *fakeProvider, _ *Issuer) { _ = os.Remove(file) }, ErrKeysUnavailable},
		"no JSON":         {edit("{", ""), ErrKeysUnavailable},
		"a damaged key":   {edit(`"pkix":"M`, `"pkix":"A`), ErrKeysUnavailable},
		"another version": {edit(`"version":1`, `"version":2`), ErrKeysUnavailable},
		"another URL":     {func(_ string, _ *fakeProvider, i *Issuer) { i.JWKSURL += "2" }, ErrKeysUnavailable},
		"the provider is up, and has removed the key": {func(_ string, provider *fakeProvider, _ *Issuer) {
			provider.keys.Store(new(keySet(rs)))
			provider.status.Store(http.StatusOK)
		}, ErrUnknownKey},
	} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			provider := new(fakeProvider)
			i := Issuer{Name: iss, JWKSURL: iss + "/keys"}
			start := func() *Verifier {
				client := &http.Client{Transport: provider}
				v := must(NewVerifier(Config{Issuers: []Issuer{i}, HTTPClient: client, KeyDir: dir}))
				if v.Ready() {
					t.Errorf("%s: Ready() before the first fetch = true, want false", name)
				}
				_ = v.Fetch(t.Context())
				return v
			}

			// The first start saves the public keys, but not the secret that the set also has.
			secret := `{"keys":[{"kty":"oct","kid":"canary","k":"` + strings.Repeat("A", 44) + `"},`
			provider.keys.Store(new([]byte(strings.Replace(string(keySet(ed, rs, ec256)), `{"keys":[`, secret, 1))))
			provider.status.Store(http.StatusOK)
			start()
			file := must(filepath.Glob(filepath.Join(dir, "*")))[0]
			if strings.Contains(string(must(os.ReadFile(file))), "canary") {
				t.Error("the saved file has the secret key, want only public keys")
			}

			// The second start finds the provider down, unless the case changes that.
			provider.status.Store(http.StatusBadGateway)
			c.between(file, provider, &i)
			v := start()
			for _, s := range []signer{ed, ec256} {
				err := verifyErr(t, v, s.token())
				wantReady := c.want != ErrKeysUnavailable
				if !errors.Is(err, c.want) || v.Ready() != wantReady {
					t.Errorf("%s: Verify() = %v and Ready() = %t, want %v and %t",
						name, err, v.Ready(), c.want, wantReady)
				}
				time.Sleep(minRefetchInterval) // virtual: the keys may be fetched again
			}
		})
	}
}

// A verifier is ready once any issuer has keys, and stays ready if that issuer is removed.
func TestReadyOnceAnyIssuerHasKeys(t *testing.T) {
	t.Parallel()
	down := Issuer{Name: "https://down.example", Discovery: true} // has no keys, because nothing fetches them
	v := must(NewVerifier(Config{Issuers: []Issuer{down, {Name: iss, KeysJSON: keySet(ed)}}}))
	if !v.Ready() {
		t.Error("Ready() with keys for one of two issuers = false, want true")
	}

	v.Replace(must(NewVerifier(Config{Issuers: []Issuer{down}})))
	if !v.Ready() {
		t.Error("Ready() after Replace = false, want true")
	}
}

// A verifier whose only issuer is declared with NoKeys is ready at once, because it has no keys to wait for.
func TestReadyIfNoKeysAreNeeded(t *testing.T) {
	v := must(NewVerifier(Config{Issuers: []Issuer{{NoKeys: true}}, Together: true}))
	if !v.Ready() {
		t.Error("Ready() = false, want true")
	}
}
