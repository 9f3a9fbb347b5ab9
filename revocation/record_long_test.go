package revocation

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

const leapYear = 366 * day

func lifetimeOf(ms int64) Policy {
	d := time.Duration(ms) * time.Millisecond
	return Policy{Together: true, Default: Settings{MaxTokenLifetime: d, AgesOut: true}}
}

// writeAll writes a request, and passes each record through the checks of a peer.
func writeAll(t testing_, table *Table, r Request, now int64) Plan {
	t.Helper()
	plan, err := table.Spell(r, now, now)
	if err != nil {
		t.Fatalf("%+v: %v", r, err)
	}
	for _, rev := range plan.Revocations {
		rec := table.Record(rev)
		if err := rec.Plausible(now); err != nil {
			t.Fatalf("%+v: %v", rec, err)
		}
		_, _ = table.Define(rev.Shape, rec.RetainUntil(), now, Unbound) // if this fails, so does Merge
		delta, err := table.Merge(rec, 1, now, false)
		if held, _, _ := table.Held(rec, now); err != nil || held != delta.Record {
			t.Fatalf("merged %+v, and got %+v, %v", rec, held, err)
		}
	}
	return plan
}

func TestLongRevocations(t *testing.T) {
	user, iat := match(t, "sub=ann"), fmt.Sprintf(`,"iat":%d`, t0/1000-1)
	requests := []Request{
		{Match: match(t, "jti=j")},
		{Match: match(t, "sid=s")},
		{Match: user},
		{Match: user, Action: Block},
		{Match: user, Below: &Below{"ver", 2}},
		{Match: user, Keep: []Match{match(t, "sid=other")}},
	}
	for _, c := range []struct {
		life  int64
		times string
	}{
		{10 * leapYear, iat},
		{10 * leapYear, iat + fmt.Sprintf(`,"exp":%d`, (t0+10*leapYear)/1000-1)},
		{ms(Unlimited), iat},
		{ms(Unlimited), `,"exp":9999999999`},
		{ms(Unlimited), `,"act":{"sub":"bob"}`},
		{ms(Unlimited), ""},
	} {
		for _, r := range requests {
			table, late := newTable(t, lifetimeOf(c.life)), t0+c.life-minute
			r.Token = claims(t, `{"sub":"ann","sid":"s","jti":"j","ver":1`+c.times+"}")
			what := fmt.Sprintf("%v %+v", c, r)
			wantStatus(t, what, table.Check(r.Token, t0), Active)
			wantStatus(t, what, table.Check(r.Token, late), Active)
			if plan := writeAll(t, table, r, t0); outlived(plan) {
				t.Errorf("%s: %v", what, plan.Notes)
			}
			table.Sweep(late)
			wantStatus(t, what, table.Check(r.Token, late), Revoked)
		}
	}
}

// What lifts a long rule outlives it, also if the lifetime was lowered in between and the rule arrives again.
func TestLongRulesStayLifted(t *testing.T) {
	user, late := match(t, "sub=ann"), t0+20*leapYear
	for _, pair := range [][2]Request{
		{{Match: user, Action: Block}, {Match: user, Action: Unblock}},
		{{Match: user, Action: Block}, {Match: user, Action: Block, ExpiresAt: t0 + day}},
		{{Match: user, Below: &Below{"ver", 2}}, {Match: user, Action: Withdraw, Below: &Below{"ver", NoThreshold}}},
		{{Match: match(t, "sid=s")}, {Match: match(t, "sid=s"), Action: Withdraw}},
	} {
		for _, life := range []int64{ms(Unlimited), day} {
			table := newTable(t, lifetimeOf(ms(Unlimited)))
			login := token(t, late, map[string]any{"sub": "ann", "sid": "s", "ver": 1})
			rule := writeAll(t, table, pair[0], t0).Main()
			wantStatus(t, "before", table.Check(login, late), Revoked)
			table.SetPolicy(policy(t, lifetimeOf(life)))
			writeAll(t, table, pair[1], t0+minute)
			table.Sweep(late)
			put(t, table, rule, late)
			wantStatus(t, fmt.Sprintf("%+v", pair[1]), table.Check(login, late), Active)
		}
	}
}

// A token of unknown age is refused if any of its revocations could be evicted.
func TestAgelessNeedsUnlimited(t *testing.T) {
	table := newTable(t, Policy{Issuers: map[string]Settings{
		"all":      {MaxTokenLifetime: Unlimited},
		"sessions": {MaxTokenLifetime: Unlimited, MaxSessionLifetime: time.Hour},
		"years":    {MaxTokenLifetime: Unlimited - time.Hour, OneDate: true},
	}})
	for payload, hint := range map[string]string{
		`{"iss":"years"}`:                               "to unlimited",
		`{"iss":"sessions","sid":"s"}`:                  "max_session_lifetime",
		`{"iss":"all","exp":"soon"}`:                    "not a number",
		`{"iss":"all","act":{"iss":"years","sub":"a"}}`: "actor",
	} {
		c := claims(t, payload)
		wantUnknown(t, payload, table.Check(c, t0), CauseLifetime)
		if got := table.Policy().Hint(c, CauseLifetime); !strings.Contains(got, hint) {
			t.Errorf("%s: %s", payload, got)
		}
	}
	r := Request{Match: match(t, "iss=years,jti=j"), Token: claims(t, `{"iss":"years","jti":"j"}`)}
	if !outlived(writeAll(t, table, r, t0)) {
		t.Error("no note says that the token outlives its revocation")
	}
}

// After a raise, a revoked token is never Active, and another one is Active up to the former limit and then expired.
func TestRaiseProperty(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		hours := func(name string, most int64) int64 { return rapid.Int64Range(0, most).Draw(t, name) * hour }
		was, is := lifetimeOf(day), lifetimeOf(rapid.SampledFrom([]int64{7 * day, ms(Unlimited)}).Draw(t, "lifetime"))
		was.Default.AgesOut = rapid.Bool().Draw(t, "flag")
		is.Default.AgesOut = was.Default.AgesOut
		login := func(id string, iat int64) *Claims {
			return token(t, iat, map[string]any{"sub": id, "sid": id, "jti": id, "exp": (iat + 7*day) / 1000})
		}
		table, revoked := newTable(t, was), t0+second+hours("revoked", 30)
		by := rapid.SampledFrom([]string{"sub=a", "sid=a", "jti=a"}).Draw(t, "by")
		writeAll(t, table, Request{Match: match(t, by)}, revoked)
		next, raised := policy(t, is), revoked+hours("raised", 30)
		next.Succeed(table.Policy(), raised)
		table.SetPolicy(next)
		now := raised + hours("now", 100)
		if v := table.Check(login("a", t0), now); v.Status != Revoked {
			wantUnknown(t, "revoked", v, CauseExpired)
		}
		if v := table.Check(login("b", t0), now); now <= t0+day {
			wantStatus(t, "young", v, Active)
		} else {
			wantUnknown(t, "old", v, CauseExpired)
		}
		wantStatus(t, "new", table.Check(login("b", raised+minute), now), Active)
	})
}

func TestRaiseWithoutIAT(t *testing.T) {
	was, is := lifetimeOf(day), lifetimeOf(7*day)
	was.Default.LifetimeWithoutIAT, is.Default.LifetimeWithoutIAT = 24*time.Hour, 7*24*time.Hour
	next := policy(t, is)
	next.Succeed(policy(t, was), t0)
	table := newTable(t, *next)
	for left, want := range map[int64]Cause{
		8 * day: CauseLifetime, 7 * day: CauseNone, 6 * day: CauseNone, 5 * day: CauseExpired, day: CauseNone,
	} {
		c := claims(t, fmt.Sprintf(`{"exp":%d}`, (t0+left)/1000))
		if v := table.Check(c, t0); v.Cause != want || want != CauseNone && next.Hint(c, want) == "" {
			t.Errorf("%d days left: %+v, hint %q", left/day, v, next.Hint(c, want))
		}
	}
}

func TestCutShort(t *testing.T) {
	key := token(t, t0, map[string]any{"exp": (t0 + 10*leapYear) / 1000})
	standard, unlimited := policy(t, lifetimeOf(90*day)), policy(t, lifetimeOf(ms(Unlimited)))
	raised := *unlimited
	raised.Succeed(standard, t0)
	for _, c := range []struct {
		policy *Policy
		token  *Claims
		end    int64
		hint   string
	}{
		{standard, key, t0 + 90*day, "90d, even if their exp is later or missing: raise --token-lifetime"},
		{&raised, key, t0 + 90*day, "issue them again after 2027-01-15T08:01:00Z"},
		{standard, token(t, t0, map[string]any{"exp": (t0 + 90*day) / 1000}), t0 + 90*day, ""},
		{unlimited, key, t0 + 10*leapYear, ""},
		{&raised, claims(t, `{}`), math.MaxInt64, ""},
	} {
		end, hint := c.policy.End(c.token)
		if end != c.end || !strings.Contains(hint, c.hint) || (hint == "") != (c.hint == "") {
			t.Errorf("End = %d, %q, want %d, %q", end, hint, c.end, c.hint)
		}
		// A node warns once, also of a token that only a replica has seen.
		var logged []string
		replica, node := NewSeen(), NewSeen()
		node.OnCutShort = func(text string) { logged = append(logged, "some "+text) }
		for i := range int64(3) {
			replica.Add(c.policy, c.token, t0+i)
			node.Merge(c.policy, replica.Report(), t0+i)
		}
		shown := node.CutShort(c.policy, t0)
		if !slices.Equal(shown, logged) || len(shown) != min(len(hint), 1) || node.CutShort(c.policy, t0+2*day) != nil {
			t.Errorf("%q: logged %q, shown %q", hint, logged, shown)
		}
	}
}
