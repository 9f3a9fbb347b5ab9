package replication

import (
	"fmt"
	"testing"
	"time"
)

// slowLink connects a node to a client. It buffers whatever the node sends, and passes it on at a limited rate.
type slowLink struct {
	t            *testing.T
	node, client *Replica
	nodeStore    *mapStore
	clientStore  *mapStore
	now          Now
	rate         int      // bytes a second from the node to the client
	queue        [][]byte // messages on their way to the client
	credit       int      // bytes that may pass now
}

func newSlowLink(t *testing.T, rate int) *slowLink {
	l := &slowLink{t: t, rate: rate, nodeStore: newMapStore(), clientStore: newMapStore()}
	l.now = Now{Mono: time.Hour, Wall: 1_800_000_000_000, Guarded: 1_800_000_000_000}
	cfg := testConfig("client")
	cfg.Client = true

	var err error
	if l.node, err = New(testConfig("node"), l.nodeStore, nil, nil); err != nil {
		t.Fatalf("New(node): %v", err)
	}
	if l.client, err = New(cfg, l.clientStore, nil, nil); err != nil {
		t.Fatalf("New(client): %v", err)
	}
	return l
}

// addOrigin has the node write n records under a new origin, which it returns.
func (l *slowLink) addOrigin(lane Lane, n int) *origin {
	index, err := l.node.NewOrigin(MakeOrigin(uint64(len(l.node.origins.byIndex))<<20, lane))
	if err != nil {
		l.t.Fatalf("NewOrigin: %v", err)
	}
	o := l.node.origins.get(index)
	l.write(o, n)
	return o
}

func (l *slowLink) write(o *origin, n int) {
	records := make([]Record, n)
	for i := range records {
		records[i] = testRecord(uint64(l.nodeStore.Size()+1), 1)
		if _, err := l.nodeStore.Merge(&records[i], MakeDot(o.Index, o.applied+uint64(i+1)), l.now, true); err != nil {
			l.t.Fatalf("Merge: %v", err)
		}
	}
	l.node.Step(l.now, Written{Index: o.Index, First: o.applied + 1, Records: records})
}

func (l *slowLink) connect() {
	l.node.Step(l.now, Connected{Peer: 1, Name: "client", Client: true})
	l.client.Step(l.now, Connected{Peer: 1, Name: "node"})
}

// tick lets 10 ms pass.
func (l *slowLink) tick() {
	l.now.Mono += 10 * time.Millisecond
	l.node.Step(l.now, Tick{})
	l.client.Step(l.now, Tick{})
	for b := l.node.Fill(l.now, 1, nil); len(b) > 0; b = l.node.Fill(l.now, 1, nil) {
		l.queue = append(l.queue, b)
	}

	l.credit += l.rate / 100
	for len(l.queue) > 0 && len(l.queue[0]) <= l.credit {
		l.client.Step(l.now, Received{1, l.queue[0]})
		l.credit, l.queue = l.credit-len(l.queue[0]), l.queue[1:]
	}
	if len(l.queue) == 0 {
		l.credit = 0
	}

	if b := l.client.Fill(l.now, 1, nil); len(b) > 0 {
		l.node.Step(l.now, Received{1, b})
	}
}

// runUntilCaughtUp runs until the client has caught up and has all records, for at most limit.
func (l *slowLink) runUntilCaughtUp(limit time.Duration) {
	l.t.Helper()
	for end := l.now.Mono + limit; !l.client.Leveled() || l.clientStore.Size() < l.nodeStore.Size(); l.tick() {
		if l.now.Mono > end {
			l.t.Fatalf("after %s the client has %d records, want it caught up with all %d",
				limit, l.clientStore.Size(), l.nodeStore.Size())
		}
	}
}

// A new client is sent each record once, however slow its link is, and whether the records come from the log or a scan.
func TestNewClientIsSentEachRecordOnce(t *testing.T) {
	for name, fill := range map[string]func(*slowLink){
		"urgent records": func(l *slowLink) { l.addOrigin(Urgent, 20_000) },
		"bulk records":   func(l *slowLink) { l.addOrigin(Bulk, 40_000) },
		"many origins": func(l *slowLink) {
			for i := range 8 {
				l.addOrigin(Lane(i%2), 3000)
			}
		},
		"none in the log": func(l *slowLink) { l.node.log.forget(l.addOrigin(Urgent, 20_000)) },
		"half in the log": func(l *slowLink) {
			l.node.log.forget(l.addOrigin(Urgent, 10_000))
			l.addOrigin(Urgent, 5000)
			l.addOrigin(Bulk, 5000)
		},
	} {
		for _, rate := range []int{30_000, 150_000, 100_000_000} {
			t.Run(fmt.Sprintf("%s at %d bytes a second", name, rate), func(t *testing.T) {
				t.Parallel()
				l := newSlowLink(t, rate)
				fill(l)
				l.connect()
				l.runUntilCaughtUp(2 * time.Minute)

				if s := l.node.Stats(); int(s.Sent+s.ScanSent) != l.nodeStore.Size() {
					t.Errorf("the node has sent %d records from its log and %d by scan, want %d in all",
						s.Sent, s.ScanSent, l.nodeStore.Size())
				}
			})
		}
	}
}

// Records that are written during a client's first scan are pushed after it, so the client need not pull them.
func TestWritesDuringFirstScanNeedNoPull(t *testing.T) {
	l := newSlowLink(t, 150_000)                   // bytes a second, so the scan takes more than a second
	l.node.log.forget(l.addOrigin(Urgent, 10_000)) // records that only a scan can deliver
	current := l.addOrigin(Urgent, 1)
	l.connect()
	// Keep writing for the first second of the scan.
	for range 100 {
		l.write(current, 1)
		l.tick()
	}

	l.runUntilCaughtUp(10 * time.Second)
	if pulls := l.client.Stats().Pulls; pulls != 0 {
		t.Errorf("the client has pulled %d times, want 0", pulls)
	}
}

// A client pulls a record whose push it has missed, even if other records keep coming and its list of probes is full.
func TestClientPullsWhatIsNotPushed(t *testing.T) {
	l := newSlowLink(t, 100_000_000) // bytes a second, which is no limit in effect
	busy, lost := l.addOrigin(Bulk, 1), l.addOrigin(Urgent, 1)
	l.connect()
	l.runUntilCaughtUp(time.Second)

	// Make the node skip the second record of the origin lost, as if it had pushed it already.
	l.write(lost, 1)
	l.node.peers[1].pushedUpTo[lost.Index]++
	l.node.sendVectorNow(l.node.peers[1])

	// Fill the client's list of probes with answers that announce records which will never arrive.
	for len(l.client.peers[1].probes) < maxProbes {
		waiting := probe{answered: true, vector: []uint64{0, MaxNumber}}
		l.client.peers[1].probes = append(l.client.peers[1].probes, waiting)
	}

	// Keep writing to the other origin, in ticks of 10 ms, for twice the time after which the client should pull.
	for range 2 * pullTimeout / (10 * time.Millisecond) {
		l.write(busy, 1)
		l.tick()
	}
	if !l.client.ReachedOrigin(lost.ID, 2) {
		t.Errorf("ReachedOrigin(missed record) = false after %s and %d pulls, want true",
			2*pullTimeout, l.client.Stats().Pulls)
	}
}
