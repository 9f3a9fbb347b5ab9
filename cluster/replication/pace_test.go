package replication

import (
	"slices"
	"testing"
	"time"
)

// countIdleTicks returns how many ticks r asks for during d, if no message arrives.
func countIdleTicks(r *Replica, now Now, d time.Duration) (n int) {
	for end := now.Mono + d; ; n++ {
		now.Mono = r.Deadline()
		if now.Mono > end {
			return n
		}
		r.Step(now, Tick{})
		for len(r.Fill(now, 1, nil)) > 0 {
		}
	}
}

// An idle replica asks for at most two ticks a second.
func TestIdleReplicaNeedsFewTicks(t *testing.T) {
	for _, tt := range []struct {
		name   string
		client bool // b is a client
		side   int  // the replica under test
	}{
		{name: "node that serves a client", client: true, side: nodeA},
		{name: "client", client: true, side: nodeB},
		{name: "node with a peer node", client: false, side: nodeA},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := newPair(t, func(side int, c *Config) { c.Client = tt.client && side == nodeB })
			// The peer answers nothing meanwhile, so the open probes reach their limit too.
			if n := countIdleTicks(p.replicas[tt.side], p.now, 30*time.Second); n > 60 {
				t.Errorf("Deadline asked for %d ticks in 30 s, want at most 60", n)
			}
		})
	}
}

// pacedMesh is a mesh whose hosts do only what their replicas ask for: they tick at the deadline, send when woken, and
// fsync when told to. It counts the fsyncs and version vectors.
type pacedMesh struct {
	*mesh
	woken       map[[2]int]bool // by (from, to): Fill is due
	pending     []uint64        // by node: sequence number of the last journal write that awaits an fsync
	tickAt      []time.Duration
	diskStalled map[int]bool   // nodes whose disk does not answer
	syncs       []int          // by node: number of fsyncs
	vectors     map[[2]int]int // by (from, to): number of version vectors sent
}

// newPacedMesh returns n connected nodes with their counters at zero. They have just exchanged lag samples, so these
// cause no messages for most of a second. The next probes are due in 50 ms.
func newPacedMesh(t *testing.T, n int, prepare ...func(*pacedMesh)) *pacedMesh {
	f := &pacedMesh{
		mesh: newMesh(t, n), woken: map[[2]int]bool{},
		pending: make([]uint64, n), tickAt: make([]time.Duration, n),
		diskStalled: map[int]bool{}, syncs: make([]int, n), vectors: map[[2]int]int{},
	}
	for _, fn := range prepare {
		fn(f)
	}

	for i := range n {
		for j := range n {
			f.woken[[2]int{i, j}] = i != j
		}
	}

	f.run(time.Millisecond)
	for i := range n {
		f.write(i, WaitAll)
	}
	f.run(2 * maxVectorDelay)
	clear(f.syncs)
	clear(f.vectors)
	return f
}

func (f *pacedMesh) step(i int, e Event) {
	out := f.replicas[i].Step(f.now, e)
	if len(out.Close) > 0 {
		f.t.Fatalf("Step(%T) closed a session with %v, want it kept open", e, out.Close[0].Err)
	}

	for _, id := range out.Wake {
		f.woken[[2]int{i, int(id) - 1}] = true
	}
	for _, w := range out.Journal {
		f.pending[i] = w.Token
	}
	f.tickAt[i] = min(f.tickAt[i], f.replicas[i].Deadline())
	if seq := f.pending[i]; seq != 0 && out.Sync && !f.diskStalled[i] {
		f.pending[i] = 0
		f.syncs[i]++
		f.step(i, Journaled{seq})
	}
}

// write writes a record on node i, and delivers all resulting messages without letting time pass.
func (f *pacedMesh) write(i int, level Wait) Dot {
	d := MakeDot(f.originIndex[i], f.nextNumber[i])
	rec := testRecord(uint64(i)<<32|d.Number(), 1)
	if _, err := f.store[i].Merge(&rec, d, f.now, true); err != nil {
		f.t.Fatal(err)
	}
	f.nextNumber[i]++
	f.step(i, Written{Index: d.Index(), First: d.Number(), Records: []Record{rec}, Wait: level})
	f.deliverAll()
	return d
}

// deliverAll delivers messages until no session is woken.
func (f *pacedMesh) deliverAll() {
	for again := true; again; {
		again = false
		for i := range f.replicas {
			for j := range f.replicas {
				if way := [2]int{i, j}; f.woken[way] {
					b := f.replicas[i].Fill(f.now, peerID(j), nil)
					f.woken[way], again = len(b) > 0, true
					if len(b) > 0 && !f.cut(i, j) {
						f.countVectors(way, b)
						f.step(j, Received{peerID(i), b})
					}
				}
			}
		}
	}
}

// countVectors counts the version vectors in a message.
func (f *pacedMesh) countVectors(way [2]int, message []byte) {
	in := reader{b: message}
	for t, _, ok := in.next(); ok; t, _, ok = in.next() {
		if t == frameVector {
			f.vectors[way]++
		}
	}
}

func (f *pacedMesh) run(d time.Duration) {
	for end := f.now.Mono + d; f.now.Mono < end; {
		f.now.Mono += time.Millisecond
		for i, r := range f.replicas {
			if f.now.Mono >= f.tickAt[i] {
				f.step(i, Tick{})
				f.tickAt[i] = r.Deadline()
			}
		}
		f.deliverAll()
	}
}

// wantConfirmed fails the test unless exactly want peers have acknowledged the record d to node i.
func (f *pacedMesh) wantConfirmed(i int, d Dot, want int, when string) {
	f.t.Helper()
	if got := f.replicas[i].Confirmed(d.Index(), d.Number()); len(got) != want {
		f.t.Fatalf("%s: Confirmed() = %v, want %d voters", when, got, want)
	}
}

// dotAt returns the dot under which node j knows a record of node i.
func (f *pacedMesh) dotAt(j, i int, d Dot) Dot {
	known, _ := f.replicas[j].DotOf(f.replicas[i].OriginOf(d), d.Number())
	return known
}

// holds reports whether node j has the record that node i knows as d.
func (f *pacedMesh) holds(j, i int, d Dot) bool {
	return f.replicas[j].ReachedOrigin(f.replicas[i].OriginOf(d), d.Number())
}

// If no write waits for the peers, each peer gets every record at once, but fsyncs and acknowledges them in one batch.
func TestFsyncsAndVectorsAreBatched(t *testing.T) {
	f := newPacedMesh(t, 5)

	// Write once a millisecond until the peers' fsync is due.
	var d Dot
	for range maxSyncDelay / time.Millisecond {
		d = f.write(nodeA, WaitSelf)
		for j := 1; j < 5; j++ {
			if !f.holds(j, nodeA, d) {
				t.Fatalf("node %d lacks record %d right after the write, want it there", j, d.Number())
			}
			if f.syncs[j] > 0 || len(f.vectors) > 0 {
				t.Fatalf("before the delay: %d fsyncs on node %d, vectors %v, want none", f.syncs[j], j, f.vectors)
			}
		}
		f.run(time.Millisecond)
	}

	if !slices.Equal(f.syncs, []int{int(maxSyncDelay / time.Millisecond), 1, 1, 1, 1}) { // the writer syncs each write
		t.Errorf("fsyncs by node after %s = %v, want one per write on the writer and 1 on each peer",
			maxSyncDelay, f.syncs)
	}

	// The acknowledgements arrive with one batched version vector from each peer.
	f.run(maxVectorDelay - maxSyncDelay)
	f.wantConfirmed(nodeA, d, 4, "after the batched vector")
	for link, n := range f.vectors {
		if sender, receiver := link[0], link[1]; n != 1 {
			t.Errorf("node %d sent %d vectors to node %d, want 1", sender, n, receiver)
		}
	}
}

// peersNeededOfFive is how many peers must acknowledge a write at each level in a cluster of five voters.
var peersNeededOfFive = map[Wait]int{WaitSelf: 0, WaitMajority: 2, WaitAll: 4}

// A write gets an immediate acknowledgement from just as many voters as its level needs.
func TestWriteAsksOnlyNeededVoters(t *testing.T) {
	for level, want := range peersNeededOfFive {
		f := newPacedMesh(t, 5)
		f.wantConfirmed(nodeA, f.write(nodeA, level), want, "with the write")

		// An acknowledgement is a version vector, so no other peer may have sent one.
		if len(f.vectors) != want {
			t.Errorf("level %d: vectors sent = %v, want them from %d peers", level, f.vectors, want)
		}
	}
}

// Await for an earlier write gets an immediate acknowledgement from just as many voters as its level needs.
func TestAwaitAsksOnlyNeededVoters(t *testing.T) {
	for level, want := range peersNeededOfFive {
		f := newPacedMesh(t, 5)
		d := f.write(nodeA, WaitSelf) // asks no peer for an acknowledgement
		f.step(nodeA, Await{Dot: d, For: level})
		f.deliverAll()
		f.wantConfirmed(nodeA, d, want, "after Await")
	}
}

// A node can await a record that another node wrote, as it does when that record makes its own write redundant. It
// fsyncs the record itself, and gets just as many acknowledgements as the level needs.
func TestAwaitConfirmsRecordOfAnotherNode(t *testing.T) {
	for level, want := range peersNeededOfFive {
		f := newPacedMesh(t, 5)
		d := f.dotAt(nodeB, nodeA, f.write(nodeA, WaitSelf))

		f.step(nodeB, Await{Dot: d, For: level})
		f.deliverAll()
		f.wantConfirmed(nodeB, d, want, "a write that a record of another node covers")
		if !f.replicas[nodeB].Durable(d) {
			t.Errorf("level %d: Durable() = false on the waiting node, want true", level)
		}
	}
}

// A voter acknowledges a record only after its fsync.
func TestOnlySyncedRecordsAreConfirmed(t *testing.T) {
	f := newPacedMesh(t, 3)
	f.diskStalled[nodeB], f.diskStalled[nodeC] = true, true
	d := f.write(nodeA, WaitAll)
	f.run(3 * maxVectorDelay) // long enough for any batched acknowledgement to arrive
	f.wantConfirmed(nodeA, d, 0, "without a sync")

	// Complete the fsync of b only.
	f.step(nodeB, Journaled{f.pending[nodeB]})
	f.deliverAll()
	f.wantConfirmed(nodeA, d, 1, "after one sync")
}

// If the chosen voter does not answer, a write asks all voters after a short wait. The next write avoids that voter.
func TestSlowVoterDelaysOnlyOneWrite(t *testing.T) {
	f := newPacedMesh(t, 3)
	f.diskStalled[nodeB] = true // b is asked first, because ties go by name
	d := f.write(nodeA, WaitMajority)
	f.wantConfirmed(nodeA, d, 0, "while only the slow voter is asked")

	// After maxSyncDelay, c is asked too, and acknowledges.
	f.run(maxSyncDelay)
	f.wantConfirmed(nodeA, d, 1, "after all voters were asked")

	// The next write asks c first, so it is acknowledged while no time passes.
	f.wantConfirmed(nodeA, f.write(nodeA, WaitMajority), 1, "right after the next write")
}

// A majority write in a cluster of three asks just one other voter for a prompt acknowledgement. While that voter keeps
// acknowledging earlier writes, the third is not asked, even if the chosen one falls behind.
func TestBusyVoterIsNotReplaced(t *testing.T) {
	f := newPacedMesh(t, 3)
	// Node b is the chosen voter, and the test completes its fsyncs by hand.
	f.diskStalled[nodeB] = true
	var journalSeqs []uint64
	for i := range 12 { // a writes every 4 ms, but b finishes a write only every 8 ms
		f.write(nodeA, WaitMajority)
		journalSeqs = append(journalSeqs, f.pending[nodeB])
		f.step(nodeB, Journaled{journalSeqs[i/2]})
		f.deliverAll()
		f.run(4 * time.Millisecond)
	}

	// Had c been asked, it would have acknowledged with a version vector.
	if n := f.vectors[[2]int{nodeC, nodeA}]; n != 0 {
		t.Errorf("the other voter sent %d vectors, want 0", n)
	}
}

// A majority write asks the voter with the shortest round trip for a prompt acknowledgement. It asks all voters if none
// can answer within maxSyncDelay. No time passes in the test, so only those that were asked confirm the write.
func TestWriteAsksNearestVoter(t *testing.T) {
	const near, far = time.Millisecond, 80 * time.Millisecond
	for _, tt := range []struct {
		rtt  [2]time.Duration // to b and to c
		want []string
	}{
		{rtt: [2]time.Duration{2 * near, near}, want: []string{"c"}},
		{rtt: [2]time.Duration{near, far}, want: []string{"b"}},
		{rtt: [2]time.Duration{far, 2 * far}, want: []string{"b", "c"}},
	} {
		f := newPacedMesh(t, 3)
		for i, p := range f.replicas[nodeA].nodePeers {
			p.minRTT = tt.rtt[i]
		}

		d := f.write(nodeA, WaitMajority)
		if got := f.replicas[nodeA].Confirmed(d.Index(), d.Number()); !slices.Equal(got, tt.want) {
			t.Errorf("with round trips %v, Confirmed() = %v, want %v", tt.rtt, got, tt.want)
		}
	}
}

// A receiver acknowledges bulk records before the flow-control window is full, so batched vectors never stall them.
func TestBulkWindowReopensWithoutDelay(t *testing.T) {
	// Give each node a window of 16 records, and a bulk origin to write to. The origin ids only have to be unused.
	f := newPacedMesh(t, 2, func(f *pacedMesh) {
		for i, r := range f.replicas {
			r.cfg.Window = 16
			f.originIndex[i], _ = r.NewOrigin(MakeOrigin(uint64(i+1)<<30, Bulk))
		}
	})

	// Write several windows' worth while no time passes, so that no batched vector becomes due.
	for range 100 {
		if d := f.write(nodeA, WaitSelf); !f.holds(nodeB, nodeA, d) {
			t.Fatalf("the peer lacks record %d after the write, want it delivered at once", d.Number())
		}
	}
}

// If the link between nodes a and c is dead, records reach node c through node b. Only the first may have to wait for a
// batched version vector, and only if node c has not noticed the failure yet.
func TestRecordsGoAroundADeadLink(t *testing.T) {
	const prompt = 20 * time.Millisecond
	disconnect := func(f *pacedMesh) {
		f.step(nodeA, Disconnected{peerID(nodeC)})
		f.step(nodeC, Disconnected{peerID(nodeA)})
	}
	for _, tt := range []struct {
		name  string
		after func(*pacedMesh) // runs after the link has died
		first time.Duration    // time limit for the first record
	}{
		{
			name:  "c knows of a member without a session",
			after: func(f *pacedMesh) { f.step(nodeC, SetMembers{Count: 3}); disconnect(f) },
			first: prompt,
		},
		{name: "c does not know that a is still a member", after: disconnect, first: maxVectorDelay + prompt},
		{name: "the session has just gone silent", after: func(*pacedMesh) {}, first: maxVectorDelay + prompt},
		{
			name:  "a probe on the session is overdue",
			after: func(f *pacedMesh) { f.run(time.Second + stallTimeout) },
			first: prompt,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newPacedMesh(t, 3)
			f.cut = func(from, to int) bool { return from == nodeA && to == nodeC || from == nodeC && to == nodeA }
			tt.after(f)

			// Write three records, well apart, and check that each reaches c within its limit.
			for _, limit := range []time.Duration{tt.first, prompt, prompt} {
				d := f.write(nodeA, WaitSelf)
				f.run(limit)
				if !f.holds(nodeC, nodeA, d) {
					t.Fatalf("node c lacks record %d, want it relayed within %s", d.Number(), limit)
				}
				f.run(2 * stallTimeout)
			}
		})
	}
}

// A third node's version vector may announce a record just before the record arrives. That must cause no probe, no pull
// and no prompt vectors, because under load the extra messages would delay records further.
func TestSlightlyLateRecordCausesNoTraffic(t *testing.T) {
	f := newPacedMesh(t, 3)
	f.run(RenewEvery - 2*maxVectorDelay + time.Millisecond) // until just after the probes that renew the leases

	// Node a writes. Its message to node c is held back, but node b gets the record.
	f.mesh.write(nodeA, testRecord(99, 1))
	late := f.replicas[nodeA].Fill(f.now, peerID(nodeC), nil)
	f.woken[[2]int{nodeA, nodeB}], f.woken[[2]int{nodeA, nodeC}] = true, true
	f.deliverAll()

	// Node b sends its vector to node c.
	asked := f.replicas[nodeC].peers[peerID(nodeA)].lastRequestID
	f.replicas[nodeB].sendVectorNow(f.replicas[nodeB].peers[peerID(nodeC)])
	f.step(nodeC, Received{peerID(nodeB), f.replicas[nodeB].Fill(f.now, peerID(nodeC), nil)})
	f.run(claimCheckDelay - time.Millisecond) // just too short for c to ask a about the record
	if f.replicas[nodeC].Stats().Behind != 1 {
		t.Fatalf("after the vector, Stats().Behind = %d, want 1", f.replicas[nodeC].Stats().Behind)
	}

	// The record arrives.
	f.step(nodeC, Received{peerID(nodeA), late})
	f.run(maxVectorDelay)
	if r := f.replicas[nodeC]; r.peers[peerID(nodeA)].lastRequestID != asked || r.Stats().Pulls != 0 ||
		!r.batching.acceptsBatched {
		t.Errorf("node c sent %d probes and %d pulls, accepts batched vectors: %v; want 0, 0, true",
			r.peers[peerID(nodeA)].lastRequestID-asked, r.Stats().Pulls, r.batching.acceptsBatched)
	}
}

// The measured replication lag does not include the time for which version vectors are batched.
func TestLagExcludesVectorBatching(t *testing.T) {
	f := newPacedMesh(t, 2)
	// Write for three seconds. The lag is sampled once a second.
	for range 30 {
		f.write(nodeA, WaitSelf)
		f.run(maxVectorDelay)
	}

	if lag := f.replicas[nodeA].Peers()[0].Lag; lag.Count < 3 || lag.Sum != 0 {
		t.Errorf("Lag on a link without delay = %+v, want at least 3 samples with a sum of 0", lag)
	}
}
