package console_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
)

// The console says beforehand which blocks also log out. A block without a last day has no end.
func TestConsoleBlocksForATheft(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant)
	stolen := d.login(nil)

	preview := d.admin.Press(d.admin.LookUpUser("issuer", issuerA), "Block the user", "until", "")
	d.admin.Reads(preview, "Block the user?", "stolen credential", "also logs out all devices", "The block has no end.")
	d.admin.Press(preview, "Block the user", "reason", "6")

	d.admin.Perform(d.admin.LookUpUser("issuer", issuerA), "Lift the block")
	if d.isActive(stolen) {
		t.Error("a token from before the block is active after it, want it revoked")
	}
}

// startWithTokens starts a node that has checked a token with each of these lists of claims, and opens its console.
func startWithTokens(t *testing.T, claims ...string) (d *helpDesk, tokens []string) {
	f := apitest.Start(t, apitest.NoKey, withNodeClock, withAuditValues)
	d = &helpDesk{Fixture: f, admin: f.Person()}
	for i, c := range claims {
		tokens = append(tokens, apitest.Sign(t, "{"+c+"}"))
		if !d.isActive(tokens[i]) {
			t.Fatalf("the token with %s is not active", c)
		}
	}
	return d, tokens
}

// A write that is stored and fails gets a receipt with the cause, and not the form again.
func TestConsoleShowsStoredWriteThatFails(t *testing.T) {
	t.Parallel()
	ahead := fmt.Sprintf(`"sub":"42","iat":%d`, apitest.Noon.Add(time.Minute).Unix())
	for _, c := range []struct {
		claims                 []string
		button, heading, cause string
	}{
		{[]string{`"sub":"a@b.example"`}, "Block the user", "Stored, but it matches no token", "e-mail"},
		{[]string{ahead}, "Log out all devices", "Stored, but incomplete", "correct the clocks"},
	} {
		d, _ := startWithTokens(t, c.claims...)
		d.admin.Reads(d.admin.Perform(d.admin.LookUpUser(), c.button), c.heading, "Receipt", c.cause)
	}
}

// With tokens that have userID, and of which only some have email, a block by id reaches them all. Each way to lift a
// block leaves nothing behind.
func TestConsoleBlocksAndLiftsBothIDs(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ blockBy, liftBy string }{
		{"id", "id"}, {"id", "list"}, {"id", "token"}, {"token", "list"}, {"token", "token"},
	} {
		t.Run(c.blockBy+" "+c.liftBy, func(t *testing.T) {
			d, tokens := startWithTokens(t, `"sub":null,"userID":42,"email":"a@b.example"`, `"sub":null,"userID":42`)
			open := func(by string) string {
				if by == "list" {
					_, page := d.admin.Visit("/blocks")
					return page
				}
				return d.admin.LookUpUser("text", map[string]string{"id": "42", "token": tokens[0]}[by])
			}

			d.admin.Reads(d.admin.Perform(open(c.blockBy), "Block the user"), "Blocked")
			if d.isActive(tokens[0]) || c.blockBy == "id" && d.isActive(tokens[1]) {
				t.Fatal("a token is active after the block, want it revoked")
			}

			d.Advance(time.Second)
			d.admin.Perform(open(c.liftBy), "Lift the block")
			if !d.isActive(tokens[0]) || !d.isActive(tokens[1]) || strings.Contains(open("list"), "Lift the block") {
				t.Errorf("a part of the block is in force after it was lifted:\n%s", open("list"))
			}
		})
	}
}
