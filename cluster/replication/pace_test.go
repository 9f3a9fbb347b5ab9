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
func TestIdleReplicaSleeps(t *testing.T) {
	for _, tt := range []struct {
		name   string
		client bool
		side   int
	}{
		{"a node with a client", true, 0},
		{"a client", true, 1},
		{"a node with a node", false, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := newPair(t, func(side int, c *Config) { c.Client = tt.client && side == 1 })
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
	pending     []uint64        // by node: token of the last journal write that awaits an fsync
	tickAt      []time.Duration
	diskStalled map[int]bool   // nodes whose disk does not answer
	oldRelease  map[int]bool   // nodes that neither send nor read the frames of pace.go and await.go
	syncs       []int          // by node: number of fsyncs
	vectors     map[[2]int]int // by (from, to): number of version vectors sent
}

// newPacedMesh returns n connected nodes with their counters at zero. They have just exchanged probes and lag samples,
// so these cause no messages for most of a second.
func newPacedMesh(t *testing.T, n int, prepare ...func(*pacedMesh)) *pacedMesh {
	f := &pacedMesh{
		mesh: newMesh(t, n, ""), woken: map[[2]int]bool{}, pending: make([]uint64, n), tickAt: make([]time.Duration, n),
		diskStalled: map[int]bool{}, oldRelease: map[int]bool{}, syncs: make([]int, n), vectors: map[[2]int]int{},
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
	if token := f.pending[i]; token != 0 && (out.Sync || f.oldRelease[i]) && !f.diskStalled[i] {
		f.pending[i] = 0
		f.syncs[i]++
		f.step(i, Journaled{token})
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
					b := f.replicas[i].Fill(f.now, PeerID(j+1), nil)
					f.woken[way], again = len(b) > 0, true
					if len(b) > 0 && !f.cut(i, j) {
						f.step(j, Received{PeerID(i + 1), f.countAndFilter(way, b)})
					}
				}
			}
		}
	}
}

// countAndFilter counts the version vectors in a message, and returns the message. If either end runs an old release,
// it removes the frames that such a release does not know.
func (f *pacedMesh) countAndFilter(way [2]int, message []byte) []byte {
	var w writer
	for in := (reader{b: message}); ; {
		t, content, ok := in.next()
		if !ok {
			return w.b
		}
		if t == frameVector {
			f.vectors[way]++
		}
		if t != frameAwait && t != framePace || !f.oldRelease[way[0]] && !f.oldRelease[way[1]] {
			w.beginFrame(t)
			w.records(content.b)
			w.endFrame()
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

// If no write waits for the peers, they get each record at once, but share one fsync and one version vector among many.
func TestFsyncsAndVectorsAreBatched(t *testing.T) {
	f := newPacedMesh(t, 5)

	// Write once a millisecond until the peers' fsync is due.
	var d Dot
	for range maxSyncDelay / time.Millisecond {
		d = f.write(0, WaitSelf)
		for j := 1; j < 5; j++ {
			if !f.holds(j, 0, d) || f.syncs[j] > 0 || len(f.vectors) > 0 {
				t.Fatalf("node %d has the record: %v, after %d fsyncs and the vectors %v; want true, 0, none",
					j, f.holds(j, 0, d), f.syncs[j], f.vectors)
			}
		}
		f.run(time.Millisecond)
	}

	if !slices.Equal(f.syncs, []int{int(maxSyncDelay / time.Millisecond), 1, 1, 1, 1}) { // the writer syncs each write
		t.Errorf("fsyncs by node after %s = %v, want one per write on the writer and 1 on each peer",
			maxSyncDelay, f.syncs)
	}

	f.run(maxVectorDelay - maxSyncDelay)
	f.wantConfirmed(0, d, 4, "after the slow vector")
	for way, n := range f.vectors {
		if n != 1 {
			t.Errorf("node %d sent %d vectors to node %d, want 1", way[0], n, way[1])
		}
	}
}

// peersNeededOfFive is how many peers must acknowledge a write at each level in a cluster of five voters.
var peersNeededOfFive = map[Wait]int{WaitSelf: 0, WaitMajority: 2, WaitAll: 4}

// A write gets an immediate acknowledgement from just as many voters as its level needs.
func TestWriteAsksOnlyNeededVoters(t *testing.T) {
	for level, want := range peersNeededOfFive {
		f := newPacedMesh(t, 5)
		f.wantConfirmed(0, f.write(0, level), want, "with the write")
		if len(f.vectors) != want {
			t.Errorf("level %d: vectors sent = %v, want them from %d peers", level, f.vectors, want)
		}
	}
}

// Await for an earlier write gets an immediate acknowledgement from just as many voters as its level needs.
func TestAwaitAsksOnlyNeededVoters(t *testing.T) {
	for level, want := range peersNeededOfFive {
		f := newPacedMesh(t, 5)
		d := f.write(0, WaitSelf)
		f.step(0, Await{d, level})
		f.deliverAll()
		f.wantConfirmed(0, d, want, "after the write")
	}
}

// Await also works for a record that another node wrote, as when that record already covers a local write.
func TestAwaitRecordOfAnotherNode(t *testing.T) {
	for level, want := range peersNeededOfFive {
		f := newPacedMesh(t, 5)
		d := f.dotAt(1, 0, f.write(0, WaitSelf))

		f.step(1, Await{d, level})
		f.deliverAll()
		f.wantConfirmed(1, d, want, "a write that a record of another node covers")
		if !f.replicas[1].Durable(d) {
			t.Errorf("level %d: Durable() = false on the waiting node, want true", level)
		}
	}
}

// A voter acknowledges a record only after its fsync.
func TestOnlySyncedRecordsAreConfirmed(t *testing.T) {
	f := newPacedMesh(t, 3)
	f.diskStalled[1], f.diskStalled[2] = true, true
	d := f.write(0, WaitAll)
	f.run(3 * maxVectorDelay)
	f.wantConfirmed(0, d, 0, "without a sync")

	f.step(1, Journaled{f.pending[1]})
	f.deliverAll()
	f.wantConfirmed(0, d, 1, "after one sync")
}

// If the chosen voter does not answer, a write asks all voters after a short wait. The next write avoids that voter.
func TestSlowVoterDelaysOnlyOneWrite(t *testing.T) {
	f := newPacedMesh(t, 3)
	f.diskStalled[1] = true
	d := f.write(0, WaitMajority)
	f.wantConfirmed(0, d, 0, "the slow voter is asked")
	f.run(maxSyncDelay)

	f.wantConfirmed(0, d, 1, "all are asked")
	f.wantConfirmed(0, f.write(0, WaitMajority), 1, "the next write")
}

// While the chosen voter keeps acknowledging earlier writes, no other voter is asked, even if it falls behind.
func TestBusyVoterIsNotReplaced(t *testing.T) {
	f := newPacedMesh(t, 3)
	f.diskStalled[1] = true
	var tokens []uint64
	for i := range 12 { // the voter confirms every 8 ms, and falls further behind
		f.write(0, WaitMajority)
		tokens = append(tokens, f.pending[1])
		f.step(1, Journaled{tokens[i/2]})
		f.deliverAll()
		f.run(4 * time.Millisecond)
	}

	if n := f.vectors[[2]int{2, 0}]; n != 0 {
		t.Errorf("the other voter sent %d vectors, want 0", n)
	}
}

// A majority write asks the voter with the shortest round trip, or all voters if none is near.
func TestWriteAsksNearestVoter(t *testing.T) {
	const near, far = time.Millisecond, 80 * time.Millisecond
	for _, tt := range []struct {
		rtt  [2]time.Duration // to b and to c
		want []string
	}{
		{[2]time.Duration{2 * near, near}, []string{"c"}},
		{[2]time.Duration{near, far}, []string{"b"}},
		{[2]time.Duration{far, 2 * far}, []string{"b", "c"}},
	} {
		f := newPacedMesh(t, 3)
		for i, p := range f.replicas[0].sortedPeers {
			p.minRTT = tt.rtt[i]
		}

		d := f.write(0, WaitMajority)
		if got := f.replicas[0].Confirmed(d.Index(), d.Number()); !slices.Equal(got, tt.want) {
			t.Errorf("with round trips %v, Confirmed() = %v, want %v", tt.rtt, got, tt.want)
		}
	}
}

// An old release does not say when a write waits, so its peers fsync and acknowledge all its records promptly.
func TestOldReleaseIsAcknowledgedPromptly(t *testing.T) {
	f := newPacedMesh(t, 3, func(f *pacedMesh) { f.oldRelease[0] = true })
	d := f.write(0, WaitMajority)
	f.run(f.replicas[0].cfg.VectorEvery)
	f.wantConfirmed(0, d, 2, "a write of the old release")
}

// A receiver acknowledges bulk records before the flow-control window is full, so batched vectors never stall them.
func TestBulkWindowReopensWithoutDelay(t *testing.T) {
	f := newPacedMesh(t, 2, func(f *pacedMesh) {
		for i, r := range f.replicas {
			r.cfg.Window = 16
			f.originIndex[i], _ = r.NewOrigin(MakeOrigin(uint64(i+1)<<30, Bulk))
		}
	})

	for range 100 {
		if d := f.write(0, WaitSelf); !f.holds(1, 0, d) {
			t.Fatalf("the peer lacks record %d after the write, want it delivered at once", d.Number())
		}
	}
}

// If the link between nodes 0 and 2 is dead, records reach node 2 through node 1. Only the first may have to wait for a
// batched version vector, and only if node 2 has not noticed the failure yet.
func TestRecordsGoAroundADeadLink(t *testing.T) {
	const prompt = 20 * time.Millisecond
	disconnect := func(f *pacedMesh) {
		f.step(0, Disconnected{3})
		f.step(2, Disconnected{1})
	}
	for _, tt := range []struct {
		name  string
		after func(*pacedMesh)
		first time.Duration // limit for the first record
	}{
		{"a member without a session", func(f *pacedMesh) { f.step(2, SetMembers{3}); disconnect(f) }, prompt},
		{"no session, and not known as a member", disconnect, maxVectorDelay + prompt},
		{"a silent session", func(*pacedMesh) {}, maxVectorDelay + prompt},
		{"a session that has not answered a probe", func(f *pacedMesh) { f.run(time.Second + stallTimeout) }, prompt},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newPacedMesh(t, 3)
			f.cut = func(from, to int) bool { return from+to == 2 } // between nodes 0 and 2
			tt.after(f)

			for _, limit := range []time.Duration{tt.first, prompt, prompt} {
				d := f.write(0, WaitSelf)
				f.run(limit)
				if !f.holds(2, 0, d) {
					t.Fatalf("node 2 lacks record %d, want it relayed within %s", d.Number(), limit)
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

	// Node 0 writes. Its message to node 2 is held back, but node 1 gets the record.
	f.mesh.write(0, testRecord(99, 1))
	late := f.replicas[0].Fill(f.now, 3, nil)
	f.woken[[2]int{0, 1}], f.woken[[2]int{0, 2}] = true, true
	f.deliverAll()

	// Node 1 sends its vector to node 2.
	asked := f.replicas[2].peers[1].lastRequestID
	f.replicas[1].sendVectorNow(f.replicas[1].peers[3])
	f.step(2, Received{2, f.replicas[1].Fill(f.now, 3, nil)})
	f.run(claimCheckDelay - time.Millisecond)
	if f.replicas[2].Stats().Behind != 1 {
		t.Fatalf("after the vector, Stats().Behind = %d, want 1", f.replicas[2].Stats().Behind)
	}

	// The record arrives.
	f.step(2, Received{1, late})
	f.run(maxVectorDelay)
	if r := f.replicas[2]; r.peers[1].lastRequestID != asked || r.Stats().Pulls != 0 || !r.batching.acceptsBatched {
		t.Errorf("node 2 sent %d probes and %d pulls, accepts batched vectors: %v; want 0, 0, true",
			r.peers[1].lastRequestID-asked, r.Stats().Pulls, r.batching.acceptsBatched)
	}
}

// The measured replication lag does not include the time for which version vectors are batched.
func TestLagExcludesVectorBatching(t *testing.T) {
	f := newPacedMesh(t, 2)
	for range 30 {
		f.write(0, WaitSelf)
		f.run(maxVectorDelay)
	}

	if lag := f.replicas[0].Peers()[0].Lag; lag.Count < 3 || lag.Sum != 0 {
		t.Errorf("Lag on a link without delay = %+v, want at least 3 samples with a sum of 0", lag)
	}
}
