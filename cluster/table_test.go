package cluster

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

// emptyTable returns the table of the node "self", and its clock.
func emptyTable(t *testing.T) (*memberTable, *clocktest.Fake) {
	t.Helper()
	fake := clocktest.New(time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC))
	table := newMemberTable("self", false, fake)
	if _, err := table.setLocalMeta(Meta{State: Ready}); err != nil {
		t.Fatal(err)
	}
	return table, fake
}

// tableAfterManyDeaths returns a table in which 3*maxFormerMembers nodes have joined and died, one each second.
func tableAfterManyDeaths(t *testing.T) *memberTable {
	t.Helper()
	table, fake := emptyTable(t)
	for i := range 3 * maxFormerMembers {
		n := memberlistNode(t, fmt.Sprintf("n%d", i))
		fake.Advance(time.Second)
		table.NotifyJoin(n)
		table.NotifyLeave(n)
	}
	return table
}

// The table lists only the maxFormerMembers members that have died last.
func TestTableEvictsTheOldestDeadMembers(t *testing.T) {
	table := tableAfterManyDeaths(t)
	if got := len(table.list()); got != maxFormerMembers {
		t.Errorf("list() = %d members, want %d", got, maxFormerMembers)
	}
	last := fmt.Sprintf("n%d", 3*maxFormerMembers-1)
	if got := statusOf(&Members{table: table}, last); got != Dead {
		t.Errorf("status of %s = %v, want dead", last, got)
	}
}

// A table that lists as many dead members as it can admits maxMembers live ones, and no more.
func TestTableAdmitsExactlyMaxMembers(t *testing.T) {
	table := tableAfterManyDeaths(t)
	admitted := 0
	for i := range 2 * (maxMembers + maxFormerMembers) {
		n := memberlistNode(t, fmt.Sprintf("m%d", i))
		if table.NotifyAlive(n) == nil {
			table.NotifyJoin(n)
			admitted++
		}
	}
	if admitted != maxMembers || len(table.list()) != maxMembers+maxFormerMembers {
		t.Errorf("NotifyAlive admitted %d and list() has %d, want %d and %d",
			admitted, len(table.list()), maxMembers, maxMembers+maxFormerMembers)
	}
}

// A full table still admits the members that it lists, or they could neither return nor refute a suspicion.
func TestFullTableAdmitsKnownMembers(t *testing.T) {
	table, _ := emptyTable(t)
	for i := range maxMembers + maxFormerMembers {
		table.NotifyJoin(memberlistNode(t, fmt.Sprintf("m%d", i)))
	}
	if err := table.NotifyAlive(memberlistNode(t, "m0")); err != nil {
		t.Errorf("NotifyAlive(a member) = %v, want nil", err)
	}
}

// A node is kept out for its cluster id only if both sides know theirs, and they differ.
func TestTableRefusesOnlyAnotherCluster(t *testing.T) {
	for _, test := range []struct {
		own, other byte
		want       error
	}{{1, 1, nil}, {0, 1, nil}, {1, 0, nil}, {1, 2, errOtherCluster}} {
		table, _ := emptyTable(t)
		if _, err := table.setLocalMeta(Meta{State: Ready, Cluster: [16]byte{test.own}}); err != nil {
			t.Fatal(err)
		}

		n := memberlistNode(t, "a")
		n.Meta = metaBytes(t, Meta{State: Ready, Cluster: [16]byte{test.other}})
		if err := table.NotifyAlive(n); !errors.Is(err, test.want) {
			t.Errorf("cluster %d: NotifyAlive(node of cluster %d) = %v, want %v", test.own, test.other, err, test.want)
		}
	}
}

// Gossip arrives late and out of order, so a message counts only if the member has not overruled it since. That matters
// most for Left: no node dials such a member, or waits for it in a change of keys.
func TestStatusIgnoresOutdatedGossip(t *testing.T) {
	var table *memberTable
	var fake *clocktest.Fake
	n := memberlistNode(t, "a")

	type steps []func()
	alive := func(incarnation uint32) func() { return func() { table.sawAlive("a", incarnation) } }
	suspect := func(incarnation uint32) func() { return func() { table.sawSuspect("a", incarnation) } }
	leave := func(incarnation uint32) func() { return func() { table.sawLeft("a", incarnation) } }
	wait := func(d time.Duration) func() { return func() { fake.Advance(d) } }
	gone := func() { table.NotifyLeave(n) }
	back := func() { table.NotifyJoin(n) }

	for name, test := range map[string]struct {
		steps steps
		want  Status
	}{
		"no leave":                    {steps{gone}, Dead},
		"current leave":               {steps{alive(5), leave(5), gone}, Left},
		"leave ahead of alive":        {steps{alive(5), leave(6), gone}, Left},
		"unconfirmed leave":           {steps{alive(5), leave(5)}, Alive},
		"outdated leave":              {steps{alive(5), leave(4), gone}, Dead},
		"outdated alive and leave":    {steps{alive(5), alive(4), leave(4), gone}, Dead},
		"refuted leave":               {steps{leave(5), alive(6), gone}, Dead},
		"leave before a restart":      {steps{leave(5), gone, alive(1), back, gone}, Dead},
		"leave after a restart":       {steps{alive(5), gone, alive(1), back, leave(1), gone}, Left},
		"current suspicion":           {steps{alive(5), suspect(5)}, Suspect},
		"outdated suspicion":          {steps{alive(5), suspect(4)}, Alive},
		"refuted suspicion":           {steps{suspect(5), alive(6)}, Alive},
		"outdated refutation":         {steps{suspect(5), alive(5)}, Suspect},
		"suspicion before a restart":  {steps{suspect(5), gone, back}, Alive},
		"suspicion of an old member":  {steps{wait(time.Hour), suspect(5), wait(time.Minute)}, Suspect},
		"suspicion without a verdict": {steps{suspect(5), wait(maxSuspicionAge)}, Alive},
	} {
		table, fake = emptyTable(t)
		table.NotifyJoin(n)
		for _, step := range test.steps {
			step()
		}
		if got := statusOf(&Members{table: table}, "a"); got != test.want {
			t.Errorf("%s: status = %v, want %v", name, got, test.want)
		}
	}
}

// Only a dead member can be forgotten: one that runs must still be dialled.
func TestTableForgetsOnlyDeadMembers(t *testing.T) {
	table, _ := emptyTable(t)
	table.NotifyJoin(memberlistNode(t, "alive"))
	table.NotifyJoin(memberlistNode(t, "dead"))
	table.NotifyLeave(memberlistNode(t, "dead"))

	for name, want := range map[string]struct {
		err    error
		status Status
	}{"alive": {ErrPresent, Alive}, "dead": {nil, Left}, "unknown": {}} {
		err := table.forget(name)
		if got := statusOf(&Members{table: table}, name); !errors.Is(err, want.err) || got != want.status {
			t.Errorf("forget(%q) = %v, status = %v; want %v, %v", name, err, got, want.err, want.status)
		}
	}
}

// A join and a death each wake the table's listeners, and begin a period in which the rejoin loop compares lists.
func TestTableSignalsJoinsAndDeaths(t *testing.T) {
	table, fake := emptyTable(t)
	fake.Advance(time.Hour)
	for _, call := range []struct {
		name   string
		notify func(*memberlist.Node)
	}{{"NotifyJoin", table.NotifyJoin}, {"NotifyLeave", table.NotifyLeave}} {
		call.notify(memberlistNode(t, "a"))
		if a, b := len(table.changed), len(table.peersChanged); a != 1 || b != 1 {
			t.Fatalf("%s sent %d and %d signals, want one on each channel", call.name, a, b)
		}
		<-table.changed
		<-table.peersChanged

		fake.Advance(time.Second)
		if long, short := table.changedWithin(time.Minute), table.changedWithin(time.Second); !long || short {
			t.Errorf("1s after %s: changedWithin(1m), (1s) = %t, %t; want true, false", call.name, long, short)
		}
		fake.Advance(time.Hour)
	}
}

func memberlistNode(t *testing.T, name string) *memberlist.Node {
	return &memberlist.Node{Name: name, Addr: []byte{10, 0, 0, 1}, Port: 7956, Meta: metaBytes(t, Meta{State: Ready})}
}
