package console_test

import (
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

const (
	issuerA = devissuer.Name
	issuerB = "https://b.example"
)

// helpDesk is a node with two issuers, and two people who are signed in to its console: an administrator, and a support
// agent whose credential is limited by grants.
type helpDesk struct {
	*apitest.Fixture
	admin, agent *apitest.Person
}

// startHelpDesk starts a helpDesk. grants is inserted into the YAML list of the agent's grants.
func startHelpDesk(t *testing.T, grants string, change ...func(*apitest.Setup)) *helpDesk {
	f := apitest.Start(t, append(change, withNodeClock, func(c *apitest.Setup) {
		const until = "expires: 2026-12-01T00:00:00Z"
		c.API.Dev = nil
		if !c.Tokens.Together {
			c.Others = []string{issuerB}
		}
		c.API.Credentials = apitest.ParseCredentials(t,
			"tokens: [{name: chief, sha256: $ADMIN, role: admin, "+until+"}, "+
				"{name: intern, sha256: $READER, role: reader, "+until+"}, "+
				"{name: desk, sha256: $WRITER, role: writer, "+until+", grants: ["+grants+"]}]")
	})...)

	d := &helpDesk{f, f.Person(), f.Person()}
	d.admin.Says(d.admin.Visit("/sign-in", "token", apitest.TokenOf("admin")))(200, "chief")
	d.agent.Says(d.agent.Visit("/sign-in", "token", apitest.TokenOf("writer")))(200, "desk")
	f.UseToken(apitest.TokenOf("admin"))
	return d
}

// acmeGrant limits a credential to the users of the tenant acme at issuerA.
const acmeGrant = "{iss: " + issuerA + ", tenant_id: acme}"

// withAuditValues makes the audit log record claim values, such as user ids.
func withAuditValues(c *apitest.Setup) { c.API.AuditValues = true }

// mustPost calls an API method as the administrator, and ends the test if it fails.
func (d *helpDesk) mustPost(method, body string) {
	d.Helper()
	if r := d.Post(method, body); r.Code != "ok" {
		d.Fatalf("%s(%s) = %+v, want ok", method, body, r)
	}
	d.Advance(10 * time.Millisecond)
}

// login returns a new token of user 42. It first advances the clock, so that no earlier cutoff covers the token.
func (d *helpDesk) login(claims map[string]any) string {
	d.Advance(6 * time.Second)
	return d.Mint(devissuer.Params{Sub: "42", Sid: fmt.Sprint("s", d.Clock.Now().Unix()), Claims: claims})
}

func (d *helpDesk) isActive(token string) bool {
	return d.Post("Check", `{"verified":true,"token":"`+token+`"}`).Field("verdict") == "VERDICT_ACTIVE"
}

// blockOf returns the body of a Block or Unblock request for ids, which are JSON members such as user42.
func blockOf(ids string) string { return `{"who":{` + ids + `}}` }

const (
	ofIssuerA = `"issuer":"` + issuerA + `"`
	user42    = `"user":"42"`
)

// Whichever blocks apply to a user, the heading says "The block is lifted" only once the user's token is active.
func TestHeadingSaysLiftedOnlyAfterLastBlock(t *testing.T) {
	t.Parallel()

	// Each case lists the blocks that apply to user 42 of the tenant acme. The user is looked up by id and by token.
	for name, blocks := range map[string][]string{
		"of one issuer":           {user42 + "," + ofIssuerA},
		"of all issuers":          {user42},
		"of one and of all":       {user42, user42 + "," + ofIssuerA},
		"of the tenant":           {`"tenant":"acme",` + ofIssuerA},
		"of the user in a tenant": {user42 + `,"tenant":"acme",` + ofIssuerA},
		"of user and tenant":      {user42 + "," + ofIssuerA, `"tenant":"acme",` + ofIssuerA},
	} {
		for _, by := range []string{"id", "token"} {
			t.Run(name+", by "+by, func(t *testing.T) {
				d := startHelpDesk(t, acmeGrant)
				for _, ids := range blocks {
					d.mustPost("Block", blockOf(ids))
				}

				token := d.login(map[string]any{"tenant_id": "acme"})
				page := d.admin.LookUpUser("text", map[string]string{"id": "42", "token": token}[by])
				if strings.Contains(page, "<h1>Active") {
					t.Fatalf("the lookup of a blocked user says Active, want another heading:\n%s", page)
				}

				// Lift one block after the other, and name the tenant if the page asks for it.
				for range blocks {
					if strings.Contains(page, "What the id does not say") {
						page = d.admin.Press(page, "Look up with this", "value-tenant_id", "acme")
					}
					page = d.admin.Perform(page, "Lift the block")
					if said := strings.Contains(page, "<h1>The block is lifted"); said != d.isActive(token) {
						t.Fatalf("the heading says lifted: %t, want %t as for the user's token:\n%s", said, !said, page)
					}
				}
				d.admin.Reads(page, "The block is lifted")
			})
		}
	}
}

// If a rule depends on a claim that a user id does not give, the lookup asks for its value. It says "Active" only if a
// new login would be accepted.
func TestLookupByIDAsksForMissingClaims(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		method, body, claim         string
		refusedValue, acceptedValue any
	}{
		{
			method:        "Block",
			body:          blockOf(`"tenant":"acme",` + ofIssuerA),
			claim:         "tenant_id",
			refusedValue:  "acme",
			acceptedValue: "other",
		},
		{
			method:        "Block",
			body:          blockOf(user42 + `,"tenant":"7",` + ofIssuerA),
			claim:         "tenant_id",
			refusedValue:  7,
			acceptedValue: 8,
		},
		{
			method:        "Block",
			body:          blockOf(`"client":"shop"`),
			claim:         "client_id",
			refusedValue:  "shop",
			acceptedValue: "app",
		},
		{
			method:        "Block",
			body:          `{"match":{"claims":{"department":"sales"}}}`,
			claim:         "department",
			refusedValue:  "sales",
			acceptedValue: "legal",
		},
		{
			method:        "Block",
			body:          `{"match":{"claims":{"token.type":"api"}}}`,
			claim:         "token.type",
			refusedValue:  "api",
			acceptedValue: "web",
		},
		{
			method:        "Revoke",
			body:          `{"who":{` + user42 + `},"below":{"claim":"ver","value":7}}`,
			claim:         "ver",
			refusedValue:  6,
			acceptedValue: 7,
		},
	} {
		t.Run(c.body, func(t *testing.T) {
			d := startHelpDesk(t, acmeGrant)
			d.mustPost(c.method, c.body)

			// The lookup is undecided, and stays so if the form is submitted without a value.
			asked := d.admin.LookUpUser()
			d.admin.Reads(asked, "Not sure yet", "could not see")
			d.admin.Reads(d.admin.Press(asked, "Look up with this"), "Not sure yet")

			// Answer with a refused value, an accepted one, and none. The page must agree with the check of such a
			// token.
			for _, value := range []any{c.refusedValue, c.acceptedValue, nil} {
				answer, claims := []string{"value-" + c.claim, fmt.Sprint(value)}, map[string]any{c.claim: value}
				if value == nil {
					answer, claims = []string{"none-" + c.claim, "yes"}, nil
				}
				heading := map[bool]string{true: "Active", false: "Revoked"}[d.isActive(d.login(claims))]
				d.admin.Reads(d.admin.Press(asked, "Look up with this", answer...), heading)
			}
		})
	}

	// Neither a lifted block nor a logout makes the page ask.
	d := startHelpDesk(t, acmeGrant)
	d.mustPost("Block", blockOf(`"tenant":"acme"`))
	d.mustPost("Unblock", blockOf(`"tenant":"acme"`))
	d.admin.Reads(d.admin.LookUpUser(), "Active", "New logins work")
	d.admin.Reads(d.admin.Perform(d.admin.LookUpUser(), "Log out all devices"), "Logged out", "user 42",
		"New logins work",
		"identity provider", "new password")
	d.admin.Reads(d.admin.LookUpUser(), "Active", "Older tokens are logged out")
	if !d.isActive(d.login(nil)) {
		t.Error("Check refuses a new login after the logout, want it active")
	}
}

// Rules distinguish strings from booleans and lists. If a typed claim value could be either, the lookup asks for a
// token.
func TestLookupRefusesAnswersOfAmbiguousType(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		blocked, typed string
		inToken        any
	}{
		{blocked: `"booleans":{"vip":true}`, typed: "true", inToken: true},
		{blocked: `"booleans":{"vip":false}`, typed: "False", inToken: false},
		{blocked: `"claims":{"vip":"x"}`, typed: "x, y", inToken: []string{"x", "y"}},
		{blocked: `"claims":{"vip":"x"}`, typed: `["x"]`, inToken: []string{"x"}},
	} {
		d := startHelpDesk(t, acmeGrant)
		d.mustPost("Block", `{"match":{`+c.blocked+`}}`)
		if d.isActive(d.login(map[string]any{"vip": c.inToken})) {
			t.Errorf("Check of a token with vip=%v is active, want it refused", c.inToken)
		}
		page := d.admin.Press(d.admin.LookUpUser(), "Look up with this", "value-vip", c.typed)
		d.admin.Reads(page, "Not sure yet", "Paste a token of the user")
	}
}

// The preview of a block that would end before an existing one says that this stays, and until when.
func TestConsoleSaysThatALongerBlockStays(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant)
	d.admin.Perform(d.admin.LookUpUser("issuer", issuerA), "Block the user", "until", "2026-11-19")

	// Block the user again, found by id and by token, until an earlier, the same and a later day.
	for _, text := range []string{"42", d.login(nil)} {
		for day, warns := range map[string]bool{"2026-11-09": true, "2026-11-19": false, "2026-11-25": false} {
			page := d.admin.Press(d.admin.LookUpUser("text", text, "issuer", issuerA), "Block the user", "until", day)
			if strings.Contains(page, "An earlier block stays in force until 2026-11-20") != warns {
				t.Errorf("the preview of a block until %s has a warning: %t, want %t:\n%s", day, !warns, warns, page)
			}
		}
	}
}

// An agent whose credential is limited to a tenant can perform every action on its users, and none on other users.
func TestAgentActsOnlyWithinGrant(t *testing.T) {
	t.Parallel()

	// Each key is the agent's grant, and its value has the claims of a user within that grant.
	for grant, claims := range map[string]map[string]any{
		acmeGrant:                                {"tenant_id": "acme"},
		"{iss: " + issuerA + ", tenant_id: '7'}": {"tenant_id": 7},
		"{iss: " + issuerA + ", tenant_id: 7}":   {"org_id": "7"},
		"{iss: " + issuerA + ", region: north}":  {"region": "north"},
	} {
		for _, by := range []string{"id", "token"} {
			t.Run(grant+" by "+by, func(t *testing.T) {
				d := startHelpDesk(t, grant)
				p, stranger := d.agent, d.login(map[string]any{"tenant_id": "other"})
				laptop, phone := d.login(claims), d.login(claims)
				page := p.LookUpUser("text", map[string]string{"id": "42", "token": phone}[by])

				// Log out all devices but the phone.
				p.Reads(p.Perform(page, "Log out all other devices", "keep", phone), "Logged out", "user 42 ")
				if d.isActive(laptop) || !d.isActive(phone) {
					t.Errorf("the laptop is active: %t, the phone: %t; want only the phone",
						d.isActive(laptop), d.isActive(phone))
				}

				// Block the user, and lift the block.
				blocked := p.Perform(page, "Block the user", "until", "2026-11-09")
				p.Reads(blocked, "Blocked", "user 42 ")
				if d.isActive(d.login(claims)) {
					t.Error("a new login is active during the block, want it refused")
				}
				p.Reads(p.Perform(blocked, "Lift the block"), "The block is lifted")
				if !d.isActive(d.login(claims)) {
					t.Error("a new login is refused after lifting the block, want it active")
				}

				// Log out all devices. The user with the same id in another tenant is not affected.
				p.Reads(p.Perform(page, "Log out all devices"), "Logged out")
				if d.isActive(phone) || !d.isActive(stranger) {
					t.Errorf("the phone is active: %t, the other tenant's token: %t; want false, true",
						d.isActive(phone), d.isActive(stranger))
				}

				// The agent can neither look up the other tenant's token nor act on it.
				page = p.LookUpUser("text", stranger)
				p.Reads(page, "Look up", "You can look up and act only for ")
				// The page has no button for this, so post the form directly.
				_, page = p.Visit("/act", "text", stranger, "act", "all")
				p.Reads(page, "Look up", "You can look up and act only for ")
			})
		}
	}
}

// An agent with grants for two tenants must say which one is meant. The history shows the agent's actions and refusals.
func TestAgentOfTwoTenantsMustNameOne(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant+", {iss: "+issuerA+", tenant_id: beta}")

	// Without a tenant, the lookup asks for one. With one of the agent's own, the logout works.
	d.agent.Reads(d.agent.LookUpUser(), "Look up", "Name the tenant. Yours are acme and beta.")
	d.agent.Reads(
		d.agent.Perform(d.agent.LookUpUser("tenant", "beta"), "Log out all devices"),
		"Logged out",
		"user 42 of tenant beta",
	)

	// For a foreign tenant, the page names the agent's own.
	d.agent.Reads(
		d.agent.LookUpUser("tenant", "gamma"),
		"Look up",
		"You can look up and act only for ",
		"tenant acme",
		"tenant beta",
	)

	// A block of the user in all tenants is beyond the agent's grants, so the agent cannot lift it.
	d.mustPost("Block", blockOf(user42+","+ofIssuerA))
	d.agent.Reads(d.agent.LookUpUser("tenant", "acme"), "Revoked", "An administrator can take this back")

	// The history finds the logout by its tenant and by its user.
	_, page := d.admin.Visit("/history", "kind", "tenant", "name", "beta")
	d.admin.Reads(page, "History", "Logged out a user of a tenant")
	_, page = d.admin.Visit("/history", "kind", "user", "name", "42")
	d.admin.Reads(page, "History", "Logged out a user of a tenant", "Blocked a user")
	_, page = d.admin.Visit("/history", "kind", "tenant", "name", "acme")
	d.admin.Reads(page, "History", "Nothing matches")

	// The API refuses a write without a tenant too, and the history shows that.
	d.UseToken(apitest.TokenOf("writer"))
	r := d.Post("Block", blockOf(user42))
	if limit := r.Detail.GetLimit(); !strings.Contains(limit, "tenant_id=acme") || !strings.Contains(limit, "beta") {
		t.Errorf("Block without a tenant = %+v, want a refusal that names acme and beta", r)
	}
	_, page = d.admin.Visit("/history", "outcome", "refused")
	d.admin.Reads(page, "History", "Tried to block a user", "limited to other tenants")
}

// "Log out all other devices" exempts only the session of a valid, unrevoked token of the same user.
func TestExemptTokenMustBeValidAndOfTheUser(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant)
	good, dead := d.login(nil), d.login(nil)
	d.mustPost("Revoke", `{"token":"`+dead+`"}`)

	// Try to exempt a plain word, a revoked token, a forged one and another user's. Each brings back the lookup page,
	// headed "Active", with the reason.
	for keep, says := range map[string]string{
		"phone": "Paste a whole token", dead: "cannot stay", good[:len(good)-8] + "AAAAAAAA": "signature",
		d.Mint(devissuer.Params{Sub: "43"}): "not one of this user",
	} {
		d.admin.Reads(d.admin.Press(d.admin.LookUpUser(), "Log out all other devices", "keep", keep), "Active", says)
	}

	// A valid token leads to the preview, which names its session. Session ids begin with "s".
	plan := d.admin.Press(d.admin.LookUpUser(), "Log out all other devices", "keep", "Bearer "+good+"\r\n")
	d.admin.Reads(plan, "Log out all other devices?", "The session s")
}

// The Blocks page can undo a block, a key revocation and a minimum version, whether or not the audit log has recorded
// their claim values.
func TestBlocksPageUndoesEachKindOfRule(t *testing.T) {
	t.Parallel()
	for _, named := range []bool{false, true} {
		t.Run(fmt.Sprint("claim values recorded: ", named), func(t *testing.T) {
			d := startHelpDesk(t, acmeGrant, func(c *apitest.Setup) { c.API.AuditValues = named })
			p := d.admin
			list := func(p *apitest.Person) string { _, page := p.Visit("/blocks"); return page }
			claims := map[string]any{"sub": 42, "tenant_id": "acme", "ver": 7}
			// undo checks that the page lists one rule, which keeps the user out, and that its button lets the user in.
			undo := func(what, button string, fields ...string) {
				t.Helper()
				page := list(p)
				p.Reads(page, "Blocks", what)
				if d.isActive(d.login(claims)) || strings.Count(page, `class="undo"`) != 1 {
					t.Fatalf("before undoing %q: want a refused login and one listed rule, got the page:\n%s",
						what, page)
				}
				page = p.Perform(page, button, fields...)
				if !d.isActive(d.login(claims)) {
					t.Fatalf("after undoing %q a new login is refused, want it active:\n%s", what, page)
				}
			}

			// A block. The agent sees it only if its claim values are recorded. Perform enters "ticket 7" as the
			// comment.
			d.agent.Perform(d.agent.LookUpUser(), "Block the user", "until", "2026-11-09")
			p.Reads(list(p), "Blocks", "desk", "ticket 7")
			if seen := strings.Contains(list(d.agent), "ticket 7"); seen != named {
				t.Errorf("the agent's Blocks page lists the block: %t, want %t", seen, named)
			}
			undo(map[bool]string{true: "user 42 of tenant acme", false: "a user of a tenant (no name)"}[named],
				"Lift the block")

			// A revoked signing key.
			_, page := p.Visit("/", "text", d.login(claims))
			kid := regexp.MustCompile(`Signing key</dt><dd class="id">([^<]+)`).FindStringSubmatch(page)[1]
			_, page = p.Visit("/")
			page = p.Perform(page, "Revoke the key", "text", kid, "issuer", issuerA)
			p.Reads(page, "The key is revoked", "signing key "+kid, "Replace the key", "Tell the developers")
			p.Reads(p.LookUpUser(), "Not sure yet", "the id of the signing key")
			d.agent.Reads(list(d.agent), "Blocks", "no revocation that you may see")
			undo("signing key", "Accept the key again")
			if page := p.LookUpUser(); strings.Contains(page, "was revoked") {
				t.Errorf("the lookup says that the key was revoked, want no mention after the undo:\n%s", page)
			}
			if _, page := p.Visit("/history"); strings.Contains(page, `<td class="bad">`) {
				t.Errorf("the history shows a failure, want none for a request for confirmation:\n%s", page)
			}
			p.Reads(list(p), "Blocks", "No such revocation is in force")

			// A minimum version, which is first lowered and then removed.
			d.mustPost("Revoke", `{"who":{`+user42+`},"below":{"claim":"ver","value":7000}}`)
			p.Reads(p.Press(list(p), "Take back the minimum", "remains", "7000"), "Blocks", "whole number below 7000")
			undo("Minimum 7000", "Take back the minimum", "remains", " 7 ")
			claims["ver"] = 6
			undo("Minimum 7 ", "Take back the minimum", "remains", "None")
			p.Reads(list(p), "Blocks", "No such revocation is in force")

			_, page = p.Visit("/history", "outcome", "done")
			p.Reads(page, "History", "Took back the revocation for a signing key",
				"Set a minimum of the claim ver for a user")
		})
	}
}

// Paging through the Blocks API returns each block once, even those made in the same millisecond. An administrator can
// lift exactly one of them by its records.
func TestBlocksAreListedOnceAndLiftedByRecord(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant, withAuditValues)

	// Block twelve users, three in each millisecond. An expired block and a logout must not be listed.
	var want []string
	for i := range 12 {
		want = append(want, fmt.Sprint(i))
		if i%3 == 0 {
			d.Advance(time.Second)
		}
		d.Post("Block", blockOf(fmt.Sprintf(`"user":"%d",%s`, i, ofIssuerA)))
	}
	d.mustPost("Block", `{"who":{"user":"over"},"expiresAt":"`+d.Clock.Now().Add(time.Second).Format(time.RFC3339)+`"}`)
	d.mustPost("Revoke", `{"who":{"user":"out"}}`)
	d.Advance(3 * time.Second)

	// Read all pages. A numeric id has two records: one for the string and one for the number.
	var got, records []string
	for before, more := "", true; more; more = before != "" {
		page := d.blocks(`{"most":5,"before":"` + before + `"}`)
		for _, e := range page.GetEntries() {
			got, records = append(got, e.GetMatch().GetClaims()["sub"]), e.GetRecords()
		}
		before = page.GetNext()
	}
	last := got[len(got)-1]
	slices.Sort(want)
	slices.Sort(got)
	if !slices.Equal(got, want) || len(records) != 2 {
		t.Fatalf("Blocks lists %q, the last with the records %q; want %q and two records", got, records, want)
	}

	// Either record's fingerprint finds the entry.
	if one := d.blocks(`{"id":"` + strings.ToUpper(records[1]) + `"}`).
		GetEntries(); len(one) != 1 ||
		one[0].GetId() != records[0] {
		t.Errorf("Blocks by id = %v, want the one entry %s", one, records[0])
	}

	// Lift the last block by its records, after several requests that are refused. kind is the expected kind of error,
	// or "" for success. Lifting the block a second time fails.
	lift := `{"records":["` + strings.Join(records, `","`) + `"]}`
	for _, c := range []struct{ role, method, body, kind string }{
		{"writer", "Unblock", lift, "action"},
		{"reader", "ClusterService/Blocks", `{}`, "not_allowed"},
		{"admin", "Withdraw", lift, "conflict"},
		{"admin", "Unblock", `{"records":["12"]}`, "malformed"},
		{"admin", "Unblock", `{"who":{"user":"1"},` + lift[1:], "conflict"},
		{"admin", "ClusterService/Blocks", `{"before":"x"}`, "malformed"},
		{"admin", "ClusterService/Blocks", `{"most":1001}`, "out_of_range"},
		{"admin", "ClusterService/Blocks", `{"kind":"RULE_KIND_KEEP"}`, "out_of_range"},
		{"admin", "Unblock", lift, ""},
		{"admin", "Unblock", lift, "no_rule"},
	} {
		d.UseToken(apitest.TokenOf(c.role))
		if r := d.Post(c.method, c.body); r.Detail.GetKind() != c.kind {
			t.Errorf("%s(%s) as %s = %+v, want the error kind %q", c.method, c.body, c.role, r, c.kind)
		}
	}
	for _, user := range want {
		if got, want := d.isActive(d.Mint(devissuer.Params{Sub: user})), user == last; got != want {
			t.Errorf("after Unblock of user %s, user %s is active: %t, want %t", last, user, got, want)
		}
	}
}

// The Blocks API refuses requests from a network that is configured only for applications.
func TestBlocksAreHiddenFromApplicationNetworks(t *testing.T) {
	t.Parallel()
	const path = "/revokd.v1.ClusterService/Blocks"

	// OnNetwork declares 172.18.0.0/16 a network of applications, and ContainerAddr lies in it.
	f := apitest.Start(t, apitest.OnNetwork)
	w := f.ServeFrom(http.MethodPost, apitest.ContainerAddr, "172.18.0.2:7950", path, "{}")
	if w.Code != http.StatusForbidden {
		t.Errorf("POST %s = %d, want 403", path, w.Code)
	}
}

// For every role, signing out invalidates all copies of the session's cookie, and no other session. Sign-outs appear in
// the history, but not in the list of blocks.
func TestSignOutInvalidatesCopiesOfCookie(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant)
	address, _ := url.Parse(d.URL + "/console/")
	for _, role := range []string{"admin", "writer", "reader"} {
		// Sign in, and copy the cookie to a thief's browser. The client of d.admin is used because, unlike the
		// fixture's, it sends no bearer token.
		own := *d.Fixture
		own.HTTP = d.admin.HTTP
		p, thief := own.Person(), own.Person()
		p.Visit("/sign-in", "token", apitest.TokenOf(role))
		thief.HTTP.Jar.SetCookies(address, p.HTTP.Jar.Cookies(address))
		thief.Says(thief.Visit("/cluster"))(200)

		// Sign out. The dummy field makes Visit send a POST.
		status, page := p.Visit("/sign-out", "x", "")
		p.Says(status, page)(401)
		if strings.Contains(page, `id="problem"`) {
			t.Errorf("the sign-out of %s shows a problem, want none:\n%s", role, page)
		}
		thief.Says(thief.Visit("/cluster"))(401)
	}

	// The administrator's first session survives all that, and also a logout of everybody.
	_, page := d.admin.Visit("/")
	page = d.admin.Press(d.admin.Perform(page, "Log out everybody"), "Yes, log out everybody")
	d.admin.Reads(page, "Logged out", "does not help against a stolen signing key")

	_, page = d.admin.Visit("/history")
	d.admin.Reads(page, "History", "Signed out of the console")
	if entries := d.blocks(`{}`).GetEntries(); len(entries) > 0 {
		t.Errorf("Blocks = %v, want no entries for sign-outs", entries)
	}
}

// A node that is not ready may have missed a sign-out. It accepts an existing session for the Cluster page, but
// requires a new sign-in for pages about users.
func TestUnreadyNodeRequiresNewSignIn(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant)

	// Take the administrator's cookie to a second node with the same credentials, which never becomes ready.
	other := apitest.Start(t, withNodeClock, func(c *apitest.Setup) {
		c.NoRun, c.API.Credentials = true, d.Config.Credentials
	})
	p := &apitest.Person{Fixture: other, HTTP: d.admin.HTTP}
	p.Says(p.Visit("/cluster"))(200, "chief")
	p.Says(p.Visit("/history"))(401, "cannot tell who has signed out")

	// After a new sign-in the pages work, but say that the node may be out of date, has no verdict, and cannot store a
	// sign-out. The dummy field x makes Visit send a POST.
	p.Says(p.Visit("/sign-in", "token", apitest.TokenOf("admin"), "to", "/blocks"))(200, "may be out of date")
	p.Reads(p.LookUpUser(), "Unknown")
	p.Says(p.Visit("/sign-out", "x", ""))(401, "a copy of its cookie would still work")
}

// Dates and times in forms are read in the time zone that the browser sends.
func TestTypedTimesUseBrowserTimeZone(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant)
	// Offsets are in minutes. In UTC-5, 9 November ends at 05:00 UTC on the next day.
	page := d.admin.Perform(d.admin.LookUpUser(), "Block the user", "until", "2026-11-09", "until-offset", "-300")
	d.admin.Reads(page, "Blocked", "10 Nov 2026, 05:00:00 UTC")
	// The block was made at 12:00 UTC. A search from 13:00 finds it in UTC+2, but not in UTC.
	for offset, says := range map[string]string{"120": "Blocked a user", "": "Nothing matches"} {
		_, page = d.admin.Visit("/history", "from", "2026-11-02T13:00", "from-offset", offset)
		d.admin.Reads(page, "History", says)
	}
}

// blocks calls the Blocks API with a request in JSON, and returns its response.
func (d *helpDesk) blocks(body string) *revokdv1.BlocksResponse {
	d.Helper()
	m := new(revokdv1.BlocksRequest)
	if err := protojson.Unmarshal([]byte(body), m); err != nil {
		d.Fatal(err)
	}
	res, err := revokdv1connect.NewClusterServiceClient(d.HTTP, d.URL).Blocks(d.Context(), connect.NewRequest(m))
	if err != nil {
		d.Fatal(err)
	}
	return res.Msg
}
