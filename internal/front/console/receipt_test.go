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
		all, ok := positionsIn(text)
		if !ok {
			return
		}
		if len(all) == 0 || len(all) > maxPositions {
			t.Fatalf("%d positions", len(all))
		}
		address, err := url.Parse(holdersOf(&revokdv1.Receipt{Unconfirmed: []string{"n2"}, Positions: all}).From)
		if err != nil {
			t.Fatal(err)
		}
		again, ok := positionsIn(address.Query().Get("at"))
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
	if one.cookie != same.cookie || one.cookie == other.cookie {
		t.Errorf("cookies %s, %s, %s", one.cookie, same.cookie, other.cookie)
	}
	text := one.sealed("subject", subject{Kind: aUser, Text: "alice"})
	changed := []byte(text)
	changed[len(changed)/2] ^= 1
	var s subject
	if !same.opened("subject", text, &s) || s.Text != "alice" || strings.Contains(text, "alice") {
		t.Errorf("%s is %+v on another node", text, s)
	}
	if other.opened("subject", text, &s) || one.opened("session", text, &s) || one.opened("subject", string(changed), &s) || one.opened("subject", "", &s) {
		t.Error("a text was opened that was not made for this")
	}
}
