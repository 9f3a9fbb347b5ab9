package edge_test

import (
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/oauth"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// A credential with a list of actions may make a write only if it has every action that the write needs. One without a
// list may make all writes. A write that may affect many users, such as a whole tenant, also needs the action "wide".
func TestActionsLimitWrites(t *testing.T) {
	t.Parallel()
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

	for _, granted := range []string{"", "logout, block, unblock", "logout", "block, wide"} {
		entry := ""
		if granted != "" {
			entry = ", actions: [" + granted + "]"
		}
		f := apitest.LimitedTo(t, entry)
		f.UseToken(apitest.TokenOf("writer"))

		for _, c := range calls {
			allowed := true
			for need := range strings.FieldsSeq(c.needs) {
				allowed = allowed && (granted == "" || strings.Contains(" "+granted, " "+need))
			}

			r := f.Post(c.method, c.body)
			accepted := r.Code == "ok" || r.Confirm != "" // the node may first ask to confirm a wide write
			deniedForAction := r.Code == "permission_denied" && r.Detail.GetKind() == "action" &&
				strings.Contains(r.Detail.GetLimit(), "lacks")
			if allowed && !accepted || !allowed && !deniedForAction {
				t.Errorf("with the actions [%s], %s %s = %s %v, want allowed: %v",
					granted, c.method, c.body, r.Code, r.Detail, allowed)
			}
		}
	}
}

// A credential without the action logout cannot revoke through OAuth, Redis, the console, a dry run or a batch.
func TestActionsAreEnforcedInEveryProtocol(t *testing.T) {
	t.Parallel()
	f := apitest.LimitedTo(t, ", actions: [unblock]")
	raw := f.Mint(devissuer.Params{Sub: "canary-ann"})

	w := f.ServeFrom("POST", apitest.LocalAddr, "localhost", oauth.RevokePath, "token="+raw,
		"Content-Type", apitest.FormType, "Authorization", apitest.BasicAuth("app", apitest.TokenOf("writer")))
	if w.Code != 400 || !strings.Contains(w.Body.String(), "unauthorized_client") {
		t.Errorf("OAuth revocation = %d %s, want 400 unauthorized_client", w.Code, w.Body)
	}

	redis := apitest.DialRedis(t, f.ServeRedis())
	redis.Do("AUTH", apitest.TokenOf("writer"))
	for _, command := range []string{"SETEX blacklist:canary-1 60 1", "REVOKD.REVOKE USER canary-ann"} {
		if got := redis.Do(strings.Fields(command)...); !strings.Contains(got, "NOPERM") {
			t.Errorf("%s = %s, want NOPERM", command, got)
		}
	}

	// Sign in to the web console, and try to log the user out of all devices.
	p := f.Person()
	p.Visit("/sign-in", "token", apitest.TokenOf("writer"))
	p.Says(p.Visit("/act", "kind", "user", "text", "canary-ann", "act", "all"))(403, "lacks logout")

	// Try a dry run (Rehearse) and a batch.
	f.UseToken(apitest.TokenOf("writer"))
	const item = `{"who":{"user":"canary-ann"}}`
	if r := f.Post("Rehearse", `{"revoke":`+item+`}`); r.Detail.GetKind() != "action" {
		t.Errorf("Rehearse = %+v, want the refusal action", r)
	}
	if r := f.Post("RevokeBatch", `{"items":[`+item+`]}`); !strings.Contains(r.Field("results.0"), "action") {
		t.Errorf("RevokeBatch = %+v, want the refusal action", r)
	}

	if got := f.Post("Check", `{"token":"`+raw+`"}`).Field("verdict"); got != "VERDICT_ACTIVE" {
		t.Errorf("Check after the refused writes = %s, want VERDICT_ACTIVE", got)
	}
}

// A caller without a credential on an application network gets the actions of --app-actions.
func TestAppNetworkCallerGetsAppActions(t *testing.T) {
	t.Parallel()
	guard := access.NewGuard(access.Config{AppActions: admission.OfApplications, Now: time.Now})
	c, err := guard.Authorize(access.Sender{Addr: "10.0.0.2:1", Zone: access.Apps}, access.Writers)
	if err != nil || c.Actions != admission.OfApplications {
		t.Errorf("Authorize() = %+v, %v, want the actions %v", c, err, admission.OfApplications)
	}
}

// The credentials file can also limit the actions of a client certificate.
func TestActionsLimitClientCertificate(t *testing.T) {
	t.Parallel()
	s := apitest.StartTLS(t, func(c *apitest.Setup) {
		c.API.Credentials = apitest.ParseCredentials(t, "certificates: [{name: shop, actions: logout}]")
	})
	s.As(s.Source(t, pki.RoleWriter, "shop").ClientConfig("n1"))

	if r := s.Post("Revoke", `{"who":{"user":"canary-ann"}}`); r.Code != "ok" {
		t.Errorf("Revoke = %+v, want ok", r)
	}
	if r := s.Post("Block", `{"who":{"user":"canary-ann"}}`); r.Detail.GetKind() != "action" {
		t.Errorf("Block = %+v, want the refusal action", r)
	}
}
