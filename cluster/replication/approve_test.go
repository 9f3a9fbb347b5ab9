package replication

import (
	"errors"
	"slices"
	"testing"
	"time"
)

// newLeasedMesh returns n voters, which hold each other's leases.
func newLeasedMesh(t *testing.T, n int) *mesh {
	m := newMesh(t, n)
	for i, r := range m.replicas {
		r.cfg.Boot, r.lease.id = uint64(i+1), uint64(i+1)
	}
	m.exchange(RenewEvery + 10*time.Millisecond)
	return m
}

// revoke makes a write at node a that waits for leases.
func (m *mesh) revoke() Dot {
	d := MakeDot(m.originIndex[nodeA], m.nextNumber[nodeA])
	m.write(nodeA, testRecord(d.Number(), 1))
	m.step(nodeA, Await{Dot: d, For: WaitMajority, Approval: true})
	return d
}

func (m *mesh) disconnect(i, j int) {
	m.step(i, Disconnected{Peer: peerID(j)})
	m.step(j, Disconnected{Peer: peerID(i)})
}

// While all nodes confirm, a write is approved after one round trip, and no voter is asked for its approval.
func TestApprovalIsInferredFromConfirmations(t *testing.T) {
	m := newLeasedMesh(t, 3)
	d := m.revoke()
	for _, i := range []int{nodeB, nodeC} {
		if m.replicas[nodeA].Approved(d) {
			t.Fatalf("before node %d has confirmed, Approved() = true, want false", i)
		}
		m.deliver(nodeA, i)
		m.deliver(i, nodeA)
	}
	if !m.replicas[nodeA].Approved(d) {
		t.Fatal("after one round trip, Approved() = false, want true")
	}

	m.exchange(2 * approvalDelay)
	if asked := m.replicas[nodeA].ownOrigins[Urgent].approval.asked; asked != 0 {
		t.Errorf("the voters are asked to approve record %d, want none", asked)
	}
}

// A write can be approved and still wait, for example for all voters. If the writer then loses a node whose
// confirmation it has relied on, it asks the voters.
func TestLostConfirmationIsReplaced(t *testing.T) {
	m := newLeasedMesh(t, 3)
	d := m.revoke()
	m.exchange(2 * approvalDelay)
	m.disconnect(nodeA, nodeC)
	m.exchange(2 * approvalDelay)
	if !m.replicas[nodeA].Approved(d) {
		t.Error("without node c, Approved() = false, want true")
	}
}

// A node is asked once in a session, so it must answer however late it gets the record.
func TestLateRecordIsConfirmed(t *testing.T) {
	m := newLeasedMesh(t, 2)
	m.store[nodeB].refuse = func(*Record) error { return errors.New("full") }
	d := m.revoke()
	m.exchange(2 * approvalDelay)
	m.now.Mono += 2 * awaitedFor
	m.exchange(time.Millisecond)

	m.store[nodeB].refuse = nil
	m.exchange(refusalBackoff + pullTimeout)
	m.step(nodeA, Await{Dot: d, For: WaitMajority, Approval: true}) // the caller repeats its write
	m.exchange(2 * approvalDelay)
	if !m.replicas[nodeA].Approved(d) {
		t.Error("Approved() = false, want true")
	}
}

// A node that states the Config.Boot of another cannot confirm for it.
func TestWriterTellsHoldersByName(t *testing.T) {
	m := newLeasedMesh(t, 5)
	const silent, thief = 3, 4
	writer := m.replicas[nodeA]
	writer.peers[peerID(thief)].boot = m.replicas[silent].cfg.Boot
	for _, i := range []int{nodeB, nodeC, thief} { // the thief holds no lease, so only the silent node is missing
		g := &m.replicas[i].grants
		g.list[beside] = slices.DeleteFunc(g.list[beside], func(h *holder) bool { return h.peer.id == peerID(thief) })
	}

	m.cut = func(from, to int) bool { return from == silent || to == silent }
	d := m.revoke()
	m.exchange(2 * approvalDelay)
	if writer.Approved(d) {
		t.Error("Approved() = true, want false")
	}
}
