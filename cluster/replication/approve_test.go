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

// After a crash the voter would grant leases with answers that do not name the record.
func TestVoterApprovesOnlyWhatIsOnDisk(t *testing.T) {
	g := newGranter(t)
	g.diskSlow = true
	d := g.revoke()
	g.wantApproved("before the fsync", d, false)
	if !g.step(Journaled{g.lastJournalSeq}).Acks {
		t.Error("Outputs.Acks = false, want true")
	}
	g.wantApproved("after the fsync", d, true)
}

// A voter that cannot know of all leases approves nothing until they are over. Its clients hear why.
func TestQuietVoterApprovesNothing(t *testing.T) {
	for name, start := range map[string]func() *subject{
		"after a start": func() *subject {
			return newSubject(t, func(c *Config) { c.QuietUntil = time.Hour + LeaseWait }, "a")
		},
		"after a change of voters": func() *subject {
			g := newGranter(t)
			g.step(SetVoters{Voters{Number: 2, Hash: otherVotersHash, Names: []string{"a"}}, true})
			return g
		},
	} {
		g := start()
		node, client := g.joinNode("b"), g.joinClient()
		d := g.revoke()
		g.hearAbout(node, frameWantApproval, d)
		g.wantSent(name+", at once", client, frameHeld)
		g.pass(heldAfter)
		g.wantSent(name, node, frameApprove)
		g.wantSent(name, client, frameHeld, 0)
		g.wantApprovedAfter(name, d, LeaseWait-heldAfter)
	}
}

// Writes and readiness wait for the end of the quiet time, here and at the other nodes. Clients have no use for it.
func TestEndOfQuietIsAnnounced(t *testing.T) {
	g := newSubject(t, func(c *Config) { c.QuietUntil = time.Hour + LeaseWait }, "a")
	node := g.joinNode("b")
	g.wantSent("to a client", g.joinClient(), frameHolders)
	g.pass(LeaseWait - time.Millisecond)
	g.wantHolders("at first", node, true)

	g.now.Mono += time.Millisecond
	if out := g.step(Tick{}); !out.Acks || !out.Views {
		t.Errorf("Outputs has Acks = %v and Views = %v, want both", out.Acks, out.Views)
	}
	g.wantHolders("at the end", node, false)
	if g.step(Tick{}).Acks {
		t.Error("in the next step, Outputs.Acks = true, want false")
	}
}

// wantHolders checks that a node is sent one frameHolders, with this content.
func (s *subject) wantHolders(when string, to PeerID, quiet bool, ids ...holderID) {
	s.t.Helper()
	want := reader{b: buildMessage(func(w *writer) { w.holders(quiet, ids) })}
	_, frame, _ := want.next()
	if got := s.sent(to, frameHolders); len(got) != 1 || !slices.Equal(got[0].b, frame.b) {
		s.t.Errorf("%s, the node is sent the holders %v, want quiet = %v and %v", when, got, quiet, ids)
	}
}

// An approval from before a change of voters does not cover the leases of the former ones.
func TestOwnApprovalCountsOnlyWhileItMayBeGiven(t *testing.T) {
	for name, change := range map[string]func(g *subject){
		"when quiet": func(g *subject) {
			g.step(SetVoters{Voters{Number: 2, Hash: otherVotersHash, Names: []string{"a"}}, true})
		},
		"without a vote": func(g *subject) { g.step(SetVoters{g.voters, false}) },
		"without voters": func(g *subject) { g.step(SetVoters{Voters{Number: 2, Hash: otherVotersHash}, false}) },
		"with a clone":   func(g *subject) { g.ownOrigins[Urgent].Fenced = true },
	} {
		g := newGranter(t)
		d := g.revoke()
		g.wantApproved("before", d, true)
		change(g)
		g.wantApproved(name, d, false)
	}
}

// A voter's confirmation comes with the nodes that hold its lease, if these have changed.
func TestConfirmationNamesTheHolders(t *testing.T) {
	s := newSubject(t, nil, "a", "b", "c")
	writer, holder := s.joinNode("b"), s.joinNode("c")
	confirm := func() { s.hearAbout(writer, frameWantConfirm, s.write()) }
	s.ask(holder, nodeBoot)
	s.write()
	s.wantSent("without a confirmation", writer, frameHolders)
	confirm()
	s.wantHolders("with the first confirmation", writer, false, holderID{"c", nodeBoot})
	confirm()
	s.wantSent("with the second", writer, frameHolders)
	s.hear(holder, frameRelease, nodeBoot)
	confirm()
	s.wantHolders("after the release", writer, false)
}

// The writer counts a voter that it has not asked only if it sees all that the voter itself would wait for.
func TestWriterInfersApproval(t *testing.T) {
	type state struct {
		durable, confirmed, holderConfirmed uint64 // how many of two records
		hash                                uint64
		votes, quiet                        bool
	}
	for name, tt := range map[string]struct {
		change func(*state)
		want   bool
	}{
		"all is done":             {func(*state) {}, true},
		"it is not on disk":       {func(v *state) { v.durable = 1 }, false},
		"it is not confirmed":     {func(v *state) { v.confirmed = 1 }, false},
		"a holder lacks it":       {func(v *state) { v.holderConfirmed = 1 }, false},
		"the voter is quiet":      {func(v *state) { v.quiet = true }, false},
		"the voter does not vote": {func(v *state) { v.votes = false }, false},
		"it has other voters":     {func(v *state) { v.hash = otherVotersHash }, false},
	} {
		v := state{durable: 2, confirmed: 2, holderConfirmed: 2, hash: testVotersHash, votes: true}
		tt.change(&v)

		s := newSubject(t, nil, "a", "b", "c")
		voter, holder := s.joinNode("b"), s.joinNode("d")
		s.write()
		d := s.revoke()
		ref := uint64(d.Index())
		s.hearVoters(voter, v.hash, v.votes)
		s.hear(voter, frameVector, 1, ref, 2, v.durable)
		s.hear(voter, frameConfirm, ref, v.confirmed)
		s.step(Received{voter, buildMessage(func(w *writer) { w.holders(true, []holderID{{"former", nodeBoot}}) })})
		holders := []holderID{{"a", s.cfg.Boot}, {"d", nodeBoot}}
		heard := s.step(Received{voter, buildMessage(func(w *writer) { w.holders(v.quiet, holders) })})
		if !heard.Acks || !s.hear(holder, frameConfirm, ref, v.holderConfirmed).Acks {
			t.Errorf("%s: Outputs.Acks = false, want true", name)
		}
		s.wantApproved(name, d, tt.want)
	}
}

// The writer is a holder too. The voters' approvals do not count until those below it have the record.
func TestInferenceWaitsForTheWritersOwnHolders(t *testing.T) {
	s := newSubject(t, nil, "b")
	voter := s.follow("b")
	s.renew(voter)
	s.poll(Library{ID: 7})
	d := s.revoke()
	s.hear(voter, frameVector, 1, uint64(d.Index()), 1, 1)
	s.step(Received{voter, buildMessage(func(w *writer) { w.holders(false, []holderID{{"a", s.cfg.Boot}}) })})
	s.hearAbout(voter, frameConfirm, d)
	s.wantApproved("while a library lacks the record", d, false)
	s.poll(Library{ID: 7})
	s.wantApproved("when it has it", d, true)
}

// If the confirmations do not suffice in time, the writer asks the voters once, and needs a majority of them.
func TestWriterAsksTheVoters(t *testing.T) {
	s := newSubject(t, nil, "a", "b", "c", "d", "e")
	b, c, other := s.joinNode("b"), s.joinNode("c"), s.joinNode("f")
	s.revoke()
	s.pass(approvalDelay / 2)
	d := s.revoke() // a stream of writes does not put the request off
	wait := s.timeUntil(func() bool { return len(s.sent(b, frameWantApproval)) > 0 })
	if wait != approvalDelay/2 {
		t.Errorf("the voters are asked %v after the second write, want %v", wait, approvalDelay/2)
	}
	s.wantSent("to another voter", c, frameWantApproval, d.Number())
	s.wantSent("to a node that does not vote", other, frameWantApproval)

	s.hearAbout(b, frameApprove, d)
	s.hearAbout(other, frameApprove, d)
	s.hear(c, frameApprove, uint64(d.Index()), d.Number()-1)
	s.wantApproved("with two voters of five", d, false)
	s.pass(2 * approvalDelay)
	s.wantSent("later", c, frameWantApproval)
	if !s.hearAbout(c, frameApprove, d).Acks {
		t.Error("Outputs.Acks = false, want true")
	}
	s.wantApproved("with three", d, true)
}

// The writer asks for each write that needs it, whatever became of the one before, and while its own holders are slow.
func TestWriterAsksAfterAnInferredApproval(t *testing.T) {
	s := newSubject(t, nil, "a", "b", "c")
	voter := s.follow("b")
	s.renew(voter)
	d := s.revoke()
	s.hear(voter, frameVector, 1, uint64(d.Index()), 1, 1)
	s.hearAbout(voter, frameConfirm, d)
	s.wantApproved("after the confirmation", d, true)
	if s.step(Tick{}).Acks {
		t.Error("in the next step, Outputs.Acks = true, want false")
	}

	s.ask(voter, nodeBoot)
	s.poll(Library{ID: 7})
	d = s.revoke()
	s.pass(approvalDelay)
	s.wantSent("for the second write", voter, frameWantApproval, d.Number())
}
