package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/ttlstore"
)

// rotating is three voters with one clock, which moves only when the test says so.
type rotating struct {
	*mesh
	clock *clocktest.Fake
	mute  atomic.Bool // what c sends after its first mark is lost
	ids   atomic.Int64
}

// lossy is a stream of c.
type lossy struct {
	Stream
	m *rotating
}

func (s lossy) Send(b []byte) error {
	if s.m.mute.Load() && s.m.node("c").table.HasMarks(start.UnixMilli()) {
		return nil
	}
	return s.Stream.Send(b)
}

func newRotating(t *testing.T, change ...func(*Config)) *rotating {
	m := &rotating{clock: clocktest.New(start)}
	cfg := Config{
		Durability: DurabilityMemory, Key: testKey, Clock: m.clock, AckTimeout: 40 * time.Second,
		Store: ttlstore.Config{Heap: true},
	}
	for _, c := range change {
		c(&cfg)
	}
	m.mesh = newWrapped(t, cfg, func(node, _ string, s Stream) Stream {
		if node == "c" {
			return lossy{s, m}
		}
		return s
	}, "a", "b", "c")
	m.ready()
	return m
}

func (m *rotating) node(name string) *Node { return m.nodes[name] }

// while lets the clock run for the timers of replication until the result is called. It stays within a second.
func (m *rotating) while() (stop func()) {
	ctx, cancel := context.WithCancel(m.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for pause := time.Millisecond; ctx.Err() == nil; pause += pause / 8 {
			select {
			case <-ctx.Done():
			case <-time.After(pause):
				m.clock.Advance(3 * time.Millisecond)
			}
		}
	})
	return func() { cancel(); running.Wait() }
}

// at sets the clock to a second after the start. Sessions would count as silent, so they end and begin again.
func (m *rotating) at(second int) {
	m.t.Helper()
	var linked []string
	for i, a := range m.names {
		for _, b := range m.names[i+1:] {
			if m.nodes[a].replicator.connected(b) {
				linked = append(linked, a+b)
			}
		}
	}
	m.cut(linked...)
	m.clock.Advance(max(0, start.Add(time.Duration(second)*time.Second).Sub(m.clock.Now())))
	m.heal(linked...)
}

func (m *rotating) cut(links ...string) {
	for _, l := range links {
		m.links[l]()
		a, b := l[:1], l[1:]
		m.until("cut", func() bool { return !m.nodes[a].replicator.connected(b) && !m.nodes[b].replicator.connected(a) })
	}
}

func (m *rotating) heal(links ...string) {
	for _, l := range links {
		a, b := l[:1], l[1:]
		m.link(a, b)
		m.until("healed", func() bool { return m.nodes[a].replicator.connected(b) && m.nodes[b].replicator.connected(a) })
	}
}

// issue returns the payload of a token of alice that is issued now.
func (m *rotating) issue(claims string) string {
	now := m.clock.Now().Unix()
	return fmt.Sprintf(`{"iss":"i","sub":"alice","jti":"j%d","iat":%d,"exp":%d%s}`, m.ids.Add(1), now, now+3600, claims)
}

func (m *rotating) login(sid string) string { return m.issue(fmt.Sprintf(`,"sid":%q`, sid)) }

func (m *rotating) successor(n Next) string {
	return m.issue(fmt.Sprintf(`,"sid":%q,"gen":%d,"auth_time":%d`, n.Session, n.Generation, n.AuthTime))
}

func claimsOf(t testing.TB, payload string) *revocation.Claims {
	t.Helper()
	c, err := revocation.ParseClaims([]byte(payload))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

func renewalOf(t testing.TB, n *Node, payload string) Renewal {
	t.Helper()
	r, err := n.Policy().Refresh(claimsOf(t, payload), func() []byte { return []byte(payload) })
	if err != nil {
		t.Fatalf("Refresh: %v", err)
	}
	return Renewal{r, 30 * time.Second}
}

// call rotates a token as the service does.
func (m *rotating) call(ctx context.Context, name, payload string) (Rotation, Receipt, error) {
	n := m.nodes[name]
	r := renewalOf(m.t, n, payload)
	answers, receipt, err := n.Rotate(ctx, []Renewal{r}, nil)
	if err != nil {
		return Rotation{}, receipt, err
	}
	if answers[0].Turn == TurnReused {
		_, receipt, err = n.Write(ctx, []revocation.Request{n.Policy().EndSession(&r.Refresh)}, WriteOptions{})
	}
	return answers[0], receipt, errors.Join(err, answers[0].Err)
}

// rotate expects a turn, and returns the next token.
func (m *rotating) rotate(name, payload string, want Turn) (string, Next) {
	m.t.Helper()
	defer m.while()()
	a, receipt, err := m.call(m.t.Context(), name, payload)
	if err != nil || a.Turn != want || want != TurnRevoked && receipt.Ack != AckQuorum {
		m.t.Fatalf("at %s: %s, %+v, %+v, %v, want %s", name, a.Turn, a.Verdict, receipt, err, want)
	}
	return m.successor(a.Next), a.Next
}

func (m *rotating) unavailable(name, payload string) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), 40*time.Millisecond)
	defer cancel()
	if a, _, err := m.call(ctx, name, payload); !errors.Is(err, ErrNoMajority) {
		m.t.Fatalf("at %s: %s, %v", name, a.Turn, err)
	}
}

func (m *rotating) write(name string, r revocation.Request) {
	m.t.Helper()
	defer m.while()()
	write(m.t, m.nodes[name], r)
}

func (m *rotating) check(name, payload string, want revocation.Status) {
	m.t.Helper()
	defer m.while()()
	if v := m.nodes[name].CheckFresh(claimsOf(m.t, payload), CheckOptions{Freshness: FreshnessNow}); v.Status != want {
		m.t.Fatalf("at %s: %s (%s), want %s", name, v.Status, v.Cause, want)
	}
}

// atOnce shows a token to all nodes at the same time, and returns the three next ones.
func (m *rotating) atOnce(payload string) []string {
	defer m.while()()
	next := make([]string, len(m.names))
	var calls sync.WaitGroup
	for i, name := range m.names {
		calls.Go(func() {
			a, _, err := m.call(m.t.Context(), name, payload)
			next[i] = m.successor(a.Next)
			if err != nil || a.Turn != TurnRotated && a.Turn != TurnRepeated || a.Next.Generation != 1 {
				m.t.Errorf("at %s: %+v, %v", name, a, err)
			}
		})
	}
	calls.Wait()
	return next
}

// rotationVectors are the binding examples of rotation, by their numbers. 15 is in internal/front/rpc, 16 in package
// revocation, and 18 below and in TestPromisedRotation. Each begins with r0, the token of a login with the session s.
var rotationVectors = map[string]func(t *testing.T, m *rotating, r0 string){
	"01 the first rotation": func(t *testing.T, m *rotating, r0 string) {
		if _, next := m.rotate("a", r0, TurnRotated); next != (Next{"s", 1, uint32(start.Unix())}) {
			t.Errorf("%+v", next)
		}
	},
	"02 a repeat does not move the mark": func(t *testing.T, m *rotating, r0 string) {
		_, first := m.rotate("a", r0, TurnRotated)
		for _, second := range []int{20, 30} {
			m.at(second)
			if _, next := m.rotate("c", r0, TurnRepeated); next != first {
				t.Errorf("%+v, at first %+v", next, first)
			}
		}
		m.at(31)
		m.rotate("a", r0, TurnReused)
	},
	"03 callers overlap": func(_ *testing.T, m *rotating, r0 string) {
		for i := range m.names {
			m.rotate("a", m.atOnce(r0)[i], TurnRotated)
			r0 = m.login(fmt.Sprint("s", i))
		}
	},
	"04 a reuse ends the session": func(_ *testing.T, m *rotating, r0 string) {
		r1, _ := m.rotate("a", r0, TurnRotated)
		m.at(900)
		m.rotate("c", r0, TurnReused)
		m.rotate("a", r1, TurnRevoked)
	},
	"05 two behind": func(_ *testing.T, m *rotating, r0 string) {
		r1, _ := m.rotate("a", r0, TurnRotated)
		m.at(1)
		r2, _ := m.rotate("a", r1, TurnRotated)
		m.at(2)
		m.rotate("c", r0, TurnReused)
		m.check("a", r2, revocation.Revoked)
	},
	"06 twins part": func(_ *testing.T, m *rotating, r0 string) {
		other, r1 := m.login("other"), m.atOnce(r0)
		m.at(900)
		m.rotate("a", r1[0], TurnRotated)
		m.at(1000)
		m.rotate("c", r1[1], TurnReused)
		m.check("a", other, revocation.Active)
	},
	"07 a minority spends nothing": func(_ *testing.T, m *rotating, r0 string) {
		m.cut("ac", "bc")
		m.unavailable("c", r0)
		m.at(600)
		m.heal("ac", "bc")
		m.rotate("c", r0, TurnRotated)
	},
	"08 a node that was away knows the mark": func(_ *testing.T, m *rotating, r0 string) {
		m.cut("ac", "bc")
		m.rotate("a", r0, TurnRotated)
		m.at(600)
		m.heal("bc")
		m.rotate("c", r0, TurnReused)
	},
	"09 a node that was away knows the logout": func(t *testing.T, m *rotating, r0 string) {
		m.at(1)
		m.cut("ac", "bc")
		m.write("a", revocation.Request{Match: match(t, "iss=i,sub=alice")})
		m.unavailable("c", r0)
		m.heal("bc")
		m.rotate("c", r0, TurnRevoked)
	},
	"10 the majority is lost after the read": func(t *testing.T, m *rotating, r0 string) {
		m.mute.Store(true)
		ctx, cancel := context.WithCancel(t.Context())
		var a Rotation
		var receipt Receipt
		var err error
		var call sync.WaitGroup
		call.Go(func() { a, receipt, err = m.call(ctx, "c", r0) })
		m.until("c has written", func() bool { records, _ := m.node("c").table.Size(); return records == 1 })
		cancel()
		call.Wait()
		if err != nil || a.Turn != TurnRotated || receipt.Ack != AckLocal {
			t.Fatalf("%+v, %+v, %v", a, receipt, err)
		}
		m.cut("ac", "bc")
		m.mute.Store(false)
		m.heal("ac", "bc")
		m.rotate("a", m.successor(a.Next), TurnRotated)
	},
	"11 a late cutoff": func(t *testing.T, m *rotating, r0 string) {
		m.at(10)
		r1, _ := m.rotate("a", r0, TurnRotated)
		m.at(20)
		m.write("b", revocation.Request{Match: match(t, "iss=i,sub=alice"), IssuedBefore: start.UnixMilli() + 5000})
		m.check("a", r1, revocation.Active)
		m.rotate("a", r1, TurnRevoked)
	},
	"12 a kept session": func(t *testing.T, m *rotating, r0 string) {
		r1, first := m.rotate("a", r0, TurnRotated)
		m.at(5)
		m.write("b", revocation.Request{Match: match(t, "iss=i,sub=alice"), Keep: []revocation.Match{match(t, "sid=s")}})
		r2, next := m.rotate("c", r1, TurnRotated)
		m.rotate("a", r2, TurnRotated)
		if next.AuthTime != first.AuthTime {
			t.Errorf("%+v, at first %+v", next, first)
		}
	},
	"13 a logout ends the grace period": func(t *testing.T, m *rotating, r0 string) {
		m.rotate("a", r0, TurnRotated)
		m.at(5)
		m.write("b", revocation.Request{Match: match(t, "iss=i,sid=s")})
		m.at(6)
		m.rotate("c", r0, TurnRevoked)
	},
	"14 a token ahead of the mark": func(t *testing.T, m *rotating, _ string) {
		m.rotate("a", m.issue(`,"sid":"s","gen":2`), TurnRotated)
		if _, next := m.rotate("b", m.issue(`,"sid":"s","gen":7`), TurnRotated); next.Generation != 8 {
			t.Errorf("%+v", next)
		}
	},
	"17 one record": func(t *testing.T, m *rotating, r0 string) {
		token := r0
		for i := range 61 {
			token, _ = m.rotate(m.names[i%3], token, TurnRotated)
		}
		for _, name := range m.names {
			m.check(name, r0, revocation.Active)
			if records, _ := m.node(name).table.Size(); records != 1 {
				t.Errorf("%s has %d records", name, records)
			}
		}
	},
	"19 a token without a session": func(t *testing.T, m *rotating, _ string) {
		r0 := m.issue("")
		r1, first := m.rotate("a", r0, TurnRotated)
		if _, next := m.rotate("b", r0, TurnRepeated); next != first || len(first.Session) != 22 {
			t.Errorf("%+v, at first %+v", next, first)
		}
		m.at(900)
		m.rotate("c", r0, TurnReused)
		m.rotate("a", r1, TurnRevoked)
		m.rotate("a", r0, TurnRevoked)
	},
	"20 a cached row": func(t *testing.T, m *rotating, _ string) {
		m.at(10)
		row := m.issue("")
		m.at(20)
		m.write("a", revocation.Request{Match: match(t, "iss=i,sub=alice")})
		m.check("c", row, revocation.Revoked)
		m.at(22)
		m.check("c", m.issue(""), revocation.Active)
	},
	// The rest is no vector.
	"a token that is kept by its jti has successors": func(t *testing.T, m *rotating, _ string) {
		r0 := m.issue("")
		m.at(5)
		kept := match(t, fmt.Sprint("jti=j", m.ids.Load()))
		m.write("a", revocation.Request{Match: match(t, "iss=i,sub=alice"), Keep: []revocation.Match{kept}})
		m.at(10)
		r1, _ := m.rotate("a", r0, TurnRotated)
		r2, _ := m.rotate("a", r1, TurnRotated)
		m.at(15)
		m.write("a", revocation.Request{Match: match(t, "iss=i,sub=alice")})
		m.rotate("a", r2, TurnRevoked)
	},
	"a login in the second of a cutoff has successors": func(t *testing.T, m *rotating, _ string) {
		m.at(1)
		m.write("a", revocation.Request{Match: match(t, "iss=i,sub=alice"), IssuedBefore: start.UnixMilli() + 500})
		r0 := fmt.Sprintf(`{"iss":"i","sub":"alice","sid":"s","iat":%d.7,"exp":%d}`, start.Unix(), start.Unix()+600)
		r1, _ := m.rotate("a", r0, TurnRotated)
		m.rotate("a", r1, TurnRotated)
	},
	"a session that is a number": func(t *testing.T, m *rotating, _ string) {
		r0 := m.issue(`,"session_id":42`)
		r1, _ := m.rotate("a", r0, TurnRotated)
		r2, _ := m.rotate("a", r1, TurnRotated)
		m.rotate("a", r0, TurnReused)
		m.check("b", r0, revocation.Revoked)
		m.check("b", r2, revocation.Revoked)
	},
}

func TestFreshReadWithoutAMajority(t *testing.T) {
	t.Parallel()
	m := newRotating(t)
	m.cut("ac", "bc")
	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Millisecond)
	defer cancel()
	if err := m.node("c").ReadNow(ctx); !errors.Is(err, ErrNoMajority) {
		t.Error(err)
	}
	v := m.node("c").CheckAfter(ctx, claimsOf(t, m.login("s")), CheckOptions{Freshness: FreshnessNow}, nil)
	if v.Status != revocation.Unknown || v.Cause != revocation.CauseStale {
		t.Errorf("%+v", v)
	}
}

func TestRotationVectors(t *testing.T) {
	t.Parallel()
	for name, vector := range rotationVectors {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newRotating(t)
			vector(t, m, m.login("s"))
		})
	}
}

// A renewal may overtake a logout, but then its successor is refused.
func TestRenewalsThatOverlapALogout(t *testing.T) {
	t.Parallel()
	clock := clocktest.New(start)
	n, m := testNode(t, Config{Clock: clock}), &rotating{clock: clock}
	for range 20 {
		clock.Advance(2 * time.Second)
		list := make([]Renewal, 200)
		for i := range list {
			list[i] = renewalOf(t, n, m.issue(""))
		}
		clock.Advance(2 * time.Second)
		var logout sync.WaitGroup
		logout.Go(func() { write(t, n, revocation.Request{Match: match(t, "iss=i,sub=alice")}) })
		answers, _, err := n.Rotate(t.Context(), list, nil)
		logout.Wait()
		if err != nil {
			t.Fatal(err)
		}
		for _, a := range answers {
			if a.Turn != TurnRotated {
				continue
			}
			next := renewalOf(t, n, m.successor(a.Next))
			if v := n.table.CheckRefresh(&next.Refresh, n.Now()); v.Status != revocation.Revoked {
				t.Fatalf("%+v has outlived the logout", a.Next)
			}
		}
	}
}

// Vector 18: a mark under the former fingerprint key counts.
func TestRotationAcrossKeys(t *testing.T) {
	t.Parallel()
	for name, then := range map[string]func(m *rotating, r0, r1 string){
		"02": func(m *rotating, r0, _ string) {
			m.at(30)
			m.rotate("c", r0, TurnRepeated)
			m.at(31)
			m.rotate("a", r0, TurnReused)
		},
		"04": func(m *rotating, r0, r1 string) {
			m.at(900)
			m.rotate("c", r0, TurnReused)
			m.rotate("a", r1, TurnRevoked)
		},
		"05": func(m *rotating, r0, r1 string) {
			r2, _ := m.rotate("a", r1, TurnRotated)
			m.rotate("c", r1, TurnRepeated)
			m.rotate("c", r0, TurnReused)
			m.check("a", r2, revocation.Revoked)
		},
		"08": func(m *rotating, _, r1 string) {
			m.cut("ac", "bc")
			m.rotate("a", r1, TurnRotated)
			m.unavailable("c", r1)
			m.at(600)
			m.heal("bc")
			m.rotate("c", r1, TurnReused)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newRotating(t)
			r0 := m.login("s")
			r1, _ := m.rotate("a", r0, TurnRotated)
			key, stop := revocation.Key{9}, m.while()
			for _, c := range []KeyChange{{Add: key}, {Use: key.ID()}} {
				if err := m.node("a").ChangeKeys(t.Context(), c, time.Minute); err != nil {
					t.Fatalf("ChangeKeys: %v", err)
				}
			}
			stop()
			then(m, r0, r1)
		})
	}
}

// Marks leave the journal when they are replaced, whichever node has written them, and a start loses nothing.
func TestReplacedMarksLeaveTheJournal(t *testing.T) {
	t.Parallel()
	const sessions, rounds = 1000, 36
	m := newRinged(t, "a", "b", "c")
	now := time.Now().Unix()
	list := make([]Renewal, sessions)
	for i := range list {
		list[i] = renewalOf(t, m.nodes["a"], fmt.Sprintf(`{"iss":"i","sid":"s%d","iat":%d,"exp":%d}`, i, now, now+3600))
	}
	round := func(name string, generation int, want Turn) {
		t.Helper()
		for i := range list {
			list[i].Generation = int32(generation)
		}
		answers, receipt, err := m.nodes[name].Rotate(t.Context(), list, nil)
		if err != nil || slices.ContainsFunc(answers, func(a Rotation) bool { return a.Turn != want }) {
			t.Fatalf("generation %d: %v", generation, err)
		}
		if _, err := m.nodes[name].Confirm(t.Context(), receipt.Positions, AckAll, time.Minute); err != nil {
			t.Fatalf("Confirm: %v", err)
		}
	}
	for i := range rounds {
		round(m.names[i%3], i, TurnRotated)
		if i == 2 { // these marks are live when they reach the files by expiry
			if err := m.nodes["a"].journal.Squeeze(t.Context(), now); err != nil {
				t.Fatalf("Squeeze: %v", err)
			}
		}
	}
	for _, name := range m.names {
		(&compactor{n: m.nodes[name]}).run(t.Context())
		if stats := m.nodes[name].journal.Stats(); stats.Bytes > sessions*entrySize*3/2+64<<10 { // and the reserve
			t.Errorf("%s: %d bytes for %d sessions", name, stats.Bytes, sessions)
		}
		before := m.nodes[name].replicator.durable()
		m.stops[name]()
		m.start(name, m.cfgs[name]) // without sessions, so all that it knows is from its disk
		n := m.nodes[name]
		if records, _ := n.table.Size(); records != sessions || !slices.Equal(n.replicator.durable(), before) {
			t.Errorf("%s: %d records, vector %v, before %v", name, records, n.replicator.durable(), before)
		}
		if held, _ := n.table.HeldMark(&list[0].Refresh, now*1000); revocation.MarkOf(held.Value).Generation != rounds {
			t.Errorf("%s: %+v", name, revocation.MarkOf(held.Value))
		}
		m.restart(name)
	}
	round("a", rounds-2, TurnReused)
	round("b", rounds, TurnRotated)
}

// Rotations use up nothing that a logout needs.
func TestRotationsLeaveRoomForLogouts(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		cfg  Config
		by   Writer
		want error
	}{
		"the rate of the node":       {Config{NodeRate: 2000}, Writer{Remote: true}, admission.ErrRotations},
		"the rate of the credential": {Config{}, Writer{Remote: true, Rate: 10}, admission.ErrRotations},
		"the quota":                  {Config{IssuerRecords: 500}, Writer{Remote: true}, ErrQuota},
		"the memory": {
			Config{Store: ttlstore.Config{MaxItems: 1000}}, Writer{Remote: true}, revocation.ErrFull,
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := testNode(t, c.cfg)
			n.SetRates(1, 1, 1)
			rotate := func(session, generation int) error {
				payload := fmt.Sprintf(`{"iss":"i","sid":"s%d","gen":%d,"iat":%d,"exp":%d}`,
					session, generation, start.Unix(), start.Unix()+600)
				answers, _, err := n.Rotate(t.Context(), []Renewal{renewalOf(t, n, payload)}, &c.by)
				if err != nil {
					return err
				}
				return answers[0].Err
			}
			var err error
			for i := 0; err == nil && i < 2000; i++ {
				err = rotate(i, 0)
			}
			if !errors.Is(err, c.want) {
				t.Fatalf("%v, want %v", err, c.want)
			}
			if err := rotate(0, 1); err != nil && !strings.Contains(name, "rate") {
				t.Errorf("a session that has its mark: %v", err)
			}
			results, _, err := n.Write(t.Context(), []revocation.Request{deny(t, "j1")}, WriteOptions{Writer: &c.by})
			if err != nil || results[0].Outcome != OutcomeRevoked {
				t.Errorf("the logout: %+v, %v", results, err)
			}
		})
	}
}
