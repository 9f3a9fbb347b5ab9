package replication

import (
	"testing"
	"time"
)

// copiedRecords is how many records the replicas of newNodeAndClient hold.
const copiedRecords = 300

// newNodeAndClient returns a node (a) and a client (b) that has copied its records. These have the keys 1 to
// copiedRecords and the value 5. Periodic anti-entropy rounds run every 1200 ms.
func newNodeAndClient(t *testing.T) *pair {
	p := newPair(t, func(side int, c *Config) { c.Client, c.AuditEvery = side == nodeB, 120*time.Millisecond })
	for i := range uint64(copiedRecords) {
		p.write(nodeA, testRecord(i+1, 5))
	}
	p.exchange(50 * time.Millisecond)
	return p
}

// reconnect replaces the session of the pair by a new one.
func (p *pair) reconnect() {
	for side := range 2 {
		p.step(side, Disconnected{Peer: pairSession})
		p.step(side,
			Connected{Peer: pairSession, Name: p.replicas[1-side].cfg.Name, Client: p.replicas[1-side].cfg.Client})
	}
}

// Anti-entropy restores records that a client has lost although its version vector covers them. That happens at once in
// a new session, and otherwise in the node's next periodic round.
func TestAntiEntropyRepairsClient(t *testing.T) {
	lose := func(n uint64) func(*mapStore) {
		return func(s *mapStore) {
			for i := range n {
				r := testRecord(i+1, 5)
				delete(s.records, r.Key())
			}
		}
	}
	older := func(s *mapStore) { r := testRecord(7, 4); s.records[r.Key()] = r }

	for _, test := range []struct {
		name      string
		damage    func(*mapStore)
		reconnect bool
		within    time.Duration
		repaired  uint64
	}{
		{
			name:   "lost record, new session",
			damage: lose(1), reconnect: true, within: 50 * time.Millisecond, repaired: 1,
		},
		// The next periodic round comes within 1200 ms.
		{name: "lost record, same session", damage: lose(1), within: 1300 * time.Millisecond, repaired: 1},
		{name: "outdated record", damage: older, reconnect: true, within: 50 * time.Millisecond, repaired: 1},
		{
			name:   "more lost records than one round repairs",
			damage: lose(200), reconnect: true, within: 300 * time.Millisecond, repaired: 200,
		},
	} {
		p := newNodeAndClient(t)
		// Hash the value too (byte 23 is its lowest), so that an outdated record shows as a difference.
		p.replicas[nodeA].cfg.Digest = func(r *Record) uint64 { return r.Key().Hi * uint64(r[23]) }
		p.replicas[nodeB].cfg.Digest = p.replicas[nodeA].cfg.Digest

		test.damage(p.store[nodeB])
		if test.reconnect {
			p.reconnect()
		}
		p.exchange(test.within)

		for key, want := range p.store[nodeA].records {
			if p.store[nodeB].records[key] != want {
				t.Fatalf("%s: the client's record = %x, want %x", test.name, p.store[nodeB].records[key], want)
			}
		}
		if got := p.replicas[nodeB].Stats().Repaired; got != test.repaired || p.sessionErr != nil {
			t.Errorf("%s: Repaired = %d, session error %v; want %d, nil", test.name, got, p.sessionErr, test.repaired)
		}
		if c := p.replicas[nodeB]; c.Stats().LogBytes > 0 || c.clientRounds.tree.leaves != nil {
			t.Errorf("%s: the client keeps a log or the leaves of its tree, want neither", test.name)
		}
	}
}

// A record that only the client holds stays on the client, does not reach the node, and causes no further rounds.
func TestAntiEntropyNeverCopiesFromClient(t *testing.T) {
	p := newNodeAndClient(t)
	// Delete one of the copied records from the node.
	lost := testRecord(7, 5)
	delete(p.store[nodeA].records, lost.Key())

	before := p.replicas[nodeA].clientRounds.count
	p.reconnect() // a new session makes the client ask for anti-entropy
	p.exchange(500 * time.Millisecond)

	// The client has found the difference, but both stores are unchanged.
	st := p.replicas[nodeB].Stats()
	if len(p.store[nodeA].records) != copiedRecords-1 || len(p.store[nodeB].records) != copiedRecords ||
		st.AuditDifferences != 1 {
		t.Errorf("the node has %d records, the client %d, AuditDifferences = %d; want %d, %d, 1",
			len(p.store[nodeA].records), len(p.store[nodeB].records), st.AuditDifferences,
			copiedRecords-1, copiedRecords)
	}
	if n := p.replicas[nodeA].clientRounds.count - before; n != 1 {
		t.Errorf("the node ran %d rounds, want 1", n)
	}
}

// Clients that wait for anti-entropy share one round, however often they ask. The node therefore hashes its store at
// most twice for 300 clients, and not once for each.
func TestClientsShareAntiEntropyRound(t *testing.T) {
	p := newNodeAndClient(t)
	node, digests := p.replicas[nodeA], 0
	node.cfg.Digest = func(*Record) uint64 { digests++; return 1 }

	// Connect about 300 clients, each of which asks twice.
	request := buildMessage(func(w *writer) { w.beginFrame(frameWantRound); w.endFrame() })
	for id := PeerID(2); id < 300; id++ {
		p.step(nodeA, Connected{Peer: id, Name: "c", Client: true})
		p.step(nodeA, Received{id, buildMessage(func(w *writer) {
			w.hello(hello{version: 3, name: "c", boot: 1, client: true})
		})})
		p.step(nodeA, Received{id, request})
		p.step(nodeA, Received{id, request})
	}
	p.exchange(50 * time.Millisecond)

	for _, c := range node.clientPeers.list {
		if c.round.id == 0 || c.round.waiting {
			t.Fatalf("client %d has the round state %+v, want it to have joined a round", c.id, c.round)
		}
	}
	if digests > 2*copiedRecords { // one round for the first client, and one for all others
		t.Errorf("Digest was called %d times, want at most %d", digests, 2*copiedRecords)
	}
}
