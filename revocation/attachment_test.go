package revocation

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
)

const attachedAt = 1_793_620_800_000

// attaching plans a deny of an id with a value, and returns its records.
func attaching(t *testing.T, table *Table, id, value string, now int64) (Plan, []Record) {
	t.Helper()
	r := Request{Match: match(t, "jti="+id), Attachment: &Attachment{Name: id, Value: value, Group: "g"}}
	plan, err := table.Spell(r, now, now)
	if err != nil {
		t.Fatalf("Spell: %v", err)
	}
	var records []Record
	for _, rev := range plan.Revocations {
		records = append(records, table.Record(rev))
	}
	return plan, records
}

func mergeAttached(t *testing.T, table *Table, records []Record) {
	t.Helper()
	for _, r := range records {
		shape := Shape{Names: []string{"jti"}}
		if r.IsPart() {
			shape = partShape
		}
		if _, err := table.Define(shape, r.ExpiresAt, attachedAt, Unbound); err != nil {
			t.Fatalf("Define: %v", err)
		}
		if _, err := table.Merge(r, 1, attachedAt, false); err != nil || r.Plausible(attachedAt+1000) != nil {
			t.Fatal(err)
		}
	}
}

// Nodes that do not see each other write values. In whatever order the records arrive, each name has its own value, or
// is known to have lost it. No record shows a value.
func TestAttachmentsOfSeveralNodes(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var all []Record
	values, lost := map[string][]string{}, 0
	for node := range 60 {
		table := newTable(t, Policy{})
		for i := range 12 {
			id, value := fmt.Sprint(node, "-", i%10), fmt.Sprint("a secret of ", node, "-", i/3)
			_, records := attaching(t, table, id, value, attachedAt+rng.Int64N(1000))
			mergeAttached(t, table, records)
			all, values[id] = append(all, records...), append(values[id], value)
		}
	}
	rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	table := newTable(t, Policy{})
	mergeAttached(t, table, all)
	for _, r := range all {
		if bytes.Contains(binary.BigEndian.AppendUint64(nil, uint64(r.Value)), []byte("secr")) {
			t.Fatal("a record shows its value")
		}
	}
	for id, written := range values {
		plan, _ := attaching(t, table, id, "", attachedAt)
		deny, _ := table.Get(table.Record(plan.Main()).Fingerprint, attachedAt)
		a := table.Attached(&Lookup{Name: id, Group: "g", Rule: Rule{Value: deny.Value, Tagged: deny.tagged()}}, attachedAt)
		if a.Lost && !a.Found {
			lost++
		} else if string(a.Value) != written[len(written)-1] {
			t.Errorf("%s has %q, and was given %q", id, a.Value, written)
		}
	}
	if lost == 0 || lost > len(values)/4 { // 240 shared values meet in 1000 tags
		t.Errorf("%d of %d values are lost", lost, len(values))
	}
}

// A reader that remembers its last value gets the same answers as a new one, while the records of other nodes arrive.
func TestLastRead(t *testing.T) {
	table, last := newTable(t, Policy{}), new(LastRead)
	ask := func(l Lookup) Attached {
		t.Helper()
		want := table.Attached(&l, attachedAt)
		l.Last = last
		got := table.Attached(&l, attachedAt)
		if got.Found != want.Found || got.Lost != want.Lost || !bytes.Equal(got.Value, want.Value) {
			t.Fatalf("%s: %+v, want %+v", l.Name, got, want)
		}
		return got
	}
	var shared []Lookup
	rivals := 0
	for node := range 150 {
		other := newTable(t, Policy{})
		id, value := fmt.Sprint("id", node), fmt.Sprint("value of ", node)
		attaching(t, other, "first", value, attachedAt) // the second one is shared
		plan, records := attaching(t, other, id, value, attachedAt)
		l := Lookup{Name: id, Group: "g", Rule: Rule{Value: plan.Main().Value, Tagged: true}}
		before := ask(l).Found // the value of another node has the tag, and is remembered now
		mergeAttached(t, table, records)
		if after := ask(l); before && after.Lost {
			rivals++
		}
		ask(l)
		ask(Lookup{Name: id, Group: "h", Rule: l.Rule})
		shared = append(shared, l)
	}
	for _, l := range shared {
		ask(l)
	}
	if rivals == 0 {
		t.Error("no remembered value got a rival")
	}
}
