package access

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
)

// EndingCertificates, which covers bearer tokens too, lists a token that is in use once it expires within EndsSoon (30
// days), and not earlier.
func TestTokenInUseIsReportedBeforeItExpires(t *testing.T) {
	text, now := bearer.New(), noon
	file := "tokens: [{name: app, role: writer, expires: 2027-01-01T00:00:00Z, sha256: " + hashOf(text) + "}]"
	set, err := Parse([]byte(file), now)
	if err != nil {
		t.Fatal(err)
	}
	g := NewGuard(Config{Credentials: set, Now: func() time.Time { return now }})

	// The token has 60 days left at its first use, and just under 30 at the second.
	for _, soon := range []bool{false, true} {
		c, err := g.Identify(Sender{Addr: "127.0.0.1:1", Secret: text, HasSecret: true})
		if err != nil {
			t.Fatal(err)
		}
		app := pki.Identity{Role: pki.RoleWriter, Name: "app"}
		if end := g.EndingCertificates()[app]; end.Equal(c.Expires) != soon {
			t.Errorf("EndingCertificates() at %s has the expiry %s; want the token listed: %t", now, end, soon)
		}
		now = now.Add(EndsSoon)
	}
}

// Extend changes the expiry of one token in the text of a credentials file, and no other byte. It returns nil if the
// file lacks the token, and fails if the edit would affect another token too.
func TestExtendChangesOnlyTheExpiry(t *testing.T) {
	const token, old, renewed = "aaaaaaaaaaaaaaaaaaaaaaaa", "2026-11-02T12:00:00Z", "2027-06-01T00:00:00Z"
	until, _ := time.Parse(time.RFC3339, renewed)
	ours, theirs := hashOf(token), hashOf("bbbbbbbbbbbbbbbbbbbbbbbb")

	// In these files, @ stands for the expiry of our token.
	for _, form := range []string{
		"# mine\r\ntokens:\r\n- name: a\r\n  sha256: " + ours + "\r\n  role: reader\r\n  expires: @ # soon\r\n",
		`{"tokens":[{"name":"b","sha256":"` + theirs + `","role":"reader","grants":[{"iss":"ü"}],"expires":"` + old +
			`"},{"name":"a","sha256":"` + strings.ToUpper(ours) + `","role":"reader","expires":"@"}]}`,
	} {
		got, err := Extend([]byte(strings.Replace(form, "@", old, 1)), token, until, noon)
		if want := strings.Replace(form, "@", renewed, 1); string(got) != want || err != nil {
			t.Errorf("Extend() = %q, %v; want %q", got, err, want)
		}
	}

	// This file has only the other token.
	other := "tokens:\n- {name: b, sha256: " + theirs + ", role: reader, expires: &end " + old + "}\n"
	if got, err := Extend([]byte(other), token, until, noon); got != nil || err != nil {
		t.Errorf("Extend(file without the token) = %q, %v; want nil, nil", got, err)
	}

	// Our token shares its expiry with the other one through a YAML alias, so it cannot be extended alone.
	shared := other + "- {name: a, sha256: " + ours + ", role: reader, expires: *end}\n"
	if _, err := Extend([]byte(shared), token, until, noon); !errors.Is(err, ErrFile) {
		t.Errorf("Extend(file in which two tokens share the expiry) = %v, want ErrFile", err)
	}
}
