package console

import (
	"net/url"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// A receipt's URL identifies a write by its positions in the replication logs, as pairs of hex numbers such as
// "1.2-a.b". FuzzPositions checks that any text is either refused, or survives formatting and parsing.
func FuzzPositions(f *testing.F) {
	for _, seed := range []string{
		"", "1.2", "ffffffffffffffff.1-a.b", "1.2-", "1", "x.y", ".", "-", "1.2.3", strings.Repeat("1.1-", 70),
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		all, ok := parsePositions(text)
		if !ok {
			return
		}
		if len(all) == 0 || len(all) > maxPositions {
			t.Fatalf("parsePositions(%q) returns %d positions, want 1 to %d", text, len(all), maxPositions)
		}

		address, err := url.Parse(confirmationsOf(&revokdv1.Receipt{Unconfirmed: []string{"n2"}, Positions: all}).From)
		if err != nil {
			t.Fatal(err)
		}
		again, ok := parsePositions(address.Query().Get("at"))
		if !ok || len(again) != len(all) {
			t.Fatalf("parsePositions of %q = %v, %v, want %v", address, again, ok, all)
		}
		for i := range all {
			if !proto.Equal(all[i], again[i]) {
				t.Errorf("position %d after the round trip = %v, want %v", i, again[i], all[i])
			}
		}
	})
}

// An encrypted value can be decrypted only unchanged, with the same secret, and for the same purpose. The name of the
// session cookie depends on the secret too.
func TestDecryptNeedsSameSecretAndPurpose(t *testing.T) {
	open := func(secret byte) *Console {
		t.Helper()
		c, err := New(Config{Secret: [32]byte{secret}})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}

	one, same, other := open(1), open(1), open(2)
	if one.cookieName != same.cookieName || one.cookieName == other.cookieName {
		t.Errorf("the cookie names are %s, %s and %s, want only the first two equal",
			one.cookieName, same.cookieName, other.cookieName)
	}

	text := one.encrypt("subject", subject{Kind: kindUser, Text: "alice"})
	changed := []byte(text)
	changed[len(changed)/2] ^= 1
	var s subject
	if !same.decrypt("subject", text, &s) || s.Text != "alice" || strings.Contains(text, "alice") {
		t.Errorf("decrypt(%s) with the same secret = %+v, want alice, who is not in the ciphertext", text, s)
	}

	for input, accepted := range map[string]bool{
		"another secret":  other.decrypt("subject", text, &s),
		"another purpose": one.decrypt("session", text, &s),
		"a flipped bit":   one.decrypt("subject", string(changed), &s),
		"an empty text":   one.decrypt("subject", "", &s),
	} {
		if accepted {
			t.Errorf("decrypt with %s = true, want false", input)
		}
	}
}
