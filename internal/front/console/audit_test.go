package console_test

import (
	"strings"
	"testing"
)

// The History page claims no more than a write has done, and shows none of the node's internal claims.
func TestHistoryDoesNotOverstateWrites(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant, withAuditValues)
	const user = `"who":{` + user42 + `,` + ofIssuerA + `}`

	d.mustPost("Revoke", `{"token":"`+d.login(map[string]any{"jti": "5be807c3a19d64f2"})+`"}`)
	d.mustPost("Logout", `{"token":"`+d.login(map[string]any{"sid": "web"})+`"}`)
	token := d.login(nil)
	d.mustPost("Revoke", `{"token":"`+token+`","scope":"SCOPE_SUBJECT","keeps":[{"token":"`+token+`"}]}`)
	d.mustPost("Revoke", `{"who":{`+user42+`,`+ofIssuerA+`,"match":{"claims":{"token_type":"access"}}}}`)
	d.mustPost("Revoke", `{`+user+`,"below":{"claim":"ver","value":7}}`)
	_, page := d.admin.Visit("/blocks?kind=below")
	d.admin.Perform(page, "Take back the minimum", "remains", "none")

	_, page = d.admin.Visit("/history")
	d.admin.Reads(page, "History", "token 5be807c3a19d64f2",
		"Logged the user of a token out on all or all other devices",
		"Logged out some tokens of a user, by token_type",
		"Lowered or removed the minimum of the claim ver for a user")
	for _, untrue := range []string{"everywhere", "everybody", "token.given", "token.nouser"} {
		if strings.Contains(page, untrue) {
			t.Errorf("GET /history = %s, want it without %q", page, untrue)
		}
	}
}
