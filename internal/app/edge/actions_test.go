package edge

import (
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/oauth"
	"github.com/revokd/revokd/internal/pki"
)

func limitedTo(t *testing.T, actions string) *fixture {
	return start(t, func(c *setup) {
		c.api.Dev, c.api.Now = nil, func() time.Time { return noon }
		c.api.Credentials = parse(t, "tokens: [{name: app, sha256: $WRITER, role: writer, "+
			"expires: 2026-12-01T00:00:00Z"+actions+"}]")
	})
}

func TestActions(t *testing.T) {
	match := func(claims string) string { return `{"match":{"claims":{` + claims + `}}}` }
	const ann = `{"who":{"user":"canary-ann"}}`
	calls := []struct{ method, body, needs string }{
		{"Revoke", ann, "logout"},
		{"Revoke", `{"who":{"session":"canary-1"}}`, "logout"},
		{"Revoke", `{"who":{"user":"canary-ann","tenant":"canary"}}`, "logout"},
		{"Revoke", match(`"jti":"canary"`), "logout"},
		{"Revoke", match(`"user_id":"canary"`), "logout"},
		{"Block", ann, "block"},
		{"Unblock", ann, "unblock"},
		{"Revoke", `{"who":{"tenant":"canary"}}`, "logout wide"},
		{"Revoke", `{"who":{"client":"canary"}}`, "logout wide"},
		{"Revoke", match(`"header.kid":"canary"`), "logout wide"},
		{"Revoke", match(`"typ":"Bearer"`), "logout wide"},
		{"Revoke", match(`"iss":"` + devissuer.Name + `"`), "logout wide"},
		{"Block", `{"who":{"tenant":"canary"}}`, "block wide"},
		{"Unblock", `{"who":{"tenant":"canary"}}`, "unblock wide"},
	}
	for _, has := range []string{"", "logout, block, unblock", "logout", "block, wide"} {
		entry := ""
		if has != "" {
			entry = ", actions: [" + has + "]"
		}
		f := limitedTo(t, entry)
		f.showing(tokenOf("writer"))
		for _, c := range calls {
			allowed := true
			for need := range strings.FieldsSeq(c.needs) {
				allowed = allowed && (has == "" || strings.Contains(" "+has, " "+need))
			}
			r := f.post(c.method, c.body)
			if allowed && r.code != "ok" && r.confirm == "" ||
				!allowed && (r.code != "permission_denied" || r.detail.GetKind() != "action" ||
					!strings.Contains(r.detail.GetLimit(), "lacks")) {
				t.Errorf("with [%s], %s %s: %s %v", has, c.method, c.body, r.code, r.detail)
			}
		}
	}
}

// The limit holds for lists and rehearsals, for clients of Redis and of OAuth, and in the console.
func TestActionsOnEveryFront(t *testing.T) {
	f := limitedTo(t, ", actions: [unblock]")
	raw := f.mint(devissuer.Params{Sub: "canary-ann"})
	w := f.ask("POST", local, "localhost", oauth.RevokePath, "token="+raw,
		"Content-Type", formType, "Authorization", basic("app", tokenOf("writer")))
	if w.Code != 400 || !strings.Contains(w.Body.String(), "unauthorized_client") {
		t.Errorf("OAuth: %d %s", w.Code, w.Body)
	}
	redis := dialRedis(t, f.serveRedis())
	redis.do("AUTH", tokenOf("writer"))
	for _, command := range []string{"SETEX blacklist:canary-1 60 1", "REVOKD.REVOKE USER canary-ann"} {
		if got := redis.do(strings.Fields(command)...); !strings.Contains(got, "NOPERM") {
			t.Errorf("%s: %s", command, got)
		}
	}
	p := f.person()
	p.ask("/sign-in", "token", tokenOf("writer"))
	_, page := p.ask("/", "kind", "user", "text", "canary-ann")
	p.says(p.ask("/act", "subject", p.field(page, "subject"), "act", "all"))(403, "lacks logout")
	f.showing(tokenOf("writer"))
	const item = `{"who":{"user":"canary-ann"}}`
	if r := f.post("Rehearse", `{"revoke":`+item+`}`); r.detail.GetKind() != "action" {
		t.Errorf("a rehearsal: %+v", r)
	}
	if r := f.post("RevokeBatch", `{"items":[`+item+`]}`); !strings.Contains(r.field("results.0"), "action") {
		t.Errorf("a list: %+v", r)
	}
	if got := f.post("Check", `{"token":"`+raw+`"}`).field("verdict"); got != "VERDICT_ACTIVE" {
		t.Errorf("the token is %s", got)
	}
}

func TestActionsOfANetwork(t *testing.T) {
	guard := access.NewGuard(access.Config{AppActions: admission.OfApplications, Now: time.Now})
	c, err := guard.Authorize(access.Sender{Addr: "10.0.0.2:1", Zone: access.Apps}, access.Writers)
	if err != nil || c.Actions != admission.OfApplications {
		t.Errorf("%+v, %v", c, err)
	}
}

func TestActionsOfACertificate(t *testing.T) {
	s := startTLS(t, func(c *setup) { c.api.Credentials = parse(t, "certificates: [{name: shop, actions: logout}]") })
	s.as(s.source(t, pki.RoleWriter, "shop").ClientConfig("n1"))
	if r := s.post("Revoke", `{"who":{"user":"canary-ann"}}`); r.code != "ok" {
		t.Errorf("a logout: %+v", r)
	}
	if r := s.post("Block", `{"who":{"user":"canary-ann"}}`); r.detail.GetKind() != "action" {
		t.Errorf("a block: %+v", r)
	}
}
