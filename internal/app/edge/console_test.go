package edge

import (
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/devissuer"
)

// person uses the console with a browser that keeps cookies.
type person struct {
	*fixture
	http *http.Client
}

func (f *fixture) person() *person {
	f.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		f.Fatal(err)
	}
	return &person{f, &http.Client{Transport: f.http.Transport, Jar: jar, Timeout: 20 * time.Second}}
}

// ask sends a request, with a form if there are fields, and returns the page that follows.
func (p *person) ask(path string, fields ...string) (status int, page string) {
	p.Helper()
	form := url.Values{}
	for i := 0; i < len(fields); i += 2 {
		if fields[i] != "claim" { // the only field that a form has several times
			form.Del(fields[i])
		}
		form.Add(fields[i], fields[i+1])
	}
	var res *http.Response
	var err error
	if fields == nil {
		res, err = p.http.Get(p.url + "/console" + path)
	} else {
		res, err = p.http.PostForm(p.url+"/console"+path, form)
	}
	if err != nil {
		p.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		p.Fatal(err)
	}
	if text := string(b); strings.Contains(text, "eyJ") || strings.Contains(res.Request.URL.String(), "eyJ") {
		p.Errorf("%s shows a token", path)
	}
	if policy := res.Header.Get("Content-Security-Policy"); !strings.Contains(policy, "default-src 'none'") || res.Header.Get("Cache-Control") != "no-store" {
		p.Errorf("%s: %v", path, res.Header)
	}
	return res.StatusCode, html.UnescapeString(string(b))
}

// says checks a page and its status.
func (p *person) says(status int, page string) func(want int, texts ...string) {
	return func(want int, texts ...string) {
		p.Helper()
		if status != want {
			p.Errorf("status %d, want %d:\n%s", status, want, page)
		}
		for _, text := range texts {
			if !strings.Contains(page, text) {
				p.Errorf("the page does not say %q:\n%s", text, page)
			}
		}
	}
}

// field returns the value of a hidden field.
func (p *person) field(page, name string) string {
	p.Helper()
	m := regexp.MustCompile(`name="` + name + `" value="([^"]*)"`).FindStringSubmatch(page)
	if m == nil {
		p.Fatalf("no field %s:\n%s", name, page)
	}
	return m[1]
}

// act does what a form offers: the first page says what would happen, the second one that it has.
func (p *person) act(page, name string, fields ...string) (status int, text string) {
	p.Helper()
	status, plan := p.ask("/act", append([]string{"subject", p.field(page, "subject"), "act", name}, fields...)...)
	p.says(status, plan)(200)
	return p.ask("/act", append([]string{"subject", p.field(plan, "subject"), "act", name, "once", p.field(plan, "once")}, fields...)...)
}

// clocked gives the console the clock of the node.
func clocked(c *setup) { c.api.Now = c.node.Clock.Now }

// On loopback without credentials everybody may look up and act. What they do is in the audit, and no token is in a page.
func TestConsole(t *testing.T) {
	f := start(t, clocked)
	p := f.person()
	token := f.mint(devissuer.Params{Sub: canary, Sid: "phone"})
	p.says(p.ask("/"))(200, "Nothing is revoked yet", "revokd dev token --addr "+f.url+" --sub alice")
	status, page := p.ask("/", "kind", "user", "text", " Bearer "+token+"\r\n")
	p.says(status, page)(200, "<h1>Active</h1>", "Log out this session", "Log out all other devices", canary)

	p.says(p.act(page, "session", "comment", `<script>alert(1)</script>`, "reason", "6"))(200, "Logged out", "<b>n1</b> has it")
	status, page = p.ask("/", "subject", p.field(page, "subject"))
	p.says(status, page)(200, "<h1>Revoked</h1>", "Tokens of this session are revoked.", "credential stolen", "<dd>n1</dd>")
	p.says(p.ask("/", "kind", "session", "text", "phone"))(200, "<h1>Revoked</h1>")
	status, page = p.ask("/", "kind", "user", "text", canary)
	p.says(status, page)(200, "<h1>Active</h1>", "A token from an earlier login still can be revoked")

	p.says(p.act(page, "all"))(200, "Logged out")
	p.says(p.ask("/", "kind", "user", "text", canary))(200, "<h1>Active</h1>", "2 Nov 2026, 12:00:01 UTC</time> are revoked", "New logins work")
	p.says(p.act(page, "block", "until", "2026-11-09"))(200, "Blocked")
	status, page = p.ask("/", "kind", "user", "text", canary)
	p.says(status, page)(200, "are blocked, also those of a new login", "Lift the block", "10 Nov 2026, 00:00:00 UTC")
	p.says(p.act(page, "unblock"))(200, "The block is lifted")

	for _, event := range []string{`"target":"session"`, `"comment":"<script>alert(1)</script>"`, `"rule":"block"`, `"rule":"unblock"`, `"event":"rehearsal"`} {
		if !strings.Contains(f.auditText(), event) {
			t.Errorf("the audit does not have %s:\n%s", event, f.auditText())
		}
	}
}

// What cannot be looked up is explained, and is never active.
func TestConsoleRefuses(t *testing.T) {
	f := start(t)
	p := f.person()
	token := f.mint(devissuer.Params{Sub: canary})
	for _, c := range []struct {
		name   string
		fields []string
		status int
		says   string
	}{
		{"nothing", []string{"kind", "user", "text", " "}, 400, "Paste a token, or type an id."},
		{"no kind", []string{"text", "x"}, 400, "Say whether the id is that of a user"},
		{"a missing value", []string{"kind", "user", "text", "undefined"}, 400, "this is what a program writes for a missing value"},
		{"a forged token", []string{"kind", "user", "text", token[:len(token)-8] + "AAAAAAAA"}, 400, "signature is wrong"},
		{"a cut token", []string{"kind", "user", "text", token[:len(token)/3]}, 400, "no signed JWT"},
		{"an old page", []string{"subject", "AAAA"}, 400, "too old"},
	} {
		t.Run(c.name, func(t *testing.T) {
			status, page := p.ask("/", c.fields...)
			p.says(status, page)(c.status, c.says, "<h1>Look up</h1>")
		})
	}
	f.advance(2 * time.Hour)
	p.says(p.ask("/", "kind", "user", "text", token))(200, "<h1>Expired</h1>", "Log out all devices")
	p.says(p.ask("/nothing"))(404, "no such page")
	p.says(p.ask("/live?node=x"))(200, "There is no node x in this cluster.")
	p.says(p.ask("/receipt?at=x"))(404, "no such receipt")
}

// A refused form keeps what was typed, and shows which field is wrong. A token is in no page.
func TestConsoleFormsKeepWhatWasTyped(t *testing.T) {
	f := start(t, clocked, func(c *setup) { c.others = []string{"https://b.example"} })
	p := f.person()
	issuer := []string{"kind", "user", "text", canary, "issuer", "https://b.example"}
	status, user := p.ask("/", issuer...)
	p.says(status, user)(200, "<h1>Active</h1>")
	subject := p.field(user, "subject")
	status, plan := p.ask("/act", "kind", "everybody", "act", "all")
	p.says(status, plan)(200, "many people")
	everybody := p.field(plan, "subject")
	_, plan = p.ask("/act", "subject", subject, "act", "block", "until", "2026-12-01")
	if !strings.Contains(plan, `<button formaction="/console/" formnovalidate>Cancel</button>`) {
		t.Errorf("a person who changes the mind has to look up the user again:\n%s", plan)
	}
	p.says(p.ask("/", "subject", p.field(plan, "subject"), "act", "block", "until", p.field(plan, "until")))(200, "<h1>Active</h1>", canary, `value="2026-12-01"`)
	comment := strings.Repeat("ä", 200)
	for _, c := range []struct {
		name, path string
		fields     []string
		id, says   string   // the wrong field
		keeps      []string // texts of the page
	}{
		{"an issuer with a star", "/", []string{"kind", "client", "text", "shop", "issuer", "https://*.example"}, "issuer", "such as https://", []string{`value="shop"`, `value="client" checked`, `value="https://*.example"`}},
		{"a missing value", "/", []string{"kind", "tenant", "text", "undefined", "issuer", "https://b.example"}, "text", "no id of a tenant", []string{`value="undefined"`, `value="tenant" checked`, `value="https://b.example"`}},
		{"everybody of several issuers", "/act", []string{"kind", "everybody", "act", "all", "issuer", "https://*.example"}, "all-issuer", "such as https://", []string{`value="https://*.example"`, `value="user" checked`, "<details class=\"card\" open>"}},
		{"no day", "/act", []string{"subject", subject, "act", "block", "until", "next week"}, "until", "from 2026-11-02 to 2027-12-06", []string{canary, `value="next week"`}},
		{"a day that is over", "/act", []string{"subject", subject, "act", "block", "until", "2026-10-01"}, "until", "from 2026-11-02 to 2027-12-06", []string{canary, `value="2026-10-01"`}},
		{"a day that is too late", "/act", []string{"subject", subject, "act", "block", "until", "2029-10-01"}, "until", "from 2026-11-02 to 2027-12-06", []string{canary, `value="2029-10-01"`}},
		{"no session", "/act", []string{"subject", subject, "act", "others", "keep", "null"}, "keep", "Paste a whole token", []string{canary}},
		{"no box", "/act", []string{"subject", everybody, "act", "all", "once", "1", "reason", "6", "comment", "ticket 7"}, "sure", "tick the box", []string{`value="ticket 7"`, `value="6" selected`}},
		{"a long comment", "/act", []string{"subject", subject, "act", "all", "once", "1", "reason", "6", "comment", comment}, "comment", "Comment: at most 256 bytes.", []string{comment, `value="6" selected`}},
	} {
		t.Run(c.name, func(t *testing.T) {
			own := *f
			own.TB = t
			p := &person{&own, p.http}
			status, page := p.ask(c.path, c.fields...)
			p.says(status, page)(400, append(c.keeps, c.says)...)
			if m := regexp.MustCompile(`id="([a-z-]+)"[^>]* aria-invalid="true"`).FindAllStringSubmatch(page, -1); len(m) != 1 || m[0][1] != c.id {
				t.Errorf("wrong are %q, want %s:\n%s", m, c.id, page)
			}
		})
	}
	// With a token, the issuer in the form does not matter.
	p.says(p.ask("/", "text", f.mint(devissuer.Params{Sub: canary}), "issuer", "https://*.example"))(200, "<h1>Active</h1>")
	// A credential of revokd is in no page and no address either.
	const secret = "rvk_R3ZhNFhkbE1wZ2tQc1FyVHV2V3h5ejAxMjM0NTY3ODk"
	for _, c := range []struct {
		path   string
		fields []string
	}{
		{"/", []string{"kind", "user", "text", secret}},
		{"/", []string{"kind", "user", "text", "Bearer " + secret}},
		{"/", []string{"kind", "user", "text", "undefined", "issuer", secret}},
		{"/history", []string{"caller", secret}},
		{"/history", []string{"kind", "user", "name", secret}},
		{"/act", []string{"subject", subject, "act", "others", "keep", secret}},
		{"/act", []string{"subject", subject, "act", "all", "once", "1", "comment", secret + comment}},
	} {
		status, page := p.ask(c.path, c.fields...)
		if p.says(status, page)(400); strings.Contains(page, "rvk_") {
			t.Errorf("%s %q shows a credential:\n%s", c.path, c.fields, page)
		}
	}
	if n := f.node.Status().Table.Items; n != 0 {
		t.Errorf("refused forms have made %d records", n)
	}
}

// A node that knows issuers by patterns does not call somebody active before it knows the issuer, and a pattern is no issuer.
func TestConsoleIssuers(t *testing.T) {
	f := start(t, clocked, func(c *setup) { c.others = []string{"https://*.tenants.example"} })
	p := f.person()
	p.says(p.ask("/", "kind", "user", "text", canary))(400, "Name the issuer that is meant", `name="issuer"`, `value="`+canary+`"`)
	tenant := []string{"kind", "user", "text", canary, "issuer", "https://a.tenants.example"}
	status, page := p.ask("/", tenant...)
	p.says(status, page)(200, "<h1>Active</h1>")
	p.says(p.act(page, "block", "until", "2026-11-09"))(200, "Blocked")
	p.says(p.ask("/", tenant...))(200, "<h1>Revoked</h1>")
	for _, act := range [][]string{{"kind", "everybody", "act", "all"}, {"kind", "user", "text", canary, "act", "all"}} {
		p.says(p.ask("/act", append(act, "issuer", "https://*.tenants.example")...))(400, "Name a single issuer")
	}
	if _, page = p.ask("/"); strings.Contains(page, "*.tenants") {
		t.Errorf("the page offers a pattern as an issuer:\n%s", page)
	}
	// Two issuers may call different people by one name.
	p = start(t, clocked, func(c *setup) { c.others = []string{"https://b.example"} }).person()
	_, page = p.ask("/", "kind", "user", "text", canary, "issuer", "https://b.example")
	p.says(p.act(page, "block", "until", "2026-11-09"))(200, "Blocked")
	p.says(p.ask("/", "kind", "user", "text", canary))(200, "<h1>Revoked</h1>", "Tokens of this user from https://b.example are blocked")
}

// Whoever signs in has the role of the token, on every page. The session ends with the token.
func TestConsoleSessions(t *testing.T) {
	set := tokens(t)
	f := start(t, func(c *setup) { c.api.Credentials, c.api.Now = set, c.node.Clock.Now })
	reader, writer := f.person(), f.person()
	reader.says(reader.ask("/"))(401, "Sign in")
	reader.says(reader.ask("/", "kind", "user", "text", canary))(401, "Sign in")
	reader.says(reader.ask("/sign-in", "token", tokenOf("nobody")))(401, "bearer token in force")
	if text := f.auditText(); !strings.Contains(text, `"method":"sign-in"`) {
		t.Errorf("the audit does not have the attempt:\n%s", text)
	}
	reader.says(reader.ask("/sign-in", "token", tokenOf("reader"), "to", "/cluster"))(200, "<h1>Cluster</h1>", "t-reader")
	writer.says(writer.ask("/sign-in", "token", " "+tokenOf("writer")+"\n", "to", "//elsewhere.example"))(200, "<h1>Look up</h1>", "t-writer")

	_, page := writer.ask("/", "kind", "user", "text", canary)
	subject := writer.field(page, "subject")
	_, page = reader.ask("/", "kind", "user", "text", canary)
	if strings.Contains(page, "What you can do") || strings.Contains(page, "/act") {
		t.Errorf("a reader has buttons:\n%s", page)
	}
	for _, once := range []string{"", "1234"} {
		reader.says(reader.ask("/act", "subject", subject, "act", "all", "once", once))(403, "role may not do this")
	}
	if n := f.node.Status().Table.Items; n != 0 {
		t.Errorf("a reader has made %d records", n)
	}
	// A page that was open for a while asks to sign in again, and what it fetches by itself does not count.
	f.clock.Advance(31 * time.Minute)
	reader.says(reader.ask("/"))(401, "Sign in")
	writer.says(writer.ask("/act", "subject", subject, "act", "all", "once", "1234"))(401, "Nothing was done, because your session has ended.")
	reader.says(reader.ask("/sign-in", "token", tokenOf("reader")))(200, "t-reader")
	empty, err := access.Parse(nil, f.clock.Now())
	if err != nil {
		t.Fatal(err)
	}
	f.server.Guard.SetCredentials(empty)
	reader.says(reader.ask("/"))(401, "Sign in")
}

// What concerns everybody is asked for twice.
func TestConsoleConfirms(t *testing.T) {
	f := start(t)
	p := f.person()
	token := f.mint(devissuer.Params{Sub: canary})
	p.says(p.ask("/", "kind", "user", "text", token))(200, "<h1>Active</h1>")
	status, plan := p.ask("/act", "kind", "everybody", "act", "all")
	p.says(status, plan)(200, "Log out everybody?", "many people")
	fields := []string{"subject", p.field(plan, "subject"), "act", "all", "once", p.field(plan, "once")}
	p.says(p.ask("/act", fields...))(400, "tick the box")
	fields = append(fields, "sure", "yes")
	status, again := p.ask("/act", fields...)
	p.says(status, again)(200, "Nothing was done yet", "every token of every issuer")
	p.says(p.ask("/", "kind", "user", "text", token))(200, "<h1>Active</h1>")
	p.says(p.ask("/act", append(fields, "confirmation", p.field(again, "confirmation"))...))(200, "Logged out")
	p.says(p.ask("/", "kind", "user", "text", token))(200, "<h1>Revoked</h1>")
}

// Other sites cannot use the session of a person, and networks of applications do not see the console.
func TestConsoleIsGuarded(t *testing.T) {
	f := start(t)
	send := func(header, value string) int {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.url+"/console/act", strings.NewReader("kind=everybody&act=all"))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		if header == "Host" {
			r.Host = value
		}
		r.Header.Set(header, value)
		res, err := f.http.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		return res.StatusCode
	}
	for header, value := range map[string]string{"Sec-Fetch-Site": "cross-site", "Origin": "https://elsewhere.example", "Host": "elsewhere.example"} {
		if status := send(header, value); status != http.StatusForbidden {
			t.Errorf("%s: %s: status %d", header, value, status)
		}
	}
	if status := send("Sec-Fetch-Site", "same-origin"); status != http.StatusOK {
		t.Errorf("the same origin: status %d", status)
	}
	if w := start(t, onNetwork).ask(http.MethodGet, container, "172.18.0.2:7950", "/console/", ""); w.Code != http.StatusForbidden {
		t.Errorf("from a network of applications: status %d", w.Code)
	}
}
