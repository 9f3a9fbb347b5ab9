package replication

import (
	"testing"
	"time"
)

// newNodeAndClient returns a node with 300 records, and a client that has copied them.
func newNodeAndClient(t *testing.T) *pair {
	p := newPair(t, func(side int, c *Config) { c.Client, c.AuditEvery = side == 1, 120*time.Millisecond })
	for i := range uint64(300) {
		p.write(0, testRecord(i+1, 5))
	}
	p.exchange(50 * time.Millisecond)
	return p
}

// reconnect replaces the session of the pair by a new one.
func (p *pair) reconnect() {
	for side := range 2 {
		p.step(side, Disconnected{Peer: 1})
		p.step(side, Connected{Peer: 1, Name: p.replicas[1-side].cfg.Name, Client: p.replicas[1-side].cfg.Client})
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
		{"lost record, new session", lose(1), true, 50 * time.Millisecond, 1},
		{"lost record, same session", lose(1), false, 1300 * time.Millisecond, 1},
		{"outdated record", older, true, 50 * time.Millisecond, 1},
		{"more lost records than one round repairs", lose(200), true, 300 * time.Millisecond, 200},
	} {
		p := newNodeAndClient(t)
		// Hash the value too, so that an outdated record shows as a difference.
		p.replicas[0].cfg.Digest = func(r *Record) uint64 { return r.Key().Hi * uint64(r[23]) }
		p.replicas[1].cfg.Digest = p.replicas[0].cfg.Digest

		test.damage(p.store[1])
		if test.reconnect {
			p.reconnect()
		}
		p.exchange(test.within)

		for key, want := range p.store[0].records {
			if p.store[1].records[key] != want {
				t.Fatalf("%s: the client's record = %x, want %x", test.name, p.store[1].records[key], want)
			}
		}
		if got := p.replicas[1].Stats().Repaired; got != test.repaired || p.sessionErr != nil {
			t.Errorf("%s: Repaired = %d, session error %v; want %d, nil", test.name, got, p.sessionErr, test.repaired)
		}
	}
}

// A record that only the client holds stays on the client, does not reach the node, and causes no further rounds.
func TestAntiEntropyNeverCopiesFromClient(t *testing.T) {
	p := newNodeAndClient(t)
	lost := testRecord(7, 5)
	delete(p.store[0].records, lost.Key())

	before := p.replicas[0].clientRounds.count
	p.reconnect()
	p.exchange(500 * time.Millisecond)

	st := p.replicas[1].Stats()
	if len(p.store[0].records) != 299 || len(p.store[1].records) != 300 || st.AuditDifferences != 1 {
		t.Errorf("the node has %d records, the client %d, AuditDifferences = %d; want 299, 300, 1",
			len(p.store[0].records), len(p.store[1].records), st.AuditDifferences)
	}
	if n := p.replicas[0].clientRounds.count - before; n != 1 {
		t.Errorf("the node ran %d rounds, want 1", n)
	}
}

// A node hashes its store once for all clients that wait for anti-entropy, however often they ask.
func TestClientsShareAntiEntropyRound(t *testing.T) {
	p := newNodeAndClient(t)
	node, digests := p.replicas[0], 0
	node.cfg.Digest = func(*Record) uint64 { digests++; return 1 }

	// Connect about 300 clients, each of which asks twice.
	request := buildMessage(func(w *writer) { w.beginFrame(frameWantRound); w.endFrame() })
	for id := PeerID(2); id < 300; id++ {
		p.step(0, Connected{Peer: id, Name: "c", Client: true})
		p.step(0, Received{id, buildMessage(func(w *writer) {
			w.hello(hello{version: 1, name: "c", boot: 1, client: true, supportsKeys: true})
		})})
		p.step(0, Received{id, request})
		p.step(0, Received{id, request})
	}
	p.exchange(50 * time.Millisecond)

	for _, c := range node.sortedPeers {
		if c.round.id == 0 || c.round.waiting {
			t.Fatalf("client %d has the round state %+v, want it to have joined a round", c.id, c.round)
		}
	}
	if digests > 2*300 { // the first client had a round of its own
		t.Errorf("Digest was called %d times for 300 records, want at most 600", digests)
	}
}
