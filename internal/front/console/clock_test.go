package console_test

import (
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// A session lasts through 30 idle minutes and for 10 hours, and not a second longer.
func TestSessionLimits(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant)
	d.Advance(30 * time.Minute)
	d.admin.Says(d.admin.Visit("/"))(200, "chief")
	d.Advance(time.Second)
	d.agent.Says(d.agent.Visit("/"))(401, "Sign in")

	d.Advance(30*time.Minute - time.Second)
	for range 18 {
		d.admin.Says(d.admin.Visit("/"))(200, "chief")
		d.Advance(30 * time.Minute)
	}
	d.admin.Says(d.admin.Visit("/"))(200, "chief")
	d.Advance(time.Second)
	d.admin.Says(d.admin.Visit("/"))(401, "Sign in")
}

// A block lasts through its last day. Then the lookup, the list of blocks and the checks agree that it has ended.
func TestBlockEndsAfterItsLastDay(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, withNodeClock, withAuditValues)
	p := f.Person()
	p.Reads(p.Perform(p.LookUpUser(), "Block the user", "until", "2026-11-03"), "Blocked", "4 Nov 2026, 00:00:00 UTC")

	for _, c := range []struct {
		after                 time.Duration
		heading, list, result string
	}{
		{36*time.Hour - time.Second, "Revoked", "Blocked: user 42", "VERDICT_REVOKED"},
		{2 * time.Second, "Active", "No such revocation is in force", "VERDICT_ACTIVE"},
	} {
		f.Advance(c.after)
		p.Reads(p.LookUpUser(), c.heading)
		_, page := p.Visit("/blocks")
		p.Reads(page, "Blocks", c.list)
		token := f.Mint(devissuer.Params{Sub: "42"})
		if got := f.Post("Check", `{"token":"`+token+`"}`).Field("verdict"); got != c.result {
			t.Errorf("Check at %s = %s, want %s", f.Clock.Now(), got, c.result)
		}
	}
}

// History searches across the daily audit files, and loses only the entries of those that were removed.
func TestHistoryAcrossRotatedFiles(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, withNodeClock, func(c *apitest.Setup) {
		var err error
		c.Audit, err = audit.Open(audit.Config{Dir: t.TempDir(), Node: "n1", Files: 2, Clock: c.Node.Clock})
		if err != nil {
			t.Fatal(err)
		}
	})
	p := f.Person()

	days := []string{"on Monday", "on Tuesday", "on Wednesday"}
	for today, comment := range days {
		const button = "Log out all devices"
		p.Reads(p.Press(p.Press(p.LookUpUser(), button), button, "comment", comment), "Logged out")
		_, page := p.Visit("/history", "kind", "user", "name", "42")
		for i, text := range days {
			if got, want := strings.Contains(page, text), i == today || i == today-1; got != want {
				t.Errorf("%s, History has the logout %s: %t, want %t", comment, text, got, want)
			}
		}
		f.Advance(audit.DefaultFileAge)
	}
}

// The page of an expired token shows a block of its user, and can lift it.
func TestExpiredTokenShowsBlock(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, withNodeClock)
	p := f.Person()
	token := f.Mint(devissuer.Params{Sub: "42"})
	f.Advance(2 * time.Hour)
	p.Perform(p.LookUpUser(), "Block the user")
	page := p.LookUpUser("text", token)
	p.Reads(page, "Expired", "No application accepts", "A new login is rejected too", "user suspended")
	page = p.Perform(page, "Lift the block")
	if strings.Contains(page, "A new login is rejected too") {
		t.Errorf("the page still names a block, want none:\n%s", page)
	}
	p.Reads(page, "The block is lifted")
}
