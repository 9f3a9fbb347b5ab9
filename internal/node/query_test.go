package node

import (
	"slices"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// FreshFor, which limits how long libraries cache verdicts, runs down to 0 while the node is partitioned from the
// majority. It recovers when the partition heals.
func TestFreshForRunsDownWithoutAMajority(t *testing.T) {
	t.Parallel()
	clk := &shiftedWallClock{Clock: newRuntimeClock()}
	m := newMesh(t, Config{
		Durability: DurabilityMemory, Key: revocation.Key{1}, ProbeEvery: 20 * time.Millisecond, Clock: clk,
	}, "a", "b", "c")
	m.waitCaughtUp()
	a := m.nodes["a"]
	m.waitUntil("a is fresh", func() bool { return a.FreshFor() > 25*time.Second })

	// Cut a off from b and c. A forward shift of the wall clock counts as staleness, so it uses up the default
	// MaxStaleness of 30 s without a wait.
	m.cutLink["ab"]()
	m.cutLink["ac"]()
	m.waitUntil("a is alone", func() bool { return !a.replicator.connected("b") && !a.replicator.connected("c") })
	clk.shift.Store(int64(20 * time.Second))
	m.waitUntil("a has ten seconds left", func() bool { return a.FreshFor() <= 10*time.Second })
	clk.shift.Store(int64(31 * time.Second))
	m.waitUntil("a has no time left", func() bool { return a.FreshFor() == 0 })

	// With b, a has a majority again.
	m.link("a", "b")
	m.waitUntil("a is fresh again", func() bool { return a.FreshFor() > 25*time.Second })
}

// Libraries cache verdicts, each under the numbered slots in its validity, and follow a feed of the slots that have
// changed. By the time that a node holds a write, its feed names the slot of the revoked token. That is so whether the
// node took the write itself or got it from another one.
func TestWriteIsInChangeFeedOnceNodeHoldsIt(t *testing.T) {
	t.Parallel()
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "a", "b", "c")
	m.waitCaughtUp()
	now := time.Now()
	for name, n := range m.nodes {
		// A validity has a slot only for shapes that are in use, so first revoke some other jti. Then note the position
		// in the feed, and take a validity for a token whose jti is the name of the node.
		first := revokeLocally(t, m.nodes["a"], "first", now)
		m.waitUntil("the shape is known", func() bool { return n.Holds(t.Context(), []string{first}) })
		changes := n.table.Changes()
		position, _ := changes.Since("", 0)
		validity := n.table.Validity(claimsAt(t, now, name), revocation.Active, n.Now(), n.Now())

		// Revoke the cached token. The feed must name its slot, or slot 0, which stands for all verdicts.
		after := revokeLocally(t, m.nodes["a"], name, now)
		m.waitUntil("the write is there", func() bool { return n.Holds(t.Context(), []string{after}) })
		_, changed := changes.Since(changes.Run(), position)
		if len(validity.Slots) != 1 {
			t.Errorf("Validity on %s = %+v, want one slot", name, validity)
		} else if !slices.Contains(changed, validity.Slots[0]) && !slices.Contains(changed, 0) {
			t.Errorf("changed slots on %s = %v, want %v or 0 among them", name, changed, validity.Slots[0])
		}
	}
}
