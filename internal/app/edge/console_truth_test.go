package edge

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
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

const (
	issuerA = devissuer.Name
	issuerB = "https://b.example"
)

// desk is a node with two issuers, an administrator, and a writer who is limited to grants.
type desk struct {
	*fixture
	admin, agent *person
}

func startDesk(t *testing.T, grants string, change ...func(*setup)) *desk {
	f := start(t, append(change, clocked, func(c *setup) {
		const until = "expires: 2026-12-01T00:00:00Z"
		c.others, c.api.Dev = []string{issuerB}, nil
		c.api.Credentials = parse(t, "tokens: [{name: chief, sha256: $ADMIN, role: admin, "+until+"}, "+
			"{name: intern, sha256: $READER, role: reader, "+until+"}, "+
			"{name: desk, sha256: $WRITER, role: writer, "+until+", grants: ["+grants+"]}]")
	})...)
	d := &desk{f, f.person(), f.person()}
	d.admin.says(d.admin.ask("/sign-in", "token", tokenOf("admin")))(200, "chief")
	d.agent.says(d.agent.ask("/sign-in", "token", tokenOf("writer")))(200, "desk")
	f.showing(tokenOf("admin"))
	return d
}

const acmeGrant = "{iss: " + issuerA + ", tenant_id: acme}"

func withValues(c *setup) { c.api.AuditValues = true }

// must sends a request of the administrator.
func (d *desk) must(method, body string) {
	d.Helper()
	if r := d.post(method, body); r.code != "ok" {
		d.Fatalf("%s %s: %+v", method, body, r)
	}
	d.advance(10 * time.Millisecond)
}

// login returns a token that user 42 gets after the skew of a cutoff has passed.
func (d *desk) login(claims map[string]any) string {
	d.advance(6 * time.Second)
	return d.mint(devissuer.Params{Sub: "42", Sid: fmt.Sprint("s", d.clock.Now().Unix()), Claims: claims})
}

func (d *desk) passes(token string) bool {
	return d.post("Check", `{"token":"`+token+`"}`).field("verdict") == "VERDICT_ACTIVE"
}

var (
	formPattern  = regexp.MustCompile(`(?s)<form [^>]*action="/console([^"]*)"[^>]*>.*?</form>`)
	inputPattern = regexp.MustCompile(`<input type="hidden" name="([^"]+)" value="([^"]*)"`)
)

// press sends the first form that has a button, as a browser does.
func (p *person) press(page, button string, fields ...string) string {
	p.Helper()
	pressed := regexp.MustCompile(`<button(?: name="(\w+)" value="(\w+)")?[^>]*>` + regexp.QuoteMeta(button) + `</button>`)
	for _, form := range formPattern.FindAllStringSubmatch(page, -1) {
		b := pressed.FindStringSubmatch(form[0])
		if b == nil {
			continue
		}
		values := url.Values{b[1]: {b[2]}}
		for _, input := range inputPattern.FindAllStringSubmatch(form[0], -1) {
			values.Add(input[1], input[2])
		}
		var all []string
		for name, list := range values {
			for _, value := range list {
				all = append(all, name, value)
			}
		}
		_, next := p.ask(form[1], append(all, fields...)...)
		return next
	}
	p.Fatalf("no button %q:\n%s", button, page)
	return ""
}

// do presses a button, and confirms the act.
func (p *person) do(page, button string, fields ...string) string {
	p.Helper()
	page = p.press(p.press(page, button, fields...), button, "sure", "yes", "comment", "ticket 7")
	if strings.Contains(page, "Yes, take it back") {
		page = p.press(page, "Yes, take it back")
	}
	return page
}

func (p *person) user(fields ...string) string {
	p.Helper()
	_, page := p.ask("/", append([]string{"kind", "user", "text", "42"}, fields...)...)
	return page
}

var tags = regexp.MustCompile(`<[^>]*>`)

// reads checks the heading and the text of a page.
func (p *person) reads(page, heading string, texts ...string) {
	p.Helper()
	text := tags.ReplaceAllString(page, "")
	if !strings.Contains(page, "<h1>"+heading+"</h1>") {
		p.Errorf("the heading is not %q:\n%s", heading, text)
	}
	for _, want := range texts {
		if !strings.Contains(text, want) {
			p.Errorf("the page does not say %q:\n%s", want, text)
		}
	}
}

func blockOf(ids string) string { return `{"who":{` + ids + `}}` }

const (
	ofA    = `"issuer":"` + issuerA + `"`
	user42 = `"user":"42"`
)

// Whichever blocks refuse a user, the heading says "lifted" only when the user gets in.
func TestConsoleLifts(t *testing.T) {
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
				page := d.admin.user("text", map[string]string{"id": "42", "token": token}[by])
				if strings.Contains(page, "<h1>Active") {
					t.Fatalf("a blocked user is active:\n%s", page)
				}
				for range blocks {
					if strings.Contains(page, "What the id does not say") {
						page = d.admin.press(page, "Look up with this", "value-tenant_id", "acme")
					}
					page = d.admin.do(page, "Lift the block")
					if said := strings.Contains(page, "<h1>The block is lifted"); said != d.passes(token) {
						t.Fatalf("lifted: %t, but not so for the token:\n%s", said, page)
					}
				}
				d.admin.reads(page, "The block is lifted")
			})
		}
	}
}

// An id is green only if a new login gets in. The page asks for what a rule names and the id does not.
func TestConsoleAsksForWhatItCannotSee(t *testing.T) {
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
			asked := d.admin.user()
			d.admin.reads(asked, "Not sure yet", "could not see")
			d.admin.reads(d.admin.press(asked, "Look up with this"), "Not sure yet")
			for _, value := range []any{c.refused, c.passes, nil} {
				answer, claims := []string{"value-" + c.claim, fmt.Sprint(value)}, map[string]any{c.claim: value}
				if value == nil {
					answer, claims = []string{"none-" + c.claim, "yes"}, nil
				}
				heading := map[bool]string{true: "Active", false: "Revoked"}[d.passes(d.login(claims))]
				d.admin.reads(d.admin.press(asked, "Look up with this", answer...), heading)
			}
		})
	}
	d := startDesk(t, acmeGrant)
	d.must("Block", blockOf(`"tenant":"acme"`))
	d.must("Unblock", blockOf(`"tenant":"acme"`))
	d.admin.reads(d.admin.user(), "Active", "New logins work")
	d.admin.reads(d.admin.do(d.admin.user(), "Log out all devices"), "Logged out", "user 42", "New logins work",
		"identity provider", "new password")
	if d.admin.reads(d.admin.user(), "Active", "Older tokens are logged out"); !d.passes(d.login(nil)) {
		t.Error("a new login is refused")
	}
}

// A typed answer does not say whether the token has a text, a truth value or a list. Rules tell them apart.
func TestConsoleGuessesNoType(t *testing.T) {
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
		page := d.admin.press(d.admin.user(), "Look up with this", "value-vip", c.typed)
		d.admin.reads(page, "Not sure yet", "Paste a token of the user")
	}
}

// A second block replaces the first. The page warns if the user would then get in earlier.
func TestConsoleWarnsOfAShorterBlock(t *testing.T) {
	d := startDesk(t, acmeGrant)
	d.admin.do(d.admin.user("issuer", issuerA), "Block the user", "until", "2026-11-19")
	for _, text := range []string{"42", d.login(nil)} {
		for day, warns := range map[string]bool{"2026-11-09": true, "2026-11-19": false, "2026-11-25": false} {
			page := d.admin.press(d.admin.user("text", text, "issuer", issuerA), "Block the user", "until", day)
			if strings.Contains(page, "is blocked already") != warns {
				t.Errorf("until %s, want a warning: %t\n%s", day, warns, page)
			}
		}
	}
}

// An agent of a tenant can do all acts for its users, and for no others.
func TestConsoleTenantAgent(t *testing.T) {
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
				page := p.user("text", map[string]string{"id": "42", "token": phone}[by])
				p.reads(p.do(page, "Log out all other devices", "keep", phone), "Logged out", "user 42 ")
				if d.passes(laptop) || !d.passes(phone) {
					t.Error("the wrong device is logged out")
				}
				blocked := p.do(page, "Block the user", "until", "2026-11-09")
				if p.reads(blocked, "Blocked", "user 42 "); d.passes(d.login(claims)) {
					t.Error("the blocked user logs in")
				}
				if p.reads(p.do(blocked, "Lift the block"), "The block is lifted"); !d.passes(d.login(claims)) {
					t.Error("the user stays blocked")
				}
				if p.reads(p.do(page, "Log out all devices"), "Logged out"); d.passes(phone) || !d.passes(stranger) {
					t.Error("the logout has missed the user, or has hit the user of another tenant")
				}
				p.reads(p.press(p.user("text", stranger), "Log out all devices"), "Active", "You can act only for ")
			})
		}
	}
	d := startDesk(t, acmeGrant+", {iss: "+issuerA+", tenant_id: beta}")
	d.agent.reads(d.agent.user(), "Look up", "Name the tenant. Yours are acme and beta.")
	d.agent.reads(
		d.agent.do(d.agent.user("tenant", "beta"), "Log out all devices"),
		"Logged out",
		"user 42 of tenant beta",
	)
	d.agent.reads(
		d.agent.press(d.agent.user("tenant", "gamma"), "Log out all devices"),
		"Active",
		"tenant acme",
		"tenant beta",
	)
	d.must("Block", blockOf(user42+","+ofA))
	d.agent.reads(d.agent.user("tenant", "acme"), "Revoked", "An administrator can take this back")

	_, page := d.admin.ask("/history", "kind", "tenant", "name", "beta")
	d.admin.reads(page, "History", "Logged out a user of a tenant")
	_, page = d.admin.ask("/history", "kind", "user", "name", "42")
	d.admin.reads(page, "History", "Logged out a user of a tenant", "Blocked a user")
	_, page = d.admin.ask("/history", "kind", "tenant", "name", "acme")
	d.admin.reads(page, "History", "Nothing fits")
	d.showing(tokenOf("writer"))
	r := d.post("Block", blockOf(user42))
	if limit := r.detail.GetLimit(); !strings.Contains(limit, "tenant_id=acme") || !strings.Contains(limit, "beta") {
		t.Errorf("the refusal does not name the grants: %+v", r)
	}
	_, page = d.admin.ask("/history", "outcome", "refused")
	d.admin.reads(page, "History", "Tried to block a user", "limited to other tenants")
}

// The session that stays comes from a working token of the user.
func TestConsoleKeeps(t *testing.T) {
	d := startDesk(t, acmeGrant)
	good, dead := d.login(nil), d.login(nil)
	d.must("Revoke", `{"token":"`+dead+`"}`)
	for keep, says := range map[string]string{
		"phone": "Paste a whole token", dead: "cannot stay", good[:len(good)-8] + "AAAAAAAA": "signature",
		d.mint(devissuer.Params{Sub: "43"}): "not one of this user",
	} {
		d.admin.reads(d.admin.press(d.admin.user(), "Log out all other devices", "keep", keep), "Active", says)
	}
	plan := d.admin.press(d.admin.user(), "Log out all other devices", "keep", "Bearer "+good+"\r\n")
	d.admin.reads(plan, "Log out all other devices?", "The session s")
}

// Each kind of entry can be taken back from the list, with and without a name, in all its spellings.
func TestConsoleBlocks(t *testing.T) {
	for _, named := range []bool{false, true} {
		t.Run(fmt.Sprint("names: ", named), func(t *testing.T) {
			d := startDesk(t, acmeGrant, func(c *setup) { c.api.AuditValues = named })
			p := d.admin
			list := func(p *person) string { _, page := p.ask("/blocks"); return page }
			claims := map[string]any{"sub": 42, "tenant_id": "acme", "ver": 7}
			undo := func(what, button string, fields ...string) {
				t.Helper()
				page := list(p)
				if p.reads(page, "Blocks", what); d.passes(d.login(claims)) || strings.Count(page, `class="undo"`) != 1 {
					t.Fatalf("%s: the user gets in, or there is not one entry:\n%s", what, page)
				}
				if page = p.do(page, button, fields...); !d.passes(d.login(claims)) {
					t.Fatalf("%s: the user stays out:\n%s", what, page)
				}
			}
			d.agent.do(d.agent.user(), "Block the user", "until", "2026-11-09")
			p.reads(list(p), "Blocks", "desk", "ticket 7")
			if seen := strings.Contains(list(d.agent), "ticket 7"); seen != named {
				t.Errorf("the agent sees the entry: %t", seen)
			}
			undo(map[bool]string{true: "user 42 of tenant acme", false: "a user of a tenant (no name)"}[named], "Lift the block")

			_, page := p.ask("/", "text", d.login(claims))
			kid := regexp.MustCompile(`Signing key</dt><dd class="id">([^<]+)`).FindStringSubmatch(page)[1]
			_, page = p.ask("/")
			page = p.do(page, "Revoke the key", "text", kid, "issuer", issuerA)
			p.reads(page, "The key is revoked", "signing key "+kid, "Replace the key", "Tell the developers")
			p.reads(p.user(), "Not sure yet", "the id of the signing key")
			d.agent.reads(list(d.agent), "Blocks", "no entry that you may see")
			undo("signing key", "Accept the key again")
			if page := p.user(); strings.Contains(page, "was revoked") {
				t.Errorf("the key still counts as revoked:\n%s", page)
			}
			if _, page := p.ask("/history"); strings.Contains(page, `<td class="bad">`) {
				t.Errorf("the first step of a withdrawal looks like a failure:\n%s", page)
			}
			p.reads(list(p), "Blocks", "No such rule is in force")

			d.must("Revoke", `{"who":{`+user42+`},"below":{"claim":"ver","value":7000}}`)
			p.reads(p.press(list(p), "Take back the minimum", "remains", "7000"), "Blocks", "whole number below 7000")
			undo("Minimum 7000", "Take back the minimum", "remains", " 7 ")
			claims["ver"] = 6
			undo("Minimum 7 ", "Take back the minimum", "remains", "None")
			p.reads(list(p), "Blocks", "No such rule is in force")
			_, page = p.ask("/history", "outcome", "done")
			p.reads(page, "History", "Took back the rule for a signing key", "Set a minimum of the claim ver for a user")
		})
	}
}

// The list has each entry once, over all its pages. Users who were blocked in one millisecond stay apart.
func TestBlocksPages(t *testing.T) {
	d := startDesk(t, acmeGrant, withValues)
	var want []string
	for i := range 12 {
		if want = append(want, fmt.Sprint(i)); i%3 == 0 {
			d.advance(time.Second)
		}
		d.post("Block", blockOf(fmt.Sprintf(`"user":"%d",%s`, i, ofA)))
	}
	d.must("Block", `{"who":{"user":"over"},"expiresAt":"`+d.clock.Now().Add(time.Second).Format(time.RFC3339)+`"}`)
	d.must("Revoke", `{"who":{"user":"out"}}`)
	d.advance(3 * time.Second)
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
	if slices.Sort(got); !slices.Equal(got, want) || len(records) != 2 {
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
		d.showing(tokenOf(c.role))
		if r := d.post(c.method, c.body); r.detail.GetKind() != c.kind {
			t.Errorf("%+v: %+v", c, r)
		}
	}
	for _, user := range want {
		if d.passes(d.mint(devissuer.Params{Sub: user})) != (user == last) {
			t.Errorf("user %s, after the block of %s was lifted", user, last)
		}
	}
	const path = "/revokd.v1.ClusterService/Blocks"
	if w := start(
		t,
		onNetwork,
	).ask(http.MethodPost, container, "172.18.0.2:7950", path, "{}"); w.Code != http.StatusForbidden {
		t.Errorf("from a network of applications: status %d", w.Code)
	}
}

// A copy of the cookie ends with the session, for each role. Nothing else ends a session.
func TestConsoleSignsOut(t *testing.T) {
	d := startDesk(t, acmeGrant)
	address, _ := url.Parse(d.url + "/console/")
	for _, role := range []string{"admin", "writer", "reader"} {
		own := *d.fixture
		own.http = d.admin.http
		p, thief := own.person(), own.person()
		p.ask("/sign-in", "token", tokenOf(role))
		thief.http.Jar.SetCookies(address, p.http.Jar.Cookies(address))
		thief.says(thief.ask("/cluster"))(200)
		status, page := p.ask("/sign-out", "x", "")
		if p.says(status, page)(401); strings.Contains(page, `id="problem"`) {
			t.Errorf("%s: %s", role, page)
		}
		thief.says(thief.ask("/cluster"))(401)
	}
	_, page := d.admin.ask("/")
	page = d.admin.press(d.admin.do(page, "Log out everybody"), "Yes, log out everybody")
	d.admin.reads(page, "Logged out", "does not help against a stolen signing key")
	_, page = d.admin.ask("/history")
	d.admin.reads(page, "History", "Signed out of the console")
	if entries := d.blocks(`{}`).GetEntries(); len(entries) > 0 {
		t.Errorf("the list of blocks has %v", entries)
	}
}

// A node that is not ready may lack a sign-out. It shows the cluster, and wants a new sign-in for the rest.
func TestConsoleSessionsInAnOutage(t *testing.T) {
	d := startDesk(t, acmeGrant)
	other := start(t, clocked, func(c *setup) { c.noRun, c.api.Credentials = true, d.cfg.Credentials })
	p := &person{other, d.admin.http}
	p.says(p.ask("/cluster"))(200, "chief")
	p.says(p.ask("/history"))(401, "cannot tell who has signed out")
	p.says(p.ask("/sign-in", "token", tokenOf("admin"), "to", "/blocks"))(200, "may be out of date")
	p.reads(p.user(), "Unknown")
	p.says(p.ask("/sign-out", "x", ""))(401, "a copy of its cookie would still work")
}

// Typed times are in the zone of the browser.
func TestConsoleZones(t *testing.T) {
	d := startDesk(t, acmeGrant)
	page := d.admin.do(d.admin.user(), "Block the user", "until", "2026-11-09", "until-offset", "-300")
	d.admin.reads(page, "Blocked", "10 Nov 2026, 05:00:00 UTC")
	for offset, says := range map[string]string{"120": "Blocked a user", "": "Nothing fits"} {
		_, page = d.admin.ask("/history", "from", "2026-11-02T13:00", "from-offset", offset)
		d.admin.reads(page, "History", says)
	}
}

func (d *desk) blocks(body string) *revokdv1.BlocksResponse {
	d.Helper()
	m := new(revokdv1.BlocksRequest)
	if err := protojson.Unmarshal([]byte(body), m); err != nil {
		d.Fatal(err)
	}
	res, err := revokdv1connect.NewClusterServiceClient(d.http, d.url).Blocks(d.Context(), connect.NewRequest(m))
	if err != nil {
		d.Fatal(err)
	}
	return res.Msg
}
