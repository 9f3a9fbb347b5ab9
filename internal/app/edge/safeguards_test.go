package edge_test

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// voidNotes returns the kinds and messages of the notes which warn that a write matches no token (is "void").
func voidNotes(r apitest.Reply) (text string) {
	res, _ := r.Message.(*revokdv1.RevokeResponse)
	for _, n := range res.GetNotes() {
		if (revocation.Note{Kind: n.GetKind()}).Void() {
			text += n.GetKind() + ": " + n.GetMessage()
		}
	}
	return text
}

// A node remembers which claims occur in the tokens that it checks. A write that can match no such token is stored. A
// revocation gets a warning (a "void" note) that says why, and a block or unblock fails with that text.
func TestWriteThatMatchesNoTokenGetsNote(t *testing.T) {
	t.Parallel()
	who := func(ids string) string { return `{"who":{"issuer":"` + apitest.AppIssuer + `",` + ids + `}}` }
	key := func(iss, kid string) string {
		return fmt.Sprintf(`{"match":{"claims":{"iss":%q,"header.kid":%q}}}`, iss, kid)
	}
	for _, c := range []struct {
		userClaim    string // the issuer's user_claim
		token        string // the claims of a token that is checked before and after the write; empty: none
		method, body string // the write
		wantNote     string // a part of the note; empty: there is none
		revoked      bool   // whether the write revokes the token
		fails        bool   // with the note's text, in place of the note
	}{
		{method: "Revoke", body: who(`"user":"7"`)}, // no token yet
		{token: `{"sub":"8"}`, method: "Revoke", body: who(`"user":"7"`)},
		{
			token: `{"ID":"7"}`, method: "Revoke", body: who(`"user":"7"`),
			wantNote: "void_claim: no token that this node has seen names a user",
		},
		{token: `{"ID":"7"}`, method: "Block", body: who(`"user":"7"`), wantNote: "set user_claim", fails: true},
		{token: `{"ID":"7"}`, method: "Unblock", body: who(`"user":"7"`), wantNote: "set user_claim", fails: true},
		{token: `{"ID":"7"}`, userClaim: "ID", method: "Revoke", body: who(`"user":"7"`), revoked: true},
		{
			token: `{"sub":"7"}`, userClaim: "ID", method: "Revoke", body: who(`"user":"7"`),
			wantNote: "names a user, in ID",
		},
		{token: `{"sub":{"no":7}}`, method: "Revoke", body: who(`"user":"8"`), wantNote: "/sub/NAME"},
		{token: `{"sub":{"id":7}}`, method: "Revoke", body: who(`"user":"7"`), revoked: true},
		{token: `{"sub":""}`, method: "Revoke", body: who(`"user":"7"`), wantNote: "names a user"},
		{
			token: `{"account":7,"email":"a@b.example"}`, method: "Revoke", body: who(`"user":"7"`),
			wantNote: "only by email",
		},
		{
			token: `{"account":7,"email":"a@b.example"}`, method: "Revoke", body: who(`"user":"a@b.example"`),
			revoked: true,
		},
		{token: `{"sub":"7"}`, method: "Revoke", body: who(`"session":"7"`), wantNote: "names a session"},
		{token: `{"sub":"7"}`, method: "Revoke", body: who(`"user":"7","tenant":"a"`), wantNote: "names a tenant"},

		// A numeric id that was formatted as a float still matches. It gets a note if it may have lost digits.
		{token: `{"sub":12345678}`, method: "Revoke", body: who(`"user":"1.2345678e+07"`), revoked: true},
		{token: `{"sub":"12345678"}`, method: "Block", body: who(`"user":"%!s(float64=1.2345678e+07)"`), revoked: true},
		{token: `{"sub":"1.2345678e+07"}`, method: "Revoke", body: who(`"user":"1.2345678e+07"`), revoked: true},
		{token: `{"sub":"1e+21"}`, method: "Revoke", body: who(`"user":"1e+21"`), revoked: true},
		{token: `{"sub":12345700}`, method: "Revoke", body: who(`"user":"1.23457e+07"`), wantNote: "void_number"},
		{method: "Revoke", body: who(`"user":"1e+21"`), wantNote: "void_number"},

		// An unknown key id gets a note, and so does a pattern in place of an issuer's name.
		{method: "Revoke", body: key(devissuer.Name, "k9"), wantNote: "void_key"},
		{method: "Block", body: key(devissuer.Name, "k9"), wantNote: "void_key"},
		{method: "Revoke", body: key(apitest.AppIssuer, "k9")}, // a secret signs under any key id
		{method: "Revoke", body: `{"who":{"issuer":"https://*.example","user":"7"}}`, wantNote: "void_issuer"},
	} {
		t.Run(c.token+c.method+c.body, func(t *testing.T) {
			t.Parallel()
			app := token.Issuer{Name: apitest.AppIssuer, UserClaim: c.userClaim}
			f := apitest.WithIssuers(t, app, token.Issuer{Name: "https://*.example"})
			check := func() string {
				return f.Post("Check", `{"token":"`+apitest.Sign(t, c.token)+`"}`).Field("verdict")
			}
			if c.token != "" && check() != "VERDICT_ACTIVE" {
				t.Fatalf("Check before the write = %s, want VERDICT_ACTIVE", check())
			}

			r := f.Post(c.method, c.body)
			got, wantCode := voidNotes(r), "ok"
			if c.fails {
				got, wantCode = r.Text, "failed_precondition"
			}
			unwantedNote := c.wantNote == "" && got != ""
			if r.Code != wantCode || unwantedNote || !strings.Contains(got, c.wantNote) {
				t.Errorf("%s = %s %s with the void notes %q, want %s with %q", c.method, r.Code, r.Text, got,
					wantCode, c.wantNote)
			}
			if c.token != "" && (check() == "VERDICT_REVOKED") != c.revoked {
				t.Errorf("Check after the write = %s, want revoked: %v", check(), c.revoked)
			}
		})
	}
}

// Replicas report which claims their tokens have, and the node uses that to flag a logout that matches no token, or
// that would also reject the user's next login. The report of a limited credential has that effect only on its own
// logouts. Other writers just get a note.
func TestLimitedReporterAffectsOnlyOwnLogouts(t *testing.T) {
	t.Parallel()
	const entry = "{name: %s, sha256: $%s, role: %s, expires: 2026-12-01T00:00:00Z%s}"
	for _, c := range []struct {
		limits           string // of the subscriber+writer credential
		reporter, writer string // the roles that send the report and the logout
		binding          bool   // the report must flag the logout
	}{
		{reporter: "subscriber+writer", writer: "writer", binding: true},
		{reporter: "admin", writer: "writer", binding: true},
		{reporter: "subscriber", writer: "writer", binding: false},
		{
			limits: ", grants: [{iss: '" + devissuer.Name + "'}]", reporter: "subscriber+writer", writer: "writer",
			binding: false,
		},
		{limits: ", actions: [logout]", reporter: "subscriber+writer", writer: "writer", binding: false},
		{limits: ", actions: [logout]", reporter: "subscriber+writer", writer: "subscriber+writer", binding: true},
	} {
		f := apitest.Start(t, func(s *apitest.Setup) {
			var list []string
			for _, role := range []string{"subscriber", "writer", "admin", "subscriber+writer"} {
				limits := map[string]string{"subscriber+writer": c.limits}[role]
				list = append(list, fmt.Sprintf(entry,
					strings.ReplaceAll(role, "+", "-"), strings.ToUpper(role), role, limits))
			}
			s.API.Dev = nil
			s.API.Now = func() time.Time { return apitest.Noon }
			s.API.Credentials = apitest.ParseCredentials(t, "tokens: ["+strings.Join(list, ",")+"]")
		})

		// logout sends a report about the issuer's tokens, and then logs a user out.
		logout := func(tokens string) apitest.Reply {
			f.UseToken(apitest.TokenOf(c.reporter))
			seen := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, `{%q:%s}`, devissuer.Name, tokens))
			res, text := f.Send("POST", "/revokd.v1.ReplicationService/Report",
				"application/json", `{"seen":"`+seen+`"}`)
			if res.StatusCode != 200 {
				t.Fatalf("Report = %s %s, want 200", res.Status, text)
			}
			f.UseToken(apitest.TokenOf(c.writer))
			return f.Post("Revoke", `{"who":{"user":"7"}}`)
		}

		// The report lists no claim names and says that this list is complete, so no token names a user.
		r := logout(`{"Complete":true}`)
		kinds := []string{r.Field("notes.0.kind"), r.Field("notes.1.kind")}
		if (voidNotes(r) != "") != c.binding || !slices.Contains(kinds, "claim_not_seen") {
			t.Errorf("%+v: Revoke = %s %s %v, want claim_not_seen, and a void note exactly if binding",
				c, r.Code, r.Text, r.Message)
		}

		// The report says that tokens have no iat and live for an hour (in ns). The node cannot tell old tokens from
		// new ones then, so the logout would also reject the next login.
		r = logout(`{"Names":["sub"],"Undated":3600000000000}`)
		kinds = []string{r.Field("notes.0.kind"), r.Field("notes.1.kind")}
		if r.Code != "ok" || !slices.Contains(kinds, "needs_iat") || (r.Field("usableAfter") == "") != c.binding {
			t.Errorf("%+v: Revoke = %s %s %v, want ok with needs_iat, and usableAfter unless binding",
				c, r.Code, r.Text, r.Message)
		}
	}
}

// The web console warns before and after a write that matches no token. p.Reads checks the heading and texts of a page,
// p.Press opens the preview of an action, and p.Perform also confirms it.
func TestConsoleWarnsOfVoidWrites(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})

	// The only token that the node has seen names its user in an unknown claim.
	f.Post("Check", `{"token":"`+apitest.Sign(t, `{"ID":"42"}`)+`"}`)
	p := f.Person()
	page := p.LookUpUser("issuer", apitest.AppIssuer)
	p.Reads(page, "Active", "names a user", "user_claim")
	p.Reads(p.Press(page, "Log out all devices"), "Log out all devices?", "This would reject no token", "names a user")
	p.Reads(p.Perform(page, "Log out all devices"), "Stored, but it matches no token", "names a user")

	// The issuer has no key with this id.
	_, page = p.Visit("/", "kind", "key", "text", "k9", "issuer", devissuer.Name)
	p.Reads(page, "Active", "The key set has no key with this id")
	p.Reads(p.Perform(page, "Revoke the key"), "Stored, but it matches no token", "The key set has no key with this id")
}
