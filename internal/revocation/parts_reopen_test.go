package revocation

import (
	"errors"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// Withdrawing the deny of a session or jti turns it into a cutoff, and a later deny counts in full again, whatever its
// expiry. The test alternates both at random on two nodes, which may write under different fingerprint keys.
func TestDeniesAndWithdrawalsOfAnIDCanAlternate(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes := twoNodes(t)
		id := rapid.SampledFrom([]string{"sid", "jti"}).Draw(t, "claim")
		m := match(t, "iss=a,"+id+"=41")

		// The model: whether a deny is in force, and the time of the last withdrawal.
		denied, cutoff := false, int64(0)
		for now := int64(t0); now < t0+2400; now += 300 { // eight writes, several within each second
			writer := rapid.IntRange(0, 1).Draw(t, "node")
			if rapid.Bool().Draw(t, "denies") {
				expires := rapid.SampledFrom([]int64{0, t0 + hour, t0 + 2*hour}).Draw(t, "expiry")
				nodes[writer].mustWrite(t, Request{Match: m, ExpiresAt: expires}, now)
				denied = true
			} else {
				_, err := nodes[writer].tryWrite(t, Request{Action: Withdraw, Match: m}, now)
				if denied && err != nil {
					t.Fatalf("Plan(withdraw a deny) = %v, want no error", err)
				}
				if !denied && !errors.Is(err, ErrNoRule) {
					t.Fatalf("Plan(withdraw without a deny) = %v, want ErrNoRule", err)
				}
				if denied {
					denied = false
					cutoff = now
				}
			}

			// The other node must agree with the model.
			nodes[1-writer].syncFrom(t, nodes[writer], rapid.Uint64().Draw(t, "order"))
			for _, iat := range []int64{now - 301, now - 1, now} {
				want := Active
				if denied || iat < cutoff {
					want = Revoked
				}
				c := token(t, iat, map[string]any{"iss": "a", id: "41"})
				if got := nodes[1-writer].status(t, c); got != want {
					t.Fatalf("Check(iat t0%+d) after the write at t0%+d = %s, want %s", iat-t0, now-t0, got, want)
				}
			}
		}
	})
}

// A new deny wins over a withdrawal that its node has not seen yet. Otherwise a logout during a partition would be
// lost.
func TestConcurrentDenyWinsOverWithdrawal(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes, m := twoNodes(t), match(t, "iss=a,jti=x")
		later := token(t, t0+1500, map[string]any{"iss": "a", "jti": "x"})

		// Both nodes have the deny, but only node 0 has its withdrawal.
		nodes[0].mustWrite(t, Request{Match: m}, t0)
		nodes[1].syncFrom(t, nodes[0], 0)
		nodes[0].mustWrite(t, Request{Action: Withdraw, Match: m}, t0+1000)

		// Node 1 denies the id again.
		again := Request{Match: m}
		if rapid.Bool().Draw(t, "by token") { // expires before the first deny
			again.Token, again.ExpiresAt = later, later.exp
		}
		nodes[1].mustWrite(t, again, t0+2000)

		nodes[0].syncFrom(t, nodes[1], 0)
		wantStatus(t, "the later token", nodes[0].Check(later, t0), Revoked)
	})
}

// A withdrawal finds all denies that reject a login, whether a logout, a detected reuse or a plain request wrote them,
// and whether it is given a token or ids. Afterwards the old token stays revoked and the next one is accepted.
func TestWithdrawalFindsEveryDenyOfALogin(t *testing.T) {
	const none = "" // no ids can name the rule, so only the token can withdraw it

	// Three ways to revoke a token: a logout, a plain deny of a match, and a detected reuse of a refresh token.
	logout := func(p *Policy, c *Claims) []Request { return p.LogoutSession(c, false) }
	deny := func(text string) func(*Policy, *Claims) []Request {
		return func(*Policy, *Claims) []Request { return []Request{{Match: match(t, text)}} }
	}
	refresh := func(p *Policy, c *Claims) *Refresh {
		r, err := p.Refresh(c, nil)
		if err != nil {
			t.Fatalf("Refresh: %v", err)
		}
		return &r
	}
	reuse := func(p *Policy, c *Claims) []Request { return []Request{p.EndSession(refresh(p, c))} }

	for name, c := range map[string]struct {
		sessionClaim  string                           // configured for the issuer
		payload       map[string]any                   // of the tokens, besides iss and sub
		writes        func(*Policy, *Claims) []Request // what revokes the old token
		ids           string                           // the match of a withdrawal without a token
		warnsOfRotate bool                             // the effect must warn that Rotate will revoke the id again
	}{
		"logout of a short session id, which is denied together with the user": {
			payload: map[string]any{"sid": 77},
			writes:  logout,
			ids:     "iss=a,sid=77,sub=ann",
		},
		"logout of a session id that equals the user id": {
			payload: map[string]any{"sid": "ann"},
			writes:  logout,
			ids:     "iss=a,sid=ann",
		},
		"deny without an issuer, withdrawn with one": {
			payload: map[string]any{"sid": "s"},
			writes:  deny("sid=s"),
			ids:     "iss=a,sid=s",
		},
		"deny that was copied under the fallback claim sessionId": {
			payload: map[string]any{"sessionId": "s"},
			writes:  deny("iss=a,sid=s"),
			ids:     "iss=a,sid=s",
		},
		"deny that names one of the token's audiences": {
			payload: map[string]any{"jti": "j", "aud": []string{"x", "y"}},
			writes:  deny("aud=y,jti=j"),
			ids:     "aud=y,jti=j",
		},
		"family in the issuer's session claim, ended by a reuse": {
			sessionClaim:  "fam",
			payload:       map[string]any{"fam": "f"},
			writes:        reuse,
			ids:           "iss=a,fam=f",
			warnsOfRotate: true,
		},
		"family derived from a jti, ended by a reuse": {
			payload:       map[string]any{"jti": "j"},
			writes:        reuse,
			ids:           none,
			warnsOfRotate: true,
		},
	} {
		for _, byToken := range []bool{true, false} {
			if !byToken && c.ids == none {
				continue
			}

			// Revoke the old token. The node has seen it, so the writes also cover its fallback claims.
			c.payload["iss"], c.payload["sub"] = "a", "ann"
			old, next := token(t, t0-1, c.payload), token(t, t0+1000, c.payload)
			n := &testNode{Table: newTable(t, Policy{Default: Settings{SessionClaim: c.sessionClaim}})}
			stats := NewTokenStats()
			stats.Add(n.Policy(), old, 0, t0)
			for _, r := range c.writes(n.Policy(), old) {
				plan, err := n.Plan(r, PlanOptions{Wall: t0, Filtered: t0, Stats: stats})
				if err != nil {
					t.Fatalf("%s: Plan: %v", name, err)
				}
				for _, rev := range plan.Revocations {
					n.merge(t, shapedRecord{n.Record(rev), rev.Shape})
				}
			}
			written := n.log

			// Withdraw the revocation, by the old token or by ids.
			r := Request{Action: Withdraw, Match: match(t, "iss=a,sub=ann"), Token: old}
			if !byToken {
				r.Match, r.Token = match(t, c.ids), nil
			}
			effect := n.mustWrite(t, r, t0+1000).Effect
			if strings.Contains(effect, "Rotate") != c.warnsOfRotate {
				t.Errorf("%s: Effect = %q, want a warning about Rotate: %t", name, effect, c.warnsOfRotate)
			}

			// Every deny is flagged and keeps its expiry, and none is listed as a standing rule any more.
			for _, w := range written {
				got, _ := n.Get(w.Fingerprint, t0)
				if w.Class == ClassDeny && (got.Flags&flagReopened == 0 || got.ExpiresAt != w.ExpiresAt) {
					t.Errorf("%s, by token %t: the deny of %s = %+v, want flagReopened and ExpiresAt %d",
						name, byToken, w.shape, got, w.ExpiresAt)
				}
			}
			wantStatus(t, name+": old", n.CheckRefresh(refresh(n.Policy(), old), t0), Revoked)
			wantStatus(t, name+": next", n.CheckRefresh(refresh(n.Policy(), next), t0), Active)
			n.EachStanding(t0, func(s Standing) bool {
				t.Errorf("%s: EachStanding lists %s, want no rule", name, s.Shape)
				return true
			})
		}
	}
}

// denyAsTenant denies the session iss=a,sid=s at t0, with a credential that is scoped to the tenant. expires is the
// deny's expiry, or 0 for the default.
func denyAsTenant(t *testing.T, n *testNode, tenant string, expires int64) {
	t.Helper()
	scope := match(t, "tenant_id="+tenant)
	n.mustWrite(t, Request{Match: scope.merged(match(t, "iss=a,sid=s")), Within: scope, ExpiresAt: expires}, t0)
}

// The withdrawal of a deny that a tenant's credential wrote is refused unless it names a tenant, even if an unscoped
// writer has denied the same session.
func TestWithdrawalOfScopedDenyAsksForTenant(t *testing.T) {
	n := &testNode{Table: newTable(t, Policy{})}
	denyAsTenant(t, n, "x", 0)
	n.mustWrite(t, Request{Match: match(t, "iss=a,sid=s")}, t0)

	_, err := n.tryWrite(t, Request{Action: Withdraw, Match: match(t, "iss=a,sid=s")}, t0+1000)
	wantFieldError(t, err, "match.tenant_id", "missing")
}

// The withdrawal of one tenant's deny counts for lookups without a tenant too, until another tenant denies the same
// session.
func TestWithdrawalOfScopedDenyAppliesToItsTenantOnly(t *testing.T) {
	n := &testNode{Table: newTable(t, Policy{})}
	// narrowed reports whether a lookup of the session without a tenant may be revoked by some tenant's rule.
	narrowed := func(iat int64) bool { return n.Narrowed(token(t, iat, map[string]any{"iss": "a", "sid": "s"}), t0) }

	// Tenant x and an unscoped writer deny the session. The withdrawal turns the deny into a cutoff.
	denyAsTenant(t, n, "x", 0)
	n.mustWrite(t, Request{Match: match(t, "iss=a,sid=s")}, t0)
	n.mustWrite(t, Request{Action: Withdraw, Match: match(t, "iss=a,sid=s,tenant_id=x")}, t0+1000)
	if !narrowed(t0 + 999) {
		t.Error("Narrowed(issued before the withdrawal) = false, want true")
	}
	if narrowed(t0 + 1000) {
		t.Error("Narrowed(issued at the withdrawal) = true, want false")
	}

	// Another tenant's deny counts, although it expires before the withdrawn one.
	denyAsTenant(t, n, "y", t0+hour)
	if !narrowed(t0 + 1000) {
		t.Error("Narrowed(after a later deny by another tenant) = false, want true")
	}
}

// A withdrawal by a token whose iat is in the future is refused. The withdrawal tells new logins from old ones by iat,
// so it would take that revoked token for a new login.
func TestWithdrawalByTokenFromTheFutureIsRefused(t *testing.T) {
	n, m := &testNode{Table: newTable(t, Policy{})}, match(t, "sid=s")
	n.mustWrite(t, Request{Match: m}, t0)

	future := token(t, t0+30_000, map[string]any{"sid": "s"})
	_, err := n.tryWrite(t, Request{Action: Withdraw, Match: m, Token: future}, t0)
	wantFieldError(t, err, "token", "not_allowed")
}

// After a session's deny is withdrawn by its id, a token without iat stays revoked, because nothing shows that it comes
// from a new login.
func TestWithdrawalByIDLeavesUndatedTokenRevoked(t *testing.T) {
	n, m := &testNode{Table: newTable(t, Policy{})}, match(t, "sid=s")
	n.mustWrite(t, Request{Match: m}, t0)

	n.mustWrite(t, Request{Action: Withdraw, Match: m}, t0)
	wantStatus(t, "without iat", n.Check(token(t, t0, map[string]any{"sid": "s", "iat": nil}), t0), Revoked)
}

// acceptsUndated is a policy that accepts tokens with exp but without iat.
var acceptsUndated = Policy{Default: Settings{OneDate: true}}

// undatedToken returns the claims of a token without iat. more has further JSON members, each with a leading comma.
func undatedToken(t testingT, user, more string) *Claims {
	return claims(t, `{"iss":"a","exp":`+numericDate(t0+hour)+`,"sub":"`+user+`"`+more+`}`)
}

// Withdrawing a user's cutoff admits tokens without iat until the next cutoff, even a backdated one, and changes
// nothing for tokens with iat. The test alternates both at random on two nodes, which may write under different
// fingerprint keys.
func TestWithdrawnCutoffAdmitsUndatedTokensUntilNextCutoff(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes := twoNodes(t)
		m := match(t, "iss=a,sub=41")
		withoutIAT := undatedToken(t, "41", `,"jti":"k"`)
		// Keep the keys of the two nodes, but give them a policy that accepts tokens without iat.
		for i, n := range nodes {
			nodes[i] = &testNode{Table: newRingTable(t, n.Ring(), acceptsUndated)}
		}

		// The model: whether tokens without iat are revoked, and the latest cutoff.
		denied, cutoff := false, int64(0)
		for now := int64(t0); now < t0+2400; now += 300 { // eight writes, several within each second
			writer := rapid.IntRange(0, 1).Draw(t, "node")
			if rapid.Bool().Draw(t, "revokes") {
				at := now - rapid.SampledFrom([]int64{0, 600, minute}).Draw(t, "age")
				nodes[writer].mustWrite(t, Request{Match: m, IssuedBefore: at}, now)
				denied = true
				cutoff = max(cutoff, at)
			} else {
				token := rapid.SampledFrom([]*Claims{nil, withoutIAT}).Draw(t, "token")
				_, err := nodes[writer].tryWrite(t, Request{Action: Withdraw, Match: m, Token: token}, now)
				if denied && err != nil {
					t.Fatalf("Plan(withdraw a cutoff) = %v, want no error", err)
				}
				if !denied && !errors.Is(err, ErrNoRule) {
					t.Fatalf("Plan(withdraw without a new cutoff) = %v, want ErrNoRule", err)
				}
				denied = false
			}

			// The other node must agree with the model.
			nodes[1-writer].syncFrom(t, nodes[writer], rapid.Uint64().Draw(t, "order"))
			if got := nodes[1-writer].status(t, withoutIAT); got == Unknown || (got == Revoked) != denied {
				t.Fatalf("Check(without iat) after the write at t0%+d = %s, want revoked: %t", now-t0, got, denied)
			}
			for _, iat := range []int64{now - 2*minute, now - 301, now - 1, now} {
				got := nodes[1-writer].status(t, token(t, iat, map[string]any{"iss": "a", "sub": "41"}))
				if got == Unknown || (got == Revoked) != (iat < cutoff) {
					t.Fatalf("Check(iat t0%+d) after the write at t0%+d = %s, want revoked before t0%+d, else active",
						iat-t0, now-t0, got, cutoff-t0)
				}
			}
		}
	})
}

// After a withdrawal has admitted a user's tokens without iat, a new logout revokes them again, even if its node has
// not heard of the withdrawal.
func TestConcurrentLogoutRevokesUndatedTokensAgain(t *testing.T) {
	here, there := &testNode{Table: newTable(t, acceptsUndated)}, &testNode{Table: newTable(t, acceptsUndated)}
	m := match(t, "iss=a,sub=ann")

	// Both nodes have a first logout.
	here.mustWrite(t, Request{Match: m}, t0+1)
	there.syncFrom(t, here, 0)

	// One node withdraws it, while the other logs the user out again.
	here.mustWrite(t, Request{Action: Withdraw, Match: m}, t0+5)
	there.mustWrite(t, Request{Match: m}, t0+2) // in the same second, so the expiry stays
	here.syncFrom(t, there, 0)
	wantStatus(t, "the token without iat", here.Check(undatedToken(t, "ann", ""), t0), Revoked)
}

// Admitting one user's tokens without iat does not lift the rules for a single token, another user, a tenant, a client
// or the issuer.
func TestAdmittingUndatedTokensLeavesOtherRules(t *testing.T) {
	const id = `,"jti":"6f1c2a9e1b7d4c3a"`
	// Each key is the match of another rule, and its value a token that this rule must go on rejecting.
	for rule, rejected := range map[string]*Claims{
		"iss=a,jti=stolen":           undatedToken(t, "ann", `,"jti":"stolen"`),
		"iss=a,sub=bob":              undatedToken(t, "bob", id),
		"iss=a,tenant_id=t":          undatedToken(t, "ann", id+`,"tenant_id":"t"`),
		"iss=a,sub=ann,client_id=ci": undatedToken(t, "ann", id+`,"client_id":"ci"`),
		"iss=a":                      undatedToken(t, "ann", id),
	} {
		for _, token := range []*Claims{nil, undatedToken(t, "ann", id)} {
			// A withdrawal by token lifts all rules that reject that token, which would include the issuer's.
			if token != nil && rule == "iss=a" {
				continue
			}

			// Write the other rule and ann's cutoff, and withdraw only the cutoff.
			n, m := &testNode{Table: newTable(t, acceptsUndated)}, match(t, "iss=a,sub=ann")
			n.mustWrite(t, Request{Match: match(t, rule)}, t0)
			n.mustWrite(t, Request{Match: m}, t0)
			n.mustWrite(t, Request{Action: Withdraw, Match: m, Token: token}, t0)
			wantStatus(t, "beside "+rule, n.Check(rejected, t0), Revoked)
		}
	}
}

// Both the withdrawal of a deny and a new deny after it invalidate cached verdicts, and only in the slot of that
// session.
func TestWithdrawalOfDenyInvalidatesCachedVerdicts(t *testing.T) {
	n, m := &testNode{Table: newTable(t, Policy{})}, match(t, "sid=s")
	c := token(t, t0+1000, map[string]any{"sid": "s"})
	// The first cutoff in a table defines the shape of parts, which invalidates all cached verdicts. Get that out of
	// the way with another user.
	n.mustWrite(t, Request{Match: match(t, "sub=other")}, t0)
	n.mustWrite(t, Request{Match: m}, t0)

	for _, action := range []Action{Withdraw, Revoke} {
		position, _ := n.Changes().Since("", 0)
		validity := n.Validity(c, n.Check(c, t0).Status, t0, t0)
		n.mustWrite(t, Request{Action: action, Match: m}, t0+1000)
		_, changed := n.Changes().Since(n.Changes().Run(), position)
		if len(changed) != 1 || len(validity.Slots) != 1 || changed[0] != validity.Slots[0] {
			t.Errorf("Since(before action %d) = %v, want the token's single slot, %v", action, changed, validity.Slots)
		}
	}
}

// A withdrawal that omits the issuer of a stored cutoff is refused with an error that asks for it, and not with
// ErrNoRule.
func TestWithdrawalOfCutoffAsksForMissingIssuer(t *testing.T) {
	n := &testNode{Table: newTable(t, acceptsUndated)}
	n.mustWrite(t, Request{Match: match(t, "iss=a,sub=ann")}, t0)
	_, err := n.tryWrite(t, Request{Action: Withdraw, Match: match(t, "sub=ann")}, t0)
	wantFieldError(t, err, "match.iss", "missing")
}
