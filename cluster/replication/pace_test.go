package replication

import (
	"slices"
	"testing"
	"time"
)

// ticks counts the ticks that a replica asks for in a time in which nothing arrives.
func ticks(r *Replica, now Now, d time.Duration) (n int) {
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
			if n := ticks(p.r[tt.side], p.now, 30*time.Second); n > 60 {
				t.Errorf("%d ticks in 30 s", n)
			}
		})
	}
}

// flow is a mesh whose hosts tick at the deadline, write only when woken, and sync only when told to.
type flow struct {
	*mesh
	woken   map[[2]int]bool
	pending []uint64 // last token of each node that is not durable
	tickAt  []time.Duration
	stuck   map[int]bool // nodes whose disk does not answer
	old     map[int]bool // nodes that neither send nor read the frames of pace.go and await.go
	syncs   []int
	vectors map[[2]int]int
}

// newFlow returns n nodes that have just exchanged probes and samples, so that neither is due for most of a second.
func newFlow(t *testing.T, n int, prepare ...func(*flow)) *flow {
	f := &flow{
		mesh: newMesh(t, n, ""), woken: map[[2]int]bool{}, pending: make([]uint64, n), tickAt: make([]time.Duration, n),
		stuck: map[int]bool{}, old: map[int]bool{}, syncs: make([]int, n), vectors: map[[2]int]int{},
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
	f.run(2 * slowVector)
	clear(f.syncs)
	clear(f.vectors)
	return f
}

func (f *flow) step(i int, e Event) {
	out := f.r[i].Step(f.now, e)
	if len(out.Close) > 0 {
		f.t.Fatal(out.Close[0].Err)
	}
	for _, id := range out.Wake {
		f.woken[[2]int{i, int(id) - 1}] = true
	}
	for _, w := range out.Journal {
		f.pending[i] = w.Token
	}
	f.tickAt[i] = min(f.tickAt[i], f.r[i].Deadline())
	if token := f.pending[i]; token != 0 && (out.Sync || f.old[i]) && !f.stuck[i] {
		f.pending[i] = 0
		f.syncs[i]++
		f.step(i, Journaled{token})
	}
}

// write writes a record, and passes all messages that follow from it at once.
func (f *flow) write(i int, level Wait) Dot {
	d := MakeDot(f.own[i], f.next[i])
	rec := testRecord(uint64(i)<<32|d.Number(), 1)
	if _, err := f.store[i].Merge(&rec, d, f.now, true); err != nil {
		f.t.Fatal(err)
	}
	f.next[i]++
	f.step(i, Written{Index: d.Index(), First: d.Number(), Records: []Record{rec}, Wait: level})
	f.pass()
	return d
}

func (f *flow) pass() {
	for again := true; again; {
		again = false
		for i := range f.r {
			for j := range f.r {
				if way := [2]int{i, j}; f.woken[way] {
					b := f.r[i].Fill(f.now, PeerID(j+1), nil)
					f.woken[way], again = len(b) > 0, true
					if len(b) > 0 && !f.cut(i, j) {
						f.step(j, Received{PeerID(i + 1), f.inspect(way, b)})
					}
				}
			}
		}
	}
}

// inspect counts the vectors of a message, and leaves out what an earlier release does not know.
func (f *flow) inspect(way [2]int, message []byte) []byte {
	var w writer
	for in := (reader{b: message}); ; {
		t, content, ok := in.next()
		if !ok {
			return w.b
		}
		if t == frameVector {
			f.vectors[way]++
		}
		if t != frameAwait && t != framePace || !f.old[way[0]] && !f.old[way[1]] {
			w.frame(t)
			w.records(content.b)
			w.end()
		}
	}
}

func (f *flow) run(d time.Duration) {
	for end := f.now.Mono + d; f.now.Mono < end; {
		f.now.Mono += time.Millisecond
		for i, r := range f.r {
			if f.now.Mono >= f.tickAt[i] {
				f.step(i, Tick{})
				f.tickAt[i] = r.Deadline()
			}
		}
		f.pass()
	}
}

func (f *flow) wantConfirmed(i int, d Dot, want int, when string) {
	f.t.Helper()
	if got := f.r[i].Confirmed(d.Index(), d.Number()); len(got) != want {
		f.t.Fatalf("%s: confirmed by %v, want %d voters", when, got, want)
	}
}

// dotAt returns the dot under which node j knows a record of node i.
func (f *flow) dotAt(j, i int, d Dot) Dot {
	known, _ := f.r[j].DotOf(f.r[i].OriginOf(d), d.Number())
	return known
}

func (f *flow) holds(j, i int, d Dot) bool {
	return f.r[j].ReachedOrigin(f.r[i].OriginOf(d), d.Number())
}

func TestNobodyWaits(t *testing.T) {
	f := newFlow(t, 5)
	var d Dot
	for range slowSync / time.Millisecond {
		d = f.write(0, WaitSelf)
		for j := 1; j < 5; j++ {
			if !f.holds(j, 0, d) || f.syncs[j] > 0 || len(f.vectors) > 0 {
				t.Fatalf("node %d holds the record: %v; syncs %v, vectors %v", j, f.holds(j, 0, d), f.syncs, f.vectors)
			}
		}
		f.run(time.Millisecond)
	}
	if !slices.Equal(f.syncs, []int{int(slowSync / time.Millisecond), 1, 1, 1, 1}) { // the writer syncs each write
		t.Errorf("syncs after %s: %v", slowSync, f.syncs)
	}
	f.run(slowVector - slowSync)
	f.wantConfirmed(0, d, 4, "after the slow vector")
	for way, n := range f.vectors {
		if n != 1 {
			t.Errorf("%d vectors from %d to %d", n, way[0], way[1])
		}
	}
}

func TestWriteHurriesAsManyAsItNeeds(t *testing.T) {
	for level, want := range map[Wait]int{WaitSelf: 0, WaitMajority: 2, WaitAll: 4} {
		f := newFlow(t, 5)
		f.wantConfirmed(0, f.write(0, level), want, "with the write")
		if len(f.vectors) != want {
			t.Errorf("level %d: vectors %v", level, f.vectors)
		}

		f = newFlow(t, 5)
		d := f.write(0, WaitSelf)
		f.step(0, Await{d, level})
		f.pass()
		f.wantConfirmed(0, d, want, "after the write")

		f = newFlow(t, 5)
		d = f.dotAt(1, 0, f.write(0, WaitSelf))
		f.step(1, Await{d, level})
		f.pass()
		f.wantConfirmed(1, d, want, "a write that a record of another node covers")
		if !f.r[1].Durable(d) {
			t.Errorf("level %d: the covering record is not durable on the node that waits", level)
		}
	}
}

func TestOnlySyncedRecordsAreConfirmed(t *testing.T) {
	f := newFlow(t, 3)
	f.stuck[1], f.stuck[2] = true, true
	d := f.write(0, WaitAll)
	f.run(3 * slowVector)
	f.wantConfirmed(0, d, 0, "without a sync")
	f.step(1, Journaled{f.pending[1]})
	f.pass()
	f.wantConfirmed(0, d, 1, "after one sync")
}

func TestSlowVoterCostsOneWait(t *testing.T) {
	f := newFlow(t, 3)
	f.stuck[1] = true
	d := f.write(0, WaitMajority)
	f.wantConfirmed(0, d, 0, "the slow voter is asked")
	f.run(slowSync)
	f.wantConfirmed(0, d, 1, "all are asked")
	f.wantConfirmed(0, f.write(0, WaitMajority), 1, "the next write")
}

func TestBusyVoterIsNotReplaced(t *testing.T) {
	f := newFlow(t, 3)
	f.stuck[1] = true
	var tokens []uint64
	for i := range 12 { // the voter confirms every 8 ms, and falls further behind
		f.write(0, WaitMajority)
		tokens = append(tokens, f.pending[1])
		f.step(1, Journaled{tokens[i/2]})
		f.pass()
		f.run(4 * time.Millisecond)
	}
	if n := f.vectors[[2]int{2, 0}]; n != 0 {
		t.Errorf("the other voter has sent %d vectors", n)
	}
}

func TestChoiceOfVoters(t *testing.T) {
	const near, far = time.Millisecond, 80 * time.Millisecond
	for _, tt := range []struct {
		rtt  [2]time.Duration
		want []string
	}{
		{[2]time.Duration{2 * near, near}, []string{"c"}},
		{[2]time.Duration{near, far}, []string{"b"}},
		{[2]time.Duration{far, 2 * far}, []string{"b", "c"}},
	} {
		f := newFlow(t, 3)
		for i, p := range f.r[0].order {
			p.distance = tt.rtt[i]
		}
		d := f.write(0, WaitMajority)
		if got := f.r[0].Confirmed(d.Index(), d.Number()); !slices.Equal(got, tt.want) {
			t.Errorf("round trips %v: %v have confirmed, want %v", tt.rtt, got, tt.want)
		}
	}
}

// An earlier release does not say when it waits, so it is served as if it always did.
func TestEarlierReleaseNeverWaitsLong(t *testing.T) {
	f := newFlow(t, 3, func(f *flow) { f.old[0] = true })
	d := f.write(0, WaitMajority)
	f.run(f.r[0].cfg.VectorEvery)
	f.wantConfirmed(0, d, 2, "its write")
}

func TestWindowOpensAtOnce(t *testing.T) {
	f := newFlow(t, 2, func(f *flow) {
		for i, r := range f.r {
			r.cfg.Window = 16
			f.own[i], _ = r.NewOrigin(MakeOrigin(uint64(i+1)<<30, Bulk))
		}
	})
	for range 100 {
		if d := f.write(0, WaitSelf); !f.holds(1, 0, d) {
			t.Fatalf("record %d waits for the window", d.Number())
		}
	}
}

func TestRecordsGoAroundADeadLink(t *testing.T) {
	const prompt = 20 * time.Millisecond
	disconnect := func(f *flow) {
		f.step(0, Disconnected{3})
		f.step(2, Disconnected{1})
	}
	for _, tt := range []struct {
		name  string
		after func(*flow)
		first time.Duration // limit for the first record
	}{
		{"a member without a session", func(f *flow) { f.step(2, SetMembers{3}); disconnect(f) }, prompt},
		{"no session, and not known as a member", disconnect, slowVector + prompt},
		{"a silent session", func(*flow) {}, slowVector + prompt},
		{"a session that has not answered a probe", func(f *flow) { f.run(time.Second + stall) }, prompt},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFlow(t, 3)
			f.cut = func(from, to int) bool { return from+to == 2 }
			tt.after(f)
			for _, limit := range []time.Duration{tt.first, prompt, prompt} {
				d := f.write(0, WaitSelf)
				f.run(limit)
				if !f.holds(2, 0, d) {
					t.Fatalf("record %d has not arrived after %s", d.Number(), limit)
				}
				f.run(2 * stall)
			}
		})
	}
}

// A vector may overtake a record. That must cause neither a question nor prompt vectors, or load would feed itself.
func TestRecordOnItsWayIsNotDoubted(t *testing.T) {
	f := newFlow(t, 3)
	f.mesh.write(0, testRecord(99, 1))
	late := f.r[0].Fill(f.now, 3, nil)
	f.woken[[2]int{0, 1}], f.woken[[2]int{0, 2}] = true, true
	f.pass()
	asked := f.r[2].peers[1].probeID
	f.r[1].sendVectorNow(f.r[1].peers[3])
	f.step(2, Received{2, f.r[1].Fill(f.now, 3, nil)})
	f.run(doubtAfter - time.Millisecond)
	if f.r[2].Stats().Behind != 1 {
		t.Fatal("the vector has not overtaken the record")
	}
	f.step(2, Received{1, late})
	f.run(slowVector)
	if r := f.r[2]; r.peers[1].probeID != asked || r.Stats().Pulls != 0 || !r.pacing.patient {
		t.Errorf("%d questions, %d pulls, patient: %v", r.peers[1].probeID-asked, r.Stats().Pulls, r.pacing.patient)
	}
}

func TestLagDoesNotIncludeSlowVectors(t *testing.T) {
	f := newFlow(t, 2)
	for range 30 {
		f.write(0, WaitSelf)
		f.run(slowVector)
	}
	if lag := f.r[0].Peers()[0].Lag; lag.Count < 3 || lag.Sum != 0 {
		t.Errorf("on a link without delay: %+v", lag)
	}
}
