package app

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
)

// The token cache gets a third of the heap limit, but at most 64 MiB.
func TestTokenCacheSizeDependsOnHeapLimit(t *testing.T) {
	// Restore the limit afterwards. SetMemoryLimit(-1) only reads it.
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	const MiB, noLimit = 1 << 20, math.MaxInt64
	for heap, want := range map[int64]int64{noLimit: 64 * MiB, 192 * MiB: 64 * MiB, 48 * MiB: 16 * MiB} {
		debug.SetMemoryLimit(heap)
		if got := tokenCacheBytes(); got != want || debug.SetMemoryLimit(-1) != heap {
			t.Errorf("tokenCacheBytes() with a heap limit of %d = %d, want %d and the limit unchanged", heap, got, want)
		}
	}
}

// Validate allows at most 1000 issuers, 2 MiB for their settings, and 256 issuers in one user pool (a group of issuers
// that share their users).
func TestValidateEnforcesIssuerLimits(t *testing.T) {
	for _, c := range []struct {
		count               int
		name, pool, wantErr string
	}{
		// Each name gets a suffix of 4 digits, so 508 bytes make a name of 512.
		{count: 1000, name: strings.Repeat("n", 508)},
		{count: 1001, name: "n", wantErr: "at most 1000"},
		{count: 1000, name: strings.Repeat("&", 508), wantErr: "at most 2 MiB"}, // each takes six bytes in JSON
		{count: 1, name: "n", pool: strings.Repeat("p", 2<<20), wantErr: "at most 2 MiB"},
		{count: 256, name: "n", pool: "p"},
		{count: 257, name: "n", pool: "p", wantErr: "at most 256"},
	} {
		entries := make([]string, c.count)
		for i := range entries {
			const entry = `{"issuer":"%s%04d","user_pool":%q,"jwks_url":"https://127.0.0.1/%[1]s"}` // never fetched
			entries[i] = fmt.Sprintf(entry, c.name, i, c.pool)
		}
		file := filepath.Join(t.TempDir(), "issuers.json")
		if err := os.WriteFile(file, []byte(`{"issuers":[`+strings.Join(entries, ",")+`]}`), 0o600); err != nil {
			t.Fatal(err)
		}

		_, err := Validate(file, "")
		if !isWantedError(err, c.wantErr) {
			t.Errorf("Validate() of %d issuers = %v, want %q", c.count, err, c.wantErr)
		}
	}
}
