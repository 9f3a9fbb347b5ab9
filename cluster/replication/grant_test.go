package replication

import (
	"slices"
	"testing"
	"time"
)

// granter is the only voter "a". The test plays its peers and libraries.
type granter struct {
	*pair
	*Replica
	now      *Now
	feed     uint64
	sessions PeerID
	probes   uint64
}

func newGranter(t *testing.T) *granter {
	g := &granter{sessions: pairSession}
	g.pair = newPair(t, func(_ int, c *Config) { c.Boot, c.Feed = 1, func() uint64 { return g.feed } })
	g.Replica, g.now = g.replicas[nodeA], &g.pair.now
	g.step(nodeA, Disconnected{Peer: pairSession})
	g.step(nodeA, SetVoters{Voters: Voters{Number: 1, Hash: testVotersHash, Names: []string{"a"}}, Self: true})
	return g
}

// pass lets d pass, with a tick at each deadline.
func (g *granter) pass(d time.Duration) {
	for end := g.now.Mono + d; g.now.Mono < end; {
		g.now.Mono = min(g.Deadline(), end)
		g.step(nodeA, Tick{})
	}
}

// join connects a peer, which knows the granter's origin by the same index.
func (g *granter) join(h hello) PeerID {
	g.sessions++
	g.step(nodeA, Connected{Peer: g.sessions, Name: h.name, Client: h.client})
	h.version = protocolVersion
	g.step(nodeA, Received{g.sessions, buildMessage(func(w *writer) {
		w.hello(h)
		w.origin(&origin{Origin: g.ownOrigins[Urgent].Origin})
	})})
	return g.sessions
}

func (g *granter) joinClient() PeerID { return g.join(hello{name: "client", client: true}) }

func uintFrame(t frameType, numbers ...uint64) []byte {
	return buildMessage(func(w *writer) {
		w.beginFrame(t)
		for _, n := range numbers {
			w.uint(n)
		}
		w.endFrame()
	})
}

func (g *granter) hear(from PeerID, t frameType, numbers ...uint64) {
	g.step(nodeA, Received{from, uintFrame(t, numbers...)})
	if g.sessionErr != nil {
		g.t.Fatalf("frame %d closes the session: %v", t, g.sessionErr)
	}
}

// sent returns the frames of one type among those that a peer is sent now.
func (g *granter) sent(to PeerID, kind frameType) (frames []reader) {
	for b := g.Fill(*g.now, to, nil); len(b) > 0; b = g.Fill(*g.now, to, nil) {
		in := reader{b: b}
		for t, f, ok := in.next(); ok; t, f, ok = in.next() {
			if t == kind {
				frames = append(frames, f)
			}
		}
	}
	return frames
}

// ask has a peer ask for a lease, and reports whether it gets one.
func (g *granter) ask(from PeerID, id uint64) bool {
	g.probes++
	g.hear(from, frameWantLease, g.probes, id)
	g.hear(from, frameProbe, g.probes)
	return slices.ContainsFunc(g.sent(from, frameLease), func(f reader) bool {
		return f.uint() == g.probes && f.uint() > 0
	})
}

// poll has a library confirm the whole feed, and reports whether it gets a lease.
func (g *granter) poll(l Library) bool {
	g.step(nodeA, Polled{ID: l.ID, Position: g.feed})
	d, _ := g.Grant(*g.now, l)
	return d > 0
}

// revoke makes a write that waits for leases.
func (g *granter) revoke() Dot {
	g.feed++
	g.write(nodeA, testRecord(g.feed, 1))
	d := MakeDot(g.originIndex[nodeA], g.feed)
	g.step(nodeA, Await{Dot: d, For: WaitSelf, Approval: true})
	return d
}

func (g *granter) wantApproved(when string, d Dot, want bool) {
	g.t.Helper()
	if got := g.Approved(d); got != want {
		g.t.Errorf("%s, Approved() = %v, want %v", when, got, want)
	}
}

// A holder that twice lets a write wait out its lease gets none for a while. One pause counts once.
func TestHolderThatMissesItsLeaseIsBanned(t *testing.T) {
	g := newGranter(t)
	client := g.joinClient()
	for miss := range holderMisses {
		if !g.ask(client, 7) {
			t.Fatalf("after %d misses, the client gets no lease, want one", miss)
		}
		g.revoke()
		g.pass(time.Second)
		g.revoke()
		g.pass(LeaseWait)
	}

	want := Delays{Count: holderMisses, Expired: holderMisses, Longest: LeaseWait}
	if h := g.Holders(); g.ask(client, 7) || len(h) != 1 || !h[0].Banned || h[0].Delays != want {
		t.Errorf("Holders() = %+v, want one that is banned, gets no lease, and has %+v", h, want)
	}
	g.wantApproved("during the ban", g.revoke(), true)

	g.pass(banTime)
	if !g.ask(client, 7) {
		t.Error("after the ban, the client gets no lease, want one")
	}
}

// New ids do not evade a ban. It spares the credential's healthy libraries, and those of others.
func TestCredentialWhoseLibrariesMissTheirLeasesIsBanned(t *testing.T) {
	g := newGranter(t)
	healthy := Library{ID: 100, Credential: "app"}
	for id := range uint64(credentialMisses) {
		if !g.poll(Library{ID: id + 1, Credential: "app"}) {
			t.Fatalf("after %d misses, a new library gets no lease, want one", id)
		}
		g.revoke()
		g.poll(healthy)
		g.pass(LeaseWait)
	}

	fresh, other := Library{ID: 101, Credential: "app"}, Library{ID: 102, Credential: "other"}
	if got := [...]bool{g.poll(fresh), g.poll(healthy), g.poll(other)}; got != [...]bool{false, true, true} {
		t.Errorf("leases of a new library, a healthy one and another credential's = %v, want false, true, true", got)
	}
	g.pass(banTime + forgetHolder)
	if !g.poll(fresh) || len(g.grants.misses) > 0 {
		t.Errorf("after the ban, a new library gets no lease, or %d credentials are kept", len(g.grants.misses))
	}
}

// The holders are limited in number, and are forgotten after their leases.
func TestHoldersAreBounded(t *testing.T) {
	g := newGranter(t)
	for id := range uint64(maxHolders) {
		g.Grant(*g.now, Library{ID: id + 1})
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
	g.step(nodeA, Polled{ID: l.ID, Position: g.feed - 1})
	g.wantApproved("after a poll from before the write", d, false)
	g.poll(l)
	g.wantApproved("after a poll past the write", d, true)
	want("after the confirmation", LeaseTime/2)

	g.step(nodeA, Resign{})
	want("after the recall", 0)
	if d, recalled := g.Grant(*g.now, l); d != 0 || !recalled || g.Resigned() {
		t.Errorf("Grant() = %v, %v, and Resigned() = %v; want 0, true, false", d, recalled, g.Resigned())
	}
	g.step(nodeA, Released{ID: l.ID})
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
	g.step(nodeA, Polled{ID: 7, Position: g.feed})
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
	g.step(nodeA, Released{ID: boot})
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
		g.step(nodeA, Received{client, flood})
	}
	if !g.ask(node, 2) {
		t.Error("after a flood of releases, the other node is sent no lease, want one")
	}
}
