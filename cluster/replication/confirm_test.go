package replication

import (
	"slices"
	"testing"
	"time"
)

// A replica confirms a record when it is asked, has applied it, and no holder below it lacks it.
func TestConfirmationFollowsThoseBelow(t *testing.T) {
	forEachHolder(t, func(t *testing.T, s *subject, above PeerID) {
		s.renew(above)
		s.poll(Library{ID: 7})
		s.hearOfRecord(above)
		s.hear(above, frameWantConfirm, foreignRef, 1)
		s.wantSent("without the record", above, frameConfirm)

		s.feed++
		if !s.hearRecord(above).Libraries {
			t.Error("with the record, Outputs.Libraries = false, want true")
		}
		s.wantSent("while a library lacks it", above, frameConfirm)
		s.poll(Library{ID: 7})
		s.wantSent("when the library has it", above, frameConfirm, 1)
		s.pass(time.Second)
		s.wantSent("later", above, frameConfirm)
	})
}

// Two nodes hold each other's leases, so each would wait for the other. An approval does wait for nodes.
func TestConfirmationWaitsForNoNode(t *testing.T) {
	s := newSubject(t, nil, "a", "b", "c")
	writer, holder := s.joinNode("b"), s.joinNode("c")
	s.ask(holder, nodeBoot)
	s.hearOfRecord(writer)
	s.hearRecord(writer)
	s.hear(writer, frameWantConfirm, foreignRef, 1)
	s.wantSent("while a node lacks the record", writer, frameConfirm, 1)
	s.wantSent("without a request for an approval", holder, frameWantConfirm)

	s.hear(writer, frameWantApproval, foreignRef, 1)
	s.wantSent("while a node lacks the record", writer, frameApprove)
	s.wantSent("after the request for an approval", holder, frameWantConfirm, 1)
	s.hear(holder, frameConfirm, foreignRef, 1)
	s.wantSent("when the node has it", writer, frameApprove, 1)
	s.pass(time.Second)
	s.wantSent("later", writer, frameApprove)
}

// The writer may not reach the holder. A voter that asks it for a confirmation also tells it where the record is.
func TestRequestForARelayedRecordComesWithTheVector(t *testing.T) {
	s := newSubject(t, nil, "a", "b", "c")
	writer, holder := s.joinNode("b"), s.joinNode("c")
	s.ask(holder, nodeBoot)
	s.hearOfRecord(writer)
	s.hearRecord(writer)
	s.hear(writer, frameWantApproval, foreignRef, 1)
	if len(s.sent(holder, frameVector)) != 1 {
		t.Error("the holder is sent no vector, want one")
	}
}

// A grant names all earlier records, so a write waits neither for a later holder nor for a renewal.
func TestWriteWaitsOnlyForEarlierGrants(t *testing.T) {
	g, stuck := newGranter(t), Library{ID: 7}
	g.poll(stuck)
	d := g.revoke()
	g.pass(time.Second)
	g.Grant(stuck)
	g.wantApprovedAfter("after a renewal", d, LeaseWait-time.Second)

	d = g.revoke()
	g.Grant(Library{ID: 8})
	g.poll(stuck)
	g.wantApproved("beside a later holder", d, true)
}

// A confirmation counts for the records up to its number, and a later one does not take it back.
func TestWritesAreConfirmedInOrder(t *testing.T) {
	g := newGranter(t)
	client := g.joinClient()
	g.ask(client, 7)
	first, second, third := g.revoke(), g.revoke(), g.revoke()
	if !g.hearAbout(client, frameConfirm, second).Acks {
		t.Error("Outputs.Acks = false, want true")
	}
	g.hearAbout(client, frameConfirm, first)
	g.wantApproved("for the second write", second, true)
	g.wantApproved("for the third write", third, false)
}

// A client costs a message in return only if it has a lease, and only for a write that waits.
func TestOnlyHoldersAreAskedToConfirm(t *testing.T) {
	g := newGranter(t)
	holder, other := g.joinClient(), g.joinClient()
	g.ask(holder, 7)
	d := g.write()
	g.wantSent("for a write that does not wait", holder, frameWantConfirm)

	g.step(Await{Dot: d, Approval: true})
	g.wantSent("to a holder", holder, frameWantConfirm, d.Number())
	g.wantSent("to a client without a lease", other, frameWantConfirm)
	if n := g.Confirming(); n != 1 {
		t.Errorf("Confirming() = %d, want 1", n)
	}
	g.hearAbout(holder, frameConfirm, d)
	if n := g.Confirming(); n != 0 {
		t.Errorf("after the confirmation, Confirming() = %d, want 0", n)
	}

	g.hear(other, frameWantLease, 1, 8)
	g.hear(other, frameProbe, 1)
	g.wantSent("to a holder that comes after the wait", other, frameWantConfirm)
}

// An origin costs each step some time, so it is dropped when nobody has waited for it for long.
func TestAwaitedOriginsAreDropped(t *testing.T) {
	for _, request := range []frameType{frameWantConfirm, frameWantApproval} {
		s := newSubject(t, nil, "a", "b")
		node := s.joinNode("b")
		s.joinNode("c")
		s.hear(node, request, foreignRef, 1)
		s.now.Mono += 2 * awaitedFor
		s.step(Tick{})
		s.hearOfRecord(node)
		s.hearRecord(node)
		answer := map[frameType]frameType{frameWantConfirm: frameConfirm, frameWantApproval: frameApprove}[request]
		s.wantSent("long after the request", node, answer, 1)

		s.step(Tick{})
		if len(s.awaited) > 0 {
			t.Errorf("after the answer to frame %d, %d origins are awaited, want none", request, len(s.awaited))
		}
	}
}

// A request about an origin that is unknown here, or for an approval of a client, has no effect.
func TestPointlessRequestsAreIgnored(t *testing.T) {
	s, node := newClient(t)
	s.hear(node, frameWantConfirm, foreignRef+1, 1)
	s.hear(node, frameWantApproval, foreignRef, 1)
	if len(s.awaited) > 0 {
		t.Errorf("%d origins are awaited, want none", len(s.awaited))
	}
}

// A waiting write needs a step for each announcement and one at its end, and no others. It is counted once.
func TestStepsOfAWaitingWrite(t *testing.T) {
	g := newGranter(t)
	g.poll(Library{ID: 7})
	g.pass(time.Second)
	d, began := g.revoke(), g.now.Mono
	g.pass(heldAfter / 2) // past the timers of the write itself
	var steps []time.Duration
	g.timeUntil(func() bool {
		steps = append(steps, g.now.Mono-began)
		return g.Approved(d)
	})
	const wait = LeaseWait - time.Second
	want := []time.Duration{heldAfter / 2, heldAfter, heldAfter + heldEvery, heldAfter + 2*heldEvery, wait}
	if !slices.Equal(steps, want) {
		t.Errorf("the steps are at %v, want %v", steps, want)
	}

	g.step(Tick{})
	if got := g.grants.waits[below]; got.Count != 1 || got.Sum != wait {
		t.Errorf("%d waits have taken %v, want one of %v", got.Count, got.Sum, wait)
	}
}

// A crowd of clients is not woken to hear that a write waits, and nodes never hear of it.
func TestCrowdIsNotWokenForHeldWrites(t *testing.T) {
	for clients, want := range map[int]int{maxWokenClients: 1, maxWokenClients + 1: 0} {
		g := newGranter(t)
		node := g.joinNode("b")
		for range clients {
			g.joinClient()
		}
		g.poll(Library{ID: 7})
		g.revoke()
		g.sent(g.sessions, frameHeld)
		g.pass(heldAfter)
		if got := len(g.sent(g.sessions, frameHeld)); got != want {
			t.Errorf("one of %d clients is sent %d frameHeld, want %d", clients, got, want)
		}
		g.hear(node, frameProbe, 1)
		g.wantSent("to a node", node, frameHeld)
	}
}

func TestOnlyConfirms(t *testing.T) {
	confirm, probe := uintFrame(frameConfirm, 1, 1), uintFrame(frameProbe, 1)
	for _, tt := range []struct {
		message []byte
		want    bool
	}{
		{nil, false},
		{slices.Concat(confirm, confirm), true},
		{slices.Concat(confirm, probe), false},
		{confirm[:len(confirm)-1], false},
	} {
		if got := OnlyConfirms(tt.message); got != tt.want {
			t.Errorf("OnlyConfirms(%x) = %v, want %v", tt.message, got, tt.want)
		}
	}
}
