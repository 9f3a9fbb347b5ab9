package node

import (
	"slices"
	"testing"
	"time"

	"github.com/revokd/revokd/revocation"
)

// The freshness that a library is told runs down while the node lacks a majority.
func TestFreshFor(t *testing.T) {
	t.Parallel()
	clk := &movedClock{Clock: newRuntimeClock()}
	m := newMesh(t, Config{
		Durability: DurabilityMemory, Key: revocation.Key{1}, ProbeEvery: 20 * time.Millisecond, Clock: clk,
	}, "a", "b", "c")
	m.ready()
	a := m.nodes["a"]
	m.until("a's view is fresh", func() bool { return a.FreshFor() > 25*time.Second })
	m.links["ab"]()
	m.links["ac"]()
	m.until("a is alone", func() bool { return !a.replicator.connected("b") && !a.replicator.connected("c") })
	clk.by.Store(int64(20 * time.Second))
	m.until("a has ten seconds left", func() bool { return a.FreshFor() <= 10*time.Second })
	clk.by.Store(int64(31 * time.Second))
	m.until("a has no time left", func() bool { return a.FreshFor() == 0 })
	m.link("a", "b")
	m.until("a's view is fresh again", func() bool { return a.FreshFor() > 25*time.Second })
}

// A node that has a write has its slot too, whether it took the write itself or got it from another node.
func TestSlotBeforeHolds(t *testing.T) {
	t.Parallel()
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "a", "b", "c")
	m.ready()
	now := time.Now()
	for name, n := range m.nodes {
		first := told(t, m.nodes["a"], "first", now)
		m.until("the shape is known", func() bool { return n.Holds(t.Context(), []string{first}) })
		changes := n.Changes()
		position, _ := changes.Since("", 0)
		lease := n.Lease(claimsAt(t, now, name), revocation.Active)
		after := told(t, m.nodes["a"], name, now)
		m.until("the write is there", func() bool { return n.Holds(t.Context(), []string{after}) })
		_, changed := changes.Since(changes.Run(), position)
		if len(lease.Slots) != 1 || !slices.Contains(changed, lease.Slots[0]) && !slices.Contains(changed, 0) {
			t.Errorf("%s: the token has %+v, and %v have changed", name, lease, changed)
		}
	}
}
