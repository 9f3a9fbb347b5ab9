package revocation

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
)

// attachmentNow is the time of the tests in this file, in Unix milliseconds.
const attachmentNow = 1_793_620_800_000

// planAttachment plans the deny of a jti with an attached value in the group "g", and returns the plan and its records.
func planAttachment(t *testing.T, table *Table, id, value string, now int64) (Plan, []Record) {
	t.Helper()
	r := Request{Match: match(t, "jti="+id), Attachment: &Attachment{Name: id, Value: value, Group: "g"}}
	plan, err := table.Plan(r, bothClocks(now))
	if err != nil {
		t.Fatalf("Plan: %v", err)
	}
	var records []Record
	for _, rev := range plan.Revocations {
		records = append(records, table.Record(rev))
	}
	return plan, records
}

// mergeAttached stores records from planAttachment in table, and checks that another node would accept their times.
func mergeAttached(t *testing.T, table *Table, records []Record) {
	t.Helper()
	for _, r := range records {
		shape := Shape{Names: []string{"jti"}}
		if r.IsPart() {
			shape = partShape
		}
		if _, err := table.Define(shape, r.ExpiresAt, attachmentNow, Unbound); err != nil {
			t.Fatalf("Define: %v", err)
		}
		if _, err := table.Merge(r, 1, attachmentNow, false); err != nil {
			t.Fatalf("Merge: %v", err)
		}
		if err := r.Plausible(attachmentNow + 1000); err != nil {
			t.Fatalf("Plausible(%+v) = %v, want no error", r, err)
		}
	}
}

// Nodes that do not see each other write attachments, and their records are merged in random order. Each name then has
// its last value or reports it as lost, and never has another name's value.
func TestConcurrentAttachmentsAreCorrectOrReportedLost(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))

	// Each node writes 4 values, three times in a row each so that they become shared. Two ids are written twice.
	var all []Record
	values := map[string][]string{} // for each id, in the order of writing
	for node := range 60 {
		table := newTable(t, Policy{})
		for i := range 12 {
			id, value := fmt.Sprint(node, "-", i%10), fmt.Sprint("a secret of ", node, "-", i/3)
			_, records := planAttachment(t, table, id, value, attachmentNow+rng.Int64N(1000))
			mergeAttached(t, table, records)
			all = append(all, records...)
			values[id] = append(values[id], value)
		}
	}

	// One table receives all records in random order.
	rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	table := newTable(t, Policy{})
	mergeAttached(t, table, all)

	t.Run("no record contains plain text", func(t *testing.T) {
		for _, r := range all {
			// A record holds 8 bytes of a value, so look for a short piece of "a secret of".
			if bytes.Contains(binary.BigEndian.AppendUint64(nil, uint64(r.Value)), []byte("secr")) {
				t.Fatalf("record %+v contains plain text, want it encrypted", r)
			}
		}
	})

	t.Run("each name has its last value or reports it as lost", func(t *testing.T) {
		// Read each value back. The plan only serves to find the id's stored deny, which a lookup needs.
		lost := 0
		for id, written := range values {
			plan, _ := planAttachment(t, table, id, "", attachmentNow)
			deny, _ := table.Get(table.Record(plan.Main()).Fingerprint, attachmentNow)
			rule := Rule{Value: deny.Value, Tagged: deny.tagged()}
			a := table.Attached(&Lookup{Name: id, Group: "g", Rule: rule}, attachmentNow)
			if a.Lost && !a.Found {
				lost++
			} else if string(a.Value) != written[len(written)-1] {
				t.Errorf("Attached(%s) = %q, want the last of %q", id, a.Value, written)
			}
		}

		// The 240 values (4 on each of 60 nodes) are each stored under one of 1000 numbers, their tags. A few must
		// collide, and are then reported as lost.
		if lost == 0 || lost > len(values)/4 {
			t.Errorf("%d of %d values are lost, want at least one and at most a quarter", lost, len(values))
		}
	})
}

// A lookup with a LastRead cache gets the same result as one without. That holds even when another node stores a
// different value under the same number (tag) as the cached one, which makes both unreadable.
func TestLastReadCacheDoesNotChangeResults(t *testing.T) {
	table, last := newTable(t, Policy{}), new(LastRead)

	// lookUp reads a value with and without the cache, and compares the results.
	lookUp := func(l Lookup) Attached {
		t.Helper()
		want := table.Attached(&l, attachmentNow)
		l.Last = last
		got := table.Attached(&l, attachmentNow)
		if got.Found != want.Found || got.Lost != want.Lost || !bytes.Equal(got.Value, want.Value) {
			t.Fatalf("Attached(%s) with the cache = %+v, want %+v as without", l.Name, got, want)
		}
		return got
	}

	// 150 nodes each store one shared value. With only 1000 tags, that is enough for some to collide.
	var shared []Lookup
	collisions := 0
	for node := range 150 {
		other := newTable(t, Policy{})
		id, value := fmt.Sprint("id", node), fmt.Sprint("value of ", node)
		planAttachment(t, other, "first", value, attachmentNow) // a value is shared from its second write on
		plan, records := planAttachment(t, other, id, value, attachmentNow)
		l := Lookup{Name: id, Group: "g", Rule: Rule{Value: plan.Main().Value, Tagged: true}}

		// If an earlier node's value has the same tag, this lookup caches it, and the merge makes the two collide.
		before := lookUp(l).Found
		mergeAttached(t, table, records)

		// Neither a repeated lookup nor one in another group may get a stale result.
		if after := lookUp(l); before && after.Lost {
			collisions++
		}
		lookUp(l)
		lookUp(Lookup{Name: id, Group: "h", Rule: l.Rule})
		shared = append(shared, l)
	}

	for _, l := range shared {
		lookUp(l)
	}
	if collisions == 0 {
		t.Error("no cached value collided with a later one, want at least one such case")
	}
}
