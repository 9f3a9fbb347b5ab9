package revocation

import (
	"testing"

	"pgregory.net/rapid"
)

// tableRest is a Rest that reads the records of a table. If doubtful is set, it acts like a Bloom filter: it returns
// Doubtful for every record that it has, and for a quarter of the other fingerprints.
type tableRest struct {
	table    *Table
	now      int64
	doubtful bool
}

func (o tableRest) Held(f Fingerprint) (Record, Holding) {
	r, ok := o.table.Get(f, o.now)
	switch {
	case o.doubtful && (ok || f.Lo%4 == 0):
		return Record{}, Doubtful
	case ok:
		return r, Present
	}
	return Record{}, Absent
}

// CheckWith gives the same verdicts for records that are split between a table and a Rest as Check does with all of
// them in one table. If the Rest only says which records it may have, like a Bloom filter, the verdict is the same or
// Unknown with CauseUnanswered.
func TestCheckWithAgreesWithOneTable(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		whole := newTable(t, modelTestPolicy)
		olderHalf, newerHalf := newTable(t, modelTestPolicy), newTable(t, modelTestPolicy)

		// Plan random requests from the last two hours.
		var all []Revocation
		now := t0
		for range rapid.IntRange(1, 12).Draw(t, "requests") {
			at := t0 - rapid.Int64Range(0, 2*hour).Draw(t, "made before")
			if plan, err := whole.planBare(drawRequest(t, at), at, at); err == nil {
				all = append(all, plan.Revocations...)
			}
		}

		// Put each revocation into the whole table, and into one of the halves.
		for _, r := range all {
			putRevocation(t, whole, r, now)
			if rapid.Bool().Draw(t, "older") {
				putRevocation(t, olderHalf, r, now)
			} else {
				putRevocation(t, newerHalf, r, now)
			}
		}

		// olderHalf will be the Rest of newerHalf, so newerHalf must look up its shapes and classes too.
		for _, l := range olderHalf.LiveClasses(now) {
			if err := newerHalf.Await(l, now); err != nil {
				t.Fatalf("Await: %v", err)
			}
		}

		// With blocks, check only at the present time. One table forgets a block that a later one has replaced. If the
		// two are in different halves, the earlier one applies again once the later one has expired.
		maxDelay := 6 * hour
		for _, r := range all {
			if r.Class == ClassBlock {
				maxDelay = 0
			}
		}

		// Check random tokens, first with an exact Rest and then with one that acts like a filter.
		for range 8 {
			at := now + rapid.Int64Range(0, maxDelay).Draw(t, "checked later")
			tok := drawToken(t, at)
			c := claims(t, tok.payload())
			want := whole.Check(c, at)

			got := newerHalf.CheckWith(c, at, tableRest{table: olderHalf, now: at})
			if got.Status != want.Status || got.Cause != want.Cause {
				t.Fatalf("at t0%+d: CheckWith(%s) = %s (%s), want %s (%s) as in one table",
					at-t0, tok.payload(), got.Status, got.Cause, want.Status, want.Cause)
			}

			got = newerHalf.CheckWith(c, at, tableRest{table: olderHalf, now: at, doubtful: true})
			if got.Cause != CauseUnanswered && (got.Status != want.Status || got.Cause != want.Cause) {
				t.Fatalf("at t0%+d: CheckWith(%s, a filter) = %s (%s), want unanswered, or %s (%s) as in one table",
					at-t0, tok.payload(), got.Status, got.Cause, want.Status, want.Cause)
			}
		}
	})
}

// emptyRest is a Rest without records.
type emptyRest struct{}

func (emptyRest) Held(Fingerprint) (Record, Holding) { return Record{}, Absent }

// CheckWith does not allocate, even if it finds a record that revokes the token.
func TestCheckWithAllocatesNothing(t *testing.T) {
	table := newTable(t, Policy{})
	write(t, table, Request{Match: match(t, "iss=a,sub=u")}, t0)
	c := token(t, t0-minute, map[string]any{"iss": "a", "sub": "u"})
	var rest Rest = emptyRest{}

	if n := testing.AllocsPerRun(100, func() { table.CheckWith(c, t0, rest) }); n != 0 {
		t.Errorf("CheckWith allocates %v times, want 0", n)
	}
}

// The definition of an exemption's shape arrives before its first record. A check between the two finds no exemption,
// so the cutoff still revokes the token.
func TestExemptionShapeWithoutRecordExemptsNoToken(t *testing.T) {
	table := newTable(t, Policy{})
	write(t, table, Request{Match: match(t, "iss=a,sub=u")}, t0)

	// Define the shape that exempts one jti from this cutoff, for an hour, but merge no record.
	keep := Shape{Names: []string{"iss", "jti", "sub"}, Compared: IAT, Keep: true, KeepOf: []string{"iss", "sub"}}
	if _, err := table.Define(keep, uint32(t0/1000)+3600, t0, Unbound); err != nil {
		t.Fatalf("Define: %v", err)
	}

	c := token(t, t0-minute, map[string]any{"iss": "a", "sub": "u", "jti": "1"})
	wantStatus(t, "a token from before the cutoff", table.Check(c, t0), Revoked)
}
