package provider_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/token"
)

const (
	entra1, entra2   = "https://sts.windows.net/t/", "https://login.microsoftonline.com/t/v2.0"
	idTokens, cookie = "https://securetoken.google.com/t", "https://session.firebase.google.com/t"
)

// write sends a request, confirms it if need be, and returns the answer as text.
func write(f *apitest.Fixture, method, fields string) string {
	f.Helper()
	f.Advance(999 * time.Millisecond) // a logout waits for the next second
	defer f.Advance(time.Millisecond)
	r := f.Post(method, "{"+fields+"}")
	if r.Confirm != "" {
		r = f.Post(method, "{"+fields+`,"options":{"confirmation":"`+r.Confirm+`"}}`)
	}
	if r.Code != "ok" {
		f.Fatalf("%s: %s", method, r.Text)
	}
	return fmt.Sprint(r.Message)
}

// A write for one name of an issuer reaches the other, and no other issuer, user or session.
func TestSeveralNames(t *testing.T) {
	t.Parallel()
	type entries = []token.Issuer
	for setup, c := range map[string]struct {
		a, b, stranger string
		entries        entries
	}{
		"Entra": {entra2, entra1, "https://sts.windows.net/u/", entries{
			{Name: entra2}, {Name: "https://sts.windows.net/*/"},
		}},
		"Google": {"accounts.google.com", "https://accounts.google.com", cookie, entries{
			{Name: "accounts.google.com"}, {Name: "https://accounts.google.com"}, {Name: cookie},
		}},
		"Firebase": {idTokens, cookie, idTokens + "2", entries{
			{Name: idTokens}, {Name: cookie}, {Name: idTokens + "2"},
		}},
		"pool": {"a", "b", "c", entries{
			{Name: "a", UserPool: "shop"},
			{Name: "b", UserPool: "shop", UserClaim: "person", SessionClaim: "visit"},
			{Name: "c", UserPool: "staff"},
		}},
	} {
		// Each step is a method, its fields, and which tokens are accepted afterwards: the user's two sessions and
		// another user, all under the other name.
		for way, steps := range map[string][][3]string{
			"session":       {{"Logout", `"token":"TOKEN"`, "-++"}},
			"everywhere":    {{"Logout", `"token":"TOKEN","scope":"LOGOUT_SCOPE_EVERYWHERE"`, "--+"}},
			"other devices": {{"Logout", `"token":"TOKEN","scope":"LOGOUT_SCOPE_OTHER_DEVICES"`, "+-+"}},
			"by id":         {{"Revoke", `WHO,"keep":{"session":"second-9f3b7c1e58d2-ann"}`, "-++"}},
			"token": {
				{"Revoke", `"token":"TOKEN"`, "+++"},
				{"Revoke", `"match":{"claims":{"iss":ISS,"jti":"in-first-9f3b7c1e58d2-ann"}}`, "-++"},
			},
			"block": {{"Block", "WHO", "--+"}, {"Unblock", "WHO", "+++"}},
			"threshold": {
				{"Revoke", `WHO,"below":{"claim":"ver","value":9}`, "--+"},
				{"Withdraw", `WHO,"below":{"claim":"ver","value":1}`, "+++"},
			},
			"key": {
				{"Revoke", `"match":{"claims":{"iss":ISS,"header.kid":"k"}}`, "---"},
				{"Withdraw", `"match":{"claims":{"iss":ISS,"header.kid":"k"}}`, "+++"},
			},
		} {
			t.Run(setup+"/"+way, func(t *testing.T) {
				f := apitest.WithIssuers(t, c.entries...)
				sign := func(iss, user, session string) string {
					s := f.Node.Policy().Settings(iss)
					return apitest.Sign(t, fmt.Sprintf(
						`{"header":{"kid":"k"},"ver":1,"iss":%q,%q:%q,%q:%q,"jti":"in-%[5]s",%s}`,
						iss, cmp.Or(s.UserClaim, "sub"), user, s.SessionClaim, session+"-9f3b7c1e58d2-"+user,
						issuedAt(-time.Hour)))
				}
				fill := strings.NewReplacer("TOKEN", sign(c.a, "ann", "first"), "ISS", `"`+c.a+`"`,
					"WHO", `"who":{"issuer":"`+c.a+`","user":"ann"}`)
				for _, step := range steps {
					if answer := write(f, step[0], fill.Replace(step[1])); strings.Contains(answer, "other_issuer") {
						t.Errorf("a careful set-up gets a note: %s", answer)
					}
					for i, who := range [][2]string{{"ann", "first"}, {"ann", "second"}, {"bob", "first"}} {
						if got := gatewayAllows(f, sign(c.b, who[0], who[1])); got != (step[2][i] == '+') {
							t.Errorf("after %s, %v is accepted: %t", step[0], who, got)
						}
					}
					if !gatewayAllows(f, sign(c.stranger, "ann", "first")) {
						t.Errorf("%s has reached another issuer", step[0])
					}
				}
			})
		}
	}
}

// A cutoff counts for the cookies even if all ID tokens from before it have expired.
func TestNamesWithOtherLifetimes(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: idTokens, MaxTokenLifetime: time.Hour},
		token.Issuer{Name: cookie, MaxTokenLifetime: 14 * 24 * time.Hour})
	write(f, "Revoke", fmt.Sprintf(`"who":{"issuer":%q,"user":"ann"},"issuedBefore":%q`,
		idTokens, apitest.Noon.Add(-48*time.Hour).Format(time.RFC3339)))
	backchannel(f, t, `"iss":"`+idTokens+`","sub":"bob"`)
	for user, want := range map[string]bool{"ann": false, "bob": false, "cy": true} {
		raw := apitest.Sign(t, fmt.Sprintf(`{"iss":%q,"sub":%q,%s}`, cookie, user, issuedAt(-72*time.Hour)))
		if gatewayAllows(f, raw) != want {
			t.Errorf("the cookie of %s is accepted: %t", user, !want)
		}
	}
}

// A credential needs no issuer in its requests if there is only one, and stays within its tenant under all names.
func TestNamesAndGrants(t *testing.T) {
	t.Parallel()
	for grants, otherTenant := range map[string]bool{"": false, ", grants: [{iss: a, tenant_id: acme}]": true} {
		f := apitest.Start(t, func(c *apitest.Setup) {
			c.Issuer = func(i *token.Issuer) { i.Name, i.UserPool = "a", "shop" }
			c.Tokens.Issuers = []token.Issuer{
				{Name: "b", UserPool: "shop", TenantClaim: "firm", Secret: []byte(apitest.AppSecret)},
			}
			c.API.Dev, c.API.Now = nil, func() time.Time { return apitest.Noon }
			c.API.Credentials = apitest.ParseCredentials(t,
				"tokens: [{name: app, sha256: $WRITER, role: writer, expires: 2026-12-01T00:00:00Z"+grants+"}]")
		})
		f.UseToken(apitest.TokenOf("writer"))
		who := `"who":{"user":"ann"}`
		if grants != "" {
			who = `"who":{"user":"ann","tenant":"acme"}`
		}
		write(f, "Revoke", who)
		for firm, want := range map[string]bool{"acme": false, "other": otherTenant} {
			r := f.Post("Check", `{"token":"`+apitest.Sign(t, `{"iss":"b","sub":"ann","firm":"`+firm+`"}`)+`"}`)
			if r.Code != "ok" || (r.Field("verdict") == "VERDICT_ACTIVE") != want {
				t.Errorf("%q: ann of %s: %+v", grants, firm, r)
			}
		}
	}
}

func TestOtherIssuerLeftOut(t *testing.T) {
	t.Parallel()
	for why, entries := range map[string][]token.Issuer{
		"same key":             {{Name: "a"}, {Name: "b", UserPool: "shop"}},
		"differs only in case": {{Name: "a", UserPool: "shop"}, {Name: "b", UserPool: "Shop"}},
		"in case or spaces":    {{Name: "a", UserPool: "my shop "}, {Name: "b", UserPool: "my\u00a0shop"}},
		"another user_claim":   {{Name: idTokens}, {Name: cookie, UserClaim: "email"}},
	} {
		f := apitest.WithIssuers(t, entries...)
		iss := entries[0].Name
		raw := `"token":"` + apitest.Sign(t, `{"iss":"`+iss+`","sub":"ann","sid":"first-9f3b7c1e58d2-ann"}`) + `"`
		for request, want := range map[[2]string]bool{
			{"Logout", raw + `,"scope":"LOGOUT_SCOPE_EVERYWHERE"`}:    true,
			{"Revoke", `"who":{"issuer":"` + iss + `","user":"ann"}`}: true,
			{"Block", `"who":{"issuer":"` + iss + `","user":"bob"}`}:  true,
			{"Logout", raw}: false,
			{"Revoke", raw}: false,
		} {
			answer := write(f, request[0], request[1])
			if strings.Contains(answer, "other_issuer") != want || want && !strings.Contains(answer, why) {
				t.Errorf("%s: %s: %s", why, request[0], answer)
			}
		}
	}
}

// Tokens that have their user in a configured claim are not taken for tokens without a user.
func TestNamesWithRepeatedSession(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: "a", UserPool: "shop"},
		token.Issuer{Name: "b", UserPool: "shop", UserClaim: "person"})
	write(f, "Logout", `"token":"`+apitest.Sign(t, `{"iss":"a","sub":"ann","sid":"web"}`)+`"`)
	for user, want := range map[string]bool{"ann": false, "bob": true} {
		if gatewayAllows(f, apitest.Sign(t, `{"iss":"b","sid":"web","person":"`+user+`"}`)) != want {
			t.Errorf("%s is accepted: %t", user, !want)
		}
	}
}
