package console_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// The History page words reasons and authors as the Blocks page does. It does not list a request for confirmation as a
// refusal.
func TestHistoryWordingMatchesBlocksPage(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant)
	p := d.admin

	// Block a user with the preselected reason. The audit log names the administrator "token:chief".
	p.Perform(p.LookUpUser("issuer", issuerA), "Block the user", "until", "2026-11-09")
	for _, path := range []string{"/blocks", "/history"} {
		_, page := p.Visit(path)
		if !strings.Contains(page, "Reason: user suspended") || strings.Contains(page, "token:chief") {
			t.Errorf("GET %s = %s, want the reason in words and the author without \"token:\"", path, page)
		}
	}

	// A withdrawal needs a confirmation, which the audit log records as a refusal.
	d.mustPost("Revoke", `{"who":{`+user42+`},"below":{"claim":"ver","value":7}}`)
	_, page := p.Visit("/blocks?kind=below")
	p.Perform(page, "Take back the minimum", "remains", "none")
	_, page = p.Visit("/history")
	p.Reads(page, "History", "a second confirmation was asked for")
	_, page = p.Visit("/history", "outcome", "refused")
	p.Reads(page, "History", "Nothing matches")
}

// After a user's block is lifted, a blocked tenant may still keep the user out. So the page asks for the user's tenant.
func TestUnblockAsksForTenantIfOneIsBlocked(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant)
	d.mustPost("Block", blockOf(`"tenant":"beta",`+ofIssuerA))
	d.mustPost("Block", blockOf(user42+","+ofIssuerA))
	page := d.admin.Perform(d.admin.LookUpUser(), "Lift the block")
	d.admin.Reads(page, "This block is gone. To check the login, name the tenant")
	d.admin.Reads(d.admin.Press(page, "Look up with this", "value-tenant_id", "acme"), "Active")

	// If the lookup has named the tenant, the page does not ask.
	d.mustPost("Block", blockOf(user42+","+ofIssuerA))
	d.admin.Reads(d.admin.Perform(d.admin.LookUpUser("tenant", "acme"), "Lift the block"), "The block is lifted")
}

// A token that is pasted in place of a key id is refused, with advice on how to find the id.
func TestTokenPastedAsKeyIDIsRefused(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant)
	_, page := d.admin.Visit("/")
	page = d.admin.Press(page, "Revoke the key", "text", d.login(nil), "issuer", issuerA)
	d.admin.Reads(page, "Look up", "This is a whole token, and no id of a signing key. Look the token up first")
}

// The preview of a logout says which claim is matched, and promises a new login only if the node would accept it.
func TestPreviewPromisesNewLoginOnlyIfItWorks(t *testing.T) {
	t.Parallel()
	const promise = "A new login is accepted"
	previewLogout := func(p *apitest.Person) string {
		_, page := p.Visit("/", "kind", "user", "text", "42")
		status, page := p.Visit("/act", "subject", p.Field(page, "subject"), "act", "all")
		p.Says(status, page)(200)
		return page
	}

	// The node has seen a token with iat, so it can promise a new login.
	f := apitest.Start(t, withNodeClock)
	f.Post("Check", `{"token":"`+f.Mint(devissuer.Params{Sub: "ann", Claims: map[string]any{"userId": 42}})+`"}`)
	p := f.Person()
	p.Says(200, previewLogout(p))(200, promise, "matched by sub, and not by userId")

	// This node has seen a service's token without iat. A logout cannot tell old tokens of that kind from new ones, so
	// both the preview and the result must warn that it rejects later logins too.
	f = apitest.Start(t, withNodeClock, apitest.SingleKey)
	f.Post("Check", fmt.Sprintf(`{"claims":{"sub":"service:42","exp":%d}}`, apitest.Noon.Add(time.Hour).Unix()))
	p = f.Person()
	preview := previewLogout(p)
	p.Says(200, preview)(200, "Later logins are refused too")
	form := []string{"subject", p.Field(preview, "subject"), "act", "all", "once", p.Field(preview, "once")}
	status, result := p.Visit("/act", form...)
	p.Says(status, result)(200, "Logged out", "Later logins are refused too")
	if strings.Contains(preview+result, promise) {
		t.Errorf("the preview or the result promises a new login, want no promise:\n%s", preview+result)
	}

	// Once the tokens of two users have shown the same, the logout is refused.
	for _, user := range []int{43, 44} {
		f.Post("Check", fmt.Sprintf(`{"claims":{"sub":"%d","exp":%d}}`, user, apitest.Noon.Add(time.Hour).Unix()))
	}
	p.Says(p.Visit("/act", "subject", p.Field(preview, "subject"), "act", "all"))(400, "Nothing was revoked")
}

// The lookup form's choice between the kinds of ids has a legend.
func TestConsoleLabelsTheKindOfID(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant)
	d.admin.Says(d.admin.Visit("/"))(200, "<legend>Kind of id</legend>")
}
