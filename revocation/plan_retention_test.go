package revocation

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func outlived(p Plan) bool {
	return slices.ContainsFunc(p.Notes, func(n Note) bool { return n.Kind == NoteOutlived })
}

// A revoked token is never accepted later, unless the write has said so. It says so only if that is true.
func TestRevokedTokenNeverComesBack(t *testing.T) {
	stated := oneFlag
	stated.Default.LifetimeWithoutIAT = 90 * 24 * time.Hour
	policies := map[string]Policy{"default": oneFlag, "stated": stated, "file": {Default: Settings{OneDate: true}}}
	in := func(days int64) int64 { return (t0 + days*day) / 1000 }
	for name, policy := range policies {
		for _, times := range []string{
			fmt.Sprintf(`"exp":%d`, in(1)), fmt.Sprintf(`"exp":%d`, in(200)), fmt.Sprintf(`"exp":%d`, in(450)),
			fmt.Sprintf(`"exp":%d`, in(500)), fmt.Sprintf(`"nbf":0,"exp":%d`, in(500)),
			fmt.Sprintf(`"nbf":%d,"exp":%d`, in(0), in(500)), fmt.Sprintf(`"nbf":%d,"exp":%d`, in(150), in(200)),
			fmt.Sprintf(`"iat":%d,"exp":%d`, in(-1), in(500)), fmt.Sprintf(`"orig_iat":%d,"exp":%d`, in(-1), in(500)),
			fmt.Sprintf(`"iat":%d`, in(30)), fmt.Sprintf(`"iat":%d`, in(450)),
		} {
			c := claims(t, `{"sub":"u","jti":"j","sid":"s",`+times+`}`)
			for _, target := range []string{"jti=j", "sid=s", "sub=u"} {
				if iat, ok := c.IssuedAt(); ok && iat > t0 && target == "sub=u" {
					continue // no cutoff revokes a token from the future
				}
				n := &replica{Table: newTable(t, policy)}
				plan, back := n.do(t, Request{Match: match(t, target), Token: c}, t0), false
				for now := t0; now < t0+600*day; now += day / 2 {
					exp, ends := c.ExpiresAt()
					back = back || (!ends || now < exp) && n.Check(c, now).Status == Active
				}
				if back != outlived(plan) {
					t.Errorf("%s, %s, %s: accepted again: %v, notes: %v", name, times, target, back, plan.Notes)
				}
				if exp, ends := c.ExpiresAt(); back && ends && exp <= t0+400*day && target != "sub=u" {
					t.Errorf("%s, %s, %s: not kept until exp", name, times, target)
				}
				if int64(plan.Main().ExpiresAt) > in(400) {
					t.Errorf("%s, %s, %s: kept beyond the ceiling", name, times, target)
				}
			}
		}
	}
}

func TestStatedEndBeforeTheToken(t *testing.T) {
	n, c := &replica{Table: newTable(t, oneFlag)}, token(t, t0, map[string]any{"sid": "s"})
	plan := n.do(t, Request{Match: match(t, "sid=s"), Token: c, ExpiresAt: t0 + minute}, t0)
	if !outlived(plan) || plan.Main().ExpiresAt != seconds(t0+minute) {
		t.Errorf("ends at %d, notes: %v", plan.Main().ExpiresAt, plan.Notes)
	}
}

// A write by id has no token, so it goes by those that the node has seen.
func TestSeenTokensOutlive(t *testing.T) {
	for _, c := range []struct {
		iat  any
		days int64
		r    Request
		want bool
	}{
		{nil, 500, Request{Match: match(t, "sub=u")}, true},
		{nil, 500, Request{Match: match(t, "sid=s"), ExpiresAt: t0 + 400*day}, true},
		{nil, 200, Request{Match: match(t, "jti=j")}, true},
		{nil, 200, Request{Match: match(t, "header.kid=k")}, true},
		{nil, 200, Request{Match: match(t, "jti=j"), ExpiresAt: t0 + hour}, false},
		{nil, 90, Request{Match: match(t, "sub=u")}, false},
		{t0 / 1000, 500, Request{Match: match(t, "sub=u")}, false},
	} {
		table, seen := newTable(t, oneFlag), NewSeen()
		seen.Add(table.Policy(),
			token(t, t0, map[string]any{"sub": "u", "iat": c.iat, "exp": (t0 + c.days*day) / 1000}), t0)
		if plan, err := table.SpellFor(seen, c.r, t0, t0); err != nil || outlived(plan) != c.want {
			t.Errorf("%+v: %v, notes: %v", c, err, plan.Notes)
		}
	}
}

func TestAgeWithoutIAT(t *testing.T) {
	short := oneFlag
	short.Default.MaxTokenLifetime, short.Default.LifetimeWithoutIAT = time.Hour, time.Hour
	for _, c := range []struct {
		policy Policy
		claim  string
		age    int64
		want   Status
	}{
		{oneFlag, "nbf", 400 * day, Active}, // nbf tells no age: it may be a constant, or be kept through renewals
		{oneFlag, "nbf", 89 * day, Active},
		{oneFlag, "nbf", t0, Active},
		{oneFlag, "nbf", t0 - 1444478400*second, Active}, // the constant in the example of golang-jwt
		{short, "nbf", hour + 5*minute, Active},          // dated back for clock skew
		{short, "nbf", hour + 1000*second, Active},
		{short, "nbf", 6 * day, Active},
		{oneFlag, "orig_iat", 499 * day, Unknown},
		{short, "orig_iat", 6 * day, Active}, // kept through renewals, as by djangorestframework-jwt
		{Policy{Default: Settings{OneDate: true}}, "orig_iat", 6 * day, Active},
	} {
		tok := token(t, t0, map[string]any{"iat": nil, c.claim: (t0 - c.age) / 1000, "exp": t0/1000 + 1})
		if v := newTable(t, c.policy).Check(tok, t0); v.Status != c.want {
			t.Errorf("%s %d days ago: %s (%s)", c.claim, c.age/day, v.Status, v.Cause)
		}
	}
}

// gin-jwt v2.10.3 writes exp and orig_iat at each login and renewal, and looks for the user in identity.
func TestTokensOfGinJWT(t *testing.T) {
	gin := func(user string, at int64) *Claims {
		return claims(t, fmt.Sprintf(`{"exp":%d,"identity":%q,"orig_iat":%d}`, (at+hour)/1000, user, at/1000))
	}
	for _, policy := range []Policy{oneFlag, {Default: Settings{OneDate: true}}} {
		n := &replica{Table: newTable(t, policy)}
		user, err := n.Policy().User(gin("ann", t0))
		if err != nil {
			t.Fatalf("User: %v", err)
		}
		plan := n.do(t, Request{Match: user}, t0-minute+1)
		wantStatus(t, "before the logout", n.Check(gin("ann", t0-minute), t0), Revoked)
		wantStatus(t, "the next login", n.Check(gin("ann", plan.UsableAfter), t0), Active)
		wantStatus(t, "another user", n.Check(gin("bob", t0-minute), t0), Active)
	}

	// Stored records name a token without jti by its times, without orig_iat.
	if got, want := gin("ann", t0).times, claims(t, fmt.Sprintf(`{"exp":%d}`, (t0+hour)/1000)).times; got != want {
		t.Errorf("token.times is %d, want %d", got.n, want.n)
	}
	for payload, want := range map[string]int64{
		`{"iat":2,"orig_iat":1}`: 2000, `{"orig_iat":1,"iat":2}`: 2000, `{"orig_iat":1.5,"iat":null}`: 1500,
		`{"orig_iat":1,"iat":"2"}`: 0, `{"orig_iat":"1"}`: 0, `{"orig_iat":1800000000000}`: 0,
	} {
		if got, ok := claims(t, payload).IssuedAt(); got != want || ok != (want != 0) {
			t.Errorf("%s: issued at %d, %v", payload, got, ok)
		}
	}
	var set Claims
	for i, name := range []string{"orig_iat", "iat"} {
		err := set.Set(name, Int(int64(i+1)))
		if got, _ := set.IssuedAt(); err != nil || got != int64(i+1)*1000 {
			t.Errorf("after setting %s: issued at %d, %v", name, got, err)
		}
	}
}
