package replication

import (
	"slices"
	"testing"
	"time"
)

// The holders are limited in number, and are forgotten after their leases.
func TestHoldersAreBounded(t *testing.T) {
	g := newGranter(t)
	for id := range uint64(maxHolders) {
		g.Grant(Library{ID: id + 1})
	}
	if g.poll(Library{ID: maxHolders + 1}) || g.ask(g.joinClient(), maxHolders+2) {
		t.Error("a holder beyond the limit gets a lease, want none")
	}
	if !g.poll(Library{ID: 1}) || !g.ask(g.join(hello{name: "b", boot: 2}), 2) {
		t.Error("at the limit, a known library or a node gets no lease, want one")
	}

	g.pass(LeaseWait + 2*forgetHolder)
	if n := len(g.Holders()) + len(g.grants.byID); n > 0 {
		t.Errorf("%d entries of holders are left, want none", n)
	}
}

func TestHoldPoll(t *testing.T) {
	g, l := newGranter(t), Library{ID: 7}
	want := func(when string, want time.Duration) {
		t.Helper()
		if got := g.HoldPoll(l); got != want {
			t.Errorf("%s, HoldPoll() = %v, want %v", when, got, want)
		}
	}

	want("before the first lease", 0)
	g.poll(l)
	want("with a full lease", LeaseTime/2)
	g.pass(time.Second)
	want("later", (LeaseTime-time.Second)/2)

	d := g.revoke()
	want("while a write waits", 0)
	g.step(Polled{Library: l, Position: g.feed - 1})
	g.wantApproved("after a poll from before the write", d, false)
	g.poll(l)
	g.wantApproved("after a poll past the write", d, true)
	want("after the confirmation", LeaseTime/2)

	g.step(Resign{})
	want("after the recall", 0)
	if got := g.Grant(l); got.Lease != 0 || !got.Recalled || g.Resigned() {
		t.Errorf("Grant() = %+v, and Resigned() = %v; want no lease, a recall, and false", got, g.Resigned())
	}
	g.step(Released{ID: l.ID})
	want("when no lease is to be had", RenewEvery)
	if !g.Resigned() {
		t.Error("after the release, Resigned() = false, want true")
	}
}

// While a write waits for a lease, the clients hear of it twice a second, so that they do not repeat their writes.
func TestClientsHearOfHeldWrites(t *testing.T) {
	g := newGranter(t)
	client := g.joinClient()
	g.poll(Library{ID: 7})
	g.revoke()
	for _, tt := range []struct {
		d    time.Duration
		want int
	}{
		{heldAfter - time.Millisecond, 0},
		{time.Millisecond, 1},
		{heldEvery, 1},
		{heldEvery, 1},
		{heldEvery, 1},
		{heldEvery, 1},
		{time.Second, 0},
	} {
		g.pass(tt.d)
		if got := len(g.sent(client, frameHeld)); got != tt.want {
			t.Errorf("in the next %v, the client is sent %d frameHeld, want %d", tt.d, got, tt.want)
		}
	}
}

// A session has one lease, and its confirmation counts for no other, even if it knows that one's id.
func TestClientCannotTakeOtherLeases(t *testing.T) {
	g := newGranter(t)
	victim, thief := g.joinClient(), g.joinClient()
	g.ask(victim, 7)
	g.poll(Library{ID: 8})
	got := [...]bool{g.ask(thief, 7), g.ask(thief, 8), g.ask(thief, 9), g.ask(thief, 10)}
	if want := [...]bool{false, false, true, false}; got != want {
		t.Errorf("leases with a client's id, a library's, a new one and a second one = %v, want %v", got, want)
	}

	d := g.revoke()
	g.poll(Library{ID: 8})
	g.hear(thief, frameConfirm, uint64(d.Index()), d.Number())
	g.step(Polled{Library: Library{ID: 7}, Position: g.feed})
	g.wantApproved("after the confirmations of the others", d, false)
	g.hear(victim, frameConfirm, uint64(d.Index()), d.Number())
	g.wantApproved("after that of the holder", d, true)
}

// The id of a node's lease is no secret, so it serves only with that node's name.
func TestOthersCannotEndLeaseOfNode(t *testing.T) {
	const boot = 2
	g := newGranter(t)
	victim, thief, client := g.join(hello{name: "b", boot: boot}), g.join(hello{name: "c", boot: boot}), g.joinClient()
	g.ask(victim, boot)
	g.ask(thief, boot)

	d := g.revoke()
	g.hear(thief, frameConfirm, uint64(d.Index()), d.Number())
	g.hear(thief, frameApprove, uint64(d.Index()), d.Number())
	g.hear(thief, frameRelease, boot)
	g.hear(client, frameRelease, boot)
	g.step(Released{ID: boot})
	g.wantApproved("after the frames of the others", d, false)
	g.hear(victim, frameRelease, boot)
	g.wantApproved("after the holder's release", d, true)
}

// A lease may be released at any node, even before its request has arrived. A flood of releases displaces nothing.
func TestReleasesArePassedOn(t *testing.T) {
	g := newGranter(t)
	node, client := g.join(hello{name: "b", boot: 2}), g.joinClient()
	g.hear(client, frameRelease, 7)
	g.hear(node, frameRelease, 8) // which another node has passed on
	if got := g.sent(node, frameRelease); len(got) != 1 || got[0].uint() != 7 {
		t.Errorf("the other node is sent the releases %v, want that of 7", got)
	}
	if g.ask(client, 8) || g.poll(Library{ID: 7}) {
		t.Error("an id that was released gets a lease, want none")
	}

	flood := slices.Repeat(uintFrame(frameRelease, 1<<63), maxQueuedBytes/40)
	for range 4 {
		g.step(Received{client, flood})
	}
	if !g.ask(node, 2) {
		t.Error("after a flood of releases, the other node is sent no lease, want one")
	}
}

// A write waits out a silent holder of any kind, with a margin for clocks that run at different rates.
func TestWriteWaitsOutTheLease(t *testing.T) {
	for kind, take := range map[string]func(g *subject){
		"library": func(g *subject) { g.poll(Library{ID: 7}) },
		"replica": func(g *subject) { g.ask(g.joinClient(), 7) },
		"node":    func(g *subject) { g.ask(g.joinNode("b"), nodeBoot) },
	} {
		g := newGranter(t)
		take(g)
		g.pass(time.Second)
		const left = LeaseTime + leaseMargin - time.Second
		if h := g.Holders(); len(h) != 1 || h[0].Kind() != kind || h[0].Left != left {
			t.Errorf("Holders() = %+v, want a %s with %v left", h, kind, left)
		}
		g.wantApprovedAfter("beside a "+kind, g.revoke(), left)
		if h, n := g.LastExpired(); h.Kind() != kind || h.Left != 0 || h.SinceDelay != 0 || n != 1 {
			t.Errorf("LastExpired() = %+v, %d; want a %s with nothing left, and 1", h, n, kind)
		}
	}
}

// Neither a closed connection nor a jump of the granter's wall clock shows that the holder has stopped.
func TestLeaseOutlastsSessionAndClockJump(t *testing.T) {
	g := newGranter(t)
	client := g.joinClient()
	g.ask(client, 7)
	g.step(Disconnected{client})
	d := g.revoke()
	g.now.Mono, g.now.Skipped = g.now.Mono+time.Hour, time.Hour
	g.step(Tick{})
	g.wantApprovedAfter("after both", d, LeaseWait)
}

// The former run may only be paused, and still use its lease.
func TestNewRunOfANodeDoesNotConfirmForTheFormer(t *testing.T) {
	g := newGranter(t)
	former := g.joinNode("b")
	g.ask(former, nodeBoot)
	g.step(Disconnected{former})
	next := g.join(hello{name: "b", boot: nodeBoot + 1})
	g.ask(next, nodeBoot+1)

	d := g.revoke()
	g.hearAbout(next, frameConfirm, d)
	g.wantApprovedAfter("after the confirmation of the new run", d, LeaseWait)
}

// No voter waits for the holders below a replica once that one's lease is over.
func TestLeaseBelowEndsWithThatOfItsGranter(t *testing.T) {
	forEachHolder(t, func(t *testing.T, g *subject, above PeerID) {
		want := func(when string, want time.Duration) {
			t.Helper()
			g.step(Tick{})
			if got := g.Grant(Library{ID: 7}).Lease; got != want {
				t.Errorf("%s, Grant() = %v, want %v", when, got, want)
			}
		}
		want("without a lease", 0)
		g.renew(above)
		want("with a full lease", LeaseTime)
		g.now.Mono += LeaseTime - minLease
		want("near its end", minLease)
		g.now.Mono += time.Millisecond
		want("nearer", 0)
	})
}

// A voter needs no lease of its own to grant one to a node.
func TestOnlyAVoterGrantsToNodes(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(g *subject)
		want   bool
	}{
		"a voter":           {func(*subject) {}, true},
		"a silent voter":    {func(g *subject) { g.step(SetVoters{g.voters, false}) }, false},
		"a voter that ends": {func(g *subject) { g.step(Resign{}) }, false},
		"a cloned voter":    {func(g *subject) { g.reissuingFenced = true }, false},
	} {
		g := newSubject(t, nil, "a", "b", "c")
		tt.change(g)
		if got := g.grantableBeside(holderID{"b", nodeBoot}) > 0; got != tt.want {
			t.Errorf("%s grants a lease: %v, want %v", name, got, tt.want)
		}
	}
}

// Without its lease a node could serve none of its clients.
func TestNodeAlwaysGetsAFullLease(t *testing.T) {
	g := newGranter(t)
	node := g.joinNode("b")
	for miss := range 4 {
		if !g.ask(node, nodeBoot) {
			t.Fatalf("after %d misses, the node gets no lease, want one", miss)
		}
		g.wantApprovedAfter("beside a silent node", g.revoke(), LeaseWait)
	}
	if got := g.Grant(Library{ID: 7}).Lease; got != LeaseTime {
		t.Errorf("a library without a credential gets a lease of %v, want %v", got, LeaseTime)
	}
}

// A holder that has delayed a write stays in the statistics for longer. A late confirmation is no miss.
func TestSlowHolderIsRemembered(t *testing.T) {
	g, prompt, slow := newGranter(t), Library{ID: 7}, Library{ID: 8, Credential: "slow"}
	g.poll(slow)
	g.poll(prompt)
	g.revoke()
	g.pass(SlowConfirmation - time.Millisecond)
	g.poll(prompt)
	g.pass(time.Millisecond)
	g.poll(slow)

	g.pass(forgetSlowHolder)
	want := Holder{
		Credential: "slow", Term: fullTerm, Delays: Delays{Count: 1, Longest: SlowConfirmation},
		SinceDelay: forgetSlowHolder,
	}
	if got := g.Holders(); !slices.Equal(got, []Holder{want}) {
		t.Errorf("Holders() = %+v, want only %+v", got, want)
	}
	g.pass(LeaseWait + 2*forgetHolder)
	if got := g.Holders(); len(got) > 0 {
		t.Errorf("later, Holders() = %+v, want none", got)
	}
}

// A client that has been without a lease for long can get one again in the same session.
func TestForgottenClientGetsALease(t *testing.T) {
	g := newGranter(t)
	client := g.joinClient()
	g.ask(client, 7)
	g.pass(LeaseWait + 2*forgetHolder)
	if !g.ask(client, 7) {
		t.Error("the client gets no lease, want one")
	}
}

// A wait shares the list of holders, so a sweep must leave that as it is.
func TestSweepSparesWaitingWrites(t *testing.T) {
	defer func() {
		if err := recover(); err != nil {
			t.Errorf("a step panics: %v", err)
		}
	}()

	g := newGranter(t)
	g.poll(Library{ID: 7})
	g.pass(2*forgetHolder - time.Second)
	g.poll(Library{ID: 8})
	d := g.revoke()
	before := len(g.Holders())
	g.wantApprovedAfter("across a sweep", d, LeaseWait)
	if after := len(g.Holders()); before != 2 || after != 1 {
		t.Errorf("there are %d holders before the wait and %d after it, want 2 and 1", before, after)
	}
}

// A recall reaches each holder below once, and no released or recalled lease is renewed.
func TestRecall(t *testing.T) {
	g, above := newClient(t)
	g.renew(above)
	active, released := Library{ID: 7}, Library{ID: 8}
	g.poll(active)
	g.poll(released)
	g.step(Released{ID: released.ID})
	g.wantSent("after the release of a lease from here", above, frameRelease)
	if !g.hear(above, frameRecall).Libraries || g.hear(above, frameRecall).Libraries {
		t.Error("Outputs.Libraries is not set by the first recall alone, want it to be")
	}

	g.renew(above)
	for l, want := range map[Library]bool{active: true, released: false} {
		if got := g.Grant(l); got.Lease != 0 || got.Recalled != want {
			t.Errorf("Grant(%+v) = %+v; want no lease, and Recalled: %v", l, got, want)
		}
	}

	g = newGranter(t)
	client, node := g.joinClient(), g.joinNode("b")
	g.ask(client, 7)
	g.ask(node, nodeBoot)
	g.step(Resign{})
	g.wantSent("after Resign", client, frameRecall, 0)
	g.wantSent("after Resign", node, frameRecall)
}

func TestNeedsQuietStart(t *testing.T) {
	for name, tt := range map[string]struct {
		before func(g *subject)
		want   bool
	}{
		"no holder":             {func(*subject) {}, false},
		"a library has a lease": {func(g *subject) { g.poll(Library{ID: 7}) }, true},
		"a node has a lease":    {func(g *subject) { g.ask(g.joinNode("b"), nodeBoot) }, true},
		"the lease has run out": {func(g *subject) {
			g.poll(Library{ID: 7})
			g.pass(LeaseWait)
			g.step(Resign{})
		}, false},
		"the holder has left": {func(g *subject) {
			g.poll(Library{ID: 7})
			g.step(Released{ID: 7})
			g.step(Resign{})
		}, false},
		"the holder was sent away": {func(g *subject) {
			g.poll(Library{ID: 7})
			g.step(Resign{})
			g.step(Released{ID: 7})
		}, true},
		"the node is still quiet": {func(g *subject) {
			g.step(SetVoters{Voters{Number: 2, Hash: otherVotersHash, Names: []string{"a"}}, true})
		}, true},
	} {
		g := newGranter(t)
		tt.before(g)
		if got := g.NeedsQuietStart(); got != tt.want {
			t.Errorf("%s: NeedsQuietStart() = %v, want %v", name, got, tt.want)
		}
	}
}
