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

// Quorum reads that begin while a probe is in flight cannot use its answer. They all share the next probe.
func TestConcurrentReadsShareProbe(t *testing.T) {
	m := newMesh(t, 3, "")
	m.exchange(20 * time.Millisecond)
	asked := m.replicas[0].peers[2].lastRequestID

	// Node a begins a read. The answer of b is held back.
	m.step(0, BeginRead{})
	m.deliver(0, 1)
	answer := m.replicas[1].Fill(m.now, 1, nil)

	// Meanwhile b and c store a record, and a begins 100 more reads, which must see it.
	late := testRecord(1, 1)
	m.write(2, late)
	m.deliver(2, 1)
	for range 100 {
		m.step(0, BeginRead{})
	}
	m.step(0, Received{2, answer})
	if _, done := m.replicas[0].Reads(); done != 1 {
		t.Fatalf("after the first answer, Reads() has %d done, want 1", done)
	}

	// The second answer of b announces the record, which a does not have yet.
	m.deliver(0, 1)
	m.deliver(1, 0)
	if m.readsComplete(0) {
		t.Fatal("the reads are complete, want them to wait for the announced record")
	}

	// With c cut off, a pulls the record from b.
	m.cut = func(from, to int) bool { return from == 2 || to == 2 }
	m.exchange(400 * time.Millisecond)
	if _, _, held := m.store[0].Held(&late, m.now); !held || !m.readsComplete(0) {
		t.Fatalf("record held: %t, reads complete: %t; want both", held, m.readsComplete(0))
	}
	if probes := m.replicas[0].peers[2].lastRequestID - asked; probes != 2 {
		t.Errorf("a sent b %d probes for 101 reads, want 2", probes)
	}
}

// A quorum read counts only the answers of voters with the reader's configuration, however many other nodes answer.
func TestReadsNeedVoters(t *testing.T) {
	const n = MeshSize + 3
	m, voters := newMesh(t, n, ""), Voters{Number: 2, Hash: 8, Names: []string{"a", "b", "c"}}
	for i := range n {
		m.step(i, SetVoters{voters, i < 3})
	}
	m.exchange(5 * time.Millisecond)

	// The last node reads. All but voter c answer, but voter b does so under another configuration.
	m.step(1, SetVoters{Voters{Number: 3, Hash: 9, Names: []string{"b", "c"}}, true})
	m.step(n-1, BeginRead{})
	for i := range n - 1 {
		if i != 2 {
			m.deliver(n-1, i)
			m.deliver(i, n-1)
		}
	}
	if m.readsComplete(n - 1) {
		t.Fatal("the read is complete with one voter of three, want it pending")
	}

	// Voter c answers too.
	m.deliver(n-1, 2)
	m.deliver(2, n-1)
	if !m.readsComplete(n - 1) {
		t.Fatal("the read is pending with two voters of three, want it complete")
	}
}

// A client's quorum read completes only after its node has reached a majority, and the client has the node's records.
func TestClientReadWaitsForQuorum(t *testing.T) {
	m := newMesh(t, 3, "")
	cfg, store := testConfig("client"), newMapStore()
	cfg.Client = true
	client, err := New(cfg, store, nil, nil)
	if err != nil {
		t.Fatal(err)
	}

	// Connect the client to node a.
	const session = 9
	m.step(0, Connected{Peer: session, Client: true})
	client.Step(m.now, Connected{Peer: 1})
	cutOff := false // messages between the nodes wait
	exchange := func(d time.Duration) {
		for range d / time.Millisecond {
			if !cutOff {
				m.exchange(time.Millisecond)
			}
			if b := client.Fill(m.now, 1, nil); len(b) > 0 {
				m.step(0, Received{session, b})
			}
			if b := m.replicas[0].Fill(m.now, session, nil); len(b) > 0 {
				client.Step(m.now, Received{1, b})
			}
		}
	}
	exchange(20 * time.Millisecond)

	// Node b writes while the nodes cannot reach each other, and the client begins a read.
	cutOff = true
	record := testRecord(1, 1)
	m.write(1, record)
	exchange(10 * time.Millisecond)
	client.Step(m.now, BeginRead{})
	exchange(100 * time.Millisecond)
	if _, done := client.Reads(); done != 0 {
		t.Fatalf("while the node is cut off, Reads() has %d done, want 0", done)
	}

	// Heal the partition. The record must be there at the moment when the read completes.
	cutOff = false
	for range 5000 {
		exchange(time.Millisecond)
		if _, done := client.Reads(); done == 1 {
			if _, _, held := store.Held(&record, m.now); !held {
				t.Error("when the read completed, Held(record) = false, want true")
			}
			return
		}
	}
	t.Fatal("the read is pending 5 s after the partition, want it complete")
}

// Overwriting one key many times does not use up the writer's quota of records.
func TestOverwritesDoNotExhaustQuota(t *testing.T) {
	p := newPair(t, func(_ int, c *Config) { c.NodeRecords = 100 })
	for i := range uint64(300) {
		p.write(0, testRecord(1, i+1))
		p.now.Mono += 200 * time.Millisecond
		p.exchange(2 * time.Millisecond)
	}

	if refused, own := p.replicas[1].stats.Refused, p.replicas[0].Held(); refused != 0 || own >= 100 {
		t.Errorf("the peer's Refused = %d, the writer's Held() = %d; want 0 and below 100", refused, own)
	}
}
