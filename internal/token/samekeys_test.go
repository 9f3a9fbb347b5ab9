package token

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Two issuers with the same key get a warning each, because they may be one provider under two names. There is none if
// one name is a pattern for the other, if UserPool says whether they share users, or if the provider is known to share
// keys between tenants, as Microsoft (sts.windows.net) does.
func TestSameKeysAreLogged(t *testing.T) {
	file := func(letter string) []string {
		path := filepath.Join(t.TempDir(), "secret")
		if err := os.WriteFile(path, []byte(strings.Repeat(letter, 64)), 0o600); err != nil {
			t.Fatal(err)
		}
		return []string{path}
	}

	for _, c := range []struct {
		a, b     Issuer
		secret   string // the secret of b; that of a is "x"
		warnings int    // the expected number of warnings
	}{
		{a: Issuer{Name: "a"}, b: Issuer{Name: "b"}, secret: "x", warnings: 2},
		{a: Issuer{Name: "a"}, b: Issuer{Name: "b"}, secret: "y", warnings: 0},
		{a: Issuer{Name: "a/*"}, b: Issuer{Name: "a/b"}, secret: "x", warnings: 0},
		{a: Issuer{Name: "a", UserPool: "shop"}, b: Issuer{Name: "b", UserPool: "shop"}, secret: "x", warnings: 0},
		{a: Issuer{Name: "a", UserPool: "shop"}, b: Issuer{Name: "b", UserPool: "staff"}, secret: "x", warnings: 0},
		{
			a: Issuer{Name: "https://sts.windows.net/t/"}, b: Issuer{Name: "https://sts.windows.net/u/"},
			secret: "x", warnings: 0,
		},
	} {
		c.a.SecretFiles, c.b.SecretFiles = file("x"), file(c.secret)
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			logger := hclog.New(&hclog.LoggerOptions{Output: &log})
			v, err := NewVerifier(Config{Issuers: []Issuer{c.a, c.b}, Logger: logger})
			if err != nil {
				t.Fatal(err)
			}

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := v.Run(ctx); err != nil || strings.Count(log.String(), "same key") != c.warnings {
				t.Errorf("%s and %s: Run() = %v with log %q, want nil and %d warnings",
					c.a.Name, c.b.Name, err, &log, c.warnings)
			}
		})
	}
}
