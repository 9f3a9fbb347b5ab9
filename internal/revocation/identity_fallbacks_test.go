package revocation

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// datedClaims parses the members of a payload, and adds an iat one minute before t0 and an exp one hour after it.
func datedClaims(t *testing.T, claims string) *Claims {
	t.Helper()
	c, err := ParseClaims(fmt.Appendf(nil, `{%s,"iat":%d,"exp":%d}`, claims, t0/1000-60, t0/1000+3600))
	if err != nil {
		t.Fatalf("ParseClaims: %v", err)
	}
	return c
}

// Each fallback claim supplies the user, session, client or tenant of a token that lacks the canonical claim.
func TestEveryFallbackClaimFillsItsRole(t *testing.T) {
	t.Run("when it is set", func(t *testing.T) {
		for place, s := range fallbacks {
			for _, name := range slices.Concat(s.early, s.late) {
				c := claims(t, `{"orig_iat":1}`) // "identity" is a fallback only beside orig_iat
				if err := c.Set(name, Int(7)); err != nil {
					t.Errorf("Set(%q) = %v, want no error", name, err)
				}
				if got := c.Find(knownClaims[place]); got != Int(7) {
					t.Errorf("Find(%q) = %v, want the 7 from %s", knownClaims[place], got, name)
				}
				if got := c.sourceClaim(place); got != name {
					t.Errorf("sourceClaim(place of %s) = %q, want %q", knownClaims[place], got, name)
				}
			}
		}
	})

	t.Run("as docs/api/who.md says", func(t *testing.T) {
		page, err := os.ReadFile("../../docs/api/who.md")
		if err != nil {
			t.Fatalf("os.ReadFile: %v", err)
		}

		for _, s := range fallbacks {
			for _, name := range slices.Concat(s.early, s.late) {
				if !strings.Contains(string(page), "`"+name+"`") {
					t.Errorf("docs/api/who.md does not mention %s, want every fallback claim there", name)
				}
			}
		}
	})

	t.Run("when it is parsed, also from a nested object", func(t *testing.T) {
		for _, claims := range []string{
			`"data":{"user":{"id":"7"}}`, `"https://hasura.io/jwt/claims":{"x-hasura-user-id":"7"}`, `"UserId":"7"`,
		} {
			if got := datedClaims(t, claims).Find("sub"); got != String("7") {
				t.Errorf(`Find(sub) in %s = %v, want "7"`, claims, got)
			}
		}
	})
}

// A revocation that was stored by 0.2, before the late fallback claims existed, still matches its token. A late
// fallback must not displace the claim by which that release identified the token.
func TestLateFallbacksKeepStoredRevocationsInForce(t *testing.T) {
	// Each token has an id in a late fallback claim (userID, sessionId, clientId or tenantId) and another id that the
	// earlier release used. The value is the match by which that release revoked the token.
	for claims, stored := range map[string]string{
		`"userID":1,"email":"ann@x.example"`:                   "sub=ann@x.example",
		`"email":"ann@x.example","userID":1`:                   "sub=ann@x.example",
		`"sessionId":"a","origin_jti":"b"`:                     "sid=b",
		`"clientId":"a","cid":"b"`:                             "client_id=b",
		`"tenantId":"a","o":{"id":"b"}`:                        "tenant_id=b",
		`"sub":1,"act":{"client_id":"bot","userID":5}`:         "sub=bot",
		`"sub":1,"act":{"sub":"bot","clientId":"x"}`:           "client_id=bot",
		`"sub":1,"tid":"a","act":{"sub":"bot","tenantId":"b"}`: "sub=bot,tenant_id=a",
	} {
		table := newTable(t, oneDomainPolicy)
		applyRequest(t, table, Request{Match: match(t, stored)}, t0)
		wantStatus(t, claims, table.Check(datedClaims(t, claims), t0), Revoked)
	}
}

// A release that did not know the late fallback claim userID found no user in a token that has only that claim, and so
// revoked it by its iat and exp alone. Such a record must still make the verdict Unknown, although the token now has a
// user.
func TestLateFallbacksKeepRevocationByTimesInForce(t *testing.T) {
	// Store the match that the earlier release wrote.
	table, c := newTable(t, oneDomainPolicy), datedClaims(t, `"userID":1`)
	applyRequest(t, table, Request{Match: Match{claims: []claim{{tokenAmbiguousTimes, c.packedTimes}}}}, t0)

	// CauseText says that only the raw token could tell whether this is the revoked one.
	if v := table.Check(c, t0); v.Cause != CauseText {
		t.Errorf("Check(a token that was revoked by its times) = %+v, want the cause %s", v, CauseText)
	}
}

// Tokens with late fallback claims, such as userID, are revoked by the same records as others, without copies.
func TestLateFallbacksNeedNoFurtherRecords(t *testing.T) {
	// phone, laptop and bare are tokens of user 1; bare has a tenant, but no session and no jti. other is a token of
	// user 2.
	const phone, laptop = `"userID":1,"sessionId":"p","jti":"1"`, `"userID":1,"sessionId":"l","jti":"2"`
	const other, bare = `"userID":2,"sessionId":"o","jti":"3"`, `"userID":1,"orgId":"a"`
	policy := newTable(t, oneDomainPolicy).Policy()
	keep, err := policy.Keep(datedClaims(t, laptop))
	if err != nil || len(keep) != 1 {
		t.Fatalf("Keep = %+v, %v; want only the session", keep, err)
	}
	token, err := policy.Token(datedClaims(t, bare))
	if err != nil {
		t.Fatalf("Token: %v", err)
	}

	for name, c := range map[string]struct {
		request Request
		revoked []string
	}{
		"revoking a user hits all their tokens": {
			request: Request{Match: match(t, "sub=1")}, revoked: []string{phone, laptop, bare},
		},
		"the exempt laptop stays active": {
			request: Request{Match: match(t, "sub=1"), Keep: keep}, revoked: []string{phone, bare},
		},
		"revoking a session hits only its token": {
			request: Request{Match: match(t, "sid=p")}, revoked: []string{phone},
		},
		"revoking a user in a tenant hits only tokens with that tenant": {
			// orgId, which only bare has, is a late fallback for tenant_id.
			request: Request{Match: match(t, "sub=1,tenant_id=a")}, revoked: []string{bare},
		},
		"revoking a token without jti hits only that token": {
			request: Request{Match: token.Match}, revoked: []string{bare},
		},
	} {
		// Plan and store the request on a node that has seen all four tokens.
		table, stats := newTable(t, oneDomainPolicy), NewTokenStats()
		all := []string{phone, laptop, other, bare}
		for _, claims := range all {
			stats.Add(policy, datedClaims(t, claims), 0, t0)
		}
		plan, err := table.Plan(c.request, PlanOptions{Wall: t0, Filtered: t0, Stats: stats})
		if err != nil {
			t.Fatalf("Plan: %v", err)
		}
		if plain, _ := table.Plan(c.request, bothClocks(t0)); len(plan.Revocations) != len(plain.Revocations) {
			t.Errorf("%s: the plan has %d records, want %d as for other tokens",
				name, len(plan.Revocations), len(plain.Revocations))
		}
		for _, r := range plan.Revocations {
			putRevocation(t, table, r, t0)
		}

		for _, claims := range all {
			want := Active
			if slices.Contains(c.revoked, claims) {
				want = Revoked
			}
			wantStatus(t, name+": "+claims, table.Check(datedClaims(t, claims), t0), want)
		}
	}
}

// If tokens have different values in several claims for one role, such as sub and userId, a write by role gets a note
// that says which claim was matched and how to choose another.
func TestNoteWhenTokensNameRoleInSeveralClaims(t *testing.T) {
	byUserID := Policy{Together: true, Default: Settings{UserClaim: "userId", MaxTokenLifetime: time.Hour}}
	issuersFile := Policy{Issuers: map[string]Settings{"": {}}}
	for _, c := range []struct {
		policy        Policy
		claims, match string   // the claims of the one token seen, and the match of the write
		want          []string // substrings of the note; nil if there must be no note
	}{
		// With the default claims, the note names the claim that was compared and those that were not.
		{oneDomainPolicy, `"sub":"ann","userId":42`, "sub=42", []string{
			"by sub, and not by userId", "--match userId=", "--user-claim userId",
		}},
		{oneDomainPolicy, `"email":"a@x","userID":42`, "sub=42", []string{"by email, and not by userID"}},
		{oneDomainPolicy, `"sub":"u","email":"a@x","uid":1`, "sub=u", []string{"not by uid or email"}},
		{oneDomainPolicy, `"sid":"a","sessionId":"b"`, "sid=b", []string{
			"the session was matched by sid", "--session-claim sessionId",
		}},
		{oneDomainPolicy, `"client_id":"a","azp":"b"`, "client_id=b", []string{
			"the client was matched by client_id, and not by azp",
		}},
		// With an issuers file, it advises a setting in that file instead of a flag. tid and orgId are both
		// fallbacks for tenant_id, and tid has the better rank.
		{issuersFile, `"tid":"a","orgId":"b"`, "tenant_id=b", []string{
			"by tid, and not by orgId", "tenant_claim in the issuers file",
		}},
		// If userId is the configured user claim, sub is the one that was not compared.
		{byUserID, `"sub":"ann","userId":42`, "userId=42", []string{"by userId, and not by sub"}},
		// There is no note if the write names a specific claim or a token, if the claims for its role have equal
		// values, or if there is only one such claim.
		{oneDomainPolicy, `"sub":"ann","userId":42`, "userId=42", nil},
		{oneDomainPolicy, `"sub":"ann","userId":42`, "jti=1", nil},
		{oneDomainPolicy, `"sub":"42","user_id":42`, "sub=42", nil},
		{oneDomainPolicy, `"sid":"a","session_state":"a","sub":"u","email":"a@x"`, "sid=a", nil},
		{oneDomainPolicy, `"userId":42`, "sub=42", nil},
	} {
		policy := newTable(t, c.policy).Policy()

		// Ask statistics that were saved and loaded again, so that the note is known to work after a restart too.
		before, stats := NewTokenStats(), NewTokenStats()
		before.Add(policy, datedClaims(t, c.claims), 0, t0)
		stored, _ := before.Marshal()
		stats.Unmarshal(stored)

		note, ok := stats.Several(policy, &Request{Match: match(t, c.match)})
		if ok != (c.want != nil) {
			t.Errorf("Several(%s) after seeing %s = %q, %v, want %v", c.match, c.claims, note.Message, ok, !ok)
		}
		if slices.ContainsFunc(c.want, func(s string) bool { return !strings.Contains(note.Message, s) }) {
			t.Errorf("Several(%s) after seeing %s = %q, want it to contain %q", c.match, c.claims, note.Message, c.want)
		}
	}
}

// Value.Version reads a whole number from an integer, a string of digits or a float without a fraction, and from
// nothing else.
func TestVersionAcceptsOnlyWholeNumbers(t *testing.T) {
	for literal, want := range map[string]bool{
		`3`: true, `"3"`: true, `"03"`: true, `3.0`: true, `3e0`: true, `0.3E1`: true,
		`3.5`: false, `"3.0"`: false, `"v3"`: false, `" 3"`: false, `""`: false, `"-"`: false,
		`true`: false, `[3]`: false,
		`{"v":3}`: false, `1e300`: false, `"99999999999999999999"`: false, `99999999999999999999`: false,
		`"a3bb189e-8bf9-3888-9912-ace4e6543002"`: false,
	} {
		if n, ok := datedClaims(t, `"ver":`+literal).Lookup("ver").Version(); ok != want || ok && n != 3 {
			t.Errorf("Version(%s) = %d, %v, want ok = %v, and 3 if ok", literal, n, ok, want)
		}
	}
}

// The claim "identity" names the user only in tokens of gin-jwt, which have orig_iat, and only if no other claim does.
// In other tokens it is often a value that many users share, such as "admin".
func TestIdentityIsTheUserOnlyForGinJWT(t *testing.T) {
	for _, c := range []struct {
		claims, revoked string // the claims of the token, and the match that is revoked
		want            Status
	}{
		// Beside orig_iat, identity is the user.
		{`"identity":"ann","orig_iat":1`, "sub=ann", Revoked},
		{`"orig_iat":1,"identity":5`, "sub=5", Revoked},
		// Without orig_iat, or as an array, it is not.
		{`"account":"bob","identity":"admin"`, "sub=admin", Active},
		{`"account":"bob","identity":"admin","orig_iat":null`, "sub=admin", Active},
		{`"identity":["admin"],"orig_iat":1`, "sub=admin", Active},
		// Any other user claim wins over identity, even an array.
		{`"user_id":["5"],"identity":"x"`, "sub=5", Revoked},
		{`"user_id":["5"],"identity":"x","orig_iat":1`, "sub=5", Revoked},
		{`"orig_iat":1,"identity":"x","Username":["5"]`, "sub=5", Revoked},
		{`"orig_iat":1,"identity":"x","user_id":["5"]`, "sub=x", Active},
	} {
		table := newTable(t, oneDomainPolicy)
		applyRequest(t, table, Request{Match: match(t, c.revoked)}, t0)
		wantStatus(t, c.claims, table.Check(datedClaims(t, c.claims), t0), c.want)
	}
}

// In whichever order the claims are set, "identity" is the user if the token has orig_iat (as tokens of gin-jwt do),
// unless it also has user_id.
func TestGinJWTUserDoesNotDependOnOrderOfSetters(t *testing.T) {
	for _, names := range [][]string{
		{"identity", "orig_iat"},
		{"orig_iat", "identity"},
		{"identity", "orig_iat", "user_id"},
		{"user_id", "identity", "orig_iat"},
	} {
		var c Claims
		want := "identity"
		for _, name := range names {
			var err error
			if name == "user_id" {
				want = name
				err = c.SetStrings(name, "5") // an array, the weakest form of a fallback claim
			} else {
				err = c.Set(name, Int(7))
			}
			if err != nil {
				t.Fatalf("setting %s: %v", name, err)
			}
		}
		if got := c.sourceClaim(placeUser); got != want {
			t.Errorf("after setting %v, sourceClaim(placeUser) = %q, want %q", names, got, want)
		}
	}
}

// "identity" names the user only beside orig_iat, as in tokens of gin-jwt. Without it TokenStats must notice that the
// tokens name no user at all, so that the revocation of a user gets a warning.
func TestTokenStatsFindNoUserInIdentityWithoutOrigIAT(t *testing.T) {
	// Each token maps to whether it lacks a user.
	for claims, want := range map[string]bool{
		`"account":"bob","identity":"admin"`: true, `"identity":"bob","orig_iat":1`: false,
	} {
		table, stats := newTable(t, oneDomainPolicy), NewTokenStats()
		stats.Add(table.Policy(), datedClaims(t, claims), 0, t0)
		if lacks := stats.Lacking(table.Policy(), Place{Match: match(t, "sub=bob")}).Void(); lacks != want {
			t.Errorf("after seeing %s, TokenStats finds that tokens lack a user = %v, want %v", claims, !want, want)
		}
	}
}
