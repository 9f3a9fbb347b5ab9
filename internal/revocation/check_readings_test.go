package revocation

import (
	"fmt"
	"strings"
	"testing"
)

// A logout by id affects only the tokens whose claim can stand for that id, even if the claim is an object, a float or
// too long. A token is Revoked if the claim certainly means the id, Unknown if it may, and Active otherwise. Every way
// to check gives that status (checkAllWays), and so does a client that has only a Bloom filter (testNode.status).
func TestLogoutAffectsOnlyTokensThatCanMeanTheID(t *testing.T) {
	long := strings.Repeat("x", MaxValueBytes+1)
	for _, c := range []struct {
		userClaim string            // the setting --user-claim
		revoked   string            // the match of the logout
		tokens    map[string]Status // the expected status for each payload
	}{
		// A whole float and the id member of an object are certain. Other members, and other id claims, are possible.
		{revoked: "sub=5", tokens: map[string]Status{
			`"sub":{"id":5,"role":"staff"}`: Revoked, `"sub":{"id":"5"}`: Revoked, `"sub":{"id":5.0}`: Revoked,
			`"sub":{"user_id":5}`: Revoked, `"sub":{"id":7,"role":"staff"}`: Active, `"sub":{"id":7,"org":5}`: Unknown,
			`"sub":{"no":5}`: Unknown, `"sub":{"a":{"b":[5]}}`: Unknown, `"sub":{"no":7}`: Active, `"sub":{}`: Active,
			`"sub":{"email":"a@x","no":5}`: Unknown, `"sub":{"role":"staff"},"uid":5`: Unknown,
			`"sub":{"id":7},"uid":5`: Unknown, `"sub":[{"id":5}]`: Unknown, `"sub":[{"id":7}]`: Active,
			`"sub":5.0`: Revoked, `"sub":0.5e1`: Revoked, `"sub":7.0`: Active,
			`"sub":5.5`: Active, `"sub":1e30`: Active,
			`"sub":"` + long + `"`: Active, `"sub":"` + long + `","uid":5`: Unknown,
			`"sub":"ann","act":{"sub":{"id":5}}`: Revoked, `"sub":{"id":7},"act":{"sub":{"id":8}}`: Active,
		}},
		// A name is certain only if the object has no id.
		{revoked: "sub=ann", tokens: map[string]Status{
			`"sub":{"id":5,"login":"ann"}`: Unknown, `"sub":{"id":5,"username":"ann"}`: Unknown,
			`"sub":{"ann":1}`:                                Active,
			`"sub":{"username":"ann","email":"a@x"}`:         Revoked,
			`"sub":{"_id":{"$oid":"507f"},"username":"ann"}`: Unknown,
			`"sub":{"id":null,"uid":"","username":"ann"}`:    Revoked,
			`"sub":{"account":"bob","identity":"ann"}`:       Unknown,
		}},
		// Any value may be the id that the writer has meant. With several ids in the object, only one is certain.
		{revoked: "sub=5", tokens: map[string]Status{
			`"sub":{"user":5,"id":900}`: Unknown, `"sub":{"id":900},"user_id":5`: Unknown,
			`"sub":{"id":7,"username":"5"}`: Unknown, `"sub":{"id":5,"username":"7"}`: Revoked,
			`"sub":{"id":5,"user_id":7}`: Unknown, `"sub":{"id":7,"user_id":5}`: Revoked,
			`"sub":{"id":900},"_id":{"$oid":"5"}`: Unknown, `"sub":7.0,"uid":5`: Unknown,
			`"sub":{"user":6,"id":900},"user_id":7`: Active,
		}},
		// A member with an unknown name is possible.
		{revoked: "sub=u_8f3", tokens: map[string]Status{
			`"sub":{"key":"u_8f3","username":"ann"}`: Unknown, `"sub":{"key":"u_9a1","username":"bob"}`: Active,
		}},
		// So is a nested id, as MongoDB writes it.
		{revoked: "sub=507f", tokens: map[string]Status{
			`"sub":{"_id":{"$oid":"507f"},"username":"ann"}`: Unknown,
			`"sub":{"_id":{"$oid":"6e"},"username":"bob"}`:   Active,
		}},
		// A fraction stands for its text.
		{revoked: "sub=1.5", tokens: map[string]Status{
			`"sub":1.5`: Revoked, `"sub":1.50`: Revoked, `"sub":2.5`: Active,
		}},
		// So does an integer that is too large for an int64.
		{revoked: "sub=18446744073709551615", tokens: map[string]Status{
			`"sub":18446744073709551615`: Revoked, `"sub":18446744073709551614`: Active,
		}},
		// A string that is too long may be another Unicode form of the revoked one.
		{revoked: "sub=" + strings.Repeat("\u00eb", 200), tokens: map[string]Status{
			`"sub":"` + strings.Repeat("e\u0308", 200) + `"`: Unknown,
		}},
		// --user-claim makes its member certain, also for a logout that was written before it was set.
		{userClaim: "/sub/no", revoked: "sub=5", tokens: map[string]Status{
			`"sub":{"no":5,"org":7}`: Revoked, `"sub":{"no":7,"org":5}`: Active, `"sub":{"no":7,"id":5}`: Active,
			`"sub":{"no":"ann","id":5}`: Unknown, `"sub":{"no":7},"uid":5`: Unknown, `"sub":{"id":7,"org":5}`: Unknown,
		}},
		// A logout that names the member matches only that member.
		{userClaim: "/sub/no", revoked: "/sub/no=5", tokens: map[string]Status{
			`"sub":{"no":5}`: Revoked, `"sub":{"no":7,"id":5}`: Active,
		}},
		// If --user-claim is another claim, that claim can decide for a sub that is an object.
		{userClaim: "member", revoked: "sub=5", tokens: map[string]Status{
			`"sub":{"role":"a"},"member":5`: Revoked, `"sub":{"id":7},"member":5`: Unknown,
			`"sub":{},"member":7`: Active,
		}},
		// An object in the configured claim is read like one in sub.
		{userClaim: "identity", revoked: "identity=5", tokens: map[string]Status{
			`"identity":{"id":5}`: Revoked, `"identity":{"id":7,"org":5}`: Unknown,
		}},
		// The same rules hold for tenants, sessions, token ids and nested claims.
		{revoked: "tenant_id=a", tokens: map[string]Status{
			`"tenant_id":{"id":"a"}`: Revoked, `"tenant_id":{"id":"b"}`: Active,
		}},
		{revoked: "tenant_id=a", tokens: map[string]Status{`"tenant_id":{"id":"b","org_id":"a"}`: Unknown}},
		{revoked: "sid=a", tokens: map[string]Status{
			`"sid":{"id":"a"}`: Revoked, `"sid":{"id":"b"}`: Active, `"sid":1.5`: Active,
		}},
		{revoked: "jti=1.5", tokens: map[string]Status{`"jti":1.5`: Revoked, `"jti":2.5`: Active}},
		{revoked: "/org/id=a", tokens: map[string]Status{`"org":[{"id":"a"}]`: Unknown, `"org":[{"id":"b"}]`: Active}},
	} {
		// Write the logout, and an unrelated rule on a member of sub that no token has.
		policy := oneDomainPolicy // treats all issuers as one, so neither tokens nor matches need iss
		policy.Default.UserClaim = c.userClaim
		n := &testNode{Table: newTable(t, policy)}
		n.mustWrite(t, Request{Match: match(t, c.revoked)}, t0)
		n.mustWrite(t, Request{Match: match(t, "/sub/absent=1")}, t0)

		for payload, want := range c.tokens {
			tok := claims(t, datedPayload(payload))
			if got := checkAllWays(t, n.Table, tok, t0).Status; got != want {
				t.Errorf("--user-claim %q, revoked %.30s: Check(%.60s) = %s, want %s",
					c.userClaim, c.revoked, payload, got, want)
			}
			if got := n.status(t, tok); got != want {
				t.Errorf("--user-claim %q, revoked %.30s: status of %.60s at the replica = %s, want %s",
					c.userClaim, c.revoked, payload, got, want)
			}
		}
	}
}

// Rules and lifetimes work for a token whose sub is an object as they do for a plain id.
func TestRulesApplyWhenSubIsAnObject(t *testing.T) {
	user := match(t, "sub=5")
	// check returns the verdict at t0 for a token of one hour. sub is JSON.
	check := func(t *testing.T, n *testNode, sub, sid string, iat int64) Verdict {
		const payload = `{"sub":%s,"sid":%q,"iat":%d,"exp":%d}`
		return n.Check(claims(t, fmt.Sprintf(payload, sub, sid, iat/1000, (iat+hour)/1000)), t0)
	}

	t.Run("a cutoff revokes earlier tokens unless they are exempt", func(t *testing.T) {
		n := &testNode{Table: newTable(t, oneDomainPolicy)}
		// User 5 logs out everywhere but here. The member "id" certainly names the user, and "no" only may.
		n.mustWrite(t, Request{Match: user, Keep: []Match{match(t, "sid=here")}}, t0-minute)
		for sub, old := range map[string]Status{`{"id":5}`: Revoked, `{"no":5}`: Unknown} {
			wantStatus(t, sub+", another device", check(t, n, sub, "there", t0-2*minute), old)
			wantStatus(t, sub+", this device", check(t, n, sub, "here", t0-2*minute), Active)
			wantStatus(t, sub+", the next login", check(t, n, sub, "new", t0), Active)
		}
	})

	t.Run("an expired token is Unknown", func(t *testing.T) {
		n := &testNode{Table: newTable(t, oneDomainPolicy)}
		n.mustWrite(t, Request{Match: user}, t0-minute) // makes checks read sub
		wantUnknown(t, "long expired", check(t, n, `{"id":7}`, "s", t0-day), CauseExpired)
	})

	t.Run("a block rejects new logins until the unblock", func(t *testing.T) {
		n := &testNode{Table: newTable(t, oneDomainPolicy)}
		n.mustWrite(t, Request{Match: user, Keep: []Match{match(t, "sid=here")}}, t0-minute) // an earlier logout
		n.mustWrite(t, Request{Action: Block, Match: user}, t0)
		wantStatus(t, "blocked", check(t, n, `{"id":5}`, "new", t0), Revoked)
		n.mustWrite(t, Request{Action: Unblock, Match: user}, t0)
		wantStatus(t, "unblocked", check(t, n, `{"id":5}`, "new", t0), Active)
	})
}

// If a token is Unknown because its sub is an object, the hint names the flag that says which member is the user's id.
func TestHintForObjectInSubNamesUserClaimFlag(t *testing.T) {
	n := &testNode{Table: newTable(t, oneDomainPolicy)}
	hint := n.Policy().Hint(claims(t, `{"sub":{"no":5}}`), CauseClaim)
	if !strings.Contains(hint, "--user-claim /sub/") {
		t.Errorf("Hint = %q, want it to contain %q", hint, "--user-claim /sub/")
	}
}
