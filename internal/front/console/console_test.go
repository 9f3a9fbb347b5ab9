package console_test

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// withNodeClock gives the console the clock of the node.
func withNodeClock(c *apitest.Setup) { c.API.Now = c.Node.Clock.Now }

// On a node without credentials, a local visitor can look up, log out, block and unblock. Each action is audited.
func TestLookUpLogOutAndBlockWithoutCredentials(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, withNodeClock)
	p := f.Person()
	token := f.Mint(devissuer.Params{Sub: apitest.Canary, Sid: "phone"})

	// Look up a token.
	p.Says(p.Visit("/"))(200, "Nothing is revoked yet", "revokd dev token --addr "+f.URL+" --sub alice")
	status, page := p.Visit("/", "kind", "user", "text", " Bearer "+token+"\r\n")
	p.Says(status, page)(200, "<h1>Active</h1>", "Log out this session", "Log out all other devices", apitest.Canary)

	// Log out its session, with reason 6 (credential stolen). The user stays active.
	p.Says(p.Act(page, "session", "comment", `<script>alert(1)</script>`, "reason", "6"))(200, "Logged out",
		"<b>n1</b> has it")
	status, page = p.Visit("/", "subject", p.Field(page, "subject"))
	p.Says(status, page)(200, "<h1>Revoked</h1>", "Tokens of this session are revoked.", "credential stolen",
		"<dd>n1</dd>")
	p.Says(p.Visit("/", "kind", "session", "text", "phone"))(200, "<h1>Revoked</h1>")
	status, page = p.Visit("/", "kind", "user", "text", apitest.Canary)
	p.Says(status, page)(200, "<h1>Active</h1>", "A token from an earlier login may have been revoked")

	// Log the user out everywhere, block the user, and lift the block.
	p.Says(p.Act(page, "all"))(200, "Logged out")
	p.Says(p.Visit("/", "kind", "user", "text", apitest.Canary))(200, "<h1>Active</h1>",
		"2 Nov 2026, 12:00:01 UTC</time> are revoked", "New logins work")
	p.Says(p.Act(page, "block", "until", "2026-11-09"))(200, "Blocked")
	status, page = p.Visit("/", "kind", "user", "text", apitest.Canary)
	p.Says(status, page)(200, "are blocked, also those of a new login", "Lift the block", "10 Nov 2026, 00:00:00 UTC")
	p.Says(p.Act(page, "unblock"))(200, "The block is lifted")

	// The audit log has the actions and the comment. A preview is logged as a rehearsal (a dry run).
	for _, event := range []string{
		`"target":"session"`, `"comment":"<script>alert(1)</script>"`, `"rule":"block"`, `"rule":"unblock"`,
		`"event":"rehearsal"`,
	} {
		if !strings.Contains(f.AuditText(), event) {
			t.Errorf("the audit log is:\n%s\nwant %s in it", f.AuditText(), event)
		}
	}
}

// An invalid lookup, an expired token and a wrong URL each get a page that says what is wrong.
func TestInvalidLookupsAreExplained(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	p := f.Person()
	token := f.Mint(devissuer.Params{Sub: apitest.Canary})
	for _, c := range []struct {
		name   string
		fields []string
		status int
		says   string
	}{
		{"nothing", []string{"kind", "user", "text", " "}, 400, "Paste a token, or type an id."},
		{"no kind", []string{"text", "x"}, 400, "Say whether the id is that of a user"},
		{
			"a missing value",
			[]string{"kind", "user", "text", "undefined"},
			400,
			"this is what a program writes for a missing value",
		},
		{
			"a forged token",
			[]string{"kind", "user", "text", token[:len(token)-8] + "AAAAAAAA"},
			400,
			"signature is wrong",
		},
		{"a cut token", []string{"kind", "user", "text", token[:len(token)/3]}, 400, "no signed JWT"},
		{"an old page", []string{"subject", "AAAA"}, 400, "too old"},
	} {
		t.Run(c.name, func(t *testing.T) {
			status, page := p.Visit("/", c.fields...)
			p.Says(status, page)(c.status, c.says, "<h1>Look up</h1>")
		})
	}

	// Let the token expire and look it up. Then ask for a page, a node and a receipt that do not exist.
	f.Advance(2 * time.Hour)
	p.Says(p.Visit("/", "kind", "user", "text", token))(200, "<h1>Expired</h1>", "Log out all devices")
	p.Says(p.Visit("/nothing"))(404, "no such page")
	p.Says(p.Visit("/live?node=x"))(200, "There is no node x in this cluster.")
	p.Says(p.Visit("/receipt?at=x"))(404, "no such receipt")
}

// A refused form is shown again with its values and with the invalid field marked, but never with a credential.
func TestConsoleFormsKeepWhatWasTyped(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, withNodeClock, func(c *apitest.Setup) { c.Others = []string{"https://b.example"} })
	p := f.Person()

	// Get the encrypted subjects of a user and of everybody, for the forms below.
	issuer := []string{"kind", "user", "text", apitest.Canary, "issuer", "https://b.example"}
	status, user := p.Visit("/", issuer...)
	p.Says(status, user)(200, "<h1>Active</h1>")
	subject := p.Field(user, "subject")
	status, plan := p.Visit("/act", "kind", "everybody", "act", "all")
	p.Says(status, plan)(200, "many people")
	everybody := p.Field(plan, "subject")

	// Cancelling a preview returns to the user, with the chosen day.
	_, plan = p.Visit("/act", "subject", subject, "act", "block", "until", "2026-12-01")
	if !strings.Contains(plan, `<button formaction="/console/" formnovalidate>Cancel</button>`) {
		t.Errorf("the preview is:\n%s\nwant a Cancel button that returns to the lookup", plan)
	}
	p.Says(p.Visit("/", "subject", p.Field(plan, "subject"), "act", "block", "until", p.Field(plan, "until")))(200,
		"<h1>Active</h1>", apitest.Canary, `value="2026-12-01"`)

	// Each invalid form comes back with its values, and with exactly one field marked. In the forms, "once" is the
	// idempotency key, which turns a preview into the write, and reason 6 is "credential stolen". The comment below has
	// 400 bytes.
	comment := strings.Repeat("ä", 200)
	for _, c := range []struct {
		name, path               string
		fields                   []string
		wantInvalid, wantMessage string   // the id of the invalid field, and the error message
		wantKept                 []string // what the page must still contain
	}{
		{
			name:        "an issuer with a star",
			path:        "/",
			fields:      []string{"kind", "client", "text", "shop", "issuer", "https://*.example"},
			wantInvalid: "issuer",
			wantMessage: "such as https://",
			wantKept:    []string{`value="shop"`, `value="client" checked`, `value="https://*.example"`},
		},
		{
			name:        "a missing value",
			path:        "/",
			fields:      []string{"kind", "tenant", "text", "undefined", "issuer", "https://b.example"},
			wantInvalid: "text",
			wantMessage: "no id of a tenant",
			wantKept:    []string{`value="undefined"`, `value="tenant" checked`, `value="https://b.example"`},
		},
		{
			name:        "everybody of several issuers",
			path:        "/act",
			fields:      []string{"kind", "everybody", "act", "all", "issuer", "https://*.example"},
			wantInvalid: "all-issuer",
			wantMessage: "such as https://",
			wantKept: []string{
				`value="https://*.example"`, `value="user" checked`,
				"<details class=\"card\" open>",
			},
		},
		{
			name:        "no day",
			path:        "/act",
			fields:      []string{"subject", subject, "act", "block", "until", "next week"},
			wantInvalid: "until",
			wantMessage: "from 2026-11-02 to 2027-12-06",
			wantKept:    []string{apitest.Canary, `value="next week"`},
		},
		{
			name:        "a day that is over",
			path:        "/act",
			fields:      []string{"subject", subject, "act", "block", "until", "2026-10-01"},
			wantInvalid: "until",
			wantMessage: "from 2026-11-02 to 2027-12-06",
			wantKept:    []string{apitest.Canary, `value="2026-10-01"`},
		},
		{
			name:        "a day that is too late",
			path:        "/act",
			fields:      []string{"subject", subject, "act", "block", "until", "2029-10-01"},
			wantInvalid: "until",
			wantMessage: "from 2026-11-02 to 2027-12-06",
			wantKept:    []string{apitest.Canary, `value="2029-10-01"`},
		},
		{
			name:        "no session",
			path:        "/act",
			fields:      []string{"subject", subject, "act", "others", "keep", "null"},
			wantInvalid: "keep",
			wantMessage: "Paste a whole token",
			wantKept:    []string{apitest.Canary},
		},
		{
			name: "checkbox not ticked",
			path: "/act",
			fields: []string{
				"subject", everybody, "act", "all", "once", "1", "reason", "6", "comment",
				"ticket 7",
			},
			wantInvalid: "sure",
			wantMessage: "tick the box",
			wantKept:    []string{`value="ticket 7"`, `value="6" selected`},
		},
		{
			name:        "a long comment",
			path:        "/act",
			fields:      []string{"subject", subject, "act", "all", "once", "1", "reason", "6", "comment", comment},
			wantInvalid: "comment",
			wantMessage: "Comment: at most 256 bytes.",
			wantKept:    []string{comment, `value="6" selected`},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			own := *f
			own.TB = t
			p := &apitest.Person{Fixture: &own, HTTP: p.HTTP}
			status, page := p.Visit(c.path, c.fields...)
			p.Says(status, page)(400, append(c.wantKept, c.wantMessage)...)
			m := regexp.MustCompile(`id="([a-z-]+)"[^>]* aria-invalid="true"`).FindAllStringSubmatch(page, -1)
			if len(m) != 1 || m[0][1] != c.wantInvalid {
				t.Errorf("the fields marked as invalid are %q, want only %s:\n%s", m, c.wantInvalid, page)
			}
		})
	}

	// With a token, the issuer in the form does not matter.
	p.Says(p.Visit("/", "text", f.Mint(devissuer.Params{Sub: apitest.Canary}), "issuer", "https://*.example"))(200,
		"<h1>Active</h1>")

	// A revokd credential that was pasted by mistake is never shown again.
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
		status, page := p.Visit(c.path, c.fields...)
		p.Says(status, page)(400)
		if strings.Contains(page, "rvk_") {
			t.Errorf("POST %s %q shows the credential, want it left out:\n%s", c.path, c.fields, page)
		}
	}

	if n := f.Node.Status().Table.Items; n != 0 {
		t.Errorf("the node has %d records after the refused forms, want 0", n)
	}
}

// If an issuer is configured as a wildcard pattern, a lookup by id must name a concrete issuer.
func TestLookupNeedsIssuerIfNodeHasPatterns(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, withNodeClock, func(c *apitest.Setup) { c.Others = []string{"https://*.tenants.example"} })
	p := f.Person()
	p.Says(p.Visit("/", "kind", "user", "text", apitest.Canary))(400, "Name the issuer that is meant", `name="issuer"`, `value="`+apitest.Canary+`"`)

	// An issuer that fits the pattern works.
	tenant := []string{"kind", "user", "text", apitest.Canary, "issuer", "https://a.tenants.example"}
	status, page := p.Visit("/", tenant...)
	p.Says(status, page)(200, "<h1>Active</h1>")
	p.Says(p.Act(page, "block", "until", "2026-11-09"))(200, "Blocked")
	p.Says(p.Visit("/", tenant...))(200, "<h1>Revoked</h1>")

	// The pattern itself is neither accepted nor offered.
	for _, act := range [][]string{
		{"kind", "everybody", "act", "all"}, {"kind", "user", "text", apitest.Canary, "act", "all"},
	} {
		p.Says(p.Visit("/act", append(act, "issuer", "https://*.tenants.example")...))(400, "Name a single issuer")
	}
	_, page = p.Visit("/")
	if strings.Contains(page, "*.tenants") {
		t.Errorf("the lookup form offers a pattern as an issuer, want only names:\n%s", page)
	}

	// If all issuers have names, a lookup covers them all, and says whose user is blocked.
	p = apitest.Start(t, withNodeClock, func(c *apitest.Setup) { c.Others = []string{"https://b.example"} }).Person()
	_, page = p.Visit("/", "kind", "user", "text", apitest.Canary, "issuer", "https://b.example")
	p.Says(p.Act(page, "block", "until", "2026-11-09"))(200, "Blocked")
	p.Says(p.Visit("/", "kind", "user", "text", apitest.Canary))(200, "<h1>Revoked</h1>",
		"Tokens of this user from https://b.example are blocked")
}

// A session has the role of the token that was used to sign in. It ends when it is idle, or when that token is removed.
func TestSessionHasRoleAndLifetimeOfItsToken(t *testing.T) {
	t.Parallel()
	set := apitest.Tokens(t)
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Credentials, c.API.Now = set, c.Node.Clock.Now })
	reader, writer := f.Person(), f.Person()

	// Signing in needs a valid token. It redirects only to pages of the console.
	reader.Says(reader.Visit("/"))(401, "Sign in")
	reader.Says(reader.Visit("/", "kind", "user", "text", apitest.Canary))(401, "Sign in")
	reader.Says(reader.Visit("/sign-in", "token", apitest.TokenOf("nobody")))(401, "This token is not accepted")
	if text := f.AuditText(); !strings.Contains(text, `"method":"sign-in"`) {
		t.Errorf("the audit log is:\n%s\nwant the failed sign-in in it", text)
	}
	reader.Says(reader.Visit("/sign-in", "token", apitest.TokenOf("reader"), "to", "/cluster"))(200, "<h1>Cluster</h1>", "t-reader")
	writer.Says(writer.Visit("/sign-in", "token", " "+apitest.TokenOf("writer")+"\n", "to", "//elsewhere.example"))(200, "<h1>Look up</h1>", "t-writer")

	// A reader cannot act, not even with a writer's form. The field "once" is the idempotency key: without it the form
	// asks for a preview, and with it for the write.
	_, page := writer.Visit("/", "kind", "user", "text", apitest.Canary)
	subject := writer.Field(page, "subject")
	_, page = reader.Visit("/", "kind", "user", "text", apitest.Canary)
	if strings.Contains(page, "What you can do") || strings.Contains(page, "/act") {
		t.Errorf("a reader's lookup has action buttons, want none:\n%s", page)
	}
	for _, once := range []string{"", "1234"} {
		reader.Says(reader.Visit("/act", "subject", subject, "act", "all", "once", once))(400, "an earlier sign-in")
		reader.Says(reader.Visit("/act", "kind", "user", "text", apitest.Canary, "act", "all", "once", once))(403,
			"role may not do this")
	}
	if n := f.Node.Status().Table.Items; n != 0 {
		t.Errorf("the node has %d records after a reader's attempts, want 0", n)
	}

	// A session ends after 30 idle minutes.
	f.Clock.Advance(31 * time.Minute)
	reader.Says(reader.Visit("/"))(401, "Sign in")
	writer.Says(writer.Visit("/act", "subject", subject, "act", "all", "once", "1234"))(401,
		"Nothing was done, because your session has ended.")

	// A session also ends when its credential is removed.
	reader.Says(reader.Visit("/sign-in", "token", apitest.TokenOf("reader")))(200, "t-reader")
	empty, err := access.Parse(nil, f.Clock.Now())
	if err != nil {
		t.Fatal(err)
	}
	f.Server.Guard.SetCredentials(empty)
	reader.Says(reader.Visit("/"))(401, "Sign in")
}

// Logging everybody out takes effect only after a ticked checkbox and a second confirmation.
func TestLogOutEverybodyNeedsTwoConfirmations(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	p := f.Person()
	token := f.Mint(devissuer.Params{Sub: apitest.Canary})
	p.Says(p.Visit("/", "kind", "user", "text", token))(200, "<h1>Active</h1>")

	// Without the checkbox, the form is refused.
	status, preview := p.Visit("/act", "kind", "everybody", "act", "all")
	p.Says(status, preview)(200, "Log out everybody?", "many people")
	fields := []string{"subject", p.Field(preview, "subject"), "act", "all", "once", p.Field(preview, "once")}
	p.Says(p.Visit("/act", fields...))(400, "tick the box")

	// With it, the node asks once more, and has not revoked anything yet.
	fields = append(fields, "sure", "yes")
	status, again := p.Visit("/act", fields...)
	p.Says(status, again)(200, "Nothing was done yet", "every token of every issuer")
	p.Says(p.Visit("/", "kind", "user", "text", token))(200, "<h1>Active</h1>")

	// Sending the confirmation code back carries the logout out.
	p.Says(p.Visit("/act", append(fields, "confirmation", p.Field(again, "confirmation"))...))(200, "Logged out")
	p.Says(p.Visit("/", "kind", "user", "text", token))(200, "<h1>Revoked</h1>")
}

// The console refuses cross-site requests, foreign Host names, and requests from a network of applications.
func TestCrossSiteAndApplicationRequestsAreRefused(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	send := func(header, value string) int {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.URL+"/console/act",
			strings.NewReader("kind=everybody&act=all"))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		if header == "Host" {
			r.Host = value
		}
		r.Header.Set(header, value)
		res, err := f.HTTP.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		return res.StatusCode
	}

	for header, value := range map[string]string{
		"Sec-Fetch-Site": "cross-site", "Origin": "https://elsewhere.example", "Host": "elsewhere.example",
	} {
		if status := send(header, value); status != http.StatusForbidden {
			t.Errorf("POST /console/act with %s: %s = %d, want 403", header, value, status)
		}
	}
	if status := send("Sec-Fetch-Site", "same-origin"); status != http.StatusOK {
		t.Errorf("POST /console/act from the same origin = %d, want 200", status)
	}

	// OnNetwork declares 172.18.0.0/16 a network of applications, and ContainerAddr lies in it.
	if w := apitest.Start(t, apitest.OnNetwork).ServeFrom(http.MethodGet, apitest.ContainerAddr, "172.18.0.2:7950", "/console/", ""); w.Code != http.StatusForbidden {
		t.Errorf("GET /console/ from a network of applications = %d, want 403", w.Code)
	}
}

// The sign-in page suggests only the commands that fit the node's kind of credentials. For example, a cluster with a
// shared secret has no CA on disk.
func TestSignInPageSuggestsOnlyApplicableCommands(t *testing.T) {
	t.Parallel()
	secret, err := clustersecret.Parse([]byte(clustersecret.New([16]byte{1})))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		credentials *access.Credentials
		want        string
	}{
		{credentials: nil, want: "revokd ca issue"},
		{credentials: apitest.Tokens(t), want: "revokd credentials new, revokd ca issue"},
		{credentials: new(access.Credentials).WithSecret(secret), want: "revokd secret add, revokd secret token"},
	} {
		f := apitest.StartTLS(t, func(s *apitest.Setup) { s.API.Credentials = c.credentials })

		// Connect without a client certificate, to get the sign-in page.
		anonymous := f.Source(t, "reader", "ann").ClientConfig("")
		anonymous.GetClientCertificate = nil
		f.As(anonymous)

		_, page := f.Person().Visit("/")
		commands := regexp.MustCompile(`revokd (ca|credentials|secret) \w+`).FindAllString(page, -1)
		if got := strings.Join(commands, ", "); got != c.want {
			t.Errorf("the sign-in page advises %q, want %q", got, c.want)
		}
	}
}
