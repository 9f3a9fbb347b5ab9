package revocation

import (
	"errors"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// Denies with any expiry and withdrawals alternate on two nodes, which may write under different keys.
func TestReopenInTurns(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes, id := twoReplicas(t), rapid.SampledFrom([]string{"sid", "jti"}).Draw(t, "claim")
		m, denied, cutoff := match(t, "iss=a,"+id+"=41"), false, int64(0)
		for now := int64(t0); now < t0+2400; now += 300 {
			on := rapid.IntRange(0, 1).Draw(t, "node")
			if rapid.Bool().Draw(t, "denies") {
				expires := rapid.SampledFrom([]int64{0, t0 + hour, t0 + 2*hour}).Draw(t, "expiry")
				nodes[on].do(t, Request{Match: m, ExpiresAt: expires}, now)
				denied = true
			} else {
				_, err := nodes[on].try(t, Request{Action: Withdraw, Match: m}, now)
				if denied && err != nil || !denied && !errors.Is(err, ErrNoRule) {
					t.Fatalf("denied: %t, withdrawal: %v", denied, err)
				}
				if denied {
					denied, cutoff = false, now
				}
			}
			nodes[1-on].learn(t, nodes[on], rapid.Uint64().Draw(t, "order"))
			for _, iat := range []int64{now - 301, now - 1, now} {
				want := Active
				if denied || iat < cutoff {
					want = Revoked
				}
				if got := nodes[1-on].status(t, token(t, iat, map[string]any{"iss": "a", id: "41"})); got != want {
					t.Fatalf("a token of %d at %d is %s", iat-t0, now-t0, got)
				}
			}
		}
	})
}

func TestReopenLosesToConcurrentDeny(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes, m := twoReplicas(t), match(t, "iss=a,jti=x")
		later := token(t, t0+1500, map[string]any{"iss": "a", "jti": "x"})
		nodes[0].do(t, Request{Match: m}, t0)
		nodes[1].learn(t, nodes[0], 0)
		nodes[0].do(t, Request{Action: Withdraw, Match: m}, t0+1000)
		again := Request{Match: m}
		if rapid.Bool().Draw(t, "by token") { // expires before the first deny
			again.Token, again.ExpiresAt = later, later.exp
		}
		nodes[1].do(t, again, t0+2000)
		nodes[0].learn(t, nodes[1], 0)
		wantStatus(t, "the later token", nodes[0].Check(later, t0), Revoked)
	})
}

func TestReopenFindsEveryDeny(t *testing.T) {
	const none = "" // only the token names the rule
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
		sessionClaim string
		payload      map[string]any
		writes       func(*Policy, *Claims) []Request
		ids          string
	}{
		"short id":     {"", map[string]any{"sid": 77}, logout, "iss=a,sid=77,sub=ann"},
		"repeated id":  {"", map[string]any{"sid": "ann"}, logout, "iss=a,sid=ann"},
		"all issuers":  {"", map[string]any{"sid": "s"}, deny("sid=s"), "iss=a,sid=s"},
		"literal copy": {"", map[string]any{"sessionId": "s"}, deny("iss=a,sid=s"), "iss=a,sid=s"},
		"audience": {
			"", map[string]any{"jti": "j", "aud": []string{"x", "y"}}, deny("aud=y,jti=j"), "aud=y,jti=j",
		},
		"family":          {"fam", map[string]any{"fam": "f"}, reuse, "iss=a,fam=f"},
		"family of a jti": {"", map[string]any{"jti": "j"}, reuse, none},
	} {
		for _, byToken := range []bool{true, false} {
			if !byToken && c.ids == none {
				continue
			}
			c.payload["iss"], c.payload["sub"] = "a", "ann"
			old, next := token(t, t0-1, c.payload), token(t, t0+1000, c.payload)
			n, seen := &replica{Table: newTable(t, Policy{Default: Settings{SessionClaim: c.sessionClaim}})}, NewSeen()
			seen.Add(n.Policy(), old, t0)
			for _, r := range c.writes(n.Policy(), old) {
				plan, err := n.SpellFor(seen, r, t0, t0)
				if err != nil {
					t.Fatal(name, err)
				}
				for _, rev := range plan.Revocations {
					n.merge(t, shaped{n.Record(rev), rev.Shape})
				}
			}
			written, r := n.log, Request{Action: Withdraw, Match: match(t, "iss=a,sub=ann"), Token: old}
			if !byToken {
				r.Match, r.Token = match(t, c.ids), nil
			}
			effect := n.do(t, r, t0+1000).Effect
			if strings.Contains(effect, "Rotate") != strings.HasPrefix(name, "family") {
				t.Errorf("%s: %s", name, effect)
			}
			for _, w := range written {
				held, _ := n.Get(w.Fingerprint, t0)
				if w.Class == ClassDeny && (held.Flags&flagReopened == 0 || held.ExpiresAt != w.ExpiresAt) {
					t.Errorf("%s, by token %t: %s is %+v", name, byToken, w.of, held)
				}
			}
			wantStatus(t, name+": old", n.CheckRefresh(refresh(n.Policy(), old), t0), Revoked)
			wantStatus(t, name+": next", n.CheckRefresh(refresh(n.Policy(), next), t0), Active)
			n.EachStanding(t0, func(s Standing) bool {
				t.Errorf("%s: %s is listed", name, s.Shape)
				return true
			})
		}
	}
}

func TestReopenScopedDeny(t *testing.T) {
	n := &replica{Table: newTable(t, Policy{})}
	deny := func(tenant string, expires int64) {
		scope := match(t, "tenant_id="+tenant)
		n.do(t, Request{Match: scope.with(match(t, "iss=a,sid=s")), Within: scope, ExpiresAt: expires}, t0)
	}
	lookup := func(iat int64) bool { return n.Narrowed(token(t, iat, map[string]any{"iss": "a", "sid": "s"}), t0) }
	deny("x", 0)
	n.do(t, Request{Match: match(t, "iss=a,sid=s")}, t0)
	_, err := n.try(t, Request{Action: Withdraw, Match: match(t, "iss=a,sid=s")}, t0+1000)
	wantField(t, err, "match.tenant_id", "missing")
	n.do(t, Request{Action: Withdraw, Match: match(t, "iss=a,sid=s,tenant_id=x")}, t0+1000)
	if !lookup(t0+999) || lookup(t0+1000) {
		t.Error("the marker has not become a cutoff")
	}
	deny("y", t0+hour)
	if !lookup(t0 + 1000) {
		t.Error("the withdrawal hides a later deny by another tenant")
	}
}

func TestReopenNeedsTheTimeOfIssue(t *testing.T) {
	n, m := &replica{Table: newTable(t, Policy{})}, match(t, "sid=s")
	n.do(t, Request{Match: m}, t0)
	_, err := n.try(t, Request{Action: Withdraw, Match: m, Token: token(t, t0+30_000, map[string]any{"sid": "s"})}, t0)
	wantField(t, err, "token", "not_allowed")
	n.do(t, Request{Action: Withdraw, Match: m}, t0)
	wantStatus(t, "without iat", n.Check(token(t, t0, map[string]any{"sid": "s", "iat": nil}), t0), Revoked)
}

var takesUndated = Policy{Default: Settings{OneDate: true}}

// undated returns the claims of a token without iat.
func undated(t testing_, user, more string) *Claims {
	return claims(t, `{"iss":"a","exp":`+milliseconds(t0+hour)+`,"sub":"`+user+`"`+more+`}`)
}

// Cutoffs of any date and withdrawals alternate on two nodes, which may write under different keys.
func TestAdmitUndatedInTurns(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes, m, key := twoReplicas(t), match(t, "iss=a,sub=41"), undated(t, "41", `,"jti":"k"`)
		for i, n := range nodes {
			nodes[i] = &replica{Table: ringTable(t, n.Ring(), takesUndated)}
		}
		denied, cutoff := false, int64(0)
		for now := int64(t0); now < t0+2400; now += 300 {
			on := rapid.IntRange(0, 1).Draw(t, "node")
			if rapid.Bool().Draw(t, "revokes") {
				at := now - rapid.SampledFrom([]int64{0, 600, minute}).Draw(t, "age")
				nodes[on].do(t, Request{Match: m, IssuedBefore: at}, now)
				denied, cutoff = true, max(cutoff, at)
			} else {
				token := rapid.SampledFrom([]*Claims{nil, key}).Draw(t, "token")
				_, err := nodes[on].try(t, Request{Action: Withdraw, Match: m, Token: token}, now)
				if denied && err != nil || !denied && !errors.Is(err, ErrNoRule) {
					t.Fatalf("denied: %t, withdrawal: %v", denied, err)
				}
				denied = false
			}

			nodes[1-on].learn(t, nodes[on], rapid.Uint64().Draw(t, "order"))
			if got := nodes[1-on].status(t, key); got == Unknown || (got == Revoked) != denied {
				t.Fatalf("the key at %d is %s, want revoked: %t", now-t0, got, denied)
			}
			for _, iat := range []int64{now - 2*minute, now - 301, now - 1, now} {
				got := nodes[1-on].status(t, token(t, iat, map[string]any{"iss": "a", "sub": "41"}))
				if got == Unknown || (got == Revoked) != (iat < cutoff) {
					t.Fatalf("a token of %d at %d is %s, and the cutoff is %d", iat-t0, now-t0, got, cutoff-t0)
				}
			}
		}
	})
}

// The other node has not heard of the withdrawal, or runs a release that does not know it.
func TestAdmitUndatedLosesToConcurrentLogout(t *testing.T) {
	here, there := &replica{Table: newTable(t, takesUndated)}, &replica{Table: newTable(t, takesUndated)}
	m := match(t, "iss=a,sub=ann")
	here.do(t, Request{Match: m}, t0+1)
	there.learn(t, here, 0)
	here.do(t, Request{Action: Withdraw, Match: m}, t0+5)
	there.do(t, Request{Match: m}, t0+2) // in the same second, so the expiry stays
	here.learn(t, there, 0)
	wantStatus(t, "the key", here.Check(undated(t, "ann", ""), t0), Revoked)
}

func TestAdmitUndatedLeavesOtherRules(t *testing.T) {
	const id = `,"jti":"6f1c2a9e1b7d4c3a"`
	for rule, rejected := range map[string]*Claims{
		"iss=a,jti=stolen":           undated(t, "ann", `,"jti":"stolen"`),
		"iss=a,sub=bob":              undated(t, "bob", id),
		"iss=a,tenant_id=t":          undated(t, "ann", id+`,"tenant_id":"t"`),
		"iss=a,sub=ann,client_id=ci": undated(t, "ann", id+`,"client_id":"ci"`),
		"iss=a":                      undated(t, "ann", id),
	} {
		for _, token := range []*Claims{nil, undated(t, "ann", id)} {
			if token != nil && rule == "iss=a" { // a token names all rules that reject it
				continue
			}
			n, m := &replica{Table: newTable(t, takesUndated)}, match(t, "iss=a,sub=ann")
			n.do(t, Request{Match: match(t, rule)}, t0)
			n.do(t, Request{Match: m}, t0)
			n.do(t, Request{Action: Withdraw, Match: m, Token: token}, t0)
			wantStatus(t, "beside "+rule, n.Check(rejected, t0), Revoked)
		}
	}
}

func TestReopenEndsLeases(t *testing.T) {
	n, m := &replica{Table: newTable(t, Policy{})}, match(t, "sid=s")
	c := token(t, t0+1000, map[string]any{"sid": "s"})
	n.do(t, Request{Match: match(t, "sub=other")}, t0) // the first part ends all leases
	n.do(t, Request{Match: m}, t0)
	for _, action := range []Action{Withdraw, Revoke} {
		position, _ := n.Changes().Since("", 0)
		lease := n.Lease(c, n.Check(c, t0).Status, t0, t0)
		n.do(t, Request{Action: action, Match: m}, t0+1000)
		_, changed := n.Changes().Since(n.Changes().Run(), position)
		if len(changed) != 1 || len(lease.Slots) != 1 || changed[0] != lease.Slots[0] {
			t.Errorf("action %d has changed %v, and the lease has %v", action, changed, lease.Slots)
		}
	}
}

func TestAdmitUndatedAsksForTheIssuer(t *testing.T) {
	n := &replica{Table: newTable(t, takesUndated)}
	n.do(t, Request{Match: match(t, "iss=a,sub=ann")}, t0)
	_, err := n.try(t, Request{Action: Withdraw, Match: match(t, "sub=ann")}, t0)
	wantField(t, err, "match.iss", "missing")
}
