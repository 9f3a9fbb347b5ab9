package console_test

import (
	"regexp"
	"strings"
	"testing"
)

var actButton = regexp.MustCompile(`<button name="act" value="(\w+)"|<summary>(Log out everybody)|>(Blocks)</a>`)

// An agent sees the buttons that its credential allows, and no others.
func TestConsoleButtonsOfAgents(t *testing.T) {
	t.Parallel()
	const all = "{iss: " + issuerA + "}"
	for _, c := range []struct{ grant, actions, first, user, tenant string }{
		{acmeGrant, "logout, block, unblock, wide", "Blocks", "Blocks unblock all others block", "Blocks"},
		{all, "logout", "", "all others", ""},
		{all, "block", "Blocks", "Blocks block", "Blocks"},
		{all, "logout, unblock, wide", "Blocks Log out everybody", "Blocks unblock all others", "Blocks all"},
	} {
		d := startDesk(t, c.grant+"], actions: ["+c.actions)
		d.must("Block", blockOf(user42+`,"tenant":"acme",`+ofA))
		_, first := d.agent.Visit("/")
		for page, want := range map[string]string{
			first: c.first, d.agent.LookUpUser("tenant", "acme"): c.user,
			d.agent.LookUpUser("kind", "tenant", "text", "beta"): c.tenant,
		} {
			var got []string
			for _, m := range actButton.FindAllStringSubmatch(page, -1) {
				got = append(got, m[1]+m[2]+m[3])
			}
			if strings.Join(got, " ") != want {
				t.Errorf("%s with %s: %q, want %q", c.grant, c.actions, got, want)
			}
		}
	}
}

// A field is called optional only if a look-up and an act work without it.
func TestConsoleNamesRequiredFields(t *testing.T) {
	t.Parallel()
	for grants, want := range map[string][]string{
		acmeGrant: {"tenant (optional)", "Issuer (optional)"},
		acmeGrant + ", {iss: " + issuerA + ", tenant_id: beta}": {"Tenant (required with an id)", "Issuer (optional)"},
		acmeGrant + ", {iss: " + issuerB + ", tenant_id: acme}": {"tenant (optional)", "Issuer (required with an id)"},
		"{tenant_id: acme}": {"Issuer (required to act on an id)"},
	} {
		d := startDesk(t, grants)
		_, page := d.agent.Visit("/")
		d.agent.Reads(page, "Look up", want...)
	}
}

// Only those who can change the flags of a node are told about them.
func TestConsoleAdviceOfAgents(t *testing.T) {
	t.Parallel()
	d := startDesk(t, "{iss: "+issuerA+"}")
	d.passes(d.login(nil)) // the node has seen a token, which names no tenant
	lookUp := []string{"kind", "tenant", "text", "acme", "issuer", issuerA}
	d.admin.Reads(d.admin.LookUpUser(lookUp...), "Active", "matches none of them", "--issuers")
	found := d.agent.LookUpUser(lookUp...)
	const button = "Log out everybody of this tenant"
	for _, page := range []string{found, d.agent.Press(found, button), d.agent.Perform(found, button)} {
		if !strings.Contains(page, "matches none of them") ||
			regexp.MustCompile(`--\w|issuers file`).MatchString(page) {
			t.Error(page)
		}
	}
	for _, page := range []string{d.agent.Perform(found, button), d.agent.LookUpUser(lookUp...)} {
		if strings.Contains(page, "notice good") || strings.Contains(page, "are logged out") {
			t.Errorf("a logout that matches no token looks like a success:\n%s", page)
		}
	}
	if _, page := d.agent.Visit("/cluster"); strings.Contains(page, "--") {
		t.Error(page)
	}
}

// A rule for one user in one tenant leaves no doubt about other users, whoever has made it.
func TestConsoleDoubtsOnlyTheBlockedUser(t *testing.T) {
	t.Parallel()
	d := startDesk(t, acmeGrant)
	d.agent.Perform(d.agent.LookUpUser(), "Block the user", "until", "2026-11-09")
	d.must("Block", blockOf(`"user":"ann","tenant":"beta",`+ofA))
	d.must("Block", blockOf(`"user":"bob","tenant":"beta"`))
	d.must("Block", blockOf(`"user":"eve","client":"shop",`+ofA))
	for user, heading := range map[string]string{
		"42": "Not sure yet", "ann": "Not sure yet", "bob": "Not sure yet", "eve": "Not sure yet", "43": "Active",
	} {
		d.admin.Reads(d.admin.LookUpUser("text", user), heading)
	}
}
