package console_test

import (
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/apitest"
)

// No form shows a person with a grant the block of another tenant's user, whatever the person's role.
func TestGrantLimitsLookups(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"writer", "reader"} {
		d := startHelpDesk(t, acmeGrant)
		d.mustPost("Block", `{"who":{`+user42+`,"tenant":"globex",`+ofIssuerA+`},"reason":"REASON_ADMINISTRATIVE"}`)
		d.mustPost("Block", `{"who":{`+user42+`,"issuer":"`+issuerB+`"},"reason":"REASON_ADMINISTRATIVE"}`)
		adminsPage := d.admin.LookUpUser("tenant", "globex")
		d.admin.Reads(adminsPage, "Revoked", "administrative")
		own := d.agent.LookUpUser()
		foreign := d.login(map[string]any{"tenant_id": "globex"})

		d.Server.Guard.SetCredentials(apitest.ParseCredentials(t, "tokens: [{name: desk, sha256: $WRITER, role: "+role+
			", expires: 2026-12-01T00:00:00Z, grants: ["+acmeGrant+"]}]"))
		d.agent.Reads(d.agent.LookUpUser(), "Active", "user 42 of tenant acme")

		d.agent.Says(d.agent.Visit("/", "subject", d.admin.Field(adminsPage, "subject")))(400, "an earlier sign-in")

		for name, fields := range map[string][]string{
			"the tenant field":  {"kind", "user", "text", "42", "tenant", "globex"},
			"the tenant itself": {"kind", "tenant", "text", "globex"},
			"the issuer field":  {"kind", "user", "text", "42", "issuer", issuerB},
			"a token":           {"text", foreign},
			"an answer about a claim": {
				"subject", d.agent.Field(own, "subject"), "claim", "tenant_id", "value-tenant_id", "globex",
			},
		} {
			status, page := d.agent.Visit("/", fields...)
			d.agent.Says(status, page)(403, "You can look up and act only for tenant acme")
			if strings.Contains(page, "administrative") || strings.Contains(page, "blocked") {
				t.Errorf("a %s's lookup by %s shows the block, want a refusal:\n%s", role, name, page)
			}
		}
	}
}

// A person with a grant gets no count that includes other tenants, and no list of other issuers.
func TestGrantLimitsCounts(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant)
	d.isActive(d.login(map[string]any{"tenant_id": "globex"}))
	d.agent.Reads(d.agent.Press(d.agent.LookUpUser(), "Log out all devices"), "Log out all devices?",
		"no checks of your users")
	d.isActive(d.login(map[string]any{"tenant_id": "acme"}))
	d.agent.Reads(d.agent.Press(d.agent.LookUpUser(), "Log out all devices"), "Log out all devices?",
		"1 of the 1 checks of your users")
	d.admin.Reads(d.admin.Press(d.admin.LookUpUser(), "Log out all devices"), "Log out all devices?",
		"2 of the 2 checks that")

	for path, hidden := range map[string][]string{
		"/":        {"Nothing is revoked yet", issuerB, "/console/live", "/console/followers"},
		"/cluster": {"Records", "Memory"},
	} {
		_, full := d.admin.Visit(path)
		_, page := d.agent.Visit(path)
		for _, text := range hidden {
			if strings.Contains(page, text) || !strings.Contains(full, text) {
				t.Errorf("GET %s: want %q for the administrator alone. The agent's page:\n%s", path, text, page)
			}
		}
	}
	for _, path := range []string{"/live", "/followers"} {
		d.agent.Says(d.agent.Visit(path))(403, "only for tenant acme")
	}
}

// A token with an array or an actor that leads outside the grant is shown only if a key has verified it.
func TestGrantLimitsArraysAndActors(t *testing.T) {
	t.Parallel()
	for name, claims := range map[string]map[string]any{
		"an array": {"tenant_id": []string{"globex", "acme"}},
		"an actor": {"tenant_id": "acme", "act": map[string]any{"sub": "gus", "tenant_id": "globex"}},
	} {
		t.Run(name, func(t *testing.T) {
			d := startHelpDesk(t, acmeGrant)
			d.agent.Says(d.agent.Visit("/", "text", d.login(claims)))(200, "<h1>Active")
			foreign := d.login(map[string]any{"tenant_id": []string{"globex", "initech"}})
			d.agent.Says(d.agent.Visit("/", "text", foreign))(403, "only for tenant acme")

			d = startHelpDesk(t, "{tenant_id: acme}", apitest.NoKey)
			d.agent.Says(d.agent.Visit("/", "text", d.login(claims)))(403, "only for tenant acme")
			own := d.login(map[string]any{"tenant_id": []string{"acme"}, "act": map[string]any{"sub": "gus"}})
			d.agent.Says(d.agent.Visit("/", "text", own))(200, "<h1>Active")
		})
	}
}

// With grants for two clients, a lookup of a user covers both of them, and no other client.
func TestLookupCoversEachGrant(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, "{iss: "+issuerA+", client_id: web}, {iss: "+issuerA+", client_id: app}")
	for _, c := range [][2]string{{"kiosk", "<h1>Active"}, {"app", "<h1>Revoked"}} {
		d.mustPost("Block", blockOf(user42+`,"client":"`+c[0]+`",`+ofIssuerA))
		d.agent.Says(d.agent.Visit("/", "kind", "user", "text", "42"))(200, c[1])
	}
}
