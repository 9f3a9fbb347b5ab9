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

// desk is a node with two issuers, an administrator, and a writer who is limited to grants.
type desk struct {
	*apitest.Fixture
	admin, agent *apitest.Person
}

func startDesk(t *testing.T, grants string, change ...func(*apitest.Setup)) *desk {
	f := apitest.Start(t, append(change, clocked, func(c *apitest.Setup) {
		const until = "expires: 2026-12-01T00:00:00Z"
		c.Others, c.API.Dev = []string{issuerB}, nil
		c.API.Credentials = apitest.ParseCredentials(t, "tokens: [{name: chief, sha256: $ADMIN, role: admin, "+until+"}, "+
			"{name: intern, sha256: $READER, role: reader, "+until+"}, "+
			"{name: desk, sha256: $WRITER, role: writer, "+until+", grants: ["+grants+"]}]")
	})...)
	d := &desk{f, f.Person(), f.Person()}
	d.admin.Says(d.admin.Visit("/sign-in", "token", apitest.TokenOf("admin")))(200, "chief")
	d.agent.Says(d.agent.Visit("/sign-in", "token", apitest.TokenOf("writer")))(200, "desk")
	f.UseToken(apitest.TokenOf("admin"))
	return d
}

const acmeGrant = "{iss: " + issuerA + ", tenant_id: acme}"

func withValues(c *apitest.Setup) { c.API.AuditValues = true }

// must sends a request of the administrator.
func (d *desk) must(method, body string) {
	d.Helper()
	if r := d.Post(method, body); r.Code != "ok" {
		d.Fatalf("%s %s: %+v", method, body, r)
	}
	d.Advance(10 * time.Millisecond)
}

// login returns a token that user 42 gets after the skew of a cutoff has passed.
func (d *desk) login(claims map[string]any) string {
	d.Advance(6 * time.Second)
	return d.Mint(devissuer.Params{Sub: "42", Sid: fmt.Sprint("s", d.Clock.Now().Unix()), Claims: claims})
}

func (d *desk) passes(token string) bool {
	return d.Post("Check", `{"token":"`+token+`"}`).Field("verdict") == "VERDICT_ACTIVE"
}

func blockOf(ids string) string { return `{"who":{` + ids + `}}` }

const (
	ofA    = `"issuer":"` + issuerA + `"`
	user42 = `"user":"42"`
)

// Whichever blocks refuse a user, the heading says "lifted" only when the user gets in.
func TestConsoleLifts(t *testing.T) {
	t.Parallel()
	for name, blocks := range map[string][]string{
		"of one issuer":           {user42 + "," + ofA},
		"of all issuers":          {user42},
		"of one and of all":       {user42, user42 + "," + ofA},
		"of the tenant":           {`"tenant":"acme",` + ofA},
		"of the user in a tenant": {user42 + `,"tenant":"acme",` + ofA},
		"of user and tenant":      {user42 + "," + ofA, `"tenant":"acme",` + ofA},
	} {
		for _, by := range []string{"id", "token"} {
			t.Run(name+", by "+by, func(t *testing.T) {
				d := startDesk(t, acmeGrant)
				for _, ids := range blocks {
					d.must("Block", blockOf(ids))
				}
				token := d.login(map[string]any{"tenant_id": "acme"})
				page := d.admin.LookUpUser("text", map[string]string{"id": "42", "token": token}[by])
				if strings.Contains(page, "<h1>Active") {
					t.Fatalf("a blocked user is active:\n%s", page)
				}
				for range blocks {
					if strings.Contains(page, "What the id does not say") {
						page = d.admin.Press(page, "Look up with this", "value-tenant_id", "acme")
					}
					page = d.admin.Perform(page, "Lift the block")
					if said := strings.Contains(page, "<h1>The block is lifted"); said != d.passes(token) {
						t.Fatalf("lifted: %t, but not so for the token:\n%s", said, page)
					}
				}
				d.admin.Reads(page, "The block is lifted")
			})
		}
	}
}

// An id is green only if a new login gets in. The page asks for what a rule names and the id does not.
func TestConsoleAsksForWhatItCannotSee(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		method, body, claim string
		refused, passes     any
	}{
		{"Block", blockOf(`"tenant":"acme",` + ofA), "tenant_id", "acme", "other"},
		{"Block", blockOf(user42 + `,"tenant":"7",` + ofA), "tenant_id", 7, 8},
		{"Block", blockOf(`"client":"shop"`), "client_id", "shop", "app"},
		{"Block", `{"match":{"claims":{"department":"sales"}}}`, "department", "sales", "legal"},
		{"Block", `{"match":{"claims":{"token.type":"api"}}}`, "token.type", "api", "web"},
		{"Revoke", `{"who":{` + user42 + `},"below":{"claim":"ver","value":7}}`, "ver", 6, 7},
	} {
		t.Run(c.body, func(t *testing.T) {
			d := startDesk(t, acmeGrant)
			d.must(c.method, c.body)
			asked := d.admin.LookUpUser()
			d.admin.Reads(asked, "Not sure yet", "could not see")
			d.admin.Reads(d.admin.Press(asked, "Look up with this"), "Not sure yet")
			for _, value := range []any{c.refused, c.passes, nil} {
				answer, claims := []string{"value-" + c.claim, fmt.Sprint(value)}, map[string]any{c.claim: value}
				if value == nil {
					answer, claims = []string{"none-" + c.claim, "yes"}, nil
				}
				heading := map[bool]string{true: "Active", false: "Revoked"}[d.passes(d.login(claims))]
				d.admin.Reads(d.admin.Press(asked, "Look up with this", answer...), heading)
			}
		})
	}
	d := startDesk(t, acmeGrant)
	d.must("Block", blockOf(`"tenant":"acme"`))
	d.must("Unblock", blockOf(`"tenant":"acme"`))
	d.admin.Reads(d.admin.LookUpUser(), "Active", "New logins work")
	d.admin.Reads(d.admin.Perform(d.admin.LookUpUser(), "Log out all devices"), "Logged out", "user 42", "New logins work",
		"identity provider", "new password")
	d.admin.Reads(d.admin.LookUpUser(), "Active", "Older tokens are logged out")
	if !d.passes(d.login(nil)) {
		t.Error("a new login is refused")
	}
}

// A typed answer does not say whether the token has a text, a truth value or a list. Rules tell them apart.
func TestConsoleGuessesNoType(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		blocked, typed string
		held           any
	}{
		{`"booleans":{"vip":true}`, "true", true},
		{`"booleans":{"vip":false}`, "False", false},
		{`"claims":{"vip":"x"}`, "x, y", []string{"x", "y"}},
		{`"claims":{"vip":"x"}`, `["x"]`, []string{"x"}},
	} {
		d := startDesk(t, acmeGrant)
		d.must("Block", `{"match":{`+c.blocked+`}}`)
		if d.passes(d.login(map[string]any{"vip": c.held})) {
			t.Errorf("%v passes", c.held)
		}
		page := d.admin.Press(d.admin.LookUpUser(), "Look up with this", "value-vip", c.typed)
		d.admin.Reads(page, "Not sure yet", "Paste a token of the user")
	}
}

// A second block replaces the first. The page warns if the user would then get in earlier.
func TestConsoleWarnsOfAShorterBlock(t *testing.T) {
	t.Parallel()
	d := startDesk(t, acmeGrant)
	d.admin.Perform(d.admin.LookUpUser("issuer", issuerA), "Block the user", "until", "2026-11-19")
	for _, text := range []string{"42", d.login(nil)} {
		for day, warns := range map[string]bool{"2026-11-09": true, "2026-11-19": false, "2026-11-25": false} {
			page := d.admin.Press(d.admin.LookUpUser("text", text, "issuer", issuerA), "Block the user", "until", day)
			if strings.Contains(page, "is blocked already") != warns {
				t.Errorf("until %s, want a warning: %t\n%s", day, warns, page)
			}
		}
	}
}

// An agent of a tenant can do all acts for its users, and for no others.
func TestConsoleTenantAgent(t *testing.T) {
	t.Parallel()
	for grant, claims := range map[string]map[string]any{
		acmeGrant:                                {"tenant_id": "acme"},
		"{iss: " + issuerA + ", tenant_id: '7'}": {"tenant_id": 7},
		"{iss: " + issuerA + ", tenant_id: 7}":   {"org_id": "7"},
		"{iss: " + issuerA + ", region: north}":  {"region": "north"},
	} {
		for _, by := range []string{"id", "token"} {
			t.Run(grant+" by "+by, func(t *testing.T) {
				d := startDesk(t, grant)
				p, stranger := d.agent, d.login(map[string]any{"tenant_id": "other"})
				laptop, phone := d.login(claims), d.login(claims)
				page := p.LookUpUser("text", map[string]string{"id": "42", "token": phone}[by])
				p.Reads(p.Perform(page, "Log out all other devices", "keep", phone), "Logged out", "user 42 ")
				if d.passes(laptop) || !d.passes(phone) {
					t.Error("the wrong device is logged out")
				}
				blocked := p.Perform(page, "Block the user", "until", "2026-11-09")
				p.Reads(blocked, "Blocked", "user 42 ")
				if d.passes(d.login(claims)) {
					t.Error("the blocked user logs in")
				}
				p.Reads(p.Perform(blocked, "Lift the block"), "The block is lifted")
				if !d.passes(d.login(claims)) {
					t.Error("the user stays blocked")
				}
				p.Reads(p.Perform(page, "Log out all devices"), "Logged out")
				if d.passes(phone) || !d.passes(stranger) {
					t.Error("the logout has missed the user, or has hit the user of another tenant")
				}
				page = p.LookUpUser("text", stranger)
				p.Reads(page, "Active", "You can act only for ")
				_, page = p.Visit("/act", "text", stranger, "act", "all") // as from a page of an earlier release
				p.Reads(page, "Active", "Nothing was done. You can act only for ")
			})
		}
	}
	d := startDesk(t, acmeGrant+", {iss: "+issuerA+", tenant_id: beta}")
	d.agent.Reads(d.agent.LookUpUser(), "Look up", "Name the tenant. Yours are acme and beta.")
	d.agent.Reads(
		d.agent.Perform(d.agent.LookUpUser("tenant", "beta"), "Log out all devices"),
		"Logged out",
		"user 42 of tenant beta",
	)
	d.agent.Reads(
		d.agent.LookUpUser("tenant", "gamma"),
		"Active",
		"tenant acme",
		"tenant beta",
	)
	d.must("Block", blockOf(user42+","+ofA))
	d.agent.Reads(d.agent.LookUpUser("tenant", "acme"), "Revoked", "An administrator can take this back")

	_, page := d.admin.Visit("/history", "kind", "tenant", "name", "beta")
	d.admin.Reads(page, "History", "Logged out a user of a tenant")
	_, page = d.admin.Visit("/history", "kind", "user", "name", "42")
	d.admin.Reads(page, "History", "Logged out a user of a tenant", "Blocked a user")
	_, page = d.admin.Visit("/history", "kind", "tenant", "name", "acme")
	d.admin.Reads(page, "History", "Nothing matches")
	d.UseToken(apitest.TokenOf("writer"))
	r := d.Post("Block", blockOf(user42))
	if limit := r.Detail.GetLimit(); !strings.Contains(limit, "tenant_id=acme") || !strings.Contains(limit, "beta") {
		t.Errorf("the refusal does not name the grants: %+v", r)
	}
	_, page = d.admin.Visit("/history", "outcome", "refused")
	d.admin.Reads(page, "History", "Tried to block a user", "limited to other tenants")
}

// The session that stays comes from a working token of the user.
func TestConsoleKeeps(t *testing.T) {
	t.Parallel()
	d := startDesk(t, acmeGrant)
	good, dead := d.login(nil), d.login(nil)
	d.must("Revoke", `{"token":"`+dead+`"}`)
	for keep, says := range map[string]string{
		"phone": "Paste a whole token", dead: "cannot stay", good[:len(good)-8] + "AAAAAAAA": "signature",
		d.Mint(devissuer.Params{Sub: "43"}): "not one of this user",
	} {
		d.admin.Reads(d.admin.Press(d.admin.LookUpUser(), "Log out all other devices", "keep", keep), "Active", says)
	}
	plan := d.admin.Press(d.admin.LookUpUser(), "Log out all other devices", "keep", "Bearer "+good+"\r\n")
	d.admin.Reads(plan, "Log out all other devices?", "The session s")
}

// Each kind of entry can be taken back from the list, with and without a name, in all its spellings.
func TestConsoleBlocks(t *testing.T) {
	t.Parallel()
	for _, named := range []bool{false, true} {
		t.Run(fmt.Sprint("names: ", named), func(t *testing.T) {
			d := startDesk(t, acmeGrant, func(c *apitest.Setup) { c.API.AuditValues = named })
			p := d.admin
			list := func(p *apitest.Person) string { _, page := p.Visit("/blocks"); return page }
			claims := map[string]any{"sub": 42, "tenant_id": "acme", "ver": 7}
			undo := func(what, button string, fields ...string) {
				t.Helper()
				page := list(p)
				p.Reads(page, "Blocks", what)
				if d.passes(d.login(claims)) || strings.Count(page, `class="undo"`) != 1 {
					t.Fatalf("%s: the user gets in, or there is not one entry:\n%s", what, page)
				}
				page = p.Perform(page, button, fields...)
				if !d.passes(d.login(claims)) {
					t.Fatalf("%s: the user stays out:\n%s", what, page)
				}
			}
			d.agent.Perform(d.agent.LookUpUser(), "Block the user", "until", "2026-11-09")
			p.Reads(list(p), "Blocks", "desk", "ticket 7")
			if seen := strings.Contains(list(d.agent), "ticket 7"); seen != named {
				t.Errorf("the agent sees the entry: %t", seen)
			}
			undo(map[bool]string{true: "user 42 of tenant acme", false: "a user of a tenant (no name)"}[named], "Lift the block")

			_, page := p.Visit("/", "text", d.login(claims))
			kid := regexp.MustCompile(`Signing key</dt><dd class="id">([^<]+)`).FindStringSubmatch(page)[1]
			_, page = p.Visit("/")
			page = p.Perform(page, "Revoke the key", "text", kid, "issuer", issuerA)
			p.Reads(page, "The key is revoked", "signing key "+kid, "Replace the key", "Tell the developers")
			p.Reads(p.LookUpUser(), "Not sure yet", "the id of the signing key")
			d.agent.Reads(list(d.agent), "Blocks", "no entry that you may see")
			undo("signing key", "Accept the key again")
			if page := p.LookUpUser(); strings.Contains(page, "was revoked") {
				t.Errorf("the key still counts as revoked:\n%s", page)
			}
			if _, page := p.Visit("/history"); strings.Contains(page, `<td class="bad">`) {
				t.Errorf("the first step of a withdrawal looks like a failure:\n%s", page)
			}
			p.Reads(list(p), "Blocks", "No such rule is in force")

			d.must("Revoke", `{"who":{`+user42+`},"below":{"claim":"ver","value":7000}}`)
			p.Reads(p.Press(list(p), "Take back the minimum", "remains", "7000"), "Blocks", "whole number below 7000")
			undo("Minimum 7000", "Take back the minimum", "remains", " 7 ")
			claims["ver"] = 6
			undo("Minimum 7 ", "Take back the minimum", "remains", "None")
			p.Reads(list(p), "Blocks", "No such rule is in force")
			_, page = p.Visit("/history", "outcome", "done")
			p.Reads(page, "History", "Took back the rule for a signing key", "Set a minimum of the claim ver for a user")
		})
	}
}

// The list has each entry once, over all its pages. Users who were blocked in one millisecond stay apart.
func TestBlocksPages(t *testing.T) {
	t.Parallel()
	d := startDesk(t, acmeGrant, withValues)
	var want []string
	for i := range 12 {
		want = append(want, fmt.Sprint(i))
		if i%3 == 0 {
			d.Advance(time.Second)
		}
		d.Post("Block", blockOf(fmt.Sprintf(`"user":"%d",%s`, i, ofA)))
	}
	d.must("Block", `{"who":{"user":"over"},"expiresAt":"`+d.Clock.Now().Add(time.Second).Format(time.RFC3339)+`"}`)
	d.must("Revoke", `{"who":{"user":"out"}}`)
	d.Advance(3 * time.Second)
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
		t.Fatalf("%q, want %q; the last has the records %q", got, want, records)
	}
	if one := d.blocks(`{"id":"` + strings.ToUpper(records[1]) + `"}`).
		GetEntries(); len(one) != 1 ||
		one[0].GetId() != records[0] {
		t.Errorf("by id: %v", one)
	}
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
			t.Errorf("%+v: %+v", c, r)
		}
	}
	for _, user := range want {
		if d.passes(d.Mint(devissuer.Params{Sub: user})) != (user == last) {
			t.Errorf("user %s, after the block of %s was lifted", user, last)
		}
	}
	const path = "/revokd.v1.ClusterService/Blocks"
	if w := apitest.Start(
		t,
		apitest.OnNetwork,
	).ServeFrom(http.MethodPost, apitest.ContainerAddr, "172.18.0.2:7950", path, "{}"); w.Code != http.StatusForbidden {
		t.Errorf("from a network of applications: status %d", w.Code)
	}
}

// A copy of the cookie ends with the session, for each role. Nothing else ends a session.
func TestConsoleSignsOut(t *testing.T) {
	t.Parallel()
	d := startDesk(t, acmeGrant)
	address, _ := url.Parse(d.URL + "/console/")
	for _, role := range []string{"admin", "writer", "reader"} {
		own := *d.Fixture
		own.HTTP = d.admin.HTTP
		p, thief := own.Person(), own.Person()
		p.Visit("/sign-in", "token", apitest.TokenOf(role))
		thief.HTTP.Jar.SetCookies(address, p.HTTP.Jar.Cookies(address))
		thief.Says(thief.Visit("/cluster"))(200)
		status, page := p.Visit("/sign-out", "x", "")
		p.Says(status, page)(401)
		if strings.Contains(page, `id="problem"`) {
			t.Errorf("%s: %s", role, page)
		}
		thief.Says(thief.Visit("/cluster"))(401)
	}
	_, page := d.admin.Visit("/")
	page = d.admin.Press(d.admin.Perform(page, "Log out everybody"), "Yes, log out everybody")
	d.admin.Reads(page, "Logged out", "does not help against a stolen signing key")
	_, page = d.admin.Visit("/history")
	d.admin.Reads(page, "History", "Signed out of the console")
	if entries := d.blocks(`{}`).GetEntries(); len(entries) > 0 {
		t.Errorf("the list of blocks has %v", entries)
	}
}

// A node that is not ready may lack a sign-out. It shows the cluster, and wants a new sign-in for the rest.
func TestConsoleSessionsInAnOutage(t *testing.T) {
	t.Parallel()
	d := startDesk(t, acmeGrant)
	other := apitest.Start(t, clocked, func(c *apitest.Setup) { c.NoRun, c.API.Credentials = true, d.Config.Credentials })
	p := &apitest.Person{Fixture: other, HTTP: d.admin.HTTP}
	p.Says(p.Visit("/cluster"))(200, "chief")
	p.Says(p.Visit("/history"))(401, "cannot tell who has signed out")
	p.Says(p.Visit("/sign-in", "token", apitest.TokenOf("admin"), "to", "/blocks"))(200, "may be out of date")
	p.Reads(p.LookUpUser(), "Unknown")
	p.Says(p.Visit("/sign-out", "x", ""))(401, "a copy of its cookie would still work")
}

// Typed times are in the zone of the browser.
func TestConsoleZones(t *testing.T) {
	t.Parallel()
	d := startDesk(t, acmeGrant)
	page := d.admin.Perform(d.admin.LookUpUser(), "Block the user", "until", "2026-11-09", "until-offset", "-300")
	d.admin.Reads(page, "Blocked", "10 Nov 2026, 05:00:00 UTC")
	for offset, says := range map[string]string{"120": "Blocked a user", "": "Nothing matches"} {
		_, page = d.admin.Visit("/history", "from", "2026-11-02T13:00", "from-offset", offset)
		d.admin.Reads(page, "History", says)
	}
}

func (d *desk) blocks(body string) *revokdv1.BlocksResponse {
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
