package revocation

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/sweep"
)

const oneDay = 24 * time.Hour

// replacing returns the policy that a node puts in force if it is given p in place of old.
func replacing(t *testing.T, p Policy, old *Policy, at int64) *Policy {
	t.Helper()
	p, _ = p.Inherit(old, at)
	next := policy(t, p)
	next.Succeed(old, at)
	return next
}

// sent returns p as a peer, a client or the next start reads it. Release 0.5 does not know Settings.Lowered.
func sent(t *testing.T, p *Policy, earlierRelease bool) *Policy {
	t.Helper()
	b, err := json.Marshal(p)
	if err != nil {
		t.Fatalf("json.Marshal: %v", err)
	}
	if earlierRelease {
		b = []byte(strings.ReplaceAll(string(b), `"Lowered"`, `"Unknown"`))
	}
	read, err := ParsePolicy(b)
	if err != nil {
		t.Fatalf("ParsePolicy(%s): %v", b, err)
	}
	return &read
}

func TestInheritOmitted(t *testing.T) {
	flags := func(s Settings) Policy {
		s.AgesOut = true
		return Policy{Together: true, Default: s}
	}
	file := func(name string, s Settings) Policy {
		return Policy{Default: Settings{MaxTokenLifetime: s.MaxTokenLifetime}, Issuers: map[string]Settings{name: s}}
	}
	undated := func(longest, withoutIAT time.Duration) Settings {
		return Settings{MaxTokenLifetime: longest, LifetimeWithoutIAT: withoutIAT}
	}
	type three = [3]time.Duration
	noFlag := flags(Settings{MaxTokenLifetime: 90 * oneDay, Omitted: true})
	noField := file("a", Settings{MaxTokenLifetime: oneDay, Omitted: true})
	long, short := Settings{MaxTokenLifetime: 10 * Year}, Settings{MaxTokenLifetime: time.Hour}
	exact := Settings{MaxTokenLifetime: 200 * oneDay, LifetimeWithoutIAT: 200 * oneDay}
	sessions := Settings{MaxTokenLifetime: time.Hour, MaxSessionLifetime: 180 * oneDay}
	for _, c := range []struct {
		name       string
		old, given Policy
		want       three // of tokens, of sessions, and of tokens without iat
		note       string
	}{
		{"flag", flags(long), noFlag, three{10 * Year, 10 * Year}, "stays 10y"},
		{"exact flag", flags(exact), noFlag, three{200 * oneDay, 200 * oneDay, 200 * oneDay}, "stays 4800h"},
		{"shorter flag", flags(short), noFlag, three{90 * oneDay, 90 * oneDay}, ""},
		{
			"the default is stated", flags(long), flags(Settings{MaxTokenLifetime: 90 * oneDay}),
			three{90 * oneDay, 90 * oneDay},
			"lowered",
		},
		{"field", file("a", long), noField, three{10 * Year, 10 * Year}, `issuer "a"`},
		{"pattern", file("*", long), noField, three{10 * Year, 10 * Year}, "stays 10y"},
		{"new issuer", file("b", long), noField, three{oneDay, 30 * oneDay}, ""},
		{"lifetime_without_iat is removed", file("a", exact), noField, three{200 * oneDay, 200 * oneDay}, "stays"},
		{
			"exact flag is lowered", flags(exact), flags(undated(100*oneDay, 100*oneDay)),
			three{100 * oneDay, 100 * oneDay, 100 * oneDay},
			"can miss",
		},
		{
			"only lifetime_without_iat is lowered", file("a", exact), file("a", undated(200*oneDay, oneDay)),
			three{200 * oneDay, 200 * oneDay, oneDay},
			"can miss",
		},
		{"exact flag stays", flags(exact), flags(exact), three{200 * oneDay, 200 * oneDay, 200 * oneDay}, ""},
		{"flag to file", flags(long), noField, three{10 * Year, 10 * Year}, "stays 10y"},
		{"file to flag", file("a", long), noFlag, three{10 * Year, 10 * Year}, "stays 10y"},
		{"sessions", file("a", sessions), file("a", short), three{time.Hour, 180 * oneDay}, "max_session_lifetime"},
		{"sessions follow", file("a", long), file("a", short), three{time.Hour, 30 * oneDay}, "lowered"},
	} {
		p, notes := c.given.Inherit(policy(t, c.old), t0)
		s, note := policy(t, p).Settings("a"), strings.Join(notes, "\n")
		if got := (three{s.MaxTokenLifetime, s.MaxSessionLifetime, s.LifetimeWithoutIAT}); got != c.want {
			t.Errorf("%s: Inherit gives the lifetimes %v, want %v", c.name, got, c.want)
		}
		if !strings.Contains(note, c.note) || (note == "") != (c.note == "") {
			t.Errorf("%s: Inherit notes %q, want %q", c.name, note, c.note)
		}
	}
}

// Under a lowered lifetime each kind of request is kept exactly as long as before, and may name an earlier expiry.
func TestLoweredPlansAsBefore(t *testing.T) {
	long := policy(t, Policy{Default: Settings{MaxTokenLifetime: 10 * Year, AgesOut: true}})
	short := Policy{Default: Settings{MaxTokenLifetime: time.Hour, AgesOut: true}}
	before, lowered := newTable(t, *long), newTable(t, *replacing(t, short, long, t0))
	ahead := token(t, t0+ms(oneDay), map[string]any{"jti": "j", "exp": nil})
	for name, r := range map[string]Request{
		"token":                   {Match: match(t, "jti=j")},
		"token with a future iat": {Match: match(t, "jti=j"), Token: ahead},
		"session":                 {Match: match(t, "sid=s")},
		"cutoff":                  {Match: match(t, "sub=u")},
		"old cutoff":              {Match: match(t, "sub=u"), IssuedBefore: t0 - 100*ms(oneDay)},
		"block":                   {Match: match(t, "sub=u"), Action: Block},
		"cutoff, stated":          {Match: match(t, "sub=u"), ExpiresAt: t0 + hour},
		"key, stated":             {Match: match(t, "iss=a,"+HeaderKID+"=k"), ExpiresAt: t0 + hour},
		"threshold, stated":       {Match: match(t, "sub=u"), Below: &Below{"ver", 3}, ExpiresAt: t0 + hour},
	} {
		got, err := lowered.Spell(r, t0, t0)
		r.ExpiresAt = 0
		want, other := before.Spell(r, t0, t0)
		if err != nil || other != nil || got.AlreadyExpired {
			t.Fatalf("%s: Spell: %v, %v, already expired: %v", name, err, other, got.AlreadyExpired)
		}
		if got, want := got.Main().ExpiresAt, want.Main().ExpiresAt; got != want {
			t.Errorf("%s: Spell keeps it until %d, want %d", name, got, want)
		}
	}

	if _, err := lowered.Spell(Request{Match: match(t, "sub=u"), ExpiresAt: t0 + minute}, t0, t0); err == nil {
		t.Error("Spell takes a cutoff that expires before the lifetime in force")
	}
	r := &Refresh{Claims: ahead}
	got, want := lowered.PlanMark(r, Mark{}, Record{}, 0, t0), before.PlanMark(r, Mark{}, Record{}, 0, t0)
	if got.Main().ExpiresAt != want.Main().ExpiresAt {
		t.Errorf("PlanMark keeps it until %d, want %d", got.Main().ExpiresAt, want.Main().ExpiresAt)
	}
}

// history is a cluster whose nodes share one table of records. Each has its own policy.
type history struct {
	*testing.T
	rand    *rand.Rand
	table   *Table
	now     int64
	given   []Policy
	held    []*Policy
	old     []bool // the node runs release 0.5
	revoked []*Claims
	steps   []string
}

func pick[T any](h *history, list ...T) T { return list[h.rand.IntN(len(list))] }

func (h *history) settings() Policy {
	draw := func() Settings {
		s := Settings{OneDate: true}
		s.MaxTokenLifetime = pick(h, time.Hour, 3*oneDay, 20*oneDay, 60*oneDay, 2*Year, 2*Year)
		s.MaxSessionLifetime, s.Omitted = pick(h, 0, 0, 0, 2*oneDay, 90*oneDay), h.rand.IntN(5) == 0
		return s
	}
	p := Policy{Default: draw(), Issuers: map[string]Settings{}}
	p.Default.AgesOut = h.rand.IntN(2) == 0
	for _, name := range pick(h, nil, []string{"a"}, []string{"a", "b"}, []string{"*"}) {
		p.Issuers[name] = draw()
	}
	return p
}

// start restarts or reloads a node with its given settings. It also ends a Settings.Lowered that is due.
func (h *history) start(n int) {
	stored := sent(h.T, h.held[n], h.old[n])
	if h.old[n] {
		h.held[n] = policy(h.T, h.given[n])
		h.held[n].Succeed(stored, h.now)
		return
	}
	h.held[n] = replacing(h.T, h.given[n], stored, h.now)
}

// poll lets each node take over the limits of the others.
func (h *history) poll() {
	for n := range h.held {
		for peer, theirs := range h.held {
			if h.old[n] {
				theirs = sent(h.T, theirs, true)
			}
			if next := *h.held[n]; peer != n {
				next.Succeed(theirs, h.now)
				h.held[n] = &next
			}
		}
	}
}

// revoke revokes a new token of any age through one node.
func (h *history) revoke(n int) string {
	id, iss := fmt.Sprint("id-", len(h.steps)), pick(h, "a", "b")
	issued := h.now - ms(pick(h, time.Minute, 2*oneDay, 10*oneDay, 50*oneDay))
	exp := issued + ms(pick(h, 15*oneDay, 55*oneDay, Year))
	claims := map[string]any{"iss": iss, "sub": id, "jti": id, "exp": exp / 1000}
	claim := pick(h, "sub", "jti", "sid")
	claims[claim] = id
	r := Request{Match: match(h.T, pick(h, "", "iss="+iss+",")+claim+"="+id)}
	if claim == "sub" {
		r.IssuedBefore = pick(h, 0, issued+second)
	}

	h.table.SetPolicy(h.held[n])
	write(h.T, h.table, r, h.now)
	h.revoked = append(h.revoked, token(h.T, issued, claims))
	return fmt.Sprintf("revoke %v by %s, cutoff %d", claims, claim, r.IssuedBefore)
}

// check fails if a node accepts a revoked token. Clients of any release have a node's policy and records.
func (h *history) check() {
	for n, p := range h.held {
		h.table.SetPolicy(p)
		for i, c := range h.revoked {
			if h.table.Check(c, h.now).Status == Active {
				h.Fatalf("node %d accepts revoked token %d under %+v, after\n%s", n, i, *p, strings.Join(h.steps, "\n"))
			}
		}
	}
}

// Whatever is lowered, omitted, raised, rolled back or evicted, and on whichever node: a revoked token stays refused.
func TestLifetimeHistories(t *testing.T) {
	for seed := range sweep.Size[uint64](t, 50, 1000) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := &history{T: t, rand: rand.New(rand.NewPCG(seed, 0)), table: newTable(t, Policy{}), now: t0}
			first, long := h.settings(), Policy{Default: Settings{MaxTokenLifetime: 2 * Year, AgesOut: true}}
			for range pick(h, 1, 1, 2, 3) {
				h.given, h.held, h.old = append(h.given, first), append(h.held, policy(t, first)), append(h.old, false)
			}

			for range 40 {
				n, step := h.rand.IntN(len(h.held)), ""
				switch h.rand.IntN(12) {
				case 0, 1, 2, 3, 4:
					h.given[n] = pick(h, long, h.settings())
					h.start(n)
					step = fmt.Sprintf("set %+v", h.given[n])
				case 5:
					h.old[n] = seed%3 == 0 && !h.old[n]
					h.start(n)
					step = fmt.Sprint("restart, as 0.5: ", h.old[n])
				case 6, 7, 8:
					wait := pick(h, 2*time.Hour, 2*time.Hour, 2*oneDay, 4*oneDay, 8*oneDay, 25*oneDay)
					h.now += ms(wait)
					h.table.Sweep(h.now)
					h.start(n)
					step = fmt.Sprint("wait ", wait)
				default:
					step = h.revoke(n)
				}
				h.steps = append(h.steps, fmt.Sprint("node ", n, ": ", step))
				h.poll()
				h.check()
			}
		})
	}
}

// A limit from an earlier raise is of no concern under a lower lifetime, but it is again after going back.
func TestGoingBackKeepsLimits(t *testing.T) {
	of := func(d time.Duration) Policy { return Policy{Default: Settings{MaxTokenLifetime: d, AgesOut: true}} }
	table, now := newTable(t, of(3*oneDay)), t0
	write(t, table, Request{Match: match(t, "sub=u")}, now)
	for _, d := range []time.Duration{Year, time.Hour, Year} {
		now += 2 * ms(oneDay)
		table.SetPolicy(replacing(t, of(d), table.Policy(), now))
	}
	table.Sweep(now)
	key := map[string]any{"sub": "u", "exp": nil}
	wantUnknown(t, "its cutoff was evicted", table.Check(token(t, t0-second, key), now), CauseExpired)
	later := token(t, t0+3*ms(oneDay), key)
	wantStatus(t, "issued after the first raise", table.Check(later, now+100*ms(oneDay)), Active)
}
