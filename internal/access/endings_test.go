package access

import (
	"testing"
	"time"

	"github.com/revokd/revokd/internal/bearer"
	"github.com/revokd/revokd/internal/pki"
)

// The token that setup makes ends after a year. That must not come without a warning.
func TestEndOfATokenIsShown(t *testing.T) {
	text, now := bearer.New(), noon
	file := "tokens: [{name: app, role: writer, expires: 2027-01-01T00:00:00Z, sha256: " + hashOf(text) + "}]"
	set, err := Parse([]byte(file), now)
	if err != nil {
		t.Fatal(err)
	}
	g := NewGuard(Config{Credentials: set, Now: func() time.Time { return now }})
	for _, soon := range []bool{false, true} {
		c, err := g.Identify(Sender{Addr: "127.0.0.1:1", Secret: text, HasSecret: true})
		if err != nil {
			t.Fatal(err)
		}
		if end := g.EndingCertificates()[pki.Identity{Role: pki.RoleWriter, Name: "app"}]; end.Equal(c.Expires) != soon {
			t.Errorf("at %s: %s", now, end)
		}
		now = now.Add(endsSoon)
	}
}
