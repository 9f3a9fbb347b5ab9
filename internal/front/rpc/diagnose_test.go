package rpc_test

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/sweep"
	"github.com/revokd/revokd/internal/token"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// signAll signs a token of the user 7 for each list of claims. $1 and $2 stand for random ids.
func signAll(t *testing.T, claims ...string) (tokens []string) {
	ids := strings.NewReplacer("$1", `"canary-5f1c9a7e20b84d63"`, "$2", `"canary-c04e7b19d6a2f358"`)
	for _, c := range claims {
		body := strings.TrimSuffix(`{"sub":"7","jti":"`+rand.Text()+`",`+ids.Replace(c), ",")
		tokens = append(tokens, apitest.Sign(t, body+"}"))
	}
	return tokens
}

// diagnose calls Diagnose, and also returns the kinds of its problems, separated by spaces.
func diagnose(
	t *testing.T, f *apitest.Fixture, tokens []string, refresh string,
) (d *pb.DiagnoseResponse, kinds string) {
	t.Helper()
	req := connect.NewRequest(&pb.DiagnoseRequest{Tokens: tokens, RefreshToken: refresh})
	res, err := f.Client().Diagnose(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	f.NoSecrets("the diagnosis", res.Msg.String())
	for _, p := range res.Msg.GetProblems() {
		kinds += " " + p.GetKind()
		if p.GetFix() == "" || strings.HasPrefix(p.GetFix(), "see ") {
			t.Errorf("Diagnose reports the problem %v, want it to state a fix", p)
		}
	}
	return res.Msg, strings.TrimSpace(kinds)
}

// Given sample tokens of an application, Diagnose reports the problems that logouts would have with them. It also says
// which kinds of logout would lock the user out, by rejecting the tokens of the next login too.
func TestDiagnoseFindsProblemsInTokens(t *testing.T) {
	t.Parallel()
	at := func(claim string, d time.Duration) string {
		return fmt.Sprintf(`%q:%d`, claim, apitest.Noon.Add(d).Unix())
	}

	// signAll replaces $1 and $2 by random-looking ids, so sid1 and sid2 are two logins of one user.
	const sid1, sid2, refresh = `"sid":$1`, `"sid":$2`, `,"typ":"Refresh"`
	shared := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer}) // Diagnose changes nothing

	type list = []string
	for _, c := range []struct {
		name     string
		issuer   token.Issuer
		claims   list   // one entry for each token
		problems string // the expected kinds
		locksOut string // the logouts that are expected to reject the next login
	}{
		{name: "complete tokens", claims: list{sid1, sid2, sid1 + refresh, sid2 + refresh}},
		{name: "one token", claims: list{sid1}},
		{name: "only a refresh token", claims: list{sid1 + refresh}},
		{name: "refresh token of the second login", claims: list{sid1, sid2, sid2 + refresh}},
		{name: "unmarked refresh token", claims: list{sid1, sid1 + "," + at("exp", 20*time.Hour), sid2}},
		{name: "a longer login", claims: list{sid1, sid2 + "," + at("exp", 20*time.Hour)}},
		{name: "one jti in a login", claims: list{sid1 + `,"jti":$2`, sid1 + `,"jti":$2` + refresh}},
		{name: "no session", claims: list{"", ""}},
		{name: "no ids", claims: list{`"jti":null`, `"jti":null,` + at("iat", -2*time.Second)}},
		{name: "row numbers", claims: list{`"sid":41,"jti":51`, `"sid":42,"jti":52`}},
		{name: "fallbacks", claims: list{`"sub":null,"user_id":7,"session_id":$1`, `"session_id":$2`}},
		{name: "object as session", claims: list{`"sid":{"id":$1}`, `"sid":{"id":$2}`}},
		{name: "further claims", claims: list{sid1 + `,"email":"canary@example.com","username":"canary"`}},
		{
			name: "configured claims", issuer: token.Issuer{UserClaim: "/u/id", SessionClaim: "/u/login"},
			claims: list{`"sub":null,"u":{"id":7,"login":$1}`, `"sub":null,"u":{"id":7,"login":$2}`},
		},
		{
			name: "stated lifetime", issuer: token.Issuer{LifetimeWithoutIAT: time.Hour},
			claims: list{sid1 + `,"iat":null,` + at("exp", time.Hour)},
		},

		{name: "constant UUID in sid", claims: list{sid1, sid1}, problems: "repeated_session", locksOut: "session"},
		{
			name: "constant UUID in jti", claims: list{`"jti":$1`, `"jti":$1,"n":2`},
			problems: "repeated_jti", locksOut: "session",
		},
		{name: "word in sid", claims: list{`"sid":"web"`}, problems: "repeated_session"},
		{name: "user in jti", claims: list{`"jti":"7"`}, problems: "repeated_jti"},
		{name: "identical tokens", claims: list{`"jti":null`, `"jti":null`}, problems: "same_token"},
		{name: "refresh without session", claims: list{sid1, refresh[1:]}, problems: "needs_refresh_token"},
		{
			name: "refresh with the same jti", problems: "needs_refresh_token",
			claims: list{`"jti":$1`, `"jti":$1,` + at("exp", 20*time.Hour) + refresh},
		},
		{name: "refresh with its own session", claims: list{sid1, sid2 + refresh}, problems: "needs_refresh_token"},
		{
			name: "refresh without user", claims: list{sid1, sid1 + `,"sub":null` + refresh},
			problems: "incomplete may_miss",
		},
		{
			name: "refresh without iat", claims: list{sid1, sid1 + `,"iat":null` + refresh}, problems: "lockout",
			locksOut: "other_devices everywhere by_id",
		},
		{
			name: "stated lifetime too long", issuer: token.Issuer{LifetimeWithoutIAT: 2 * time.Hour},
			claims: list{sid1 + `,"iat":null,` + at("exp", time.Hour)}, problems: "needs_iat",
		},
		{name: "no iat", claims: list{sid1 + `,"iat":null`}, problems: "lockout"},
		{name: "no user", claims: list{sid1 + `,"sub":null,"who":7`}, problems: "no_user"},
		{name: "another user", claims: list{sid1, sid2 + `,"sub":"8"`}, problems: "survives"},
		{name: "constant user", claims: list{sid1 + `,"sub":"login","username":"canary"`}, problems: "several_claims"},
		{
			name: "one id for two names", claims: list{sid1 + `,"email":"a@canary"`, sid2 + `,"email":"b@canary"`},
			problems: "several_claims",
		},
		{name: "id of the token", claims: list{`"id":$1`, `"id":$2`}},
		{name: "the test user", claims: list{sid1 + `,"sub":"testuser","email":"testuser@canary"`}},
		{name: "list as session", claims: list{`"sid":["a"]`}, problems: "incomplete"},
		{
			name: "clock ahead", claims: list{sid1 + "," + at("iat", time.Minute)},
			problems: "incomplete may_miss",
		},
		{name: "no exp", claims: list{sid1 + `,"exp":null`}, problems: "cut_short"},
		{name: "too long", claims: list{at("exp", 48*time.Hour)}, problems: "lifetime"},
		{name: "expired", claims: list{at("exp", -time.Second)}, problems: "expired"},
		{name: "early", claims: list{at("nbf", time.Hour)}, problems: "not_yet_valid"},
		{name: "unknown issuer", claims: list{sid1, `"iss":"canary"`}, problems: "unknown_issuer"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.issuer.Name = apitest.AppIssuer
			f, tokens := shared, signAll(t, c.claims...)
			if c.issuer.UserClaim != "" || c.issuer.LifetimeWithoutIAT != 0 {
				f = apitest.WithIssuers(t, c.issuer)
			}

			d, problems := diagnose(t, f, tokens, "")
			var locksOut []string
			for _, l := range d.GetLogouts() {
				if l.GetLocksOut() {
					locksOut = append(locksOut, l.GetName())
				}

				// Compare the prediction with a real logout. The logout by_id is for the user 7, so skip it in the
				// cases named "... user", whose tokens have another user or none.
				canCompare := l.GetName() != "by_id" || !strings.HasSuffix(c.name, " user")
				if canCompare && (sweep.Full(t) || c.name == "complete tokens") {
					wantLogoutAsPredicted(t, apitest.WithIssuers(t, c.issuer), l, slices.Compact(slices.Clone(tokens)))
				}
			}

			if problems != c.problems || strings.Join(locksOut, " ") != c.locksOut {
				t.Errorf("Diagnose = problems %q, locks out %q, want %q and %q",
					problems, locksOut, c.problems, c.locksOut)
			}
		})
	}
}

// wantLogoutAsPredicted carries out a logout, and compares its effect with l.
func wantLogoutAsPredicted(t *testing.T, f *apitest.Fixture, l *pb.DiagnosedLogout, tokens []string) {
	t.Helper()
	revoked := func() (list []int32) {
		for i, raw := range tokens {
			if f.Post("Check", `{"token":"`+raw+`"}`).Field("verdict") == "VERDICT_REVOKED" {
				list = append(list, int32(i+1))
			}
		}
		return list
	}
	advanceToEndOfSecond(f)
	// Check the tokens once before the logout, because the node learns from checks which claims tokens have.
	revoked()
	r := f.Post("Logout", map[string]string{
		"session":       `{"token":"` + tokens[0] + `"}`,
		"other_devices": `{"token":"` + tokens[0] + `","scope":"LOGOUT_SCOPE_OTHER_DEVICES"}`,
		"everywhere":    `{"token":"` + tokens[0] + `","scope":"LOGOUT_SCOPE_EVERYWHERE"}`,
		"by_id":         `{"who":{"user":"7"},"scope":"LOGOUT_SCOPE_EVERYWHERE"}`,
	}[l.GetName()])
	if got := revoked(); !slices.Equal(got, l.GetRevokes()) || l.GetFails() != (r.Detail != nil) {
		t.Errorf("Logout revokes the tokens %v with the error %v, want what Diagnose predicted: %v", got, r.Detail, l)
	}
}

// Diagnose is audited, but changes neither the table nor the node's statistics about tokens.
func TestDiagnoseChangesNothing(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
	// Let the node see a token without sub, so that it has statistics that Diagnose could change.
	f.Post("Check", `{"token":"`+signAll(t, `"sub":null,"account":7`)[0]+`"}`)

	// state returns the node's statistics, its table size and the result of a dry run. Each call adds an audit line.
	state := func() string {
		table, sample := f.Node.Status().Table, f.Post("Rehearse", `{"revoke":{"who":{"user":"7"}}}`)
		return fmt.Sprintf("%s %d %d %v", f.Node.Report(), table.Items, table.LiveShapes, sample.Message)
	}

	before, tokens := state(), signAll(t, `"sid":$1`, `"sid":$2`, `"sid":$1,"more":1`)
	if _, problems := diagnose(t, f, tokens[:2], tokens[2]); problems != "may_miss" {
		t.Errorf("Diagnose = problems %q, want may_miss, for the checked token without sub", problems)
	}
	if after := state(); after != before {
		t.Errorf("state after Diagnose = %s, want it unchanged: %s", after, before)
	}
	if lines := f.AuditOf("write", "rehearsal"); len(lines) != 3 || lines[1]["outcome"] != "done" {
		t.Errorf("audit lines = %v, want one with the outcome done between those of the two dry runs", lines)
	}
}

// Diagnose predicts that all four kinds of logout (session, other devices, everywhere, by id) fail if the caller's
// credential does not allow them, and otherwise that all succeed.
func TestDiagnosePredictsRefusalOfLimitedCredential(t *testing.T) {
	t.Parallel()
	const iss = `iss: "https://dev.revokd.test"`
	for limits, allowed := range map[string]bool{
		", actions: [logout]":                     true,
		", actions: [block]":                      false,
		", grants: [{" + iss + ", tenant_id: a}]": true,
		", grants: [{" + iss + ", tenant_id: b}]": false,
	} {
		f := apitest.LimitedTo(t, limits)
		f.UseToken(apitest.TokenOf("writer"))
		raw := f.Mint(devissuer.Params{Sub: "canary", Sid: rand.Text(), Claims: map[string]any{"tenant_id": "a"}})
		d, problems := diagnose(t, f, []string{raw}, "")
		mispredicted := func(l *pb.DiagnosedLogout) bool { return l.GetFails() == allowed }
		noProblems := problems == ""
		if noProblems != allowed || len(d.GetLogouts()) != 4 || slices.ContainsFunc(d.GetLogouts(), mispredicted) {
			t.Errorf("Diagnose with the limits %q = %v, want 4 logouts, all allowed and without problems: %t",
				limits, d, allowed)
		}
	}
}

// Two users' tokens with one sub get the cure --user-claim, and no such problem once the node has that setting.
func TestDiagnoseNamesClaimThatTellsUsersApart(t *testing.T) {
	t.Parallel()
	tokens := signAll(t, `"sub":"Shop","username":"canary1"`, `"sub":"Shop","username":"canary2"`)
	d, problems := diagnose(t, apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer}), tokens, "")
	if problems != "several_claims" || !strings.Contains(d.GetProblems()[0].GetFix(), "--user-claim username") {
		t.Errorf("Diagnose = %v, want several_claims with the fix --user-claim username", d.GetProblems())
	}

	cured := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, UserClaim: "username"})
	tokens = signAll(t, `"sub":"login","username":"canary1"`, `"sub":"login","username":"canary1"`)
	if _, problems := diagnose(t, cured, tokens, ""); problems != "" {
		t.Errorf("Diagnose with the user claim = problems %q, want none", problems)
	}
}
