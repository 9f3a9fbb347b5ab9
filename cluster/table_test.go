package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

// tableAfterManyDeaths returns a table in which 3*maxFormerMembers nodes have joined and died, one each second.
func tableAfterManyDeaths(t *testing.T) *memberTable {
	t.Helper()
	fake := clocktest.New(time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC))
	table := newMemberTable("self", false, fake)
	if _, err := table.setLocalMeta(Meta{State: Ready}); err != nil {
		t.Fatal(err)
	}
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

// A table that lists as many dead members as it can admits MaxMembers live ones, and no more.
func TestTableAdmitsExactlyMaxMembers(t *testing.T) {
	table := tableAfterManyDeaths(t)
	admitted := 0
	for i := range 2 * (MaxMembers + maxFormerMembers) {
		n := memberlistNode(t, fmt.Sprintf("m%d", i))
		if table.NotifyAlive(n) == nil {
			table.NotifyJoin(n)
			admitted++
		}
	}
	if admitted != MaxMembers || len(table.list()) != MaxMembers+maxFormerMembers {
		t.Errorf("NotifyAlive admitted %d and list() has %d, want %d and %d",
			admitted, len(table.list()), MaxMembers, MaxMembers+maxFormerMembers)
	}
}

func memberlistNode(t *testing.T, name string) *memberlist.Node {
	return &memberlist.Node{Name: name, Addr: []byte{10, 0, 0, 1}, Port: 7956, Meta: metaBytes(t, Meta{State: Ready})}
}
