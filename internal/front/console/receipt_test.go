package console

import (
	"net/url"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// FuzzPositions: whatever stands in the address of a receipt, it is refused, or it is the address of what it says.
func FuzzPositions(f *testing.F) {
	for _, seed := range []string{"", "1.2", "ffffffffffffffff.1-a.b", "1.2-", "1", "x.y", ".", "-", "1.2.3", strings.Repeat("1.1-", 70)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		all, ok := parsePositions(text)
		if !ok {
			return
		}
		if len(all) == 0 || len(all) > maxPositions {
			t.Fatalf("%d positions", len(all))
		}
		address, err := url.Parse(confirmationsOf(&revokdv1.Receipt{Unconfirmed: []string{"n2"}, Positions: all}).From)
		if err != nil {
			t.Fatal(err)
		}
		again, ok := parsePositions(address.Query().Get("at"))
		if !ok || len(again) != len(all) {
			t.Fatalf("%q: %v, %v", address, again, ok)
		}
		for i := range all {
			if !proto.Equal(all[i], again[i]) {
				t.Errorf("%v, then %v", all[i], again[i])
			}
		}
	})
}

// What is sealed can be opened for the same purpose, with the same secret, and unchanged.
func TestSealed(t *testing.T) {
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
		t.Errorf("cookies %s, %s, %s", one.cookieName, same.cookieName, other.cookieName)
	}
	text := one.encrypt("subject", subject{Kind: kindUser, Text: "alice"})
	changed := []byte(text)
	changed[len(changed)/2] ^= 1
	var s subject
	if !same.decrypt("subject", text, &s) || s.Text != "alice" || strings.Contains(text, "alice") {
		t.Errorf("%s is %+v on another node", text, s)
	}
	if other.decrypt("subject", text, &s) || one.decrypt("session", text, &s) || one.decrypt("subject", string(changed), &s) || one.decrypt("subject", "", &s) {
		t.Error("a text was opened that was not made for this")
	}
}
