package app

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/alloctest"
	"github.com/revokd/revokd/internal/testkit/modetest"
	"github.com/revokd/revokd/internal/token"
)

// A dev node stores its keys in one private file, and gets the same keys at its next start.
func TestDevIdentitySurvivesRestart(t *testing.T) {
	dir := t.TempDir()
	first, err := devIdentity(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	second, err := devIdentity(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	if first.key != second.key || first.key == (revocation.Key{}) {
		t.Error("the second devIdentity() has another fingerprint key or none, want that of the first")
	}
	if string(first.issuer.JWKS()) != string(second.issuer.JWKS()) {
		t.Error("the second devIdentity() has other issuer keys, want those of the first")
	}

	info, err := os.Stat(filepath.Join(dir, identityFile))
	if err != nil || !modetest.Has(info, 0o600) {
		t.Errorf("the identity file has the mode %v (%v), want 0600", info.Mode(), err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) != 1 {
		t.Errorf("ReadDir() = %v, %v, want only the identity file", entries, err)
	}

	// Another node has other keys.
	other, err := devIdentity(t.TempDir(), nil)
	if err != nil || other.key == first.key {
		t.Errorf("devIdentity() in another directory returns the same key or fails (%v), want a new key", err)
	}

	// The issuer that was loaded from the file can still sign tokens.
	if _, err := second.issuer.Mint(devissuer.Params{Sub: "alice"}, time.Now()); err != nil {
		t.Errorf("Mint() with the loaded issuer = %v, want no error", err)
	}
}

// Processes that start together in one directory agree on one identity.
func TestConcurrentStartsShareOneDevIdentity(t *testing.T) {
	dir := t.TempDir()
	keys := make([]revocation.Key, 8)
	var wg sync.WaitGroup
	for i := range keys {
		wg.Go(func() {
			// Each goroutine proposes a different key.
			id, err := devIdentity(dir, func() (*identity, error) {
				shared, err := sharedIdentity()
				return &identity{key: revocation.Key{byte(i + 1)}, issuer: shared.issuer}, err
			})
			if err != nil {
				t.Error(err)
				return
			}
			keys[i] = id.key
		})
	}
	wg.Wait()

	for _, k := range keys {
		if k != keys[0] {
			t.Fatalf("devIdentity() returned the keys %v, want them all equal", keys)
		}
	}
}

// A damaged identity file is an error that does not quote the key. A missing file is an error if there is a journal,
// because the journal's revocations would not match a new key.
func TestDevIdentityRefusesBadFiles(t *testing.T) {
	// good returns a directory with a valid identity file, and the file's content.
	good := func(t *testing.T) (dir string, stored map[string]any) {
		t.Helper()
		dir = t.TempDir()
		if _, err := devIdentity(dir, sharedIdentity); err != nil {
			t.Fatal(err)
		}
		b, err := os.ReadFile(filepath.Join(dir, identityFile))
		if err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal(b, &stored); err != nil {
			t.Fatal(err)
		}
		return dir, stored
	}

	for name, tc := range map[string]struct {
		change func(map[string]any)
		want   string
	}{
		"other version": {func(m map[string]any) { m["version"] = 2 }, "version 2"},
		"unknown key":   {func(m map[string]any) { m["more"] = 1 }, "malformed"},
		"short key":     {func(m map[string]any) { m["fingerprint_key"] = "00" }, "fingerprint_key: malformed"},
		"zero key": {
			func(m map[string]any) { m["fingerprint_key"] = strings.Repeat("0", 32) },
			"fingerprint_key: out of range",
		},
		"no issuer": {func(m map[string]any) { m["issuer"] = nil }, "issuer"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, stored := good(t)
			tc.change(stored)
			b, err := json.Marshal(stored)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, identityFile), b, 0o600); err != nil {
				t.Fatal(err)
			}

			_, err = devIdentity(dir, nil)
			if err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("devIdentity() = %v, want an error with %q", err, tc.want)
			}
			if key := stored["fingerprint_key"].(string); err != nil && len(key) == 32 &&
				strings.Contains(err.Error(), key) {
				t.Error("the error of devIdentity() quotes the key, want it kept secret")
			}
		})
	}

	t.Run("journal without identity", func(t *testing.T) {
		dir := t.TempDir()
		if err := os.MkdirAll(filepath.Join(dir, journalDir, "x"), 0o700); err != nil {
			t.Fatal(err)
		}
		if _, err := devIdentity(dir, nil); err == nil || !strings.Contains(err.Error(), "there is a journal") {
			t.Errorf("devIdentity() = %v, want an error that mentions the journal", err)
		}
		if _, err := os.Stat(filepath.Join(dir, identityFile)); !os.IsNotExist(err) {
			t.Errorf("Stat of the identity file = %v, want it to stay missing", err)
		}
	})
}

// A key file must have exactly 32 hex digits, which are not all zero. The table maps the file's content to a part of
// the error, or to "" if it is valid. Both valid keys are the bytes 0, 1, 2, and so on.
func TestReadKeyRequires32HexDigits(t *testing.T) {
	dir := t.TempDir()
	for text, want := range map[string]string{
		"000102030405060708090a0b0c0d0e0f\n": "",
		"000102030405060708090A0B0C0D0E0F":   "",
		"":                                   "malformed",
		"0001":                               "malformed",
		strings.Repeat("00", 16):             "out of range",
		strings.Repeat("ab", 32):             "malformed",
		strings.Repeat("g", 32):              "malformed",
		strings.Repeat("a", 5000):            "too large",
	} {
		path := filepath.Join(dir, "key")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}

		key, err := ReadKey(path)
		switch {
		case want == "" && (err != nil || key[1] != 1):
			t.Errorf("ReadKey() of %q = %v, %v, want that key", text, key, err)
		case want != "" && (err == nil || !strings.Contains(err.Error(), want)):
			t.Errorf("ReadKey() of %.40q = %v, want an error with %q", text, err, want)
		}
	}
}

// readIssuers parses durations, resolves file names relative to the issuers file, and explains what is malformed.
func TestReadIssuersParsesFileOrExplainsError(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "issuers.json")
	read := func(text string) ([]string, error) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		issuers, err := readIssuers(path)
		var out []string
		for _, i := range issuers {
			out = append(out, i.Name+" "+i.KeysFile+" "+i.MaxTokenLifetime.String()+" "+i.Skew.String())
		}
		return out, err
	}

	got, err := read(`{"issuers":[` +
		`{"issuer":"https://a.example","keys_file":"k.json","max_token_lifetime":"15m","skew":"2s"},` +
		`{"issuer":"b","keys_file":"/k"}]}`)
	want := []string{"https://a.example " + filepath.Join(dir, "k.json") + " 15m0s 2s", "b /k 0s 0s"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("readIssuers() = %q, %v, want %q", got, err, want)
	}

	for text, want := range map[string]string{
		``:                           "malformed",
		`{}`:                         "at least one issuer",
		`{"issuers":[]}`:             "at least one issuer",
		`{"issuers":[{"iss":"a"}]}`:  `unknown field "iss"`,
		`{"issuers":[{}]} {}`:        "after top-level value",
		`{"issuers":[{"skew":5}]}`:   "a duration must be a string",
		`{"issuers":[{"skew":"5"}]}`: `a duration must be written as "30s"`,
	} {
		if _, err := read(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("readIssuers() of %s = %v, want an error with %q", text, err, want)
		}
	}
}

// For any input, parseIssuers uses bounded memory, and returns either an error or issuers with absolute key paths.
//
//fuzz:executions 4000
func FuzzIssuers(f *testing.F) {
	for _, seed := range []string{
		`{"issuers":[{"issuer":"https://a.example","keys_file":"k.json","max_token_lifetime":"15m","skew":"2s","algorithms":["EdDSA"]},{"issuer":"b","discovery":true}]}`, ``, `{}`, `{"issuers":[{}]} {}`, `{"issuers":[{"skew":5}]}`, `{"issuers":[null,{}]}`,
	} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		var issuers []token.Issuer
		var err error
		// Three bytes of input can become an issuer of 200 bytes, which is then copied.
		alloctest.AtMost(t, 500*len(b)+256<<10, func() { issuers, err = parseIssuers(b, "/etc/revokd/issuers.json") })
		if (len(issuers) == 0) == (err == nil) {
			t.Fatalf("parseIssuers() = %d issuers, %v, want either issuers or an error", len(issuers), err)
		}
		for _, i := range issuers {
			if i.KeysFile != "" && !filepath.IsAbs(i.KeysFile) {
				t.Fatalf("parseIssuers() returns the KeysFile %q, want an absolute path", i.KeysFile)
			}
		}
	})
}
