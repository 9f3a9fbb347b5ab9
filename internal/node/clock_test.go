package node

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
)

// aheadClock is a clock whose wall time is 20 seconds ahead.
type aheadClock struct{ clock.Clock }

func (c aheadClock) Now() time.Time { return c.Clock.Now().Add(20 * time.Second) }

// A block wins over an earlier unblock, even if that came from a node whose clock is ahead. The later call ends up with
// the later timestamp.
func TestBlockOutranksEarlierUnblockFromFastClock(t *testing.T) {
	// Start two linked voters. The clock of a is 20 seconds ahead.
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "b")
	m.names = []string{"a", "b"}
	cfg := Config{
		Name: "a", Durability: DurabilityMemory, Key: revocation.Key{1}, Clock: aheadClock{newRuntimeClock()},
		Cluster: &ClusterConfig{},
	}
	m.start("a", cfg)
	// Give b the list of voters that mesh.start has given to a.
	m.nodes["b"].setVoters(replication.Voters{Number: 1, Hash: 7, Names: m.names}, true)
	m.link("a", "b")
	m.waitCaughtUp()
	// b counted as caught up even before it met a, as the only voter, so wait for the comparison of clocks too.
	m.waitUntil("b has compared its clock", m.nodes["b"].members.clockAgreed.Load)

	// During a partition, a unblocks the user and b then blocks her.
	m.cutLink["ab"]()
	m.waitUntil("a and b are partitioned", func() bool {
		return !m.nodes["a"].replicator.connected("b") && !m.nodes["b"].replicator.connected("a")
	})
	request := func(a revocation.Action) []revocation.Request {
		return []revocation.Request{{Match: match(t, "iss=i,sub=alice"), Action: a}}
	}
	_, _, err := m.nodes["a"].Write(t.Context(), request(revocation.Unblock), WriteOptions{Ack: AckLocal})
	if err != nil {
		t.Fatalf("Write: %v", err)
	}
	done := make(chan error, 1)
	go func() {
		opts := WriteOptions{Ack: AckAll, AckTimeout: 20 * time.Second}
		_, _, err := m.nodes["b"].Write(t.Context(), request(revocation.Block), opts)
		done <- err
	}()
	m.waitUntil("the user is blocked on b", func() bool {
		return m.nodes["b"].Check(aliceToken(t, time.Now(), "")).Status == revocation.Revoked
	})

	// The block is still waiting for a when the partition heals.
	m.link("a", "b")
	if err := <-done; err != nil {
		t.Fatalf("Write(the block) = %v, want nil", err)
	}
	for _, name := range m.names {
		if v := m.nodes[name].Check(aliceToken(t, time.Now(), "")); v.Status != revocation.Revoked {
			t.Errorf("Check at %s = %+v, want revoked", name, v)
		}
	}
}

// adjustableClock is a clock that a test can move. Both fields hold a time.Duration.
type adjustableClock struct {
	clock.Clock
	wallOffset atomic.Int64 // added to the wall clock only, like a jump
	timePassed atomic.Int64 // added to both clocks, like time that has passed
}

func (c *adjustableClock) Now() time.Time {
	return c.Clock.Now().Add(time.Duration(c.wallOffset.Load() + c.timePassed.Load()))
}

func (c *adjustableClock) Mono() time.Duration {
	return c.Clock.Mono() + time.Duration(c.timePassed.Load())
}

// newMeshWithClock starts three linked voters named "a", "b" and "c". Node "a" runs on the given clock, and the others
// on the right one.
func newMeshWithClock(t *testing.T, c *adjustableClock) *mesh {
	t.Helper()
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "b", "c")
	m.names = []string{"a", "b", "c"}
	m.start("a", Config{
		Name: "a", Durability: DurabilityMemory, Key: revocation.Key{1}, Clock: c, Cluster: &ClusterConfig{},
	})
	for _, other := range []string{"b", "c"} {
		m.nodes[other].setVoters(replication.Voters{Number: 1, Hash: 7, Names: m.names}, true)
		m.link("a", other)
	}
	m.waitCaughtUp()
	return m
}

// A node whose wall clock has jumped still takes revocations that state their own expiry, and its peers accept them. It
// also accepts their records, although by its own clock these are from the future or have expired.
func TestReplicationContinuesAfterClockJump(t *testing.T) {
	t.Parallel()
	for _, jump := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
		t.Run(jump.String(), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := &adjustableClock{Clock: newRuntimeClock()}
				m := newMeshWithClock(t, c)
				write := func(node, jti string) {
					t.Helper()
					r := []revocation.Request{
						{Match: match(t, "iss=i,jti="+jti), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()},
					}
					opts := WriteOptions{Ack: AckAll, AckTimeout: 10 * time.Second}
					results, receipt, err := m.nodes[node].Write(t.Context(), r, opts)
					if err != nil || results[0].Err != nil {
						t.Fatalf("Write at %s = %+v, %+v, %v; want success", node, results, receipt, err)
					}
				}

				m.waitUntil("b and c trust their clocks", func() bool {
					return m.nodes["b"].wallClockTrusted.Load() && m.nodes["c"].wallClockTrusted.Load()
				})
				// The clock of a jumps. Each write must be confirmed by all three nodes.
				c.wallOffset.Store(int64(jump))
				write("a", "1")
				m.waitUntil("a knows that its clock is off", m.nodes["a"].members.clockSkewed.Load)
				write("b", "2")
			})
		})
	}
}

// A partitioned node whose wall clock jumps has nobody to confirm the new time. However long that lasts, it does not
// date records by the jumped clock, and it refuses cutoffs at the current time.
func TestPartitionedNodeDistrustsItsClockAfterJump(t *testing.T) {
	c := &adjustableClock{Clock: newRuntimeClock()}
	m := newMeshWithClock(t, c)
	a := m.nodes["a"]
	m.waitUntil("a trusts its clock", a.wallClockTrusted.Load)
	m.cutLink["ab"]()
	m.cutLink["ac"]()
	m.waitUntil("a is partitioned", func() bool { return !a.replicator.connected("b") && !a.replicator.connected("c") })

	// Two minutes after the jump, a deny is still not dated two hours ahead.
	c.wallOffset.Store(int64(2 * time.Hour))
	a.tick() // notices the jump
	c.timePassed.Store(int64(2 * time.Minute))
	r := revocation.Request{Match: match(t, "iss=i,jti=1"), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()}
	plan, err := a.plan(r, nil, a.tick())
	if err != nil {
		t.Fatalf("plan: %v", err)
	}
	if ahead := time.Until(time.UnixMilli(plan.Main().Value)); ahead > revocation.MaxAheadAbsolute+2*time.Minute {
		t.Errorf("the record is dated %s ahead, want at most %s", ahead, revocation.MaxAheadAbsolute+2*time.Minute)
	}

	wantCutoffRefused := func(when string) {
		t.Helper()
		_, err := a.plan(revocation.Request{Match: match(t, "iss=i,sub=alice")}, nil, a.tick())
		state := a.Status().Clock
		if !errors.Is(err, ErrClock) || !strings.Contains(state, "jumped") {
			t.Errorf("plan(a cutoff, %s) = %v with the clock state %q, want ErrClock and \"jumped\"", when, err, state)
		}
		if !strings.Contains(err.Error(), state) {
			t.Errorf("plan(a cutoff, %s) = %v, want the clock state %q in it", when, err, state)
		}
	}
	wantCutoffRefused("after the jump")
	c.wallOffset.Store(0) // the clock seems right again, but nobody confirms that
	wantCutoffRefused("after the jump back")
	c.timePassed.Store(int64(4 * time.Minute))
	wantCutoffRefused("two minutes later")
}

// readyLog is a log output that inspects a node at the moment when it logs that it is ready.
type readyLog struct {
	node        atomic.Pointer[Node]
	ready       atomic.Bool // the node has logged that it is ready
	clockAgreed atomic.Bool // its clock had agreed with a peer's by then
}

func (l *readyLog) Write(b []byte) (int, error) {
	if n := l.node.Load(); n != nil && bytes.Contains(b, []byte(": ready: ")) {
		l.clockAgreed.Store(n.members.clockAgreed.Load())
		l.ready.Store(true)
	}
	return len(b), nil
}

// By the time that a node logs that it is ready, it has compared its clock with its peer's. Otherwise it would be ready
// and yet refuse writes.
func TestClockIsVerifiedBeforeNodeIsReady(t *testing.T) {
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: testKey})
	m.names = []string{"a", "b"}
	logs := map[string]*readyLog{}
	for _, name := range m.names {
		logs[name] = &readyLog{}
		m.start(name, Config{
			Name: name, Durability: DurabilityMemory, Key: testKey, Cluster: &ClusterConfig{},
			Logger: hclog.New(&hclog.LoggerOptions{Output: logs[name]}),
		})
		t.Cleanup(m.stops[name])
		logs[name].node.Store(m.nodes[name])
	}

	m.link("a", "b")
	for name, l := range logs {
		m.waitUntil(name+" is ready", l.ready.Load)
		if !l.clockAgreed.Load() {
			t.Errorf("%s logged that it is ready before its clock was verified, want that afterwards", name)
		}
	}
}

// A node that starts with a wrong clock sees no jump, so it must refuse all writes until a peer's clock agrees with its
// own. A node with the right clock takes writes meanwhile.
func TestNodeStartedWithWrongClockRefusesWrites(t *testing.T) {
	cutoff := []revocation.Request{{Match: match(t, "iss=i,sub=alice")}}
	c := &adjustableClock{Clock: newRuntimeClock()}
	c.wallOffset.Store(int64(2 * time.Hour))
	m := newMeshWithClock(t, c)

	withOwnTimes := revocation.Request{
		Match: match(t, "iss=i,jti=1"), ExpiresAt: time.Now().Add(3 * time.Hour).UnixMilli(),
	}
	for range 20 { // repeated, because the refusal must hold whether or not a has compared its clock yet
		for _, r := range []revocation.Request{cutoff[0], withOwnTimes} {
			results, _, err := m.nodes["a"].Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: AckLocal})
			if !errors.Is(err, ErrClock) && !errors.Is(results[0].Err, ErrClock) {
				t.Fatalf("Write(with a clock 2 h ahead) = %+v, %v; want ErrClock", results, err)
			}
		}
	}

	m.waitUntil("b has compared its clock with c's", m.nodes["b"].members.clockAgreed.Load)
	opts := WriteOptions{Ack: AckAll, AckTimeout: 10 * time.Second}
	if results, _, err := m.nodes["b"].Write(t.Context(), cutoff, opts); err != nil || results[0].Err != nil {
		t.Fatalf("Write(with the right clock) = %+v, %v; want success", results, err)
	}
}

// The offset of a clock is measured against the median, or against the only other clock. Being the median does not mean
// that most clocks agree: a wrong clock may lie between one that is ahead and one that is behind.
func TestJudgeClockNeedsMajorityNotJustMedian(t *testing.T) {
	const s, h = time.Second, time.Hour
	for _, c := range []struct {
		offsets []time.Duration // how far each clock is ahead of this node's, which is the first
		want    clockVerdict
	}{
		// A clock alone agrees with itself.
		{offsets: []time.Duration{0}, want: clockVerdict{majorityAgrees: true}},
		// The only other clock is far ahead, so there is no majority.
		{offsets: []time.Duration{0, 5 * h}, want: clockVerdict{hasPeer: true, offset: 5 * h}},
		// The only other clock is far behind.
		{offsets: []time.Duration{0, -5 * h}, want: clockVerdict{hasPeer: true, offset: -5 * h}},
		// Two clocks a second apart agree: the tolerance is 2 s.
		{offsets: []time.Duration{0, s}, want: clockVerdict{hasPeer: true, offset: s, majorityAgrees: true}},
		// Three clocks agree.
		{offsets: []time.Duration{0, 0, s}, want: clockVerdict{hasPeer: true, hasMedian: true, majorityAgrees: true}},
		// One clock is just within the tolerance, which makes two of three.
		{
			offsets: []time.Duration{0, -2 * s, 2 * h},
			want:    clockVerdict{hasPeer: true, hasMedian: true, majorityAgrees: true},
		},
		// This clock is the median, but agrees with neither: it is 30 s ahead of one and 2 h behind the other.
		{offsets: []time.Duration{0, -30 * s, 2 * h}, want: clockVerdict{hasPeer: true, hasMedian: true}},
		// Two clocks that agree outvote this one.
		{offsets: []time.Duration{0, 2 * h, 2 * h}, want: clockVerdict{hasPeer: true, hasMedian: true, offset: 2 * h}},
		// Two against two is no majority, and the lower median counts.
		{offsets: []time.Duration{0, 0, 2 * h, 2 * h}, want: clockVerdict{hasPeer: true, hasMedian: true}},
		// Three of five agree.
		{
			offsets: []time.Duration{0, s, -s, 2 * h, -2 * h},
			want:    clockVerdict{hasPeer: true, hasMedian: true, majorityAgrees: true},
		},
	} {
		if got := judgeClock(slices.Clone(c.offsets)); got != c.want {
			t.Errorf("judgeClock(%v) = %+v, want %+v", c.offsets, got, c.want)
		}
	}
}

// A node whose clock was outvoted refuses writes until a peer's clock agrees with it. Losing contact with the peers
// that outvoted it does not end the refusal.
func TestSkewedNodeRefusesWritesUntilAPeerAgrees(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		c := &adjustableClock{Clock: newRuntimeClock()}
		m := newMeshWithClock(t, c)
		a := m.nodes["a"]
		write := func() error {
			cutoff := []revocation.Request{{Match: match(t, "iss=i,sub=alice")}}
			_, _, err := a.Write(t.Context(), cutoff, WriteOptions{Ack: AckLocal})
			return err
		}

		c.wallOffset.Store(int64(-50 * time.Second)) // beyond maxClockSkew, but too small to count as a jump
		m.waitUntil("a knows that its clock is off", a.members.clockSkewed.Load)
		wantRefused := func(when string) {
			t.Helper()
			a.members.compareClocks()
			if err := write(); !errors.Is(err, ErrClock) || !strings.Contains(err.Error(), "from the median") {
				t.Fatalf("Write(%s) = %v, want ErrClock with \"from the median\"", when, err)
			}
		}
		wantRefused("with both peers")
		m.cutLink["ab"]()
		m.waitUntil("b is disconnected", func() bool { return !a.replicator.connected("b") })
		wantRefused("with one peer")
		m.cutLink["ac"]()
		m.waitUntil("c is disconnected", func() bool { return !a.replicator.connected("c") })
		wantRefused("without peers")

		// The clock is corrected, and one peer confirms it.
		c.wallOffset.Store(0)
		m.link("a", "c")
		m.waitUntil("the clock of c agrees", func() bool { return !a.members.clockSkewed.Load() })
		if err := write(); err != nil {
			t.Fatalf("Write(with a confirmed clock) = %v, want nil", err)
		}
	})
}

// A node whose clock is behind dates its cutoffs by the clocks of its peers, from its first write on and also after a
// partition. Its own time would miss the latest tokens.
func TestSlowNodeDatesCutoffsByPeerClocks(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		by     time.Duration // the error of a's clock
		cut    []string      // the peers that a loses after its first write
		status string        // the expected Status().Clock
	}{
		{name: "25 s behind is corrected and reported", by: -25 * time.Second, status: "is 25s behind the other nodes"},
		{name: "under 2 s behind is corrected but not reported", by: -1900 * time.Millisecond, status: "ok"},
		{
			name: "one remaining peer keeps the correction",
			by:   -25 * time.Second, cut: []string{"b"}, status: "is 25s behind the other nodes",
		},
		{
			name: "losing all peers keeps the correction",
			by:   -25 * time.Second, cut: []string{"b", "c"}, status: "is 25s behind the other nodes",
		},
		{name: "a right clock is left alone", by: 0, status: "ok"},
	} {
		t.Run(c.name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				slow := &adjustableClock{Clock: newRuntimeClock()}
				slow.wallOffset.Store(int64(c.by))
				m := newMeshWithClock(t, slow)
				a := m.nodes["a"]
				// logout writes a cutoff at a, which must be within 10 ms before the true time.
				logout := func(user string) {
					t.Helper()
					request := []revocation.Request{{Match: match(t, "iss=i,sub="+user)}}
					results, _, err := a.Write(t.Context(), request, WriteOptions{Ack: AckLocal})
					if err != nil || results[0].Err != nil {
						t.Fatalf("Write(a logout of %s) = %+v, %v; want success", user, results, err)
					}
					if early := time.Now().UnixMilli() - results[0].Rule.Value; early < 0 || early > 10 {
						t.Errorf("the cutoff of %s is %d ms early, want 0 to 10", user, early)
					}
				}

				m.waitUntil("a takes writes", func() bool { return a.checkWritable() == nil })
				logout("first")

				// a loses the peers in c.cut, with a comparison of clocks before and after.
				a.members.compareClocks()
				for _, other := range c.cut {
					m.cutLink["a"+other]()
					m.waitUntil(other+" is gone", func() bool { return !a.replicator.connected(other) })
				}
				a.members.compareClocks()
				logout("later")
				if got := a.Status().Clock; got != c.status {
					t.Errorf("Status().Clock = %q, want %q", got, c.status)
				}
			})
		})
	}
}

// One clock that is ahead does not move the cutoffs of the other nodes. If it did, they would reject new logins.
func TestFastClockIsOutvoted(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		fast := &adjustableClock{Clock: newRuntimeClock()}
		fast.wallOffset.Store(int64(25 * time.Second))
		m := newMeshWithClock(t, fast)
		time.Sleep(3 * clockCompareInterval) // virtual time, for the nodes to compare their clocks
		if wall, _ := m.nodes["b"].Wall(); wall != time.Now().UnixMilli() {
			t.Errorf("Wall() at b is %d ms ahead, want 0", wall-time.Now().UnixMilli())
		}
		const want = "is 25s ahead of the other nodes"
		if got := m.nodes["a"].Status().Clock; got != want {
			t.Errorf("Status().Clock at a = %q, want %q", got, want)
		}
	})
}

// shiftedWallClock is a clock whose wall time a test can shift. Its monotonic time is not affected.
type shiftedWallClock struct {
	clock.Clock
	shift atomic.Int64 // the shift, a time.Duration
}

func (c *shiftedWallClock) Now() time.Time { return c.Clock.Now().Add(time.Duration(c.shift.Load())) }

// When a host suspends a machine, the monotonic clock stands still and only the wall clock shows the gap. The node
// counts that gap as staleness, but does not expire records by it.
func TestSuspendedMachineBecomesStale(t *testing.T) {
	clk := &shiftedWallClock{Clock: newRuntimeClock()}
	m := newMesh(t, Config{
		Durability: DurabilityMemory, Key: revocation.Key{1}, ProbeEvery: 20 * time.Millisecond, Clock: clk,
	}, "a", "b", "c")
	m.waitCaughtUp()
	now := time.Now()
	c := claimsAt(t, now, "x")
	a := m.nodes["a"]
	m.waitUntil("a is fresh", func() bool { return a.Check(c).Status == revocation.Active })

	m.cutLink["ab"]()
	m.cutLink["ac"]()
	m.waitUntil("a is partitioned", func() bool { return !a.replicator.connected("b") && !a.replicator.connected("c") })
	if v := a.Check(c); v.Status != revocation.Active {
		t.Fatalf("Check(just after the partition) = %+v, want active", v)
	}

	// The machine wakes up 31 seconds later, which exceeds the default MaxStaleness of 30 seconds.
	nowBefore := a.Now()
	clk.shift.Store(int64(31 * time.Second))
	m.waitUntil("a is stale", func() bool {
		v := a.Check(c)
		return v.Cause == revocation.CauseStale && v.Age > 30*time.Second
	})
	s := a.Status()
	if s.QuorumAge < 30*time.Second {
		t.Errorf("QuorumAge = %s, want at least 30s", s.QuorumAge)
	}
	if a.Now()-nowBefore > 10_000 {
		t.Errorf("Now() advanced by %d ms, want at most 10000", a.Now()-nowBefore)
	}

	m.link("a", "b")
	m.waitUntil("a is fresh again", func() bool { return a.Check(c).Status == revocation.Active })
}
