package edge

import (
	"strings"
	"testing"
)

// History has the words of the page Blocks, and a request for a confirmation is no refusal there.
func TestConsoleHistoryWords(t *testing.T) {
	d := startDesk(t, acmeGrant)
	p := d.admin
	p.do(p.user("issuer", issuerA), "Block the user", "until", "2026-11-09")
	for _, path := range []string{"/blocks", "/history"} {
		_, page := p.ask(path)
		if !strings.Contains(page, "Reason: user suspended") || strings.Contains(page, "token:chief") {
			t.Errorf("%s:\n%s", path, page)
		}
	}
	d.must("Revoke", `{"who":{`+user42+`},"below":{"claim":"ver","value":7}}`)
	_, page := p.ask("/blocks?kind=below")
	p.do(page, "Take back the minimum", "remains", "none")
	_, page = p.ask("/history")
	p.reads(page, "History", "a second confirmation was asked for")
	_, page = p.ask("/history", "outcome", "refused")
	p.reads(page, "History", "Nothing fits")
}

// The block of some tenant may be that of the user's own, so the heading asks for the tenant.
func TestConsoleLiftBesideATenant(t *testing.T) {
	d := startDesk(t, acmeGrant)
	d.must("Block", blockOf(`"tenant":"beta",`+ofA))
	d.must("Block", blockOf(user42+","+ofA))
	page := d.admin.do(d.admin.user(), "Lift the block")
	d.admin.reads(page, "This block is gone. To check the login, name the tenant")
	d.admin.reads(d.admin.press(page, "Look up with this", "value-tenant_id", "acme"), "Active")

	d.must("Block", blockOf(user42+","+ofA))
	d.admin.reads(d.admin.do(d.admin.user("tenant", "acme"), "Lift the block"), "The block is lifted")
}

func TestConsoleTokenAsKeyID(t *testing.T) {
	d := startDesk(t, acmeGrant)
	_, page := d.admin.ask("/")
	page = d.admin.press(page, "Revoke the key", "text", d.login(nil), "issuer", issuerA)
	d.admin.reads(page, "Look up", "This is a whole token, and no id of a signing key. Look the token up first")
}
