package revocation

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// cachingLibrary caches verdicts as a client library does, by the rules of docs/contributing/sync.md.
type cachingLibrary struct {
	table    *Table
	run      string          // id of the invalidation log that position belongs to
	position uint64          // how far the library has read that log
	changed  map[Slot]uint64 // the position at which each slot was last seen to change
	verdicts map[*Claims]cachedVerdict
}

// cachedVerdict is an entry in the cache of a cachingLibrary.
type cachedVerdict struct {
	status   Status
	position uint64 // of the invalidation log, before the check
	end      int64  // of the validity, in Unix milliseconds
	slots    []Slot
}

// newCachingLibrary returns a library with an empty cache.
func newCachingLibrary(table *Table) *cachingLibrary {
	return &cachingLibrary{table: table, changed: map[Slot]uint64{}, verdicts: map[*Claims]cachedVerdict{}}
}

// readChanges catches up with the table's invalidation log.
func (l *cachingLibrary) readChanges() {
	var changed []Slot
	l.position, changed = l.table.Changes().Since(l.run, l.position)
	l.run = l.table.Changes().Run()
	for _, s := range changed {
		l.changed[s] = l.position
	}
}

// check returns a verdict, and whether it comes from the cache.
func (l *cachingLibrary) check(c *Claims, now int64) (status Status, hit bool) {
	l.readChanges()
	v := l.verdicts[c]
	if now < v.end && !slices.ContainsFunc(v.slots, func(s Slot) bool { return l.changed[s] > v.position }) {
		return v.status, true
	}

	status = l.table.Check(c, now).Status
	validity := l.table.Validity(c, status, now, now)
	l.verdicts[c] = cachedVerdict{status, l.position, now + ms(validity.For), append(validity.Slots, Everything)}
	return status, false
}

// cacheSimulation is a table with random tokens and writes. It uses few values and short lifetimes, so that writes
// often hit tokens and records often expire.
type cacheSimulation struct {
	*testing.T
	*rand.Rand
	table  *Table
	now    int64
	tokens []*Claims
	queued []shapedRecord // records that are planned but not merged yet
	kinds  []int          // which kinds of writes this run makes; all at once would revoke most tokens
}

// oneOf returns a random element of list.
func (w *cacheSimulation) oneOf(list ...string) string { return list[w.IntN(len(list))] }

// id returns one of three ids with the given prefix.
func (w *cacheSimulation) id(prefix string) string { return fmt.Sprint(prefix, w.IntN(3)) }

// policy returns a random policy with lifetimes of a few minutes.
func (w *cacheSimulation) policy() Policy {
	return Policy{Default: Settings{
		MaxTokenLifetime: time.Duration(4+8*w.IntN(2)) * time.Minute, MaxSessionLifetime: 12 * time.Minute,
		AgesOut: w.IntN(2) == 0,
	}}
}

// newToken returns a random recent token. Some have no exp, actors, a claim that cannot be compared, or more array
// elements than a validity has slots.
func (w *cacheSimulation) newToken() *Claims {
	iat := w.now - w.Int64N(90)*second
	payload := map[string]any{
		"iss": "i", "sub": w.id("u"), "sid": w.id("s"), "jti": w.id(w.id("j")), "ver": w.IntN(3), "org": w.id("o"),
		"groups": []string{w.id("g"), w.id("g")}, "exp": (iat + (3+w.Int64N(8))*minute) / 1000,
	}

	switch w.IntN(12) {
	case 0, 1:
		payload["exp"] = nil
	case 2, 3:
		payload["act"] = map[string]any{"sub": w.id("u"), "act": map[string]any{"client_id": w.id("u")}}
	case 4:
		payload["org"] = 1e30
	case 5:
		var groups []string
		for i := range maxSlots {
			groups = append(groups, fmt.Sprint("other", i))
		}
		payload["groups"] = append(groups, w.id("g"))
	}

	c := token(w, iat, payload)
	c.SetHeaderKID(w.id("k"))
	return c
}

// writeKinds is the number of kinds of writes that [cacheSimulation.request] can make.
const writeKinds = 7

// request returns a random request of one of w.kinds.
func (w *cacheSimulation) request() (r Request) {
	named := func(text string) Match { return match(w, "iss=i,"+text) }

	switch w.kinds[w.IntN(len(w.kinds))] {
	case 0: // deny a token or session
		r.Match = named(w.oneOf("jti="+w.id(w.id("j")), "sid="+w.id("s")))
	case 1: // cut off a group, an organization or one of its users
		r.Match = named(w.oneOf("groups="+w.id("g"), "org="+w.id("o"), "org="+w.id("o")+",sub="+w.id("u")))
	case 2: // cut off a user in the past, with up to two exemptions
		r.Match, r.IssuedBefore = named("sub="+w.id("u")), w.now-w.Int64N(60)*second
		for range w.IntN(3) {
			r.Keep = append(r.Keep, match(w, w.oneOf("sid="+w.id("s"), "jti="+w.id(w.id("j")))))
		}
	case 3: // block or unblock
		r.Action, r.Match = Block+Action(w.IntN(2)), named(w.oneOf("sub="+w.id("u"), "org="+w.id("o")))
		if r.Action == Block {
			r.ExpiresAt = w.now + (5+w.Int64N(200))*second
		}
	case 4: // revoke a signing key, or withdraw that
		r.Action, r.Match = Withdraw*Action(w.IntN(2)), named(HeaderKID+"="+w.id("k"))
	case 5: // set a minimum version, or withdraw down to one
		r.Action, r.Match = Withdraw*Action(w.IntN(2)), named("sub="+w.id("u"))
		r.Below = &Below{"ver", 1 + w.Int64N(2)}
	case 6: // cut off a user now
		r.Match = named("sub=" + w.id("u"))
	}
	return r
}

// write plans a random request and queues its records, which deliverRecord merges one by one and in any order.
func (w *cacheSimulation) write() {
	plan, err := w.table.Plan(w.request(), bothClocks(w.now))
	if err != nil || plan.AlreadyExpired { // such as a withdrawal of nothing
		return
	}

	var records []Record
	for _, rev := range plan.Revocations {
		records = append(records, w.table.Record(rev))
	}
	if _, err := w.table.StampPlan(plan, records, 0, w.now, w.now); err != nil {
		w.Fatalf("StampPlan: %v", err)
	}

	for i, r := range records {
		w.queued = append(w.queued, shapedRecord{r, plan.Revocations[i].Shape})
	}
}

// deliverRecord merges a random one of the queued records.
func (w *cacheSimulation) deliverRecord() {
	i := w.IntN(len(w.queued))
	r := w.queued[i]
	w.queued = slices.Delete(w.queued, i, i+1)
	if _, err := w.table.Define(r.shape, r.RetainUntil(), w.now, Unbound); err != nil {
		w.Fatalf("Define: %v", err)
	}
	if _, err := w.table.Merge(r.Record, 1, w.now, false); err != nil {
		w.Fatalf("Merge: %v", err)
	}
}

// rotate takes the next step in a rotation of the fingerprint key: it adds a second key, makes the other one primary,
// or drops it once it has no records.
func (w *cacheSimulation) rotate() {
	ring := w.table.Ring()
	next, err := ring.Add(Key{7, ring.lastNumber})
	if other := ring.keys[1-ring.primary&1]; err != nil {
		next, err = ring.Use(other.key.ID())
		if len(w.queued) == 0 && w.table.LiveUntil(other.number) < unixSeconds(w.now) {
			next, err = ring.Drop(other.key.ID())
		}
	}
	if err == nil {
		err = w.table.SetRing(next, w.now)
	}
	if err != nil {
		w.Fatalf("rotating the fingerprint key: %v", err)
	}
}

// step makes one random change: to the records, the tokens, the time, the policy or the fingerprint keys.
func (w *cacheSimulation) step() {
	switch n := w.IntN(100); {
	case len(w.queued) > 0 && w.IntN(10) < 8:
		w.deliverRecord()
	case n < 30:
		w.write()
	case n < 60:
		w.tokens[w.IntN(len(w.tokens))] = w.newToken()
	case n < 88:
		w.now += w.Int64N(50 * second)
	case n < 90:
		w.table.SetPolicy(validPolicy(w, w.policy()))
	case n < 98:
		w.rotate()
	default:
		w.now += w.Int64N(30 * minute)
		w.table.Sweep(w.now)
		for i := range w.tokens {
			w.tokens[i] = w.newToken()
		}
	}
}

// A library that obeys validities and the invalidation log always returns the verdict that the table would give. The
// test compares the two after every merged record and every step of time in random simulations.
func TestCachedVerdictsAlwaysMatchTheTable(t *testing.T) {
	hits := map[Status]int{}       // cache hits, by verdict
	flipped := map[[2]Status]int{} // verdicts that changed during their validity, by old and new status
	for seed := range uint64(30) {
		w := &cacheSimulation{T: t, Rand: rand.New(rand.NewPCG(seed, 0)), now: t0}
		w.table = newTable(t, w.policy())
		w.kinds = w.Perm(writeKinds)[:1+w.IntN(3)]
		for range 10 {
			w.tokens = append(w.tokens, w.newToken())
		}

		l := newCachingLibrary(w.table)
		for step := range 500 {
			w.step()
			maps.DeleteFunc(l.verdicts, func(c *Claims, _ cachedVerdict) bool {
				return !slices.Contains(w.tokens, c)
			})
			for i, c := range w.tokens {
				before, known := l.verdicts[c]
				got, hit := l.check(c, w.now)
				if want := w.table.Check(c, w.now); got != want.Status {
					t.Fatalf("seed %d, step %d: check(token %d) = %s, want the table's verdict %+v",
						seed, step, i, got, want)
				}
				if hit {
					hits[got]++
				} else if known && w.now < before.end && before.status != got {
					flipped[[2]Status{before.status, got}]++
				}
			}
		}
	}

	t.Logf("cache hits: %v; verdicts that changed during their validity: %v", hits, flipped)
	if hits[Unknown] > 0 {
		t.Errorf("%d cache hits were Unknown, want none", hits[Unknown])
	}

	// The comparison proves little unless the simulations have used the cache and invalidated it often.
	if hits[Active] < 10_000 {
		t.Errorf("%d cache hits were Active, want at least 10000", hits[Active])
	}
	if hits[Revoked] < 5000 {
		t.Errorf("%d cache hits were Revoked, want at least 5000", hits[Revoked])
	}
	if n := flipped[[2]Status{Active, Revoked}]; n < 200 {
		t.Errorf("%d cached verdicts changed from Active to Revoked, want at least 200", n)
	}
	if n := flipped[[2]Status{Revoked, Active}]; n < 50 {
		t.Errorf("%d cached verdicts changed from Revoked to Active, want at least 50", n)
	}
}

// A validity ends after five minutes, at the token's exp, or when a record that decides the verdict expires, whichever
// comes first. An Unknown or outdated verdict gets no validity.
func TestValidityEndsBeforeTimeCanChangeTheVerdict(t *testing.T) {
	table := newTable(t, Policy{})
	user := func(name string, exp int64) *Claims {
		return token(t, t0-minute, map[string]any{"iss": "i", "sub": name, "sid": "s", "exp": exp / 1000})
	}
	write(t, table, Request{Action: Block, Match: match(t, "iss=i,sub=blocked"), ExpiresAt: t0 + 20*second}, t0)

	// The user "kept" has a cutoff that is evicted after two minutes, with an exemption that is evicted after one. So
	// the token is Active, then Revoked, and then Active again.
	plan, err := table.planBare(Request{Match: match(t, "iss=i,sub=kept"), Keep: []Match{match(t, "sid=s")}}, t0, t0)
	if err != nil {
		t.Fatalf("Plan: %v", err)
	}
	for _, r := range plan.Revocations {
		r.ExpiresAt = uint32((t0 + 2*minute - ms(DefaultSlack)) / 1000)
		if r.Class == ClassKeep {
			r.ExpiresAt -= 60
		}
		putRevocation(t, table, r, t0)
	}
	wantStatus(t, "between the two ends", table.Check(user("kept", t0+hour/2), t0+90*second), Revoked)

	// A record counts through the whole of its last second, hence 21 and 61 seconds.
	for _, c := range []struct {
		name    string
		token   *Claims
		verdict Status
		wall    int64 // the wall clock; the jump-filtered clock is always t0
		want    int64 // length of the validity, in milliseconds
	}{
		{
			name:    "nothing expires soon: the longest validity",
			token:   user("u", t0+hour/2),
			verdict: Active,
			wall:    t0,
			want:    5 * minute,
		},
		{name: "ends at the token's exp", token: user("u", t0+minute), verdict: Active, wall: t0, want: minute},
		{
			name:    "ends at exp by the wall clock, if that is ahead",
			token:   user("u", t0+minute),
			verdict: Active,
			wall:    t0 + 50*second,
			want:    10 * second,
		},
		{name: "none for an expired token", token: user("u", t0-second), verdict: Active, wall: t0, want: 0},
		{name: "none for an Unknown verdict", token: user("u", t0+400*day), verdict: Unknown, wall: t0, want: 0},
		{
			name:    "none for a verdict that a block has overtaken",
			token:   user("blocked", t0+hour/2),
			verdict: Active,
			wall:    t0,
			want:    0,
		},
		{
			name:    "ends with the block",
			token:   user("blocked", t0+hour/2),
			verdict: Revoked,
			wall:    t0,
			want:    21 * second,
		},
		{
			name:    "ends with the exemption",
			token:   user("kept", t0+hour/2),
			verdict: Active,
			wall:    t0,
			want:    61 * second,
		},
	} {
		if got := table.Validity(c.token, c.verdict, c.wall, t0); ms(got.For) != c.want {
			t.Errorf("%s: Validity().For = %s, want %d ms", c.name, got.For, c.want)
		}
	}
}
