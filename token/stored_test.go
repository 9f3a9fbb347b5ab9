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

// A verifier restarts, mostly while its provider is down.
func TestStoredKeys(t *testing.T) {
	t.Parallel()
	edit := func(from, to string) func(string, *moody, *Issuer) {
		return func(file string, _ *moody, _ *Issuer) {
			_ = os.WriteFile(file, []byte(strings.Replace(string(must(os.ReadFile(file))), from, to, 1)), 0o600)
		}
	}
	wait := func(d time.Duration) func(string, *moody, *Issuer) {
		return func(string, *moody, *Issuer) { time.Sleep(d) } // of the bubble
	}
	for name, c := range map[string]struct {
		between func(file string, m *moody, i *Issuer)
		want    error
	}{
		"nearly too old":  {wait(maxStoredAge - time.Minute), nil},
		"too old":         {wait(maxStoredAge + time.Minute), ErrKeysUnavailable},
		"missing":         {func(file string, _ *moody, _ *Issuer) { _ = os.Remove(file) }, ErrKeysUnavailable},
		"no JSON":         {edit("{", ""), ErrKeysUnavailable},
		"a damaged key":   {edit(`"pkix":"M`, `"pkix":"A`), ErrKeysUnavailable},
		"another version": {edit(`"version":1`, `"version":2`), ErrKeysUnavailable},
		"another URL":     {func(_ string, _ *moody, i *Issuer) { i.JWKSURL += "2" }, ErrKeysUnavailable},
		"the provider is up, and has removed the key": {func(_ string, m *moody, _ *Issuer) {
			m.keys.Store(new(keySet(rs)))
			m.status.Store(http.StatusOK)
		}, ErrUnknownKey},
	} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			m, i := new(moody), Issuer{Name: iss, JWKSURL: iss + "/keys"}
			start := func() *Verifier {
				client := &http.Client{Transport: m}
				v := must(NewVerifier(Config{Issuers: []Issuer{i}, HTTPClient: client, KeyDir: dir}))
				if v.Ready() {
					t.Errorf("%s: ready before the first fetch", name)
				}
				_ = v.Fetch(t.Context())
				return v
			}
			secret := `{"keys":[{"kty":"oct","kid":"canary","k":"` + strings.Repeat("A", 44) + `"},`
			m.keys.Store(new([]byte(strings.Replace(string(keySet(ed, rs, ec256)), `{"keys":[`, secret, 1))))
			m.status.Store(http.StatusOK)
			start()
			file := must(filepath.Glob(filepath.Join(dir, "*")))[0]
			if strings.Contains(string(must(os.ReadFile(file))), "canary") {
				t.Error("a secret is stored")
			}
			m.status.Store(http.StatusBadGateway)
			c.between(file, m, &i)
			v := start()
			for _, s := range []signer{ed, ec256} {
				_, err := v.Verify(t.Context(), s.sign(s.header(), payload("")), now.UnixMilli())
				if !errors.Is(err, c.want) || v.Ready() == (c.want == ErrKeysUnavailable) {
					t.Errorf("%s: %v, and ready is %t", name, err, v.Ready())
				}
				time.Sleep(minRefetchInterval) // virtual: the keys may be fetched again
			}
		})
	}
}

// One issuer with keys is enough, and a verifier that was ready stays so.
func TestReady(t *testing.T) {
	t.Parallel()
	down := Issuer{Name: "https://down.example", Discovery: true}
	v := must(NewVerifier(Config{Issuers: []Issuer{down, {Name: iss, KeysJSON: keySet(ed)}}}))
	before := v.Ready()
	v.Replace(must(NewVerifier(Config{Issuers: []Issuer{down}})))
	keyless := must(NewVerifier(Config{Issuers: []Issuer{{NoKeys: true}}, Together: true}))
	if !before || !v.Ready() || !keyless.Ready() {
		t.Error(before, v.Ready(), keyless.Ready())
	}
}
