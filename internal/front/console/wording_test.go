package console_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// History has the words of the Blocks page, and a request for a confirmation is no refusal there.
func TestConsoleHistoryWords(t *testing.T) {
	t.Parallel()
	d := startDesk(t, acmeGrant)
	p := d.admin
	p.Perform(p.LookUpUser("issuer", issuerA), "Block the user", "until", "2026-11-09")
	for _, path := range []string{"/blocks", "/history"} {
		_, page := p.Visit(path)
		if !strings.Contains(page, "Reason: user suspended") || strings.Contains(page, "token:chief") {
			t.Errorf("%s:\n%s", path, page)
		}
	}
	d.must("Revoke", `{"who":{`+user42+`},"below":{"claim":"ver","value":7}}`)
	_, page := p.Visit("/blocks?kind=below")
	p.Perform(page, "Take back the minimum", "remains", "none")
	_, page = p.Visit("/history")
	p.Reads(page, "History", "a second confirmation was asked for")
	_, page = p.Visit("/history", "outcome", "refused")
	p.Reads(page, "History", "Nothing matches")
}

// The block of some tenant may be that of the user's own, so the heading asks for the tenant.
func TestConsoleLiftBesideATenant(t *testing.T) {
	t.Parallel()
	d := startDesk(t, acmeGrant)
	d.must("Block", blockOf(`"tenant":"beta",`+ofA))
	d.must("Block", blockOf(user42+","+ofA))
	page := d.admin.Perform(d.admin.LookUpUser(), "Lift the block")
	d.admin.Reads(page, "This block is gone. To check the login, name the tenant")
	d.admin.Reads(d.admin.Press(page, "Look up with this", "value-tenant_id", "acme"), "Active")

	d.must("Block", blockOf(user42+","+ofA))
	d.admin.Reads(d.admin.Perform(d.admin.LookUpUser("tenant", "acme"), "Lift the block"), "The block is lifted")
}

func TestConsoleTokenAsKeyID(t *testing.T) {
	t.Parallel()
	d := startDesk(t, acmeGrant)
	_, page := d.admin.Visit("/")
	page = d.admin.Press(page, "Revoke the key", "text", d.login(nil), "issuer", issuerA)
	d.admin.Reads(page, "Look up", "This is a whole token, and no id of a signing key. Look the token up first")
}

// The console says which claim is matched, and promises a new login only if it passes.
func TestConsoleAndTheNextLogin(t *testing.T) {
	t.Parallel()
	const promise = "A new login is accepted"
	plan := func(p *apitest.Person) string {
		_, page := p.Visit("/", "kind", "user", "text", "42")
		status, page := p.Visit("/act", "subject", p.Field(page, "subject"), "act", "all")
		p.Says(status, page)(200)
		return page
	}
	f := apitest.Start(t, clocked)
	f.Post("Check", `{"token":"`+f.Mint(devissuer.Params{Sub: "ann", Claims: map[string]any{"userId": 42}})+`"}`)
	p := f.Person()
	p.Says(200, plan(p))(200, promise, "matched by sub, and not by userId")

	f = apitest.Start(t, clocked, apitest.SingleKey)
	f.Post("Check", fmt.Sprintf(`{"claims":{"sub":"42","exp":%d}}`, apitest.Noon.Add(time.Hour).Unix()))
	p = f.Person()
	first := plan(p)
	p.Says(200, first)(200, "Later logins are refused too")
	form := []string{"subject", p.Field(first, "subject"), "act", "all", "once", p.Field(first, "once")}
	status, done := p.Visit("/act", form...)
	p.Says(status, done)(200, "Logged out", "Later logins are refused too")
	if strings.Contains(first+done, promise) {
		t.Errorf("a page promises a new login:\n%s", first+done)
	}
}

func TestConsoleLabelsTheKindOfID(t *testing.T) {
	t.Parallel()
	d := startDesk(t, acmeGrant)
	d.admin.Says(d.admin.Visit("/"))(200, "<legend>Kind of id</legend>")
}
