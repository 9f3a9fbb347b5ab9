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
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/revocation"
)

// aheadClock is a wall clock that is ahead.
type aheadClock struct{ clock.Clock }

func (c aheadClock) Now() time.Time { return c.Clock.Now().Add(20 * time.Second) }

// A block wins over an earlier unblock of a node whose clock is ahead: the later call gets the later stamp.
func TestBlockBehindSkew(t *testing.T) {
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "b")
	m.names = []string{"a", "b"}
	cfg := Config{Name: "a", Durability: DurabilityMemory, Key: revocation.Key{1}, Clock: aheadClock{newRuntimeClock()}, Cluster: &ClusterConfig{}}
	m.start("a", cfg)
	m.nodes["b"].setVoters(replication.Voters{Number: 1, Hash: 7, Names: m.names}, true)
	m.link("a", "b")
	m.ready()
	m.until("b has compared its clock", m.nodes["b"].members.clockAgreed.Load) // it was ready before that, as the only voter
	m.links["ab"]()
	m.until("they are apart", func() bool { return !m.nodes["a"].replicator.connected("b") && !m.nodes["b"].replicator.connected("a") })
	request := func(a revocation.Action) []revocation.Request {
		return []revocation.Request{{Match: match(t, "iss=i,sub=alice"), Action: a}}
	}
	if _, _, err := m.nodes["a"].Write(t.Context(), request(revocation.Unblock), WriteOptions{Ack: AckLocal}); err != nil {
		t.Fatalf("Write: %v", err)
	}
	done := make(chan error, 1)
	go func() {
		_, _, err := m.nodes["b"].Write(t.Context(), request(revocation.Block), WriteOptions{Ack: AckAll, AckTimeout: 20 * time.Second})
		done <- err
	}()
	m.until("it is blocked on b", func() bool { return m.nodes["b"].Check(token(t, time.Now(), "")).Status == revocation.Revoked })
	m.link("a", "b")
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	for _, name := range m.names {
		if v := m.nodes[name].Check(token(t, time.Now(), "")); v.Status != revocation.Revoked {
			t.Errorf("%s: %+v", name, v)
		}
	}
}

// stepped is a wall clock that can be stepped.
type stepped struct {
	clock.Clock
	by, passed atomic.Int64 // what the wall clock was stepped by, and the time that has passed in no time
}

func (c *stepped) Now() time.Time {
	return c.Clock.Now().Add(time.Duration(c.by.Load() + c.passed.Load()))
}

func (c *stepped) Mono() time.Duration { return c.Clock.Mono() + time.Duration(c.passed.Load()) }

// withStepped is a mesh of three whose first node has that clock.
func withStepped(t *testing.T, c *stepped) *mesh {
	t.Helper()
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "b", "c")
	m.names = []string{"a", "b", "c"}
	m.start("a", Config{Name: "a", Durability: DurabilityMemory, Key: revocation.Key{1}, Clock: c, Cluster: &ClusterConfig{}})
	for _, other := range []string{"b", "c"} {
		m.nodes[other].setVoters(replication.Voters{Number: 1, Hash: 7, Names: m.names}, true)
		m.link("a", other)
	}
	m.ready()
	return m
}

// A node whose wall clock has jumped takes revocations that state their own times, and the others take them from it; it takes records of others, whatever it
// thinks of their times, for as long as its clock is off from theirs.
func TestWriteAfterJump(t *testing.T) {
	t.Parallel()
	for _, jump := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
		t.Run(jump.String(), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := &stepped{Clock: newRuntimeClock()}
				m := withStepped(t, c)
				write := func(node, jti string) {
					t.Helper()
					r := []revocation.Request{{Match: match(t, "iss=i,jti="+jti), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()}}
					if results, receipt, err := m.nodes[node].Write(t.Context(), r, WriteOptions{Ack: AckAll, AckTimeout: 10 * time.Second}); err != nil || results[0].Err != nil {
						t.Fatalf("%s: %+v %+v %v", node, results, receipt, err)
					}
				}
				m.until("the others believe their clocks", func() bool { return m.nodes["b"].clockOK.Load() && m.nodes["c"].clockOK.Load() })
				c.by.Store(int64(jump))
				write("a", "1")
				m.until("a knows that its clock is off", m.nodes["a"].members.clockSkewed.Load)
				write("b", "2")
			})
		})
	}
}

// A node whose wall clock has jumped and that nobody tells so, because it is cut off, goes on dating what it takes as before, however long ago that was.
func TestWriteAfterJumpAlone(t *testing.T) {
	c := &stepped{Clock: newRuntimeClock()}
	m := withStepped(t, c)
	a := m.nodes["a"]
	m.until("a believes its clock", a.clockOK.Load)
	m.links["ab"]()
	m.links["ac"]()
	m.until("a is alone", func() bool { return !a.replicator.connected("b") && !a.replicator.connected("c") })
	c.by.Store(int64(2 * time.Hour))
	a.tick()
	c.passed.Store(int64(2 * time.Minute))
	r := revocation.Request{Match: match(t, "iss=i,jti=1"), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()}
	plan, err := a.plan(r, nil, a.tick())
	if err != nil {
		t.Fatalf("plan: %v", err)
	}
	if ahead := time.Until(time.UnixMilli(plan.Main().Value)); ahead > revocation.MaxAheadAbsolute+2*time.Minute {
		t.Errorf("dated %s ahead", ahead)
	}
	refused := func() {
		t.Helper()
		_, err := a.plan(revocation.Request{Match: match(t, "iss=i,sub=alice")}, nil, a.tick())
		if state := a.Status().Clock; !errors.Is(err, ErrClock) || !strings.Contains(state, "jumped") || !strings.Contains(err.Error(), state) {
			t.Errorf("a cutoff by a clock that nobody has confirmed: %v, and it says %q", err, state)
		}
	}
	refused()
	c.by.Store(0) // it looks right again, and may not be
	refused()
	c.passed.Store(int64(4 * time.Minute))
	refused()
}

// readyLog looks at a node at the moment at which it says that it is ready.
type readyLog struct {
	node  atomic.Pointer[Node]
	ready atomic.Bool
	alike atomic.Bool // then
}

func (l *readyLog) Write(b []byte) (int, error) {
	if n := l.node.Load(); n != nil && bytes.Contains(b, []byte(": ready: ")) {
		l.alike.Store(n.members.clockAgreed.Load())
		l.ready.Store(true)
	}
	return len(b), nil
}

// A node does not say that it is ready and then refuse writes because nobody has confirmed its clock, when somebody had.
func TestReadyWithClocks(t *testing.T) {
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: testKey})
	m.names = []string{"a", "b"}
	logs := map[string]*readyLog{}
	for _, name := range m.names {
		logs[name] = &readyLog{}
		m.start(name, Config{Name: name, Durability: DurabilityMemory, Key: testKey, Cluster: &ClusterConfig{}, Logger: hclog.New(&hclog.LoggerOptions{Output: logs[name]})})
		t.Cleanup(m.stops[name])
		logs[name].node.Store(m.nodes[name])
	}
	m.link("a", "b")
	for name, l := range logs {
		m.until(name+" is ready", l.ready.Load)
		if !l.alike.Load() {
			t.Errorf("%s is ready and does not take writes", name)
		}
	}
}

// A node that has started with a wrong clock, without anything that shows it, writes nothing before it has seen the clocks of others.
func TestWriteBeforeClocksAgree(t *testing.T) {
	cutoff := []revocation.Request{{Match: match(t, "iss=i,sub=alice")}}
	c := &stepped{Clock: newRuntimeClock()}
	c.by.Store(int64(2 * time.Hour))
	m := withStepped(t, c)
	stated := revocation.Request{Match: match(t, "iss=i,jti=1"), ExpiresAt: time.Now().Add(3 * time.Hour).UnixMilli()}
	for range 20 {
		for _, r := range []revocation.Request{cutoff[0], stated} {
			results, _, err := m.nodes["a"].Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: AckLocal})
			if !errors.Is(err, ErrClock) && !errors.Is(results[0].Err, ErrClock) {
				t.Fatalf("%+v %v", results, err)
			}
		}
	}
	m.until("b has compared its clock with c's", m.nodes["b"].members.clockAgreed.Load)
	if results, _, err := m.nodes["b"].Write(t.Context(), cutoff, WriteOptions{Ack: AckAll, AckTimeout: 10 * time.Second}); err != nil || results[0].Err != nil {
		t.Fatalf("a node with the right clock: %+v %v", results, err)
	}
}

// Between one clock that is ahead and one that is behind a wrong one is in the middle, and is not believed for it.
func TestJudgeClock(t *testing.T) {
	const s, h = time.Second, time.Hour
	for _, c := range []struct {
		offsets []time.Duration
		want    clockVerdict
	}{
		{[]time.Duration{0}, clockVerdict{most: true}},
		{[]time.Duration{0, 5 * h}, clockVerdict{known: true, offset: 5 * h}},
		{[]time.Duration{0, -5 * h}, clockVerdict{known: true, offset: -5 * h}},
		{[]time.Duration{0, s}, clockVerdict{known: true, offset: s, most: true}},
		{[]time.Duration{0, 0, s}, clockVerdict{true, true, 0, true}},
		{[]time.Duration{0, -2 * s, 2 * h}, clockVerdict{true, true, 0, true}},
		{[]time.Duration{0, -30 * s, 2 * h}, clockVerdict{true, true, 0, false}}, // this one is 30 s ahead, another one two hours
		{[]time.Duration{0, 2 * h, 2 * h}, clockVerdict{true, true, 2 * h, false}},
		{[]time.Duration{0, 0, 2 * h, 2 * h}, clockVerdict{true, true, 0, false}},
		{[]time.Duration{0, s, -s, 2 * h, -2 * h}, clockVerdict{true, true, 0, true}},
	} {
		if got := judgeClock(slices.Clone(c.offsets)); got != c.want {
			t.Errorf("%v: %+v, want %+v", c.offsets, got, c.want)
		}
	}
}

// A node whose clock the others have found to be wrong refuses writes until somebody agrees with it: not only for as long as two others are there to outvote it.
func TestWrongClockRefusesWrites(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		c := &stepped{Clock: newRuntimeClock()}
		m := withStepped(t, c)
		a := m.nodes["a"]
		write := func() error {
			_, _, err := a.Write(t.Context(), []revocation.Request{{Match: match(t, "iss=i,sub=alice")}}, WriteOptions{Ack: AckLocal})
			return err
		}
		c.by.Store(int64(-50 * time.Second)) // not a jump by its own past
		m.until("a knows that its clock is off", a.members.clockSkewed.Load)
		wantRefused := func(when string) {
			t.Helper()
			a.members.compareClocks()
			if err := write(); !errors.Is(err, ErrClock) || !strings.Contains(err.Error(), "from the median") {
				t.Fatalf("%s: %v", when, err)
			}
		}
		wantRefused("both others are there")
		m.links["ab"]()
		m.until("b is away", func() bool { return !a.replicator.connected("b") })
		wantRefused("one of them is there")
		m.links["ac"]()
		m.until("c is away", func() bool { return !a.replicator.connected("c") })
		wantRefused("nobody is there")
		c.by.Store(0)
		m.link("a", "c")
		m.until("c agrees with it", func() bool { return !a.members.clockSkewed.Load() })
		if err := write(); err != nil {
			t.Fatalf("write: %v", err)
		}
	})
}

// A node whose clock is behind dates its cutoffs by those of its peers, from its first write on.
func TestCutoffOfSlowClock(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		by     time.Duration
		cut    []string // links
		status string
	}{
		{"25 s behind", -25 * time.Second, nil, "is 25s behind the other nodes"},
		{"within the tolerance", -1900 * time.Millisecond, nil, "ok"},
		{"one other clock", -25 * time.Second, []string{"b"}, "is 25s behind the other nodes"},
		{"partitioned", -25 * time.Second, []string{"b", "c"}, "is 25s behind the other nodes"},
		{"right", 0, nil, "ok"},
	} {
		t.Run(c.name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				slow := &stepped{Clock: newRuntimeClock()}
				slow.by.Store(int64(c.by))
				m := withStepped(t, slow)
				a := m.nodes["a"]
				logout := func(user string) {
					t.Helper()
					request := []revocation.Request{{Match: match(t, "iss=i,sub="+user)}}
					results, _, err := a.Write(t.Context(), request, WriteOptions{Ack: AckLocal})
					if err != nil || results[0].Err != nil {
						t.Fatal(results, err)
					}
					if early := time.Now().UnixMilli() - results[0].Rule.Value; early < 0 || early > 10 {
						t.Errorf("the cutoff of %s is %d ms early", user, early)
					}
				}

				m.until("a takes writes", func() bool { return a.writable() == nil })
				logout("first")

				a.members.compareClocks()
				for _, other := range c.cut {
					m.links["a"+other]()
					m.until(other+" is gone", func() bool { return !a.replicator.connected(other) })
				}
				a.members.compareClocks()
				logout("later")
				if got := a.Status().Clock; got != c.status {
					t.Errorf("the clock %s", got)
				}
			})
		})
	}
}

// One clock that is ahead does not move the cutoffs of the others, which would reject new logins.
func TestFastClockIsOutvoted(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		fast := &stepped{Clock: newRuntimeClock()}
		fast.by.Store(int64(25 * time.Second))
		m := withStepped(t, fast)
		time.Sleep(3 * offsetsEvery)
		if wall, _ := m.nodes["b"].Wall(); wall != time.Now().UnixMilli() {
			t.Errorf("b is %d ms ahead", wall-time.Now().UnixMilli())
		}
		if got := m.nodes["a"].Status().Clock; got != "is 25s ahead of the other nodes" {
			t.Errorf("the clock %s", got)
		}
	})
}

// movedClock is a clock whose wall hand is moved by hand.
type movedClock struct {
	clock.Clock
	by atomic.Int64
}

func (c *movedClock) Now() time.Time { return c.Clock.Now().Add(time.Duration(c.by.Load())) }

// A machine that was stopped by its host, so that its monotonic clock stood still, does not take its view for fresh.
func TestStoppedMachine(t *testing.T) {
	clk := &movedClock{Clock: newRuntimeClock()}
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}, ProbeEvery: 20 * time.Millisecond, Clock: clk}, "a", "b", "c")
	m.ready()
	now := time.Now()
	c := claimsAt(t, now, "x")
	a := m.nodes["a"]
	m.until("a's view is fresh", func() bool { return a.Check(c).Status == revocation.Active })
	m.links["ab"]()
	m.links["ac"]()
	m.until("a is alone", func() bool { return !a.replicator.connected("b") && !a.replicator.connected("c") })
	if v := a.Check(c); v.Status != revocation.Active {
		t.Fatalf("within MaxStaleness: %+v", v)
	}
	guarded := a.Now()
	clk.by.Store(int64(31 * time.Second))
	m.until("a's view is old", func() bool { v := a.Check(c); return v.Cause == revocation.CauseStale && v.Age > 30*time.Second })
	if s := a.Status(); s.QuorumAge < 30*time.Second || a.Now()-guarded > 10_000 {
		t.Errorf("the view is %s old, and %d ms have passed for what expires", s.QuorumAge, a.Now()-guarded)
	}
	m.link("a", "b")
	m.until("a's view is fresh", func() bool { return a.Check(c).Status == revocation.Active })
}
