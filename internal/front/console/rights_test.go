package console_test

import (
	"regexp"
	"strings"
	"testing"
)

// actButton matches an action's button, the form "Log out everybody" or the link "Blocks", each with its own group.
var actButton = regexp.MustCompile(`<button name="act" value="(\w+)"|<summary>(Log out everybody)|>(Blocks)</a>`)

// A support agent sees the buttons that its credential allows, and no others. The buttons "all" and "others" log out
// all devices and all other devices. The right "wide" allows actions on many users at once.
func TestAgentSeesOnlyPermittedButtons(t *testing.T) {
	t.Parallel()
	const all = "{iss: " + issuerA + "}"
	for _, c := range []struct {
		grant, actions                 string // of the agent's credential
		wantHome, wantUser, wantTenant string // the controls on the home page, and in user and tenant lookups
	}{
		{
			grant:      acmeGrant,
			actions:    "logout, block, unblock, wide",
			wantHome:   "Blocks",
			wantUser:   "Blocks unblock all others block",
			wantTenant: "Blocks",
		},
		{grant: all, actions: "logout", wantUser: "all others"},
		{grant: all, actions: "block", wantHome: "Blocks", wantUser: "Blocks block", wantTenant: "Blocks"},
		{
			grant:      all,
			actions:    "logout, unblock, wide",
			wantHome:   "Blocks Log out everybody",
			wantUser:   "Blocks unblock all others",
			wantTenant: "Blocks all",
		},
	} {
		// The bracket closes the YAML list of grants, to add a list of actions to the credential.
		d := startHelpDesk(t, c.grant+"], actions: ["+c.actions)
		d.mustPost("Block", blockOf(user42+`,"tenant":"acme",`+ofIssuerA))

		_, first := d.agent.Visit("/")
		for page, want := range map[string]string{
			first: c.wantHome, d.agent.LookUpUser("tenant", "acme"): c.wantUser,
			d.agent.LookUpUser("kind", "tenant", "text", "beta"): c.wantTenant,
		} {
			var got []string
			for _, m := range actButton.FindAllStringSubmatch(page, -1) {
				got = append(got, m[1]+m[2]+m[3])
			}
			if strings.Join(got, " ") != want {
				t.Errorf("an agent for %s who may %s sees the controls %q, want %q", c.grant, c.actions, got, want)
			}
		}
	}
}

// The lookup form labels the tenant or the issuer as required if the support agent's grants do not determine a single
// one. A lookup and a logout work without the fields that it labels as optional.
func TestConsoleNamesRequiredFields(t *testing.T) {
	t.Parallel()
	for grants, want := range map[string][]string{
		acmeGrant: {"tenant (optional)", "Issuer (optional)"},
		acmeGrant + ", {iss: " + issuerA + ", tenant_id: beta}": {"Tenant (required with an id)", "Issuer (optional)"},
		acmeGrant + ", {iss: " + issuerB + ", tenant_id: acme}": {"tenant (optional)", "Issuer (required with an id)"},
		"{tenant_id: acme}": {"Issuer (required to act on an id)"},
	} {
		d := startHelpDesk(t, grants)
		_, page := d.agent.Visit("/")
		d.agent.Reads(page, "Look up", want...)

		var required []string
		if strings.Contains(strings.Join(want, ""), "Tenant (required") {
			required = []string{"tenant", "acme"}
		} else if strings.Contains(strings.Join(want, ""), "Issuer (required") {
			required = []string{"issuer", issuerA}
		}
		d.agent.Reads(d.agent.Perform(d.agent.LookUpUser(required...), "Log out all devices"), "Logged out")
	}
}

// Warnings mention the node's flags only to administrators. Agents get the same warnings without them.
func TestOnlyAdministratorsAreToldAboutFlags(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, "{iss: "+issuerA+"}")
	// Check a token without a tenant claim, so that the node warns about lookups by tenant.
	d.isActive(d.login(nil))

	lookUp := []string{"kind", "tenant", "text", "acme", "issuer", issuerA}
	d.admin.Reads(d.admin.LookUpUser(lookUp...), "Active", "matches none of them", "--issuers")

	found := d.agent.LookUpUser(lookUp...)
	const button = "Log out everybody of this tenant"
	for _, page := range []string{found, d.agent.Press(found, button), d.agent.Perform(found, button)} {
		if !strings.Contains(page, "matches none of them") ||
			regexp.MustCompile(`--\w|issuers file`).MatchString(page) {
			t.Errorf("the agent's page is:\n%s\nwant the warning without flags or the issuers file", page)
		}
	}

	// For the agent too, the logout that matches no token must not look like a success.
	for _, page := range []string{d.agent.Perform(found, button), d.agent.LookUpUser(lookUp...)} {
		if strings.Contains(page, "notice good") || strings.Contains(page, "are logged out") {
			t.Errorf("a logout that matches no token looks like a success, want a warning:\n%s", page)
		}
	}

	if _, page := d.agent.Visit("/cluster"); strings.Contains(page, "--") {
		t.Errorf("the agent's Cluster page mentions a flag, want none:\n%s", page)
	}
}

// If a user is blocked in only one tenant or client, the id alone does not tell whether a login works, so the lookup
// says "Not sure yet". Other users are still shown as active.
func TestLookupIsUnsureOnlyForUsersWithScopedBlock(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant)

	// The agent's grant limits its block of user 42 to the tenant acme.
	d.agent.Perform(d.agent.LookUpUser(), "Block the user", "until", "2026-11-09")
	d.mustPost("Block", blockOf(`"user":"ann","tenant":"beta",`+ofIssuerA))
	d.mustPost("Block", blockOf(`"user":"bob","tenant":"beta"`))
	d.mustPost("Block", blockOf(`"user":"eve","client":"shop",`+ofIssuerA))
	for user, heading := range map[string]string{
		"42": "Not sure yet", "ann": "Not sure yet", "bob": "Not sure yet", "eve": "Not sure yet", "43": "Active",
	} {
		d.admin.Reads(d.admin.LookUpUser("text", user), heading)
	}
}
