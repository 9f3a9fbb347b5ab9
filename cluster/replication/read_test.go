package replication

import (
	"testing"
	"time"
)

func (m *mesh) complete(i int) bool {
	begun, done := m.r[i].Reads()
	return begun == done
}

// Reads that begin while a question is on its way need another question, and share it.
func TestReadsShareQuestions(t *testing.T) {
	m := newMesh(t, 3, "")
	m.exchange(20 * time.Millisecond)
	asked := m.r[0].peers[2].probeID
	m.step(0, BeginRead{})
	m.deliver(0, 1)
	answer := m.r[1].Fill(m.now, 1, nil)
	late := testRecord(1, 1)
	m.write(2, late) // b and c confirm it after b has answered
	m.deliver(2, 1)
	for range 100 {
		m.step(0, BeginRead{})
	}
	m.step(0, Received{2, answer})
	if _, done := m.r[0].Reads(); done != 1 {
		t.Fatalf("one early answer completes %d reads", done)
	}
	m.deliver(0, 1)
	m.deliver(1, 0)
	if m.complete(0) {
		t.Fatal("complete without the record that the voter has named")
	}
	m.cut = func(from, to int) bool { return from == 2 || to == 2 }
	m.exchange(400 * time.Millisecond)
	if _, _, held := m.store[0].Held(&late, m.now); !held || !m.complete(0) {
		t.Fatalf("held %t, complete %t", held, m.complete(0))
	}
	if questions := m.r[0].peers[2].probeID - asked; questions != 2 {
		t.Errorf("%d questions for 101 reads", questions)
	}
}

// Only the answers of voters count, however many other nodes there are, and only under the same list.
func TestReadsNeedVoters(t *testing.T) {
	const n = MeshSize + 3
	m, voters := newMesh(t, n, ""), Voters{Number: 2, Hash: 8, Names: []string{"a", "b", "c"}}
	for i := range n {
		m.step(i, SetVoters{voters, i < 3})
	}
	m.exchange(5 * time.Millisecond)
	m.step(1, SetVoters{Voters{Number: 3, Hash: 9, Names: []string{"b", "c"}}, true})
	m.step(n-1, BeginRead{})
	for i := range n - 1 {
		if i != 2 {
			m.deliver(n-1, i)
			m.deliver(i, n-1)
		}
	}
	if m.complete(n - 1) {
		t.Fatal("complete with one voter of three")
	}
	m.deliver(n-1, 2)
	m.deliver(2, n-1)
	if !m.complete(n - 1) {
		t.Fatal("not complete with two voters of three")
	}
}

// The read of a client is one of its node, and ends when the client holds what the node held then.
func TestReadOfAClient(t *testing.T) {
	m := newMesh(t, 3, "")
	cfg, store := testConfig("client"), newTable()
	cfg.Client = true
	client, err := New(cfg, store, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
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
			if b := m.r[0].Fill(m.now, session, nil); len(b) > 0 {
				client.Step(m.now, Received{1, b})
			}
		}
	}
	exchange(20 * time.Millisecond)
	cutOff = true
	record := testRecord(1, 1)
	m.write(1, record)
	exchange(10 * time.Millisecond)
	client.Step(m.now, BeginRead{})
	exchange(100 * time.Millisecond)
	if _, done := client.Reads(); done != 0 {
		t.Fatal("complete while the node is cut off")
	}
	cutOff = false
	for range 5000 {
		exchange(time.Millisecond)
		if _, done := client.Reads(); done == 1 {
			if _, _, held := store.Held(&record, m.now); !held {
				t.Error("complete without the record")
			}
			return
		}
	}
	t.Fatal("never complete")
}

// Records that replace each other, as marks do, must not add up to the limit of their node.
func TestReplacedRecordsLeaveTheMeter(t *testing.T) {
	p := newPair(t, func(_ int, c *Config) { c.NodeRecords = 100 })
	for i := range uint64(300) {
		p.write(0, testRecord(1, i+1))
		p.now.Mono += 200 * time.Millisecond
		p.exchange(2 * time.Millisecond)
	}
	if refused, own := p.r[1].stats.Refused, p.r[0].Held(); refused != 0 || own >= 100 {
		t.Errorf("%d refusals; the writer counts %d records", refused, own)
	}
}
