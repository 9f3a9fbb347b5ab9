package console_test

import (
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

// History finds a write by each id that its request or its token has, however the node's issuers are configured.
func TestHistoryFindsWritesByEachID(t *testing.T) {
	t.Parallel()
	ofToken := map[string]string{"user": "42", "session": "0f3c9a7be41d5562", "client": "shop", "tenant": "acme"}
	ofUser := map[string]string{"user": "42", "tenant": "acme"}
	const who = `"who":{"user":"42","tenant":"acme","issuer":"ISSUER"}`

	for setup, change := range map[string]func(*apitest.Setup){
		"one issuer":  func(*apitest.Setup) {},
		"two issuers": func(c *apitest.Setup) { c.Others = []string{issuerB} },
		"no issuer":   apitest.SingleKey,
		"a pattern": func(c *apitest.Setup) {
			c.Issuer = func(i *token.Issuer) { i.Name = "https://*.revokd.test" }
		},
		"a user claim": func(c *apitest.Setup) {
			c.Issuer = func(i *token.Issuer) { i.UserClaim = "uid" }
		},
	} {
		f := apitest.Start(t, change)
		p := f.Person()
		raw := f.Mint(devissuer.Params{Sub: "42", Sid: ofToken["session"], Claims: map[string]any{
			"client_id": "shop", "tenant_id": "acme", "uid": 42,
		}})
		fill := strings.NewReplacer("TOKEN", raw, "ISSUER", issuerA).Replace

		for _, c := range []struct {
			name, method, body string
			refused            bool
			ids                map[string]string
		}{
			{"a token", "Revoke", `"token":"TOKEN"`, false, ofToken},
			{"a session", "Logout", `"token":"TOKEN"`, false, ofToken},
			{"everywhere", "Logout", `"token":"TOKEN","scope":"LOGOUT_SCOPE_EVERYWHERE","noWait":true`, false, ofToken},
			{"a refused token", "Revoke", `"token":"TOKEN","below":{"claim":"ver","value":1}`, true, ofToken},
			{"a user", "Revoke", who, false, ofUser},
			{"a block", "Block", who, false, ofUser},
			{"a refused block", "Block", who + `,"expiresAt":"2099-01-01T00:00:00Z"`, true, ofUser},
			{
				"some tokens", "Revoke", `"match":{"claims":{"iss":"ISSUER","sub":"42","role":"x"}}`, false,
				map[string]string{"user": "42"},
			},
		} {
			if r := f.Post(c.method, fill(`{`+c.body+`,"comment":"`+c.name+`"}`)); (r.Code != "ok") != c.refused {
				t.Fatalf("%s: %s of %s = %+v, want refused: %t", setup, c.method, c.name, r, c.refused)
			}
			for kind, id := range ofToken {
				_, page := p.Visit("/history", "kind", kind, "name", id)
				if got, want := strings.Contains(page, `"`+c.name+`"`), c.ids[kind] != ""; got != want {
					t.Errorf("%s: a search by %s finds the write for %s: %t, want %t", setup, kind, c.name, got, want)
				}
			}
		}
		p.Says(p.Visit("/history", "kind", "user", "name", "43"))(200, "Nothing matches")
		p.Says(p.Visit("/history", "kind", "session", "name", "42"))(200, "Nothing matches")
	}
}

// A logout is found once by each tenant of its token, although it has two lines in the audit log.
func TestHistoryFindsLogoutOnceByEachTenant(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant)
	raw := d.login(map[string]any{"tenant_id": []string{"acme", "globex"}})
	d.mustPost("Logout", `{"token":"`+raw+`","comment":"ticket 7"}`)
	for _, tenant := range []string{"acme", "globex"} {
		_, page := d.admin.Visit("/history", "kind", "tenant", "name", tenant)
		if rows, lines := strings.Count(page, "ticket 7"), len(d.AuditOf("write")); rows != 1 || lines != 2 {
			t.Errorf("a search for %s finds %d of %d lines, want 1 of 2", tenant, rows, lines)
		}
	}
}

// A damaged token that the API has taken as an id or a comment is neither in the audit log nor in History.
func TestHistoryHasNoDamagedToken(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant, withAuditValues)
	damaged := apitest.Sign(t, `{"sub":"42"}`)[1:]
	d.mustPost("Revoke", `{"who":{"user":"`+damaged+`"},"comment":"`+damaged+`"}`)
	_, page := d.admin.Visit("/history")
	if text := page + d.AuditText(); strings.Contains(text, damaged[strings.LastIndex(damaged, "."):]) {
		t.Errorf("History or the audit log has the signature, want neither:\n%s", text)
	}
}
