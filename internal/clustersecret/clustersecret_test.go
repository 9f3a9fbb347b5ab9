package clustersecret

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// vectors returns the test vectors in testdata/vectors.txt by name.
func vectors(t testing.TB) map[string]string {
	t.Helper()
	text, err := os.ReadFile("testdata/vectors.txt")
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if name, value, _ := strings.Cut(strings.TrimSpace(line), " "); name != "#" {
			values[name] = value
		}
	}
	return values
}

func parse(t testing.TB, text string) *File {
	t.Helper()
	f, err := Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// The keys, the CA and the tokens that are derived from a known secret equal the stored vectors. They must never
// change, or an upgrade would lock existing clusters and callers out.
func TestDerivationMatchesVectors(t *testing.T) {
	want := vectors(t)
	// Each line after the secret defines a caller: its kind, its name and a salt.
	f := parse(t, want["secret"]+"\napp shop salt1\nreader prometheus salt2\nadmin ann salt3\n")
	block, _ := pem.Decode(f.AuthoritiesPEM())
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}

	key, authority, sum := f.Key(), cert.RawSubjectPublicKeyInfo, sha256.Sum256(block.Bytes)
	got := map[string]string{
		"secret":          strings.TrimSpace(f.secrets[0].line()),
		"fingerprint-key": hex.EncodeToString(key[:]),
		"gossip-key":      hex.EncodeToString(f.GossipKeys()[0]),
		"ca-public-key":   hex.EncodeToString(authority[len(authority)-65:]), // the P-256 point: the last 65 bytes
		"ca-sha256":       hex.EncodeToString(sum[:]),
	}
	for i, c := range f.callers {
		got[string(c.kind)+"/"+c.name+"/"+c.salt] = f.Tokens()[i].Text
	}

	for name, value := range want {
		if got[name] != value {
			t.Errorf("the derived %s = %s, want %s", name, got[name], value)
		}
	}
}

// Parse rejects each kind of invalid file with a message that says what is wrong, and that does not quote the secret.
func TestParseRejectsInvalidFiles(t *testing.T) {
	good := vectors(t)["secret"]
	next, _ := parse(t, good).Next()
	// Build a file with one secret more than the limit.
	five := good + "\n"
	for i := range maxSecrets {
		five += (&secret{seed: [32]byte{1, byte(i)}, fingerprintKey: parse(t, good).Key()}).line()
	}

	for _, c := range []struct{ name, text, want string }{
		{"empty", "# nothing\n", "has no secret"},
		{"only callers", "app a b\n", "has no secret"},
		{"password", "hunter2hunter2", "line 1: malformed: want a secret from"},
		{"passphrase", "correct horse battery", "line 1: malformed: a caller is"},
		{"hex", strings.Repeat("0f", 32), "line 1: malformed: want a secret from"},
		{"cut off", good[:73], "mistyped or truncated"},
		{"longer", good + "A", "mistyped or truncated"},
		{"wrapped", good[:40] + "\n" + good[40:], "mistyped or truncated"},
		{"joined", good + next, "mistyped or truncated"},
		{"later format", "rvs2" + good[4:], "later release"},
		{"zero seed", (&secret{fingerprintKey: [16]byte{1}}).line(), "not random"},
		{"zero key", (&secret{seed: [32]byte{1}}).line(), "not random"},
		{"twice", good + "\n" + next + good, "line 3: conflict: the secret occurs twice"},
		{"two clusters", good + "\n" + New([16]byte{}), "line 2: conflict: the secret is of another cluster"},
		{"five secrets", five, "line 5: too large"},
		{"no salt", good + "\napp shop", "line 2: malformed"},
		{"node", good + "\nnode n1 salt", "line 2: malformed: a caller is"},
		{"zero byte", good + "\napp a\x00b salt", "line 2: malformed: a name or salt"},
		{"secret as a name", good + "\napp " + good + " salt", "line 2: malformed: a name or salt"},
		{"name twice", good + "\napp a b\nadmin a c", "line 3: conflict"},
	} {
		_, err := Parse([]byte(c.text))
		// good[4:20] is the start of the secret, after its prefix "rvs1".
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), good[4:20]) {
			t.Errorf("%s: Parse = %v, want an error with %q and without the secret", c.name, err, c.want)
		}
	}
}

// Parse detects a typo in any character of a secret.
func TestParseDetectsTypos(t *testing.T) {
	good := vectors(t)["secret"]
	for i := range good {
		typo := []byte(good)
		typo[i] ^= 1
		if _, err := Parse(typo); err == nil {
			t.Errorf("Parse with character %d changed = nil, want an error", i)
		}
	}
}

// If the secret itself is passed in place of a path, the error does not reveal it.
func TestReadDoesNotQuoteSecretGivenAsPath(t *testing.T) {
	good := vectors(t)["secret"]
	if _, err := Read(good); err == nil || strings.Contains(err.Error(), good) {
		t.Errorf("Read(the secret) = %v, want an error without the secret", err)
	}
}

// A file yields the same tokens however an editor has saved it: with CRLF, a byte order mark, UTF-16, comments or
// quotes.
func TestReadAcceptsAnyTextEncoding(t *testing.T) {
	good := vectors(t)["secret"]
	plain := good + "\napp shop salt1\n"
	utf16 := "\xff\xfe"
	for _, c := range []byte(plain) {
		utf16 += string([]byte{c, 0})
	}

	for name, text := range map[string]string{
		"CRLF and BOM": "\uFEFF" + good + "\r\n\r\n\uFEFFapp shop salt1\r\n",
		"UTF-16":       utf16,
		"comments":     "# production\n  app\tshop  salt1 # the shop\n\"" + good + "\"",
	} {
		path := filepath.Join(t.TempDir(), "secret")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if f, err := Read(path); err != nil {
			t.Errorf("%s: Read = %v, want nil", name, err)
		} else if got, want := f.Tokens(), parse(t, plain).Tokens(); !slices.Equal(got, want) {
			t.Errorf("%s: Tokens = %v, want %v", name, got, want)
		}
	}
}

// While the cluster secret is being replaced, its file has the old and the new one. Token then derives a caller's token
// from the new secret, whatever their order. A one-byte counter, the generation, tells which is newer, so the test also
// tries the values at which a signed or unsigned byte overflows.
func TestTokenComesFromNewestSecret(t *testing.T) {
	for _, generation := range []uint8{0, 127, 255} {
		old := (&secret{seed: [32]byte{1}, fingerprintKey: [16]byte{2}, generation: generation}).line()
		next, err := parse(t, old).Next()
		if err != nil {
			t.Fatal(err)
		}

		// The new secret alone gives the caller "a" (with the salt "b") a new token, but keeps the key for hashing
		// claims.
		last := parse(t, next+"app a b")
		if last.Key() != [16]byte{2} || last.Tokens()[0] == parse(t, old+"app a b").Tokens()[0] {
			t.Errorf("Next gives the fingerprint key %x and the token %v, want the old key and a new token",
				last.Key(), last.Tokens()[0])
		}

		// With both secrets, in either order, Token returns that new token.
		for _, secrets := range []string{old + next, next + old} {
			if got, err := parse(t, secrets+"app a b").Token("a"); got != last.Tokens()[0].Text || err != nil {
				t.Errorf("generation %d: Token = %q, %v; want %q", generation, got, err, last.Tokens()[0].Text)
			}
		}
	}
}

// A file that Parse accepts yields the same tokens after it is written out and parsed again. No error quotes the
// secret.
//
//fuzz:executions 10000
func FuzzClusterSecret(f *testing.F) {
	good := vectors(f)["secret"]
	f.Add(good + "\napp shop salt\n")
	f.Add("\uFEFF# a\r\nadmin a b\r\n'" + good + "' # c")
	f.Fuzz(func(t *testing.T, text string) {
		file, err := Parse([]byte(text))
		if err != nil {
			if strings.Contains(err.Error(), good[4:20]) {
				t.Fatalf("Parse = %v, want an error without the secret", err)
			}
			return
		}

		again := ""
		for _, s := range file.secrets {
			if !strings.Contains(text, strings.TrimSpace(s.line())) {
				t.Fatalf("Parse(%q) accepts a secret, want only its canonical encoding %q", text, s.line())
			}
			again += s.line()
		}
		for _, c := range file.callers {
			again += c.line()
		}
		if got, want := parse(t, again).Tokens(), file.Tokens(); !slices.Equal(got, want) {
			t.Fatalf("Tokens after a round trip = %v, want %v", got, want)
		}
	})
}
