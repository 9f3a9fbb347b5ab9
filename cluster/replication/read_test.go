package replication

import (
	"testing"
	"time"
)

// readsComplete reports whether all quorum reads of node i are complete.
func (m *mesh) readsComplete(i int) bool {
	begun, done := m.replicas[i].Reads()
	return begun == done
}

// A quorum read asks the voters for their version vectors with a probe, and completes once it has the records that a
// majority reports. Reads that begin while a probe is in flight cannot use its answer. They all share the next probe.
func TestConcurrentReadsShareProbe(t *testing.T) {
	m := newMesh(t, 3)
	m.exchange(20 * time.Millisecond)
	asked := m.replicas[nodeA].peers[peerID(nodeB)].lastRequestID

	// Node a begins a read. The answer of b is held back.
	m.step(nodeA, BeginRead{})
	m.deliver(nodeA, nodeB)
	answer := m.replicas[nodeB].Fill(m.now, peerID(nodeA), nil)

	// Meanwhile b and c store a record, and a begins 100 more reads, which must see it.
	late := testRecord(1, 1)
	m.write(nodeC, late)
	m.deliver(nodeC, nodeB)
	for range 100 {
		m.step(nodeA, BeginRead{})
	}
	m.step(nodeA, Received{peerID(nodeB), answer})
	if _, done := m.replicas[nodeA].Reads(); done != 1 {
		t.Fatalf("after the first answer, Reads() has %d done, want 1", done)
	}

	// The second answer of b announces the record, which a does not have yet.
	m.deliver(nodeA, nodeB)
	m.deliver(nodeB, nodeA)
	if m.readsComplete(nodeA) {
		t.Fatal("the reads are complete, want them to wait for the announced record")
	}

	// With c cut off, a pulls the record from b. It also renews its lease once.
	m.cut = func(from, to int) bool { return from == nodeC || to == nodeC }
	m.exchange(400 * time.Millisecond)
	if _, _, held := m.store[nodeA].Held(&late, m.now); !held || !m.readsComplete(nodeA) {
		t.Fatalf("record held: %t, reads complete: %t; want both", held, m.readsComplete(nodeA))
	}
	if probes := m.replicas[nodeA].peers[peerID(nodeB)].lastRequestID - asked; probes != 3 {
		t.Errorf("a sent b %d probes for 101 reads and a renewal, want 3", probes)
	}
}

// A quorum read counts only the answers of voters with the reader's configuration, however many other nodes answer.
func TestQuorumReadCountsOnlyVoters(t *testing.T) {
	// Of many nodes, only a, b and c are voters.
	const n = meshSize + 3
	m, voters := newMesh(t, n), Voters{Number: 2, Hash: otherVotersHash, Names: []string{"a", "b", "c"}}
	for i := range n {
		m.step(i, SetVoters{Voters: voters, Self: i <= nodeC})
	}
	m.exchange(5 * time.Millisecond)

	// The last node reads. All but voter c answer, but voter b does so under another configuration.
	m.step(nodeB, SetVoters{Voters: Voters{Number: 3, Hash: 9, Names: []string{"b", "c"}}, Self: true})
	m.step(n-1, BeginRead{})
	for i := range n - 1 {
		if i != nodeC {
			m.deliver(n-1, i)
			m.deliver(i, n-1)
		}
	}
	if m.readsComplete(n - 1) {
		t.Fatal("the read is complete with one voter of three, want it pending")
	}

	// Voter c answers too.
	m.deliver(n-1, nodeC)
	m.deliver(nodeC, n-1)
	if !m.readsComplete(n - 1) {
		t.Fatal("the read is pending with two voters of three, want it complete")
	}
}

// A client's quorum read completes only after its node has reached a majority, and the client has the node's records.
func TestClientReadWaitsForQuorum(t *testing.T) {
	m := newMesh(t, 3)
	cfg, store := testConfig("client"), newMapStore()
	cfg.Client = true
	client, err := New(cfg, store, nil, nil)
	if err != nil {
		t.Fatal(err)
	}

	// Connect the client to node a.
	const session = 9
	m.step(nodeA, Connected{Peer: session, Client: true})
	client.Step(m.now, Connected{Peer: 1})
	cutOff := false // messages between the nodes wait
	exchange := func(d time.Duration) {
		for range d / time.Millisecond {
			if !cutOff {
				m.exchange(time.Millisecond)
			}
			if b := client.Fill(m.now, 1, nil); len(b) > 0 {
				m.step(nodeA, Received{session, b})
			}
			if b := m.replicas[nodeA].Fill(m.now, session, nil); len(b) > 0 {
				client.Step(m.now, Received{1, b})
			}
		}
	}
	exchange(20 * time.Millisecond)

	// Node b writes while the nodes cannot reach each other, and the client begins a read.
	cutOff = true
	record := testRecord(1, 1)
	m.write(nodeB, record)
	exchange(10 * time.Millisecond)
	client.Step(m.now, BeginRead{})
	read, _ := client.Reads() // a client without a lease makes reads of its own too
	exchange(100 * time.Millisecond)
	if _, done := client.Reads(); done >= read {
		t.Fatalf("while the node is cut off, Reads() has %d done, want less than %d", done, read)
	}

	// Heal the partition. The record must be there at the moment when the read completes.
	cutOff = false
	for range 5000 {
		exchange(time.Millisecond)
		if _, done := client.Reads(); done >= read {
			if _, _, held := store.Held(&record, m.now); !held {
				t.Error("when the read completed, Held(record) = false, want true")
			}
			return
		}
	}
	t.Fatal("the read is pending 5 s after the partition, want it complete")
}

func (s *subject) wantReadsDone(when string, want uint64) {
	s.t.Helper()
	if _, got := s.Reads(); got != want {
		s.t.Errorf("%s, Reads() has %d done, want %d", when, got, want)
	}
}

// A node counts itself only if it votes, and completes no read without voters.
func TestReadCountsOwnVoteOnly(t *testing.T) {
	s := newGranter(t)
	if !s.step(BeginRead{}).Reads {
		t.Error("as the only voter, Outputs.Reads = false, want true")
	}
	s.step(SetVoters{s.voters, false})
	if s.step(BeginRead{}).Reads {
		t.Error("as a silent voter, Outputs.Reads = true, want false")
	}
	s.step(SetVoters{Voters{Number: 2, Hash: otherVotersHash}, false})
	s.wantReadsDone("without voters", 1)
}

// A node answers the latest read of each client, once a quorum has answered a probe from after its arrival.
func TestNodeAnswersReadsOfClients(t *testing.T) {
	s := newSubject(t, nil, "a", "b", "c")
	voter, first, gone, last := s.follow("b"), s.joinClient(), s.joinClient(), s.joinClient()
	s.renew(voter)
	s.hear(first, frameWantRead, 10)
	q := s.lastProbe(voter)
	s.hear(gone, frameWantRead, 20)
	s.hear(last, frameWantRead, 30)
	s.hear(last, frameWantRead, 31)
	s.hear(voter, frameWantRead, 40) // a node asks the voters itself
	s.step(Disconnected{gone})
	if n := len(s.reads.waiting); n != 2 {
		t.Errorf("%d reads of peers wait, want 2", n)
	}
	s.wantSent("without a quorum", first, frameRead)

	s.answer(q, 0)
	s.wantSent("after the first probe", first, frameRead, 10)
	s.wantSent("after the first probe", last, frameRead)
	s.answer(s.lastProbe(voter), 0)
	s.wantSent("after the second probe", last, frameRead, 31)
}

// A client's read is complete when it holds all that its node held after that very read, under the same voters.
func TestClientCompletesRead(t *testing.T) {
	s := newSubject(t, func(c *Config) { c.Client, c.NoLease = true, true }, "b")
	node := s.follow("b")
	s.step(BeginRead{})
	s.wantSent("for the first read", node, frameWantRead, 1)
	s.step(BeginRead{})
	s.hear(node, frameRead, 2)
	s.wantReadsDone("after the answer to a read that it has not sent", 0)

	s.hearOfRecord(node)
	s.hear(node, frameRead, 1)
	s.wantReadsDone("without the node's record", 0)
	if !s.hearRecord(node).Reads {
		t.Error("with the record, Outputs.Reads = false, want true")
	}
	s.wantReadsDone("with the record", 1)
	s.wantSent("for the second read", node, frameWantRead, 2)

	s.peers[node].votersHash = otherVotersHash
	s.hear(node, frameRead, 2)
	s.wantReadsDone("after an answer under other voters", 1)
	s.wantSent("under other voters", node, frameWantRead)
	s.hearVoters(node, testVotersHash, true)
	s.wantSent("under the same voters again", node, frameWantRead, 2)

	s.peers[node].tooManyOrigins = true
	s.hear(node, frameRead, 2)
	s.wantReadsDone("if the node has records that it cannot track", 1)
}

// Overwriting one key many times does not use up the writer's quota of records.
func TestOverwritesDoNotExhaustQuota(t *testing.T) {
	p := newPair(t, func(_ int, c *Config) { c.NodeRecords = 100 })
	// Write three times the quota within a minute, which leaves time for recounts of the live records.
	for i := range uint64(300) {
		p.write(nodeA, testRecord(1, i+1))
		p.now.Mono += 200 * time.Millisecond
		p.exchange(2 * time.Millisecond)
	}

	// The peer has refused nothing, and the writer's own count of its records (Held) is within the quota.
	if refused, own := p.replicas[nodeB].stats.Refused, p.replicas[nodeA].Held(); refused != 0 || own >= 100 {
		t.Errorf("the peer's Refused = %d, the writer's Held() = %d; want 0 and below 100", refused, own)
	}
}
