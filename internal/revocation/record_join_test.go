package revocation

import (
	"testing"

	"pgregory.net/rapid"
)

// joinableRecords generates records of one class group that all have the same fingerprint. It often draws from only a
// few values, so that ties happen.
func joinableRecords(group Class) *rapid.Generator[Record] {
	return rapid.Custom(func(t *rapid.T) Record {
		class := group
		if group == ClassBlock && rapid.Bool().Draw(t, "lifts") {
			class = ClassUnblock
		}
		return Record{
			Fingerprint: Fingerprint{1, 2}, Shape: 3, Class: class,
			Value:     rapid.OneOf(rapid.Int64Range(0, 3), rapid.Int64Range(0, maxNumericDate*1000-1)).Draw(t, "value"),
			ExpiresAt: rapid.OneOf(rapid.Uint32Range(1, 4), rapid.Uint32Range(1, maxExpiresAt)).Draw(t, "expires"),
			Reason:    Reason(rapid.Byte().Draw(t, "reason")),
			Flags:     rapid.Uint16().Draw(t, "flags"),
		}
	})
}

// classGroups has every result of Class.group, and a class that this release does not know.
var classGroups = []Class{ClassDeny, ClassIssuedBefore, ClassBelow, ClassBlock, ClassKeep, 77}

// For every class, Join obeys the laws of a semilattice: it is commutative, associative and idempotent, with Covers as
// its order. Nodes rely on this to agree, in whatever order and however often records arrive.
func TestJoinObeysTheSemilatticeLaws(t *testing.T) {
	for _, group := range classGroups {
		t.Run(group.String(), func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				g := joinableRecords(group)
				a, b, c := g.Draw(t, "a"), g.Draw(t, "b"), g.Draw(t, "c")

				ab := Join(a, b)
				if ab != Join(b, a) {
					t.Fatalf("Join(a, b) = %+v, want Join(b, a) = %+v", ab, Join(b, a))
				}
				if left, right := Join(ab, c), Join(a, Join(b, c)); left != right {
					t.Fatalf("Join(Join(a, b), c) = %+v, want Join(a, Join(b, c)) = %+v", left, right)
				}
				if Join(a, a) != a {
					t.Fatalf("Join(a, a) = %+v, want a = %+v", Join(a, a), a)
				}

				// The join covers both records, and Covers is reflexive, antisymmetric and transitive.
				if !Covers(ab, a) || !Covers(ab, b) {
					t.Fatalf("Join(a, b) = %+v, want it to cover both %+v and %+v", ab, a, b)
				}
				if !Covers(a, a) {
					t.Fatalf("Covers(a, a) = false for %+v, want true", a)
				}
				if Covers(a, b) && Covers(b, a) && a != b {
					t.Fatalf("%+v and %+v cover each other, want that only of equal records", a, b)
				}
				if Covers(a, b) && Covers(b, c) && !Covers(a, c) {
					t.Fatal("Covers(a, c) = false, want true because a covers b and b covers c")
				}
			})
		})
	}
}

// A join denies at least what either record did, for at least as long, unless it is an unblock that wins.
func TestJoinIsNeverLessStrict(t *testing.T) {
	for _, group := range classGroups {
		t.Run(group.String(), func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				g := joinableRecords(group)
				a, b := g.Draw(t, "a"), g.Draw(t, "b")
				j := Join(a, b)

				if group == ClassBlock {
					// The later timestamp wins, and at a tie the block, so an older unblock never lifts a block.
					newest := a
					if b.Value > a.Value || b.Value == a.Value && a.Class == ClassUnblock {
						newest = b
					}
					if j.Class != newest.Class || j.Value != newest.Value || j.ExpiresAt < newest.ExpiresAt {
						t.Fatalf("Join = %+v, want the class, the value and at least the expiry of %+v", j, newest)
					}
					return
				}

				if j.ExpiresAt < a.ExpiresAt || j.ExpiresAt < b.ExpiresAt {
					t.Fatalf("Join expires at %d, want at least %d and %d", j.ExpiresAt, a.ExpiresAt, b.ExpiresAt)
				}
				if j.Class != a.Class {
					t.Fatalf("Join has the class %s, want %s", j.Class, a.Class)
				}
				if group != ClassDeny && (j.Value < a.Value || j.Value < b.Value) {
					t.Fatalf("Join has the threshold %d, want at least %d and %d", j.Value, a.Value, b.Value)
				}
				if group == ClassDeny && (j.Value > a.Value || j.Value > b.Value) {
					t.Fatalf("Join of denies has the time %d, want at most %d and %d", j.Value, a.Value, b.Value)
				}
			})
		})
	}
}

// The Delta of a merge says whether the table has changed, which record it holds now, and that record's dot (the id
// under which it is replicated). A node writes and forwards records by the Delta, so a wrong one would lose a record or
// send it forever.
func TestMergeReturnsExactlyWhatChanged(t *testing.T) {
	table := newTable(t, Policy{})
	rev := Revocation{
		Match:     match(t, "iss=i,sub=s"),
		Shape:     Shape{Names: []string{"iss", "sub"}, Compared: IAT},
		Class:     ClassIssuedBefore,
		Value:     t0,
		ExpiresAt: ceilSeconds(t0 + day),
	}
	if _, err := table.Define(rev.Shape, rev.ExpiresAt, t0, Unbound); err != nil {
		t.Fatalf("Define: %v", err)
	}
	first := testKey.Record(rev)

	// Each merge offers a dot, here an arbitrary number. The steps below build on each other.
	merge := func(r Record, dot uint64) Delta {
		t.Helper()
		d, err := table.Merge(r, dot, t0, false)
		if err != nil {
			t.Fatalf("Merge: %v", err)
		}
		return d
	}
	wantDelta := func(what string, got, want Delta) {
		t.Helper()
		if got != want {
			t.Fatalf("Merge(%s) = %+v, want %+v", what, got, want)
		}
	}

	// A new record changes the table. A repeated or weaker one does not, and the stored record keeps its dot.
	wantDelta("a new record", merge(first, 1), Delta{Changed: true, Record: first, Dot: 1})
	wantDelta("the same record", merge(first, 2), Delta{Record: first, Dot: 1})
	older := first
	older.Value -= hour
	wantDelta("an earlier cutoff", merge(older, 3), Delta{Record: first, Dot: 1})

	// A record that is stronger in every respect replaces the stored one.
	newer := first
	newer.Value += second
	newer.ExpiresAt++
	wantDelta("a later cutoff", merge(newer, 4), Delta{Changed: true, Record: newer, Dot: 4})

	// An earlier cutoff that lasts longer yields a third record (Joined). That has no dot (Loose) until it is itself
	// merged with one.
	longer := first
	longer.ExpiresAt += 100
	both := newer
	both.ExpiresAt = longer.ExpiresAt
	wantDelta("a longer cutoff", merge(longer, 5), Delta{Changed: true, Record: both, Joined: true})
	wantDelta("the longer cutoff again", merge(longer, 5), Delta{Record: both, Loose: true})
	wantDelta("the join with a dot", merge(both, 7), Delta{Record: both, Dot: 7, Loose: true})
	wantDelta("the longer cutoff after the join got a dot", merge(longer, 5), Delta{Record: both, Dot: 7})
	if held, dot, ok := table.Held(first, t0); !ok || held != both || dot != 7 {
		t.Fatalf("Held = %+v, dot %d, %v, want %+v, dot 7", held, dot, ok, both)
	}

	// Rename changes the dot only if it is given exactly the stored record.
	table.Rename(longer, 8, t0)
	if _, dot, _ := table.Held(first, t0); dot != 7 {
		t.Fatalf("Held after Rename of another record has the dot %d, want 7", dot)
	}
	table.Rename(both, 8, t0)
	if held, dot, ok := table.Held(first, t0); !ok || held != both || dot != 8 {
		t.Fatalf("Held after Rename = %+v, dot %d, %v, want %+v, dot 8", held, dot, ok, both)
	}

	// An expired record changes nothing. It would otherwise go back and forth between the nodes that have evicted it
	// and those that have not.
	rev.Match = match(t, "iss=i,sub=past")
	rev.Value = t0 - day
	rev.ExpiresAt = ceilSeconds(t0 - hour)
	past := testKey.Record(rev)
	if d := merge(past, 6); d.Changed {
		t.Fatalf("Merge(an expired record) = %+v, want no change", d)
	}
}

// Merge refuses a record whose fields contradict each other, its shape or the stored record, as only a forged or
// damaged one can. The stored record stays as it is.
func TestMergeRefusesForgedRecords(t *testing.T) {
	table := newTable(t, Policy{})
	// Store a deny and a cutoff, so that the table knows both shapes.
	deny := Revocation{
		Match:     match(t, "iss=i,jti=1"),
		Shape:     Shape{Names: []string{"iss", "jti"}},
		Class:     ClassDeny,
		Value:     t0,
		ExpiresAt: ceilSeconds(t0 + day),
	}
	cutoff := deny
	cutoff.Shape.Compared = IAT
	cutoff.Class = ClassIssuedBefore
	putRevocation(t, table, deny, t0)
	putRevocation(t, table, cutoff, t0)

	// Each forgery is the stored deny with one change.
	good := testKey.Record(deny)
	forge := func(change func(*Record)) Record { r := good; change(&r); return r }
	for name, r := range map[string]Record{
		"class 0":                       forge(func(r *Record) { r.Class = 0 }),
		"no ExpiresAt":                  forge(func(r *Record) { r.ExpiresAt = 0 }),
		"ExpiresAt beyond the maximum":  forge(func(r *Record) { r.ExpiresAt = ^uint32(0) }),
		"a negative time":               forge(func(r *Record) { r.Value = -1 }),
		"cutoff with a deny's shape":    forge(func(r *Record) { r.Class = ClassIssuedBefore }),
		"exemption with a deny's shape": forge(func(r *Record) { r.Class = ClassKeep }),
		"threshold with a deny's shape": forge(func(r *Record) { r.Class = ClassBelow }),
		"deny with a cutoff's shape":    forge(func(r *Record) { r.Shape = cutoff.Shape.ID() }),
		"cutoff with the fingerprint of the stored deny": forge(func(r *Record) {
			r.Class, r.Shape = ClassIssuedBefore, cutoff.Shape.ID()
		}),
		"block with the fingerprint of the stored deny": forge(func(r *Record) { r.Class = ClassBlock }),
	} {
		if _, err := table.Merge(r, 1, t0, false); !isErr(err, ErrRecord) {
			t.Errorf("Merge(%s) = %v, want ErrRecord", name, err)
		}
	}
	if _, err := table.Merge(forge(func(r *Record) { r.Shape++ }), 1, t0, false); !isErr(err, ErrUnknownShape) {
		t.Errorf("Merge(an undefined shape) = %v, want ErrUnknownShape", err)
	}

	if held, _, ok := table.Held(good, t0); !ok || held != good {
		t.Errorf("Held after the refused merges = %+v, %v, want %+v", held, ok, good)
	}
}
