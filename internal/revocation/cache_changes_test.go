package revocation

import (
	"fmt"
	"slices"
	"testing"
)

// onlyEverything is what Changes.Since returns to invalidate all cached verdicts.
var onlyEverything = []Slot{Everything}

// If the log cannot tell a reader what has changed since its position, Since returns Everything and Next does not let
// the reader wait.
func TestChangesInvalidateEverythingForUnknownPosition(t *testing.T) {
	// A full ring buffer still has all changes.
	c := NewChanges()
	for s := range Slot(maxChanges) {
		c.add(s+1, 0)
	}
	if at, changed := c.Since(c.Run(), 0); at != maxChanges || len(changed) != maxChanges {
		t.Fatalf("Since(0) of a full ring = position %d, %d slots, want %d of each", at, len(changed), maxChanges)
	}

	c.add(7, 0) // overwrites the first change
	for name, from := range map[string]struct {
		run      string
		position uint64
	}{
		"the position has left the ring buffer": {
			run:      c.Run(),
			position: 0,
		},
		"the position is ahead of the log": {
			run:      c.Run(),
			position: maxChanges + 2,
		},
		"the reader knows no log yet": {
			run:      "",
			position: maxChanges + 1,
		},
		"the position is from another log": {
			run:      NewChanges().Run(),
			position: maxChanges + 1,
		},
	} {
		at, changed := c.Since(from.run, from.position)
		if at != maxChanges+1 {
			t.Errorf("%s: Since() = position %d, want %d", name, at, maxChanges+1)
		}
		if !slices.Equal(changed, onlyEverything) {
			t.Errorf("%s: Since() = %d slots, want only Everything", name, len(changed))
		}
		if c.Next(from.run, from.position) != nil {
			t.Errorf("%s: Next() = a channel, want nil", name)
		}
	}
}

// A change closes the channel on which a reader waits, and nothing closes it earlier.
func TestChangeWakesWaitingReader(t *testing.T) {
	c := NewChanges()
	next := c.Next(c.Run(), 0)
	select {
	case <-next:
		t.Fatal("the channel of Next is closed before any change, want it open")
	default:
	}

	c.add(9, 0)
	<-next
}

// Consecutive changes to one slot are logged once, and Since returns each slot once.
func TestChangesSkipRepeatedSlots(t *testing.T) {
	c := NewChanges()

	// These five changes are logged as three: 9, 4, 9.
	for _, s := range []Slot{9, 9, 9, 4, 9} {
		c.add(s, 0)
	}
	if at, changed := c.Since(c.Run(), 0); at != 3 || !slices.Equal(changed, []Slot{4, 9}) {
		t.Errorf("Since(0) = %d, %v, want 3, [4 9]", at, changed)
	}
}

// Merging a record that the table already has still logs its slot. The first writer may have stalled between storing
// and logging, and the second must not acknowledge the record while libraries still cache Active.
func TestMergeOfKnownRecordStillLogsItsSlot(t *testing.T) {
	table := newTable(t, Policy{})

	// Define the shape first, since a new shape invalidates everything. Then let a library cache Active.
	write(t, table, Request{Match: match(t, "iss=i,jti=other")}, t0)
	l := newCachingLibrary(table)
	c := token(t, t0, map[string]any{"iss": "i", "jti": "j"})
	l.check(c, t0)

	// The first writer stores the record without logging it, so the library keeps its verdict.
	changes := table.changes.Swap(nil)
	plan := write(t, table, Request{Match: match(t, "iss=i,jti=j")}, t0)
	table.changes.Store(changes)
	if status, hit := l.check(c, t0); status != Active || !hit {
		t.Fatalf("check(before the slot is logged) = %s, cached: %t, want active from the cache", status, hit)
	}

	// The second writer brings the same record.
	if putRevocation(t, table, plan.Main(), t0).Changed {
		t.Fatal("Merge(the same record again) changed the table, want no change")
	}
	if status, _ := l.check(c, t0); status != Revoked {
		t.Errorf("check(after the second writer) = %s, want %s", status, Revoked)
	}
}

// A table keeps no invalidation log until somebody asks for it, so writes do not pay for a log that nobody reads.
func TestWritesStartNoInvalidationLog(t *testing.T) {
	table := newTable(t, Policy{})
	for _, m := range []string{"iss=i,jti=x", "iss=i,sid=x", "iss=i,sub=x"} {
		write(t, table, Request{Match: match(t, m)}, t0)
	}
	if table.changes.Load() != nil {
		t.Fatal("the table has a log before the first call of Changes, want none")
	}
}

// The same token has different slots in two tables with the same fingerprint key. Each invalidation log maps tokens to
// slots by its own secret, so that a slot does not identify a token.
func TestSlotsOfATokenDifferBetweenTables(t *testing.T) {
	var slots [][]Slot
	for range 2 {
		table := newTable(t, Policy{})
		// A token has a slot for each shape that has had a record, so write three shapes.
		for _, m := range []string{"iss=i,jti=x", "iss=i,sid=x", "iss=i,sub=x"} {
			write(t, table, Request{Match: match(t, m)}, t0)
		}

		c := token(t, t0, map[string]any{"iss": "i", "jti": "j", "sid": "s", "sub": "u"})
		slots = append(slots, table.Validity(c, Active, t0, t0).Slots)
	}

	if len(slots[0]) < 2 {
		t.Errorf("Validity().Slots = %v, want at least 2", slots[0])
	}
	if slices.Equal(slots[0], slots[1]) {
		t.Errorf("Validity().Slots = %v in both runs, want different ones", slots[0])
	}
}

// Adding a fingerprint key invalidates all cached verdicts, because records under the new key have other slots.
func TestNewFingerprintKeyInvalidatesEverything(t *testing.T) {
	table := newTable(t, Policy{})
	c := table.Changes()

	ring, err := table.Ring().Add(Key{7})
	if err != nil {
		t.Fatalf("Ring.Add: %v", err)
	}
	if err := table.SetRing(ring, t0); err != nil {
		t.Fatalf("SetRing: %v", err)
	}

	if _, changed := c.Since(c.Run(), 0); !slices.Equal(changed, onlyEverything) {
		t.Errorf("Since(0) = %v, want only Everything", changed)
	}
}

// BenchmarkChanges measures a merge without and with an invalidation log, and the computation of a validity.
func BenchmarkChanges(b *testing.B) {
	table := newTable(b, Policy{})
	var records []Record
	for i := range 1024 {
		plan := write(b, table, Request{Match: match(b, fmt.Sprint("iss=i,jti=", i))}, t0)
		records = append(records, table.Record(plan.Main()))
	}

	merge := func(b *testing.B) {
		for i := 0; b.Loop(); i++ {
			if _, err := table.Merge(records[i%len(records)], 1, t0, false); err != nil {
				b.Fatalf("Merge: %v", err)
			}
		}
	}
	b.Run("merge", merge)
	table.Changes()
	b.Run("merge followed", merge)

	write(b, table, Request{Match: match(b, "iss=i,sid=x")}, t0)
	write(b, table, Request{Match: match(b, "iss=i,sub=x")}, t0)
	c := token(b, t0, map[string]any{"iss": "i", "jti": "j", "sid": "s", "sub": "u"})
	b.Run("validity", func(b *testing.B) {
		for b.Loop() {
			table.Validity(c, Active, t0, t0)
		}
	})
}
