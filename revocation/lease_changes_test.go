package revocation

import (
	"fmt"
	"slices"
	"testing"
)

var everything = []Slot{Everything}

// A reader that the list cannot serve must forget all, and must not wait.
func TestChangesLost(t *testing.T) {
	c := NewChanges()
	for s := range Slot(MaxChanges) {
		c.add(s + 1)
	}
	if at, changed := c.Since(c.Run(), 0); at != MaxChanges || len(changed) != MaxChanges {
		t.Fatalf("a full ring: position %d with %d slots", at, len(changed))
	}
	c.add(7)
	for name, from := range map[string]struct {
		run      string
		position uint64
	}{
		"overwritten": {c.Run(), 0},
		"ahead":       {c.Run(), MaxChanges + 2},
		"first call":  {"", MaxChanges + 1},
		"other run":   {NewChanges().Run(), MaxChanges + 1},
	} {
		if at, changed := c.Since(from.run, from.position); at != MaxChanges+1 || !slices.Equal(changed, everything) {
			t.Errorf("%s: position %d with %d slots", name, at, len(changed))
		}
		if c.Next(from.run, from.position) != nil {
			t.Errorf("%s: the reader waits", name)
		}
	}
}

func TestChangesWake(t *testing.T) {
	c := NewChanges()
	next := c.Next(c.Run(), 0)
	select {
	case <-next:
		t.Fatal("woken without a change")
	default:
	}
	for _, s := range []Slot{9, 9, 9, 4, 9} {
		c.add(s)
	}
	<-next
	if at, changed := c.Since(c.Run(), 0); at != 3 || !slices.Equal(changed, []Slot{4, 9}) {
		t.Errorf("position %d with %v", at, changed)
	}
}

// Two writers bring the same record. The first has stored it and is stopped before it adds the slot. The second must
// not return without it.
func TestChangesOfRepeatedRecord(t *testing.T) {
	table := newTable(t, Policy{})
	write(t, table, Request{Match: match(t, "iss=i,jti=other")}, t0)
	l, c := newLibrary(table), token(t, t0, map[string]any{"iss": "i", "jti": "j"})
	l.check(c, t0)
	changes := table.changes.Swap(nil)
	plan := write(t, table, Request{Match: match(t, "iss=i,jti=j")}, t0)
	table.changes.Store(changes)
	if status, hit := l.check(c, t0); status != Active || !hit {
		t.Fatalf("before the slot: %s, from memory: %v", status, hit)
	}
	if put(t, table, plan.Main(), t0).Changed {
		t.Fatal("the record was new")
	}
	if status, _ := l.check(c, t0); status != Revoked {
		t.Errorf("after the second writer: %s", status)
	}
}

// A table that nobody follows keeps no list, and a reader cannot tell from a slot whom a record of another run means.
func TestChangesBeginLate(t *testing.T) {
	var slots [][]Slot
	for range 2 {
		table := newTable(t, Policy{})
		for _, m := range []string{"iss=i,jti=x", "iss=i,sid=x", "iss=i,sub=x"} {
			write(t, table, Request{Match: match(t, m)}, t0)
		}
		if table.changes.Load() != nil {
			t.Fatal("there is a list")
		}
		c := token(t, t0, map[string]any{"iss": "i", "jti": "j", "sid": "s", "sub": "u"})
		slots = append(slots, table.Lease(c, Active, t0, t0).Slots)
	}
	if len(slots[0]) < 2 || slices.Equal(slots[0], slots[1]) {
		t.Errorf("the slots in two runs: %v", slots)
	}
}

func TestChangesOfKeys(t *testing.T) {
	table := newTable(t, Policy{})
	c := table.Changes()
	ring, err := table.Ring().Add(Key{7})
	if err != nil || table.SetRing(ring, t0) != nil {
		t.Fatal("no second key: ", err)
	}
	if _, changed := c.Since(c.Run(), 0); !slices.Equal(changed, everything) {
		t.Errorf("changed: %v", changed)
	}
}

// BenchmarkChanges shows what a follower costs a merge, and what a lease costs beside a check.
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
	b.Run("lease", func(b *testing.B) {
		for b.Loop() {
			table.Lease(c, Active, t0, t0)
		}
	})
}
