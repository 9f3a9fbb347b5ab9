package replication

import (
	"testing"
	"time"
)

// followers is a node with many clients, without a network. As a real node does, it fills only the sessions that a step
// has woken.
type followers struct {
	*pair
	clients  map[PeerID]*Replica
	sent     int // messages from the node
	received int // messages to the node
}

// newFollowers returns the only voter with n clients, which hold its leases.
func newFollowers(t *testing.T, n int) *followers {
	f := &followers{pair: newPair(t, func(_ int, c *Config) { c.Boot = 1 }), clients: map[PeerID]*Replica{}}
	f.step(nodeA, Disconnected{Peer: pairSession})
	f.step(nodeA, SetVoters{Voters: Voters{Number: 1, Hash: testVotersHash, Names: []string{"a"}}, Self: true})
	for i := range n {
		cfg := testConfig("client")
		cfg.Client, cfg.Random = true, func() uint64 { return uint64(i+1) << 1 } // the id of its lease
		client, err := New(cfg, newMapStore(), nil, nil)
		if err != nil {
			t.Fatal(err)
		}

		id := pairSession + 1 + PeerID(i)
		f.clients[id] = client
		client.Step(f.now, Connected{Peer: id, Name: "a"})
		f.stepNode(Connected{Peer: id, Name: cfg.Name, Client: true})
	}
	f.run(3 * time.Second)
	return f
}

// stepNode passes an event to the node, and delivers what that makes it send.
func (f *followers) stepNode(e Event) {
	node := f.replicas[nodeA]
	out := node.Step(f.now, e)
	if len(out.Close) > 0 {
		f.t.Fatalf("the node closes a session: %v", out.Close[0].Err)
	}
	for _, id := range append([]PeerID(nil), out.Wake...) {
		for b := node.Fill(f.now, id, nil); len(b) > 0; b = node.Fill(f.now, id, nil) {
			f.sent++
			f.clients[id].Step(f.now, Received{id, b})
		}
	}
}

// run lets d pass, and delivers all messages.
func (f *followers) run(d time.Duration) {
	for end := f.now.Mono + d; f.now.Mono < end; f.now.Mono += 50 * time.Millisecond {
		f.stepNode(Tick{})
		f.replicas[nodeA].Deadline()
		f.replicas[nodeA].NodePeers()
		for id, client := range f.clients {
			client.Step(f.now, Tick{})
			for b := client.Fill(f.now, id, nil); len(b) > 0; b = client.Fill(f.now, id, nil) {
				f.received++
				f.stepNode(Received{id, b})
			}
		}
	}
}

// A node's ticks, and the messages of its clients, loop over no clients. A record visits each client once and is one
// message to it, and no client answers.
func TestStepCostsTheSameWithManyClients(t *testing.T) {
	const seconds, records = 3, 20
	for _, n := range []int{1, 1000} {
		f := newFollowers(t, n)
		list := &f.replicas[nodeA].clientPeers

		list.visits, f.sent, f.received = 0, 0, 0
		f.run(seconds * time.Second)
		probes := f.received
		if list.visits != 0 || probes != seconds*n || f.sent != probes {
			t.Errorf("%d idle clients cause %d visits, %d probes and %d answers; want 0, %d and as many",
				n, list.visits, probes, f.sent, seconds*n)
		}

		f.sent, f.received = 0, 0
		for i := range uint64(records) {
			record, origin := testRecord(i+1, 5), f.originIndex[nodeA]
			if _, err := f.store[nodeA].Merge(&record, MakeDot(origin, i+1), f.now, true); err != nil {
				t.Fatal(err)
			}
			f.stepNode(Written{Index: origin, First: i + 1, Records: []Record{record}})
			f.run(seconds * time.Second / records)
		}
		if list.visits != records*n || f.sent != records*n+probes || f.received != probes {
			t.Errorf("%d records for %d clients cause %d visits, %d messages and %d replies; want %d, %d and %d",
				records, n, list.visits, f.sent, f.received, records*n, records*n+probes, probes)
		}
		for id, client := range f.clients {
			if got := client.store.Size(); got != records {
				t.Fatalf("client %d has %d records, want %d", id, got, records)
			}
		}
	}
}

// A write that waits for leases is one message to each client and one from it, and their confirmations loop over none.
func TestConfirmationCostsTheSameWithManyClients(t *testing.T) {
	for _, n := range []int{1, 1000} {
		f := newFollowers(t, n)
		node, dot := f.replicas[nodeA], MakeDot(f.originIndex[nodeA], 1)
		f.run(100 * time.Millisecond) // past the probes that are due
		f.sent = 0
		f.stepNode(Written{Index: dot.Index(), First: 1, Records: []Record{testRecord(1, 1)}, Approval: true})
		f.stepNode(Journaled{node.lastJournalSeq})

		node.clientPeers.visits = 0
		for id, client := range f.clients {
			if node.Approved(dot) {
				t.Fatalf("before client %d has confirmed, Approved() = true, want false", id)
			}
			f.stepNode(Received{id, client.Fill(f.now, id, nil)})
		}
		if !node.Approved(dot) || f.sent != n || node.clientPeers.visits != 0 {
			t.Errorf("with %d clients, Approved() = %v after %d messages and %d visits; want true, %d and 0",
				n, node.Approved(dot), f.sent, node.clientPeers.visits, n)
		}
	}
}
