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

// replacePolicy returns the policy that a node puts in force if it is configured with p in place of old.
func replacePolicy(t *testing.T, p Policy, old *Policy, at int64) *Policy {
	t.Helper()
	p, _ = p.Inherit(old, at)
	next := validPolicy(t, p)
	next.Succeed(old, at)
	return next
}

// roundTripPolicy returns p as a peer, a client or the next start reads it. If earlierRelease is set, the reader is
// release 0.5, which does not know Settings.Lowered.
func roundTripPolicy(t *testing.T, p *Policy, earlierRelease bool) *Policy {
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

// A lifetime falls only if the operator states a lower one; omitting it keeps the former value. Either way a note says
// what has happened. This holds for flags, for an issuers file, and for a change from one to the other.
func TestInheritLowersALifetimeOnlyIfItIsStated(t *testing.T) {
	// fromFlags is the policy of a node that was started with flags only. Such a node treats all issuers as one
	// (Together), and ends every token at the age of the lifetime (AgesOut).
	fromFlags := func(s Settings) Policy {
		s.AgesOut = true
		return Policy{Together: true, Default: s}
	}
	// fromFile is the policy of a node whose issuers file has one entry.
	fromFile := func(name string, s Settings) Policy {
		return Policy{Default: Settings{MaxTokenLifetime: s.MaxTokenLifetime}, Issuers: map[string]Settings{name: s}}
	}
	// undated returns settings that also state the lifetime of tokens without iat.
	undated := func(longest, withoutIAT time.Duration) Settings {
		return Settings{MaxTokenLifetime: longest, LifetimeWithoutIAT: withoutIAT}
	}

	// An operator who states no lifetime gets 90 days with flags, and one day with a file.
	omittedFlag := fromFlags(Settings{MaxTokenLifetime: 90 * oneDay, Omitted: true})
	omittedInFile := fromFile("a", Settings{MaxTokenLifetime: oneDay, Omitted: true})
	tenYears, oneHour := Settings{MaxTokenLifetime: 10 * Year}, Settings{MaxTokenLifetime: time.Hour}
	exactly200Days := Settings{MaxTokenLifetime: 200 * oneDay, LifetimeWithoutIAT: 200 * oneDay}
	longSessions := Settings{MaxTokenLifetime: time.Hour, MaxSessionLifetime: 180 * oneDay}

	// Unless it is stated, the session lifetime is the token lifetime, but at least 30 days.
	type lifetimes struct{ token, session, withoutIAT time.Duration }
	for _, c := range []struct {
		name       string
		old, given Policy    // the policy in force, and the one that is configured in its place
		want       lifetimes // of the issuer a
		note       string    // a part of the expected note; empty: no note
	}{
		{
			name: "an omitted flag keeps the longer lifetime",
			old:  fromFlags(tenYears), given: omittedFlag,
			want: lifetimes{token: 10 * Year, session: 10 * Year}, note: "stays 10y",
		},
		{
			name: "an omitted flag keeps the lifetime without iat too",
			old:  fromFlags(exactly200Days), given: omittedFlag,
			want: lifetimes{token: 200 * oneDay, session: 200 * oneDay, withoutIAT: 200 * oneDay}, note: "stays 4800h",
		},
		{
			name: "an omitted flag raises a shorter lifetime to the default",
			old:  fromFlags(oneHour), given: omittedFlag,
			want: lifetimes{token: 90 * oneDay, session: 90 * oneDay},
		},
		{
			name: "a flag that states the default lowers the lifetime",
			old:  fromFlags(tenYears), given: fromFlags(Settings{MaxTokenLifetime: 90 * oneDay}),
			want: lifetimes{token: 90 * oneDay, session: 90 * oneDay}, note: "lowered",
		},
		{
			name: "a file that omits the lifetime keeps it, and the note names the issuer",
			old:  fromFile("a", tenYears), given: omittedInFile,
			want: lifetimes{token: 10 * Year, session: 10 * Year}, note: `issuer "a"`,
		},
		{
			name: "an issuer keeps the lifetime of the pattern that it fitted",
			old:  fromFile("*", tenYears), given: omittedInFile,
			want: lifetimes{token: 10 * Year, session: 10 * Year}, note: "stays 10y",
		},
		{
			name: "a new issuer inherits nothing",
			old:  fromFile("b", tenYears), given: omittedInFile,
			want: lifetimes{token: oneDay, session: 30 * oneDay},
		},
		{
			name: "a file that omits lifetime_without_iat removes it",
			old:  fromFile("a", exactly200Days), given: omittedInFile,
			want: lifetimes{token: 200 * oneDay, session: 200 * oneDay}, note: "stays",
		},
		{
			name: "lowering both lifetimes by flag warns that logouts can miss tokens",
			old:  fromFlags(exactly200Days), given: fromFlags(undated(100*oneDay, 100*oneDay)),
			want: lifetimes{token: 100 * oneDay, session: 100 * oneDay, withoutIAT: 100 * oneDay}, note: "can miss",
		},
		{
			name: "lowering only lifetime_without_iat warns too",
			old:  fromFile("a", exactly200Days), given: fromFile("a", undated(200*oneDay, oneDay)),
			want: lifetimes{token: 200 * oneDay, session: 200 * oneDay, withoutIAT: oneDay}, note: "can miss",
		},
		{
			name: "unchanged flags cause no note",
			old:  fromFlags(exactly200Days), given: fromFlags(exactly200Days),
			want: lifetimes{token: 200 * oneDay, session: 200 * oneDay, withoutIAT: 200 * oneDay},
		},
		{
			name: "a change from flags to a file keeps the lifetime",
			old:  fromFlags(tenYears), given: omittedInFile,
			want: lifetimes{token: 10 * Year, session: 10 * Year}, note: "stays 10y",
		},
		{
			name: "a change from a file to flags keeps the lifetime",
			old:  fromFile("a", tenYears), given: omittedFlag,
			want: lifetimes{token: 10 * Year, session: 10 * Year}, note: "stays 10y",
		},
		{
			name: "a session lifetime that was stated is kept when omitted",
			old:  fromFile("a", longSessions), given: fromFile("a", oneHour),
			want: lifetimes{token: time.Hour, session: 180 * oneDay}, note: "max_session_lifetime",
		},
		{
			name: "a session lifetime that was derived falls with the token lifetime",
			old:  fromFile("a", tenYears), given: fromFile("a", oneHour),
			want: lifetimes{token: time.Hour, session: 30 * oneDay}, note: "lowered",
		},
	} {
		p, notes := c.given.Inherit(validPolicy(t, c.old), t0)
		s := validPolicy(t, p).Settings("a")
		note := strings.Join(notes, "\n")
		if got := (lifetimes{s.MaxTokenLifetime, s.MaxSessionLifetime, s.LifetimeWithoutIAT}); got != c.want {
			t.Errorf("%s: Inherit gives the lifetimes %v, want %v", c.name, got, c.want)
		}
		if !strings.Contains(note, c.note) || (note == "") != (c.note == "") {
			t.Errorf("%s: Inherit notes %q, want %q", c.name, note, c.note)
		}
	}
}

// tablesAroundALowering returns two empty tables: one with a token lifetime of ten years, and one in which that
// lifetime was lowered to one hour at t0. In both, tokens need no exp, because they end by their age (AgesOut).
func tablesAroundALowering(t *testing.T) (original, lowered *Table) {
	t.Helper()
	long := validPolicy(t, Policy{Default: Settings{MaxTokenLifetime: 10 * Year, AgesOut: true}})
	short := Policy{Default: Settings{MaxTokenLifetime: time.Hour, AgesOut: true}}
	return newTable(t, *long), newTable(t, *replacePolicy(t, short, long, t0))
}

// Just after a lifetime was lowered, each kind of request is stored exactly as long as before, so that the operator can
// still go back. That holds even if the request states an expiry that only suffices for the lower lifetime.
func TestLoweredLifetimeKeepsRevocationsAsLongAsBefore(t *testing.T) {
	original, lowered := tablesAroundALowering(t) // ten years, and one hour
	futureToken := token(t, t0+ms(oneDay), map[string]any{"jti": "j", "exp": nil})

	for name, r := range map[string]Request{
		"token":                    {Match: match(t, "jti=j")},
		"token with a future iat":  {Match: match(t, "jti=j"), Token: futureToken},
		"session":                  {Match: match(t, "sid=s")},
		"cutoff":                   {Match: match(t, "sub=u")},
		"old cutoff":               {Match: match(t, "sub=u"), IssuedBefore: t0 - 100*ms(oneDay)},
		"block":                    {Match: match(t, "sub=u"), Action: Block},
		"cutoff with an expiry":    {Match: match(t, "sub=u"), ExpiresAt: t0 + hour},
		"key with an expiry":       {Match: match(t, "iss=a,"+HeaderKID+"=k"), ExpiresAt: t0 + hour},
		"threshold with an expiry": {Match: match(t, "sub=u"), Below: &Below{"ver", 3}, ExpiresAt: t0 + hour},
	} {
		// Compare the plan after the lowering with the plan from before it, made with the default expiry.
		got, err := lowered.Plan(r, bothClocks(t0))
		r.ExpiresAt = 0
		if _, key := r.Match.Get(HeaderKID); key { // it has no default expiry
			r.ExpiresAt = t0 + ms(10*Year)
		}
		want, wantErr := original.Plan(r, bothClocks(t0))
		if err != nil || wantErr != nil {
			t.Fatalf("%s: Plan = %v after the lowering and %v before it, want no errors", name, err, wantErr)
		}
		if got.AlreadyExpired {
			t.Fatalf("%s: Plan after the lowering says AlreadyExpired, want a plan", name)
		}
		if got, want := got.Main().ExpiresAt, want.Main().ExpiresAt; got != want {
			t.Errorf("%s: Plan keeps it until %d, want %d", name, got, want)
		}
	}
}

// After a lifetime was lowered, a cutoff that would expire even before the lower lifetime ends is still refused.
func TestLoweredLifetimeStillRefusesTooEarlyAnExpiry(t *testing.T) {
	_, lowered := tablesAroundALowering(t) // one hour, so a minute is too short
	if _, err := lowered.Plan(Request{Match: match(t, "sub=u"), ExpiresAt: t0 + minute}, bothClocks(t0)); err == nil {
		t.Error("Plan(a cutoff that expires before the lifetime in force) succeeded, want an error")
	}
}

// Just after a lifetime was lowered, the record that tracks the rotation of a refresh token (its [Mark]) is stored as
// long as before.
func TestLoweredLifetimeKeepsRefreshMarksAsLongAsBefore(t *testing.T) {
	original, lowered := tablesAroundALowering(t) // ten years, and one hour
	// The token has no exp, so only the lifetime setting decides when its mark expires.
	futureToken := token(t, t0+ms(oneDay), map[string]any{"jti": "j", "exp": nil})

	r := &Refresh{Claims: futureToken}
	got, want := lowered.PlanMark(r, Mark{}, Record{}, 0, t0), original.PlanMark(r, Mark{}, Record{}, 0, t0)
	if got.Main().ExpiresAt != want.Main().ExpiresAt {
		t.Errorf("PlanMark keeps it until %d, want %d", got.Main().ExpiresAt, want.Main().ExpiresAt)
	}
}

// policyCluster simulates a cluster whose settings change at random. Its nodes share one table of records, and each has
// its own policy.
type policyCluster struct {
	*testing.T
	rand         *rand.Rand
	table        *Table
	now          int64
	configured   []Policy  // by node: the configured policy
	inForce      []*Policy // by node: the policy in force
	isOldRelease []bool    // by node: it runs release 0.5
	revoked      []*Claims // all tokens revoked so far
	steps        []string  // what has happened, for the failure message
}

// pickOne returns a random element of list.
func pickOne[T any](h *policyCluster, list ...T) T { return list[h.rand.IntN(len(list))] }

// randomPolicy draws a policy as an operator might configure it.
func (h *policyCluster) randomPolicy() Policy {
	draw := func() Settings {
		s := Settings{OneDate: true} // accept tokens that have only one of iat and exp
		s.MaxTokenLifetime = pickOne(h, time.Hour, 3*oneDay, 20*oneDay, 60*oneDay, 2*Year, 2*Year)
		s.MaxSessionLifetime = pickOne(h, 0, 0, 0, 2*oneDay, 90*oneDay)
		s.Omitted = h.rand.IntN(5) == 0
		return s
	}
	p := Policy{Default: draw(), Issuers: map[string]Settings{}}
	p.Default.AgesOut = h.rand.IntN(2) == 0
	for _, name := range pickOne(h, nil, []string{"a"}, []string{"a", "b"}, []string{"*"}) {
		p.Issuers[name] = draw()
	}
	return p
}

// restart restarts or reloads node n with its configured policy. That also ends a Settings.Lowered whose time is over.
func (h *policyCluster) restart(n int) {
	stored := roundTripPolicy(h.T, h.inForce[n], h.isOldRelease[n])
	if h.isOldRelease[n] {
		h.inForce[n] = validPolicy(h.T, h.configured[n])
		h.inForce[n].Succeed(stored, h.now)
		return
	}
	h.inForce[n] = replacePolicy(h.T, h.configured[n], stored, h.now)
}

// exchangeLimits lets each node take over the stricter lifetimes of the others, as its [Settings.Earlier].
func (h *policyCluster) exchangeLimits() {
	for n := range h.inForce {
		for peer, theirs := range h.inForce {
			if h.isOldRelease[n] {
				theirs = roundTripPolicy(h.T, theirs, true)
			}
			if next := *h.inForce[n]; peer != n {
				next.Succeed(theirs, h.now)
				h.inForce[n] = &next
			}
		}
	}
}

// revoke revokes a new token of any age through node n, and returns a description of the step.
func (h *policyCluster) revoke(n int) string {
	id, iss := fmt.Sprint("id-", len(h.steps)), pickOne(h, "a", "b")
	issued := h.now - ms(pickOne(h, time.Minute, 2*oneDay, 10*oneDay, 50*oneDay))
	exp := issued + ms(pickOne(h, 15*oneDay, 55*oneDay, Year))
	claims := map[string]any{"iss": iss, "sub": id, "jti": id, "exp": exp / 1000}
	claim := pickOne(h, "sub", "jti", "sid")
	claims[claim] = id
	r := Request{Match: match(h.T, pickOne(h, "", "iss="+iss+",")+claim+"="+id)}
	if claim == "sub" {
		r.IssuedBefore = pickOne(h, 0, issued+second)
	}

	h.table.SetPolicy(h.inForce[n])
	write(h.T, h.table, r, h.now)
	h.revoked = append(h.revoked, token(h.T, issued, claims))
	return fmt.Sprintf("revoke %v by %s, cutoff %d", claims, claim, r.IssuedBefore)
}

// wantNoneAccepted fails if a node accepts a revoked token. That covers clients of any release too, because they have a
// node's policy and records.
func (h *policyCluster) wantNoneAccepted() {
	for n, p := range h.inForce {
		h.table.SetPolicy(p)
		for i, c := range h.revoked {
			if h.table.Check(c, h.now).Status == Active {
				h.Fatalf("node %d: Check(revoked token %d) = Active, want it rejected; policy %+v, after\n%s",
					n, i, *p, strings.Join(h.steps, "\n"))
			}
		}
	}
}

// A revoked token is never accepted again, however lifetimes are lowered, omitted or raised, on whichever node, and
// whether or not nodes are rolled back to release 0.5 or records are evicted.
func TestRevokedTokensStayRejectedAcrossLifetimeChanges(t *testing.T) {
	for seed := range sweep.Size[uint64](t, 50, 1000) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := &policyCluster{T: t, rand: rand.New(rand.NewPCG(seed, 0)), table: newTable(t, Policy{}), now: t0}
			// Start one to three nodes with the same random policy.
			first := h.randomPolicy()
			long := Policy{Default: Settings{MaxTokenLifetime: 2 * Year, AgesOut: true}}
			for range pickOne(h, 1, 1, 2, 3) {
				h.configured = append(h.configured, first)
				h.inForce = append(h.inForce, validPolicy(t, first))
				h.isOldRelease = append(h.isOldRelease, false)
			}

			// Take random steps on random nodes, and check all revoked tokens on all nodes after each.
			for range 40 {
				n, step := h.rand.IntN(len(h.inForce)), ""
				switch h.rand.IntN(12) {
				case 0, 1, 2, 3, 4: // change the settings
					h.configured[n] = pickOne(h, long, h.randomPolicy())
					h.restart(n)
					step = fmt.Sprintf("set %+v", h.configured[n])
				case 5: // roll back or upgrade, for every third seed
					h.isOldRelease[n] = seed%3 == 0 && !h.isOldRelease[n]
					h.restart(n)
					step = fmt.Sprint("restart, as 0.5: ", h.isOldRelease[n])
				case 6, 7, 8: // let time pass
					wait := pickOne(h, 2*time.Hour, 2*time.Hour, 2*oneDay, 4*oneDay, 8*oneDay, 25*oneDay)
					h.now += ms(wait)
					h.table.Sweep(h.now)
					h.restart(n)
					step = fmt.Sprint("wait ", wait)
				default:
					step = h.revoke(n)
				}
				h.steps = append(h.steps, fmt.Sprint("node ", n, ": ", step))
				h.exchangeLimits()
				h.wantNoneAccepted()
			}
		})
	}
}

// After a lifetime is raised, older tokens stay under the former limit. That limit must be remembered while the
// lifetime is lowered below it, because it matters again when the operator goes back to the long lifetime.
func TestEarlierLimitSurvivesATemporarilyLowerLifetime(t *testing.T) {
	// With AgesOut a token needs no exp: it ends at the age of the lifetime.
	withLifetime := func(d time.Duration) Policy {
		return Policy{Default: Settings{MaxTokenLifetime: d, AgesOut: true}}
	}

	// Write a cutoff under a lifetime of 3 days. Then raise, lower and restore the lifetime, until the cutoff is
	// evicted.
	table := newTable(t, withLifetime(3*oneDay))
	now := t0
	write(t, table, Request{Match: match(t, "sub=u")}, now)
	for _, d := range []time.Duration{Year, time.Hour, Year} {
		now += 2 * ms(oneDay)
		table.SetPolicy(replacePolicy(t, withLifetime(d), table.Policy(), now))
	}
	table.Sweep(now)

	// A key without exp from before the cutoff must not become Active. One from after the first raise, which was on day
	// 2, gets the full year.
	apiKey := map[string]any{"sub": "u", "exp": nil}
	wantUnknown(t, "its cutoff was evicted", table.Check(token(t, t0-second, apiKey), now), CauseExpired)
	later := token(t, t0+3*ms(oneDay), apiKey)
	wantStatus(t, "issued after the first raise", table.Check(later, now+100*ms(oneDay)), Active)
}
