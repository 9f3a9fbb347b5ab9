package revocation

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/ttlstore"
)

// The zero value of each type is Unknown, invalid or empty, so a value that was never filled in cannot make a token
// Active.
func TestZeroValuesAreNeverActive(t *testing.T) {
	t.Run("Verdict", func(t *testing.T) {
		var v Verdict
		if v.Status != Unknown || v.Status.String() != "unknown" {
			t.Errorf("Verdict{}.Status = %d (%q), want Unknown", v.Status, v.Status)
		}
		if v.Cause.String() != "" {
			t.Errorf("Verdict{}.Cause = %q, want none", v.Cause)
		}
	})

	t.Run("Pending", func(t *testing.T) {
		if v := new(Pending).End(); v != (Verdict{}) {
			t.Errorf("End without Begin = %+v, want the zero Verdict", v)
		}
	})

	t.Run("Claims", func(t *testing.T) {
		table := newTable(t, Policy{})
		if v := table.Check(new(Claims), t0); v.Status != Unknown || v.Cause != CauseLifetime {
			t.Errorf("Check(no claims) = %+v, want Unknown with CauseLifetime", v)
		}
		write(t, table, Request{}, t0) // a cutoff for all tokens
		wantStatus(t, "no claims, everything revoked", table.Check(new(Claims), t0), Revoked)
	})

	t.Run("Value", func(t *testing.T) {
		if v := (Value{}); v.Kind() != KindMissing || v.Kind().String() != "missing" {
			t.Errorf("Value{}.Kind() = %d (%q), want KindMissing", v.Kind(), v.Kind())
		}
	})

	t.Run("Record", func(t *testing.T) {
		if err := (Record{}).validate(); !errors.Is(err, ErrRecord) {
			t.Errorf("Record{}.validate() = %v, want ErrRecord", err)
		}
	})

	t.Run("Match", func(t *testing.T) {
		if names := (Match{}).Names(); len(names) != 0 {
			t.Errorf("Match{}.Names() = %q, want none", names)
		}
		if got := string(must(Match{}.MarshalJSON())); got != "{}" {
			t.Errorf("Match{}.MarshalJSON() = %s, want {}", got)
		}
	})

	t.Run("Shape", func(t *testing.T) {
		var s Shape
		if !s.valid() {
			t.Error("Shape{}.valid() = false, want true")
		}
		if s.String() != "{}" {
			t.Errorf("Shape{}.String() = %s, want {}", s)
		}
	})
}

// Rule.Since returns the time of a deny. It returns none for the zero Rule, or for a threshold, whose value is a
// version and not a time.
func TestRuleSinceIsOnlyForRulesWithATime(t *testing.T) {
	if since, ok := (Rule{}).Since(); ok {
		t.Errorf("Since(the zero Rule) = %d, true, want false", since)
	}
	if since, ok := (Rule{Class: ClassDeny, Value: t0}).Since(); !ok || since != t0 {
		t.Errorf("Since(a deny) = %d, %v, want %d, true", since, ok, t0)
	}
	if since, ok := (Rule{Class: ClassBelow, Value: 7}).Since(); ok {
		t.Errorf("Since(a threshold) = %d, true, want false", since)
	}
}

// Statuses, causes, kinds and shapes print as these exact strings, which callers and operators see.
func TestStringNamesOfStatusesCausesAndKinds(t *testing.T) {
	for want, got := range map[string]fmt.Stringer{
		"active": Active, "revoked": Revoked,

		"not_ready": CauseNotReady, "stale": CauseStale, "lifetime": CauseLifetime, "expired": CauseExpired,
		"claim": CauseClaim, "class": CauseClass, "probes": CauseProbes,

		"string": KindString, "integer": KindInt, "boolean": KindBool, "array": KindArray, "unusable": KindUnusable,

		"{a,b}<iat keep of {a}": Shape{Names: []string{"a", "b"}, Compared: IAT, Keep: true, KeepOf: []string{"a"}},
	} {
		if got.String() != want {
			t.Errorf("%T.String() = %q, want %q", got, got, want)
		}
	}
}

// A check finds a record until its ExpiresAt plus the slack, to the second, and a sweep does not remove it earlier. One
// millisecond later it no longer applies and is swept.
func TestRecordLastsUntilExpiresAtPlusSlack(t *testing.T) {
	for _, slack := range []time.Duration{0, time.Second, 90 * time.Second, 1500 * time.Millisecond} {
		store := ttlstore.Config{MaxItems: 1000, Heap: true}
		table, err := NewTable(TableConfig{Key: testKey, Slack: slack, Store: store})
		if err != nil {
			t.Fatalf("NewTable: %v", err)
		}
		if slack == 0 { // TableConfig.Slack 0 selects the default
			slack = DefaultSlack
		}

		// The record expires in the middle of a second, and the token much later.
		exp := t0 + 500
		write(t, table, Request{Match: match(t, "jti=1"), ExpiresAt: exp}, t0)
		c := token(t, t0-minute, map[string]any{"jti": "1", "exp": (t0 + day) / 1000})

		// ExpiresAt and the slack are each rounded up to a second, and the record lasts through its whole last second.
		last := t0 + second + ms(slack+time.Second-1)/1000*1000 + 999
		for _, now := range []int64{t0, exp, exp + ms(slack), last} {
			table.Sweep(now)
			wantStatus(t, fmt.Sprint(slack, " at exp + ", now-exp), table.Check(c, now), Revoked)
		}

		if v := table.Check(c, last+1); v.Status == Revoked {
			t.Errorf("slack %s: Check(after the last second) = %s, want the record to be gone", slack, v.Status)
		}
		if stats := table.Sweep(last + 1); stats.Expired != 1 {
			t.Errorf("slack %s: Sweep(after the last second) = %+v, want 1 expired record", slack, stats)
		}
		if items := table.Stats(last + 1).Items; items != 0 {
			t.Errorf("slack %s: Stats.Items after the sweep = %d, want 0", slack, items)
		}
		if err := table.Close(); err != nil {
			t.Fatalf("Close: %v", err)
		}
	}
}

// Rules on header.kid and token.sha256 match the key id in the token's header and the SHA-256 of its signing input.
// Payload claims with those names do not count.
func TestKeyIDAndTokenHashAreNotReadFromThePayload(t *testing.T) {
	sum := sha256.Sum256([]byte("header.payload"))
	table := newTable(t, Policy{})
	write(t, table, Request{Match: match(t, "header.kid=k1")}, t0)
	write(t, table, Request{Match: match(t, "token.sha256="+hex.EncodeToString(sum[:]))}, t0)

	newToken := func() *Claims {
		return token(t, t0, map[string]any{"header.kid": "k1", "token.sha256": hex.EncodeToString(sum[:])})
	}
	wantStatus(t, "payload claims of those names", table.Check(newToken(), t0), Active)

	// The same values revoke the token once they are set as its real key id and hash.
	c := newToken()
	c.SetHeaderKID("k1")
	wantStatus(t, "key id", table.Check(c, t0), Revoked)
	c.SetHeaderKID("k2")
	wantStatus(t, "another key id", table.Check(c, t0), Active)

	c.SetSigningInput(sum)
	wantStatus(t, "signing input", table.Check(c, t0), Revoked)
	c.SetSigningInput(sha256.Sum256([]byte("header.payload.signature")))
	wantStatus(t, "another input", table.Check(c, t0), Active)
}

// A record of a class that this release does not know is stored unchanged, so that it can be passed on, and makes the
// tokens that it matches Unknown. A known rule can still revoke them.
func TestRecordOfUnknownClassMakesTokenUnknown(t *testing.T) {
	const futureClass = 77

	// The record may have the shape of a deny, of a threshold or of an exemption.
	for _, s := range []Shape{
		{Names: []string{"iss", "sub"}},
		{Names: []string{"iss", "sub"}, Compared: "ver"},
		{Names: []string{"iss", "sub"}, Compared: IAT, Keep: true, KeepOf: []string{"iss"}},
	} {
		t.Run(s.String(), func(t *testing.T) {
			// Store a record as a later release might write it, with a value and a reason that mean nothing here.
			table := newTable(t, Policy{})
			rev := Revocation{
				Match: match(t, "iss=i,sub=u"), Shape: s, Class: futureClass, Value: -5, Reason: 200,
				ExpiresAt: ceilSeconds(t0 + day),
			}
			putRevocation(t, table, rev, t0)

			c := token(t, t0, map[string]any{"iss": "i", "sub": "u"})
			v, steps := table.Explain(c, t0)
			wantUnknown(t, "a token that matches", v, CauseClass)
			if len(steps) != 1 || steps[0].Result != "unknown_class" || steps[0].Found.Class != futureClass {
				t.Errorf("Explain steps = %+v, want one unknown_class step with class %d", steps, futureClass)
			}
			other := token(t, t0, map[string]any{"iss": "i", "sub": "v"})
			wantStatus(t, "a token that does not match", table.Check(other, t0), Active)

			if got := liveRecords(table, t0); len(got) != 1 || got[0] != testKey.Record(rev) {
				t.Errorf("stored records = %+v, want only %+v", got, testKey.Record(rev))
			}

			// Log the user out with an ordinary cutoff.
			write(t, table, Request{Match: match(t, "iss=i,sub=u")}, t0+second)
			wantStatus(t, "a token that a known rule matches too", table.Check(c, t0+second), Revoked)
		})
	}
}

// A check looks up every element of every array claim that a live shape names, even with eight arrays of 500 elements.
func TestEveryElementOfLongArraysIsLookedUp(t *testing.T) {
	table := newTable(t, Policy{})

	// Give the token the arrays a0 to a7, each with x0 to x499, and make a shape live for each.
	payload := map[string]any{}
	for i := range 8 {
		write(t, table, Request{Match: match(t, fmt.Sprintf("a%d=other", i))}, t0)
		var list []string
		for j := range 500 {
			list = append(list, fmt.Sprint("x", j))
		}
		payload[fmt.Sprint("a", i)] = list
	}

	wantStatus(t, "no element is revoked", table.Check(token(t, t0-minute, payload), t0), Active)
	write(t, table, Request{Match: match(t, "a7=x499")}, t0)
	wantStatus(t, "the last element is revoked", table.Check(token(t, t0-minute, payload), t0), Revoked)
}

// With more live shapes than a check keeps in flight at once, the lookups take several rounds, and a record of any
// shape revokes the token. This holds for Check, and for Begin and End with a reused Pending.
func TestEveryOneOfManyShapesCanRevoke(t *testing.T) {
	const n = MaxLiveShapes // far more than maxProbes, the number of lookups in one round
	table := newTable(t, Policy{})
	for i := range n {
		write(t, table, Request{Match: match(t, fmt.Sprintf("c%02d=revoked", i))}, t0)
	}

	// The token has all n claims. First none of them has the revoked value, and then only the i-th.
	for i := range n {
		payload := map[string]any{}
		for j := range n {
			payload[fmt.Sprintf("c%02d", j)] = "x"
		}
		var p Pending
		table.Begin(token(t, t0-minute, payload), t0, &p)
		wantStatus(t, fmt.Sprint("no claim is revoked, round ", i), p.End(), Active)

		payload[fmt.Sprintf("c%02d", i)] = "revoked"
		c := token(t, t0-minute, payload)
		table.Begin(c, t0, &p)
		wantStatus(t, fmt.Sprint("shape ", i), p.End(), Revoked)
		wantStatus(t, fmt.Sprint("shape ", i), table.Check(c, t0), Revoked)
	}
}

// A check skips a shape whose records have expired, or that was only defined. A claim that cannot be compared then no
// longer makes the token Unknown, and Explain lists no lookup.
func TestShapesWithoutLiveRecordsAreSkipped(t *testing.T) {
	table := newTable(t, Policy{})
	write(t, table, Request{Match: match(t, "sid=s"), ExpiresAt: t0 + second}, t0)
	if _, err := table.Define(Shape{Names: []string{"announced"}}, ceilSeconds(t0+day), t0, Admin); err != nil {
		t.Fatalf("Define: %v", err)
	}

	// A number as large as 1e30 may have been rounded, so it can stand for any id.
	uncomparable := map[string]any{"sid": 1e30, "announced": 1e30}
	wantUnknown(t, "while the record is live", table.Check(token(t, t0, uncomparable), t0), CauseClaim)

	now := t0 + second + ms(DefaultSlack) + second
	wantStatus(t, "after the record has expired", table.Check(token(t, now, uncomparable), now), Active)
	if _, steps := table.Explain(token(t, now, uncomparable), now); len(steps) != 0 {
		t.Errorf("Explain steps = %+v, want none", steps)
	}
}

// Check, Begin and End do not allocate, whether the token is active, exempt, revoked or blocked, and even if it has
// arrays, long strings and nested claims.
func TestCheckAllocatesNothing(t *testing.T) {
	table := newTable(t, Policy{Issuers: map[string]Settings{"i": {}}})

	// Make shapes of every kind live: a cutoff with exemptions, a threshold, nested and custom claims, denies, a block.
	for _, r := range []Request{
		{Match: match(t, "iss=i,sub=u"), Keep: []Match{match(t, "iss=i,sid=s"), match(t, "jti=1")}},
		{Match: match(t, "iss=i,sub=other"), Below: &Below{Claim: "/deep/ver", Value: 2}},
		{Match: match(t, "aud=other,iss=i")},
		{Match: match(t, "/org/id=x")},
		{Match: match(t, "/a~1b/c~0d=x")},
		{Match: match(t, "custom=x,another=y")},
		{Match: match(t, "jti=x")},
		{Match: match(t, "sid=x")},
		{Action: Block, Match: match(t, "iss=i,sub=blocked")},
	} {
		write(t, table, r, t0)
	}

	long := strings.Repeat("x", MaxValueBytes)
	list := slices.Repeat([]string{"x"}, 40)
	for name, c := range map[string]*Claims{
		"exempt":  token(t, t0-minute, map[string]any{"iss": "i", "sub": "u", "sid": "s", "jti": "2"}),
		"revoked": token(t, t0-minute, map[string]any{"iss": "i", "sub": "u", "sid": "t", "jti": "2"}),
		"blocked": token(t, t0, map[string]any{"iss": "i", "sub": "blocked", "deep": map[string]any{"ver": 2}}),
		"active, with the usual claims": token(t, t0, map[string]any{
			"iss": "i", "sub": "v", "sid": "t", "jti": "2", "aud": "a", "client_id": "c",
		}),
		"with arrays, long strings and nested claims": token(t, t0, map[string]any{
			"iss": "i", "sub": long, "aud": list, "org": []int{1}, "a/b": map[string]any{"c~d": long},
			"custom": list, "another": long, "jti": 5,
		}),
		"without claims": new(Claims),
	} {
		var p Pending
		if n := testing.AllocsPerRun(100, func() { table.Check(c, t0) }); n != 0 {
			t.Errorf("%s: Check allocates %v times, want 0", name, n)
		}
		if n := testing.AllocsPerRun(100, func() { table.Begin(c, t0, &p); p.End() }); n != 0 {
			t.Errorf("%s: Begin and End allocate %v times, want 0", name, n)
		}
	}
}

// Select visits only the live records, in the order of their fingerprints. The helper liveRecords calls it.
func TestSelectVisitsLiveRecordsInFingerprintOrder(t *testing.T) {
	table := newTable(t, Policy{})
	// Half of the records expire after a second, and half after a day.
	for i := range 100 {
		expires := t0 + second + int64(i%2)*day
		write(t, table, Request{Match: match(t, fmt.Sprint("jti=", i)), ExpiresAt: expires}, t0)
	}

	all := liveRecords(table, t0)
	if len(all) != 100 {
		t.Fatalf("Select visits %d records, want 100", len(all))
	}
	if !slices.IsSortedFunc(all, compareRecords) {
		t.Fatalf("Select visits %+v, want them sorted by fingerprint", all)
	}
	if n := len(liveRecords(table, t0+hour)); n != 50 {
		t.Errorf("Select an hour later visits %d records, want 50", n)
	}
}

// Select can read a part of the table: it starts at the given fingerprint, and stops when the callback returns false.
func TestSelectReadsFromAFingerprintUntilStopped(t *testing.T) {
	table := newTable(t, Policy{})
	for i := range 100 {
		write(t, table, Request{Match: match(t, fmt.Sprint("jti=", i)), ExpiresAt: t0 + day}, t0)
	}
	all := liveRecords(table, t0)

	// Read ten records from the middle. The helper write stores every record with the dot 1, so a wrong dot ends
	// the scan too early.
	var from []Record
	table.Select(all[40].Fingerprint, math.MaxInt, t0, anyDot, func(r Record, dot uint64) bool {
		from = append(from, r)
		return len(from) < 10 && dot == 1
	})
	if !slices.Equal(from, all[40:50]) {
		t.Errorf("Select(from the 41st record) visits %+v, want %+v", from, all[40:50])
	}
}

// compareRecords orders records with different fingerprints by their fingerprints.
func compareRecords(a, b Record) int {
	if a.Fingerprint.Hi != b.Fingerprint.Hi {
		return map[bool]int{true: -1, false: 1}[a.Fingerprint.Hi < b.Fingerprint.Hi]
	}
	return map[bool]int{true: -1, false: 1}[a.Fingerprint.Lo < b.Fingerprint.Lo]
}

// A full table refuses only new records from limited merges, such as a client's writes, and loses none that it has.
func TestFullTableRefusesOnlyNewLimitedRecords(t *testing.T) {
	table, err := NewTable(TableConfig{Key: testKey, Store: ttlstore.Config{MaxItems: 64, Reserve: 16, Heap: true}})
	if err != nil {
		t.Fatalf("NewTable: %v", err)
	}
	t.Cleanup(func() { _ = table.Close() })

	// merge stores a cutoff for the user i.
	merge := func(i int, value int64, limited bool) error {
		rev := Revocation{
			Match: match(t, fmt.Sprint("sub=", i)), Shape: Shape{Names: []string{"sub"}, Compared: IAT},
			Class: ClassIssuedBefore, Value: value, ExpiresAt: ceilSeconds(t0 + day),
		}
		// The definer is Admin for a limited merge, and Unbound, the zero value, otherwise.
		if _, err := table.Define(rev.Shape, rev.ExpiresAt, t0, map[bool]Definer{true: Admin}[limited]); err != nil {
			t.Fatalf("Define: %v", err)
		}
		_, err := table.Merge(testKey.Record(rev), 1, t0, limited)
		return err
	}

	// Fill the table.
	stored := 0
	for ; stored < 1000 && merge(stored, t0, true) == nil; stored++ {
	}
	if stored == 0 || stored == 1000 {
		t.Fatalf("the table took %d records, want it to be full after 1 to 999", stored)
	}

	// A new record is refused.
	if err := merge(stored, t0, true); !errors.Is(err, ErrFull) || !errors.Is(err, ttlstore.ErrFull) {
		t.Fatalf("Merge(a new record, limited) = %v, want ErrFull and ttlstore.ErrFull", err)
	}

	// A stored cutoff can still be raised, because that needs no room.
	if err := merge(0, t0+second, true); err != nil {
		t.Errorf("Merge(a later cutoff for a stored record) = %v, want nil", err)
	}

	// An unlimited merge, such as that of a peer's record, may use the store's Reserve.
	if err := merge(stored, t0, false); err != nil {
		t.Errorf("Merge(a new record, not limited) = %v, want nil", err)
	}

	// No record was lost.
	for i := range stored + 1 {
		c := token(t, t0-minute, map[string]any{"sub": fmt.Sprint(i)})
		wantStatus(t, fmt.Sprint("user ", i), table.Check(c, t0), Revoked)
	}
}

// A check that begins after a merge finds the record, even while other goroutines define, forget and redefine shapes,
// and so keep replacing the snapshot.
func TestCheckFindsMergedRecordWhileSnapshotsChange(t *testing.T) {
	table := newTable(t, Policy{Default: Settings{MaxTokenLifetime: 100 * 24 * time.Hour}})
	var now atomic.Int64
	now.Store(t0)
	const shapes, rounds = 24, 4000
	var writers, others sync.WaitGroup
	done := make(chan struct{})
	var missed atomic.Int64 // merged records that the next check did not find
	var merged atomic.Int64 // successful merges
	var late atomic.Int64   // merges that failed because their shape had been forgotten

	// Each writer merges a block or a cutoff, and at once checks a token that it must revoke.
	for w := range 2 {
		writers.Go(func() {
			for i := range rounds {
				n := now.Load()
				name := fmt.Sprintf("n%02d", (i*7+w)%shapes)
				c := new(Claims)
				c.SetIssuedAt(n - hour)
				c.SetExpiresAt(n + hour)
				value := String(fmt.Sprint(w, "-", i))
				_ = c.Set(name, value)
				m, err := NewMatch(map[string]Value{name: value})
				if err != nil {
					t.Errorf("NewMatch: %v", err)
					return
				}
				rev := Revocation{
					Match: m, Shape: Shape{Names: []string{name}}, Class: ClassBlock, Value: n,
					ExpiresAt: ceilSeconds(n + minute),
				}
				if i%3 == 0 {
					rev.Shape.Compared = IAT
					rev.Class = ClassIssuedBefore
				}

				if _, err := table.Define(rev.Shape, rev.ExpiresAt, n, Unbound); err != nil {
					t.Errorf("Define: %v", err)
					return
				}
				_, err = table.Merge(testKey.Record(rev), 1, n, false)
				if err != nil {
					if errors.Is(err, ErrUnknownShape) && now.Load() > n {
						late.Add(1) // the clock has advanced, and a sweep has forgotten the shape since Define
						continue
					}
					t.Errorf("Merge: %v", err)
					return
				}
				merged.Add(1)

				// A miss counts only if the clock has not advanced, because a sweep may then have removed the record.
				if v := table.Check(c, n); v.Status != Revoked && now.Load() == n {
					missed.Add(1)
				}
			}
		})
	}

	// Advance the clock in steps that are long enough for shapes to be forgotten, and sweep. It takes at most one step
	// for each write, so that the time in seconds still fits into 32 bits.
	others.Go(func() {
		for last := int64(-1); ; {
			select {
			case <-done:
				return
			default:
				table.Sweep(now.Load())
				if n := merged.Load() + late.Load(); n != last {
					last = n
					table.Sweep(now.Add(3 * hour))
				}
			}
		}
	})

	// Meanwhile, read whichever snapshot is current.
	others.Go(func() {
		c := token(t, t0, map[string]any{"n00": "x", "n01": "y", "n02": "z"})
		for {
			select {
			case <-done:
				return
			default:
				table.Explain(c, now.Load())
				table.Select(Fingerprint{}, math.MaxInt, now.Load(), anyDot, func(Record, uint64) bool { return false })
				table.Shapes()
			}
		}
	})

	writers.Wait()
	close(done)
	others.Wait()
	if n := missed.Load(); n > 0 {
		t.Errorf("Check missed %d of %d merged records, want 0", n, merged.Load())
	}
	if merged.Load() < rounds/4 {
		t.Errorf("%d records were merged in time and %d were late, want at least %d in time for a meaningful test",
			merged.Load(), late.Load(), rounds/4)
	}
}

// If a threshold or a cutoff revokes a token because its compared claim is missing or malformed, Explain says so in
// Step.ComparedClaim.
func TestExplainReportsMissingOrMalformedComparedClaim(t *testing.T) {
	table := newTable(t, Policy{})

	// User u has a threshold on ver, and user v a cutoff, which compares iat.
	write(t, table, Request{Match: match(t, "sub=u"), Below: &Below{Claim: "ver", Value: 7}}, t0)
	write(t, table, Request{Match: match(t, "sub=v")}, t0)

	for _, tc := range []struct {
		claims map[string]any
		want   string // Step.ComparedClaim of the step that revokes
	}{
		{claims: map[string]any{"sub": "u"}, want: "missing"},
		{claims: map[string]any{"sub": "u", "ver": "v9"}, want: "malformed"},
		{claims: map[string]any{"sub": "u", "ver": 6}, want: ""},
		{claims: map[string]any{"sub": "v", "iat": "x"}, want: "malformed"},
		{claims: map[string]any{"sub": "v", "iat": nil}, want: "missing"}, // nil removes the claim
		{claims: map[string]any{"sub": "v", "iat": t0/1000 - 1}, want: ""},
	} {
		v, steps := table.Explain(token(t, t0, tc.claims), t0)
		wantStatus(t, fmt.Sprint(tc.claims), v, Revoked)

		got := "no step revokes"
		for _, s := range steps {
			if s.Result == "revokes" {
				got = s.ComparedClaim
			}
		}
		if got != tc.want {
			t.Errorf("Explain(%v): ComparedClaim = %q, want %q", tc.claims, got, tc.want)
		}
	}
}
