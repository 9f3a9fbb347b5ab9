package provider_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

const (
	entra1, entra2              = "https://sts.windows.net/t/", "https://login.microsoftonline.com/t/v2.0"
	idTokenIssuer, cookieIssuer = "https://securetoken.google.com/t", "https://session.firebase.google.com/t"
)

// confirmedWrite sends a request, confirms it if need be, and returns the answer as text.
func confirmedWrite(f *apitest.Fixture, method, fields string) string {
	f.Helper()
	// A logout blocks until the next whole second. Move the fake clock there first, so that the call returns.
	f.Advance(999 * time.Millisecond)
	defer f.Advance(time.Millisecond)
	r := f.Post(method, "{"+fields+"}")
	if r.Confirm != "" {
		r = f.Post(method, "{"+fields+`,"options":{"confirmation":"`+r.Confirm+`"}}`)
	}
	if r.Code != "ok" {
		f.Fatalf("%s = %s, want ok", method, r.Text)
	}
	return fmt.Sprint(r.Message)
}

// Some providers issue tokens under two iss values. A write for one of these names also applies to the other, and to no
// unrelated issuer.
func TestWriteAppliesToAllNamesOfIssuer(t *testing.T) {
	t.Parallel()
	type entries = []token.Issuer
	// The tokens that are checked after each write. All have the issuer's other name.
	type login struct{ user, session string }
	annFirst := login{"ann", "first"}
	annSecond := login{"ann", "second"}
	bob := login{"bob", "first"}
	all := []login{annFirst, annSecond, bob}
	type step struct {
		method, fields string
		wantRevoked    []login
	}

	for setup, c := range map[string]struct {
		name, otherName, stranger string // two names of one issuer, and an unrelated issuer
		entries                   entries
	}{
		"Entra": {entra2, entra1, "https://sts.windows.net/u/", entries{
			{Name: entra2}, {Name: "https://sts.windows.net/*/"},
		}},
		"Google": {"accounts.google.com", "https://accounts.google.com", cookieIssuer, entries{
			{Name: "accounts.google.com"}, {Name: "https://accounts.google.com"}, {Name: cookieIssuer},
		}},
		"Firebase": {idTokenIssuer, cookieIssuer, idTokenIssuer + "2", entries{
			{Name: idTokenIssuer}, {Name: cookieIssuer}, {Name: idTokenIssuer + "2"},
		}},
		"pool": {"a", "b", "c", entries{
			{Name: "a", UserPool: "shop"},
			{Name: "b", UserPool: "shop", UserClaim: "person", SessionClaim: "visit"},
			{Name: "c", UserPool: "staff"},
		}},
	} {
		// In the fields, TOKEN is the token of Ann's first session, WHO is Ann, and ISS is the issuer's first name.
		for way, steps := range map[string][]step{
			"session": {{"Logout", `"token":"TOKEN"`, []login{annFirst}}},
			"everywhere": {
				{"Logout", `"token":"TOKEN","scope":"LOGOUT_SCOPE_EVERYWHERE"`, []login{annFirst, annSecond}},
			},
			"other devices": {{"Logout", `"token":"TOKEN","scope":"LOGOUT_SCOPE_OTHER_DEVICES"`, []login{annSecond}}},
			"by id":         {{"Revoke", `WHO,"keep":{"session":"second-9f3b7c1e58d2-ann"}`, []login{annFirst}}},
			"token": {
				{"Revoke", `"token":"TOKEN"`, nil},
				{"Revoke", `"match":{"claims":{"iss":ISS,"jti":"in-first-9f3b7c1e58d2-ann"}}`, []login{annFirst}},
			},
			"block": {{"Block", "WHO", []login{annFirst, annSecond}}, {"Unblock", "WHO", nil}},
			"threshold": {
				{"Revoke", `WHO,"below":{"claim":"ver","value":9}`, []login{annFirst, annSecond}},
				{"Withdraw", `WHO,"below":{"claim":"ver","value":1}`, nil},
			},
			"key": {
				{"Revoke", `"match":{"claims":{"iss":ISS,"header.kid":"k"}}`, all},
				{"Withdraw", `"match":{"claims":{"iss":ISS,"header.kid":"k"}}`, nil},
			},
		} {
			t.Run(setup+"/"+way, func(t *testing.T) {
				f := apitest.WithIssuers(t, c.entries...)

				// sign returns an hour-old token. The hex digits make its session id look random, so that the node
				// takes it as unique.
				sign := func(iss, user, session string) string {
					s := f.Node.Policy().Settings(iss)
					return apitest.Sign(t, fmt.Sprintf(
						`{"header":{"kid":"k"},"ver":1,"iss":%q,%q:%q,%q:%q,"jti":"in-%[5]s",%s}`,
						iss, cmp.Or(s.UserClaim, "sub"), user, s.SessionClaim, session+"-9f3b7c1e58d2-"+user,
						issuedAt(-time.Hour)))
				}
				fill := strings.NewReplacer("TOKEN", sign(c.name, "ann", "first"), "ISS", `"`+c.name+`"`,
					"WHO", `"who":{"issuer":"`+c.name+`","user":"ann"}`)

				for _, step := range steps {
					answer := confirmedWrite(f, step.method, fill.Replace(step.fields))
					if strings.Contains(answer, "other_issuer") {
						t.Errorf("%s = %s, want no other_issuer note", step.method, answer)
					}
					for _, l := range all {
						want := !slices.Contains(step.wantRevoked, l)
						if got := gatewayAllows(f, sign(c.otherName, l.user, l.session)); got != want {
							t.Errorf("after %s, gatewayAllows(%+v) = %t, want %t", step.method, l, got, want)
						}
					}
					if !gatewayAllows(f, sign(c.stranger, "ann", "first")) {
						t.Errorf("after %s, the unrelated issuer's token is refused, want it allowed", step.method)
					}
				}
			})
		}
	}
}

// Firebase's ID tokens and session cookies have different iss values and lifetimes. A cutoff for the ID tokens revokes
// the cookies too, even if all ID tokens from before it have expired.
func TestCutoffLastsForLongestLivedIssuerName(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: idTokenIssuer, MaxTokenLifetime: time.Hour},
		token.Issuer{Name: cookieIssuer, MaxTokenLifetime: 14 * 24 * time.Hour})

	// Revoke ann's tokens that are older than two days, and log bob out now. Both writes name the issuer of ID tokens.
	confirmedWrite(f, "Revoke", fmt.Sprintf(`"who":{"issuer":%q,"user":"ann"},"issuedBefore":%q`,
		idTokenIssuer, apitest.Noon.Add(-48*time.Hour).Format(time.RFC3339)))
	sendLogoutToken(f, t, `"iss":"`+idTokenIssuer+`","sub":"bob"`)

	// Check cookies that are three days old. The user cy was not revoked.
	for user, wantAllowed := range map[string]bool{"ann": false, "bob": false, "cy": true} {
		raw := apitest.Sign(t, fmt.Sprintf(`{"iss":%q,"sub":%q,%s}`, cookieIssuer, user, issuedAt(-72*time.Hour)))
		if gatewayAllows(f, raw) != wantAllowed {
			t.Errorf("gatewayAllows(cookie of %s) = %t, want %t", user, !wantAllowed, wantAllowed)
		}
	}
}

// Issuers with the same user pool have the same users. If all issuers share one pool, a writer need not name an issuer.
// A grant for one tenant at the issuer a also applies at b, which has the tenant in the claim "firm".
func TestGrantAppliesToAllNamesOfIssuer(t *testing.T) {
	t.Parallel()

	// otherTenant says whether ann stays active in a tenant other than acme.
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
		confirmedWrite(f, "Revoke", who)

		for firm, wantActive := range map[string]bool{"acme": false, "other": otherTenant} {
			r := f.Post("Check", `{"token":"`+apitest.Sign(t, `{"iss":"b","sub":"ann","firm":"`+firm+`"}`)+`"}`)
			if r.Code != "ok" || (r.Field("verdict") == "VERDICT_ACTIVE") != wantActive {
				t.Errorf("grants %q: Check of ann in %s = %+v, want active: %t", grants, firm, r, wantActive)
			}
		}
	}
}

// A write for a user gets an other_issuer note if it leaves out an issuer that seems to have the same users. A write
// for one session or token does not.
func TestUserWriteWarnsOfRelatedIssuerLeftOut(t *testing.T) {
	t.Parallel()

	// Each key is a part of the note, which says why the two issuers seem related.
	for why, entries := range map[string][]token.Issuer{
		"same key":             {{Name: "a"}, {Name: "b", UserPool: "shop"}},
		"differs only in case": {{Name: "a", UserPool: "shop"}, {Name: "b", UserPool: "Shop"}},
		"in case or spaces":    {{Name: "a", UserPool: "my shop "}, {Name: "b", UserPool: "my\u00a0shop"}},
		"another user_claim":   {{Name: idTokenIssuer}, {Name: cookieIssuer, UserClaim: "email"}},
	} {
		f := apitest.WithIssuers(t, entries...)
		iss := entries[0].Name
		raw := `"token":"` + apitest.Sign(t, `{"iss":"`+iss+`","sub":"ann","sid":"first-9f3b7c1e58d2-ann"}`) + `"`

		for request, want := range map[struct{ method, fields string }]bool{
			{"Logout", raw + `,"scope":"LOGOUT_SCOPE_EVERYWHERE"`}:    true,
			{"Revoke", `"who":{"issuer":"` + iss + `","user":"ann"}`}: true,
			{"Block", `"who":{"issuer":"` + iss + `","user":"bob"}`}:  true,
			{"Logout", raw}: false,
			{"Revoke", raw}: false,
		} {
			answer := confirmedWrite(f, request.method, request.fields)
			hasNote, givesReason := strings.Contains(answer, "other_issuer"), strings.Contains(answer, why)
			if hasNote != want || want && !givesReason {
				t.Errorf("%s = %s, want an other_issuer note with %q: %t", request.method, answer, why, want)
			}
		}
	}
}

// If users share a session id such as "web", a logout revokes only its own user, also under an issuer of the same pool
// with another user claim.
func TestSharedSessionIDRevokesOnlyItsUser(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: "a", UserPool: "shop"},
		token.Issuer{Name: "b", UserPool: "shop", UserClaim: "person"})
	confirmedWrite(f, "Logout", `"token":"`+apitest.Sign(t, `{"iss":"a","sub":"ann","sid":"web"}`)+`"`)
	for user, wantAllowed := range map[string]bool{"ann": false, "bob": true} {
		if gatewayAllows(f, apitest.Sign(t, `{"iss":"b","sid":"web","person":"`+user+`"}`)) != wantAllowed {
			t.Errorf("gatewayAllows(token of %s) = %t, want %t", user, !wantAllowed, wantAllowed)
		}
	}
}
