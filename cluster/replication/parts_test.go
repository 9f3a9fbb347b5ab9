package replication

import (
	"fmt"
	"testing"
	"time"
)

// mesh is a cluster of voters a, b, c and so on, with a session between any two, without a network. The others know
// node i as peer i+1.
type mesh struct {
	t           testing.TB
	replicas    []*Replica
	store       []*mapStore
	originIndex []uint32                // index of each node's origin
	nextNumber  []uint64                // sequence number of each node's next write
	cut         func(from, to int) bool // reports whether exchange drops the messages in this direction
	now         Now
}

// peerID returns the id by which the other nodes of a mesh know node i.
func peerID(i int) PeerID { return PeerID(i + 1) }

// newMesh returns n connected voters.
func newMesh(t testing.TB, n int) *mesh {
	m := &mesh{
		t: t, now: Now{Mono: time.Hour, Wall: 1_800_000_000_000, Guarded: 1_800_000_000_000},
		cut: func(int, int) bool {
			return false
		},
	}
	voters := Voters{Number: 1, Hash: testVotersHash}
	for i := range n {
		voters.Names = append(voters.Names, string(rune('a'+i)))
	}

	for i, name := range voters.Names {
		store, cfg := newMapStore(), testConfig(name)
		r, err := New(cfg, store, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		own, err := r.NewOrigin(MakeOrigin(uint64(i+1)<<20, Urgent))
		if err != nil {
			t.Fatal(err)
		}
		m.replicas, m.store, m.originIndex, m.nextNumber = append(m.replicas, r), append(m.store, store),
			append(m.originIndex, own), append(m.nextNumber, 1)
		m.step(i, SetVoters{voters, true})
	}

	for i := range n {
		for j, name := range voters.Names {
			if i != j {
				m.step(i, Connected{Peer: peerID(j), Name: name})
			}
		}
	}
	return m
}

// step passes an event to node i. Its journal writes become durable at once.
func (m *mesh) step(i int, e Event) {
	out := m.replicas[i].Step(m.now, e)
	if len(out.Close) > 0 {
		m.t.Fatalf("Step(%T) closed a session with %v, want it kept open", e, out.Close[0].Err)
	}
	if n := len(out.Journal); n > 0 {
		m.step(i, Journaled{out.Journal[n-1].Token})
	}
}

func (m *mesh) write(i int, records ...Record) {
	first := m.nextNumber[i]
	for k := range records {
		if _, err := m.store[i].Merge(&records[k], MakeDot(m.originIndex[i], first+uint64(k)), m.now,
			true); err != nil {
			m.t.Fatal(err)
		}
	}
	m.nextNumber[i] += uint64(len(records))
	m.step(i, Written{Index: m.originIndex[i], First: first, Records: records})
}

// exchange lets d pass in steps of a millisecond, and delivers all messages.
func (m *mesh) exchange(d time.Duration) {
	for end := m.now.Mono + d; m.now.Mono < end; m.now.Mono += time.Millisecond {
		for i := range m.replicas {
			m.step(i, Tick{})
			for j := range m.replicas {
				for i != j {
					b := m.replicas[i].Fill(m.now, peerID(j), nil)
					if len(b) == 0 {
						break
					}
					if !m.cut(i, j) {
						m.step(j, Received{peerID(i), b})
					}
				}
			}
		}
	}
}

// deliver passes one message from one node to another.
func (m *mesh) deliver(from, to int) {
	m.now.Mono += 3 * time.Millisecond // longer than vectorInterval
	if b := m.replicas[from].Fill(m.now, peerID(to), nil); len(b) > 0 {
		m.step(to, Received{peerID(from), b})
	}
}

// partitionCase is a scenario in which nodes a and b are partitioned from c, d and e, after their last records have
// reached only some of these three.
type partitionCase struct {
	name         string
	checkClaims  bool          // before the partition, c and d each asked a writer to verify a claim of the other
	answerTime   time.Duration // time between those requests and the partition
	fromA, fromB [3]int        // how many of the last two records of a, and of b, reach c, d and e
}

// When two of five nodes go silent without closing their sessions, the other three catch up with each other, keep
// acknowledging writes, and stay fresh. Claims that only a silent node could verify must not block them.
func TestMajorityProceedsDuringPartition(t *testing.T) {
	for _, x := range partitionCases {
		t.Run(x.name, func(t *testing.T) {
			if err := x.run(t); err != nil {
				t.Error(err)
			}
		})
	}
}

var verifiedClaimsCase = partitionCase{
	name:        "e is ahead, and earlier claims were verified",
	checkClaims: true, answerTime: 2 * time.Second, fromA: [3]int{0, 0, 2}, fromB: [3]int{0, 0, 2},
}

var partitionCases = []partitionCase{
	{name: "e is ahead", fromA: [3]int{0, 0, 2}, fromB: [3]int{0, 0, 2}},
	{name: "e is ahead of d, and d of c", fromA: [3]int{0, 1, 2}, fromB: [3]int{0, 1, 2}},
	{name: "c has most of a, and e most of b", fromA: [3]int{2, 0, 1}, fromB: [3]int{0, 1, 2}},
	{name: "e is ahead, and claims are unverified", checkClaims: true, fromA: [3]int{0, 0, 2}, fromB: [3]int{0, 0, 2}},
	verifiedClaimsCase,
	{
		name:        "e has most of a, c most of b, and earlier claims were verified",
		checkClaims: true, answerTime: 2 * time.Second, fromA: [3]int{0, 1, 2}, fromB: [3]int{2, 1, 0},
	},
}

// run plays the scenario, and returns an error if the majority does not make progress.
func (x *partitionCase) run(t *testing.T) error {
	const a, b, c, d, e = 0, 1, 2, 3, 4
	m := newMesh(t, 5)
	for i := range m.replicas {
		m.write(i, testRecord(uint64(i+1), 1))
	}
	m.exchange(3 * time.Second)

	// Let c and d each hear of a record from the other before it arrives, so that they ask its writer about it.
	if x.checkClaims {
		for _, i := range []int{a, b} {
			for k, first := range []int{d, c} {
				second := c + d - first
				m.write(i, testRecord(uint64(50+10*i+k), 1))
				m.deliver(i, first)
				m.now.Mono += maxVectorDelay
				m.step(first, Tick{})
				m.deliver(first, second)
				m.now.Mono += claimCheckDelay
				m.step(second, Tick{})
				o := m.replicas[second].origins.byID[m.replicas[i].ownOrigins[Urgent].ID]
				if o.claim.peer != peerID(first) || o.claim.probeID == 0 {
					t.Fatalf("%s has the pending claim %+v, want one of %s with a probe",
						m.replicas[second].cfg.Name, o.claim, m.replicas[first].cfg.Name)
				}
				m.deliver(i, second)
			}
		}
		m.exchange(x.answerTime)
	}

	// The last records of a and b reach only some nodes.
	delivered := [...][3]int{a: x.fromA, b: x.fromB}
	for k := range 2 {
		for _, i := range []int{a, b} {
			m.write(i, testRecord(uint64(100+10*i+k), 1))
			for j := c; j <= e; j++ {
				if delivered[i][j-c] > k {
					m.deliver(i, j)
				}
			}
		}
	}

	// Cut off a and b. The other three keep writing for four seconds.
	m.cut = func(from, to int) bool { return from <= b || to <= b }
	begun := m.now.Mono
	m.exchange(claimCheckTimeout + 50*time.Millisecond)
	for round := range 40 {
		for i := c; i <= e; i++ {
			m.write(i, testRecord(uint64(1000+100*round+i), 1))
		}
		m.exchange(100 * time.Millisecond)
		for i := c; i <= e; i++ {
			r, since := m.replicas[i], m.now.Mono-begun
			if n := len(r.Confirmed(m.originIndex[i], m.nextNumber[i]-1)); n != 2 {
				return fmt.Errorf("%s, %s after the cut: Confirmed() has %d voters, want 2", r.cfg.Name, since, n)
			}
			if !r.Reached(r.Barrier([]string{"c", "d", "e"})) {
				return fmt.Errorf("%s, %s after the cut: Reached(Barrier()) = false, want true", r.cfg.Name, since)
			}
			if view, _ := r.FreshSince(); m.now.Mono-view > 2*time.Second {
				return fmt.Errorf("%s, %s after the cut: FreshSince() is %s ago, want at most 2s",
					r.cfg.Name, since, m.now.Mono-view)
			}
		}
	}
	return nil
}

// A replica splits its scan, which copies records from the stores of peers, into parallel parts if there are several
// peers and it holds less than an eighth of their records.
func TestNearlyEmptyReplicaScansInParallel(t *testing.T) {
	m := newMesh(t, 3)
	m.exchange(50 * time.Millisecond)
	r := m.replicas[nodeA]
	// All records belong to one origin of a former node. Its id is arbitrary.
	old := r.origins.add(Origin{ID: MakeOrigin(1<<40, Urgent), Node: "gone"})

	// Each peer has 1000 records. A peer counts as a server only if its hello has arrived.
	for _, test := range []struct {
		held    uint64
		servers int
		want    bool
	}{
		{held: 0, servers: 2, want: true},
		{held: 10, servers: 2, want: true},
		{held: 1000/8 - 1, servers: 2, want: true},
		{held: 1000 / 8, servers: 2, want: false},
		{held: 1000, servers: 2, want: false},
		{held: 0, servers: 1, want: false},
	} {
		old.applied = test.held
		for i, p := range r.nodePeers {
			p.applied = grow(p.applied, old.Index)
			p.applied[old.Index], p.gotHello = 1000, i < test.servers
		}
		if got := r.wantsParallelScan(); got != test.want {
			t.Errorf("with %d of 1000 records and %d peers, wantsParallelScan() = %v, want %v",
				test.held, test.servers, got, test.want)
		}
	}

	// Start a scan with 10 of 1000 records and two peers.
	old.applied, r.nodePeers[1].gotHello = 10, true
	r.startScan()
	if len(r.scan.parts) != parallelScanParts {
		t.Errorf("startScan made %d parts, want %d", len(r.scan.parts), parallelScanParts)
	}
}
