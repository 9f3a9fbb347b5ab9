package token_test

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/token"
)

// A token that has lost its beginning or its end is not taken for an id, and the error does not show it.
func TestDamagedTokenIsNoID(t *testing.T) {
	encode := func(s string) string { return base64.RawURLEncoding.EncodeToString([]byte(s)) }
	header := encode(`{"alg":"HS256"}`) + "."
	raw := header + encode(`{"name":"Ann Example","sub":"ann","exp":1767225600}`) + ".c2lnbmF0dXJl"

	damaged := []string{"x" + raw, raw[:5] + raw[6:], strings.ReplaceAll(raw, ".", ". ")}
	for n := 8; n < 30; n++ { // the end of the payload, and a signature of HS256
		damaged = append(damaged, raw[strings.LastIndex(raw, ".")-n:]+strings.Repeat("x", 31))
	}
	for n := 1; n < len(header)+20; n++ {
		damaged = append(damaged, raw[n:], raw[:len(header)+n])
	}
	for _, text := range damaged {
		id, err := token.CleanID("user", text)
		if err == nil || !strings.Contains(err.Error(), "damaged token") || strings.Contains(err.Error(), text) {
			t.Errorf("CleanID(%q) = %q, %v; want an error that names a damaged token", text, id, err)
		}
	}

	mac := strings.Repeat("x", 43)
	for _, text := range []string{
		"eyal.ben.ari", "001234.8f1c2f7e6d7e4c8c9f530000000000ab.1234", encode(`{"iss":"a","sub":"ann"}`),
		"1234567890-abcdefghijklmnopqrstuvwxyz012345.apps.googleusercontent.com", "https://id.example/realms/a",
		encode(`{"sid":"4c1d7b06"}`) + "." + mac, encode(`{"jti":"4c1d7b0"}`) + "=." + mac[:27],
		encode(`{"id":7}`) + "." + mac, "4c1d7b06e83a59f2." + mac, "ann_example.com#EXT#@shop.example",
		"CN=ann@example.com, E=ann@example.com",
	} {
		if id, err := token.CleanID("user", text); id != text || err != nil {
			t.Errorf("CleanID(%q) = %q, %v; want it unchanged", text, id, err)
		}
	}
}

// Text that is probably no id is refused with a way to revoke it all the same.
func TestDoubtfulIDIsRefusedWithAdvice(t *testing.T) {
	for _, text := range []string{
		"ann@example.com; bob@example.com", "Ann <ann@example.com>, bob@example.com", "a@x b@x", "5be807c3...", "5be8…",
		base64.RawURLEncoding.EncodeToString([]byte(`{"sub":"ann","sid":"4c1d7b06"}`)) + ".c2lnbmF0dXJl",
	} {
		if id, err := token.CleanID("user", text); err == nil || !strings.Contains(err.Error(), "--match") {
			t.Errorf("CleanID(%q) = %q, %v; want an error that names --match", text, id, err)
		}
	}
}
