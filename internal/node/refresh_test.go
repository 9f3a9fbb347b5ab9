package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/ttlstore"
)

// rotationCluster is a cluster of the voters a, b and c for tests of refresh tokens. They share one fake clock.
type rotationCluster struct {
	*mesh
	clock   *clocktest.Fake
	muteC   atomic.Bool  // if set, c's messages are dropped as soon as c has stored a rotation
	lastJTI atomic.Int64 // the number in the jti of the last token issued

	lifetime, grace time.Duration // of its tokens and rotations; by default an hour and 30 s
}

// lossyStream is one of c's streams. It drops what c sends if rotationCluster.muteC says so.
type lossyStream struct {
	Stream
	m *rotationCluster
}

func (s lossyStream) Send(b []byte) error {
	if s.m.muteC.Load() && s.m.node("c").table.HasMarks(start.UnixMilli()) {
		return nil
	}
	return s.Stream.Send(b)
}

// newRotationCluster starts a rotationCluster and waits until it is ready. Each function in change may edit the
// configuration of its nodes.
func newRotationCluster(t *testing.T, change ...func(*Config)) *rotationCluster {
	m := &rotationCluster{clock: clocktest.New(start)}
	cfg := Config{
		Durability: DurabilityMemory, Key: testKey, Clock: m.clock, AckTimeout: 40 * time.Second,
		Store: ttlstore.Config{Heap: true},
	}
	for _, c := range change {
		c(&cfg)
	}

	m.mesh = newWrappedMesh(t, cfg, func(node, _ string, s Stream) Stream {
		if node == "c" {
			return lossyStream{s, m}
		}
		return s
	}, "a", "b", "c")
	m.waitCaughtUp()
	return m
}

// node returns the node with this name.
func (m *rotationCluster) node(name string) *Node { return m.nodes[name] }

// runClock advances the fake clock in small steps until stop is called, so that the timers of replication fire. The
// steps slow down, so that the clock advances by less than a second in all.
func (m *rotationCluster) runClock() (stop func()) {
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

// advanceTo sets the clock to that many seconds after start. The sessions between the nodes would time out, so it
// closes them first and opens them again afterwards.
func (m *rotationCluster) advanceTo(second int) {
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

// cut closes the sessions between pairs of nodes, such as "ac" for a and c, and waits until both ends have noticed.
func (m *rotationCluster) cut(links ...string) {
	for _, l := range links {
		m.cutLink[l]()
		a, b := l[:1], l[1:]
		m.waitUntil("cut", func() bool {
			return !m.nodes[a].replicator.connected(b) && !m.nodes[b].replicator.connected(a)
		})
	}
}

// heal undoes cut.
func (m *rotationCluster) heal(links ...string) {
	for _, l := range links {
		a, b := l[:1], l[1:]
		m.link(a, b)
		m.waitUntil("healed", func() bool {
			return m.nodes[a].replicator.connected(b) && m.nodes[b].replicator.connected(a)
		})
	}
}

// issue returns the payload of a token of alice that is issued now, with a new jti. claims has further members of the
// JSON object, each after a comma.
func (m *rotationCluster) issue(claims string) string {
	now := m.clock.Now().Unix()
	return fmt.Sprintf(`{"iss":"i","sub":"alice","jti":"j%d","iat":%d,"exp":%d%s}`,
		m.lastJTI.Add(1), now, now+int64(cmp.Or(m.lifetime, time.Hour)/time.Second), claims)
}

// login returns the payload of the first refresh token of a session.
func (m *rotationCluster) login(sid string) string { return m.issue(fmt.Sprintf(`,"sid":%q`, sid)) }

// successor returns the payload of the refresh token that an issuer would make from the result of a rotation.
func (m *rotationCluster) successor(n Next) string {
	return m.issue(fmt.Sprintf(`,"sid":%q,"gen":%d,"auth_time":%d`, n.Session, n.Generation, n.AuthTime))
}

// claimsOf parses the payload of a token.
func claimsOf(t testing.TB, payload string) *revocation.Claims {
	t.Helper()
	c, err := revocation.ParseClaims([]byte(payload))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

// renewalOf returns the request to rotate the token with this payload, with a grace period of 30 s.
func renewalOf(t testing.TB, n *Node, payload string) Renewal {
	t.Helper()
	r, err := n.Policy().Refresh(claimsOf(t, payload), func() []byte { return []byte(payload) })
	if err != nil {
		t.Fatalf("Refresh: %v", err)
	}
	return Renewal{r, 30 * time.Second}
}

// tryRotate presents a token to the named node. Like the service, it ends the session if the token was reused.
func (m *rotationCluster) tryRotate(ctx context.Context, name, payload string) (Rotation, Receipt, error) {
	n := m.nodes[name]
	r := renewalOf(m.t, n, payload)
	r.Grace = cmp.Or(m.grace, r.Grace)
	results, receipt, err := n.Rotate(ctx, []Renewal{r}, nil)
	if err != nil {
		return Rotation{}, receipt, err
	}

	if results[0].Turn == TurnReused {
		_, receipt, err = n.Write(ctx, []revocation.Request{n.Policy().EndSession(&r.Refresh)}, WriteOptions{})
	}
	return results[0], receipt, errors.Join(err, results[0].Err)
}

// rotate presents a token to the named node, and ends the test unless the outcome is want and a quorum has acknowledged
// what was written. It returns the payload of the successor, and the claims that the node chose for it.
func (m *rotationCluster) rotate(name, payload string, want Turn) (string, Next) {
	m.t.Helper()
	defer m.runClock()()
	result, receipt, err := m.tryRotate(m.t.Context(), name, payload)
	if err != nil || result.Turn != want {
		m.t.Fatalf("Rotate on %s = %s (%+v), %v; want %s", name, result.Turn, result.Verdict, err, want)
	}
	if want != TurnRevoked && receipt.Ack != AckQuorum {
		m.t.Fatalf("Rotate on %s has the receipt %+v, want a quorum", name, receipt)
	}
	return m.successor(result.Next), result.Next
}

// wantNoMajority ends the test unless a rotation on the named node fails for lack of a majority.
func (m *rotationCluster) wantNoMajority(name, payload string) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), 40*time.Millisecond)
	defer cancel()
	if a, _, err := m.tryRotate(ctx, name, payload); !errors.Is(err, ErrNoMajority) {
		m.t.Fatalf("Rotate on %s = %s, %v; want ErrNoMajority", name, a.Turn, err)
	}
}

// write carries out a request on the named node.
func (m *rotationCluster) write(name string, r revocation.Request) {
	m.t.Helper()
	defer m.runClock()()
	mustWrite(m.t, m.nodes[name], r)
}

// check ends the test unless a check of the token on the named node, after a quorum read, has the given status.
func (m *rotationCluster) check(name, payload string, want revocation.Status) {
	m.t.Helper()
	defer m.runClock()()
	now := view.CheckOptions{Freshness: view.Now}
	if v := m.nodes[name].CheckAfter(m.t.Context(), claimsOf(m.t, payload), now, nil); v.Status != want {
		m.t.Fatalf("CheckAfter on %s = %s (%s), want %s", name, v.Status, v.Cause, want)
	}
}

// rotateOnAll presents the first token of a session to all nodes concurrently, and returns the three successors. Each
// call must succeed with generation 1.
func (m *rotationCluster) rotateOnAll(payload string) []string {
	defer m.runClock()()
	next := make([]string, len(m.names))
	var calls sync.WaitGroup
	for i, name := range m.names {
		calls.Go(func() {
			result, _, err := m.tryRotate(m.t.Context(), name, payload)
			next[i] = m.successor(result.Next)
			if err != nil || result.Turn != TurnRotated && result.Turn != TurnRepeated {
				m.t.Errorf("Rotate on %s = %+v, %v; want rotated or repeated", name, result, err)
			}
			if result.Next.Generation != 1 {
				m.t.Errorf("Rotate on %s gives generation %d, want 1", name, result.Next.Generation)
			}
		})
	}
	calls.Wait()
	return next
}

// rotationVectors are scenarios, by name, that specify the rotation of refresh tokens. Each gets a new cluster of the
// voters a, b and c. The numbers are those of the test vectors: 15 is in internal/front/rpc, 16 in package revocation,
// and 18 in TestMarksSurviveKeyRotation and TestPromisedRotation.
//
// Each begins with r0, the refresh token of a login with the session s. r1 is its successor, and r2 that of r1. The
// grace period is 30 s, and advanceTo takes seconds since the login. A mark is the record of a session's newest
// generation.
var rotationVectors = map[string]func(t *testing.T, m *rotationCluster, r0 string){
	"01 the first rotation gives generation 1": func(t *testing.T, m *rotationCluster, r0 string) {
		if _, next := m.rotate("a", r0, TurnRotated); next != (Next{"s", 1, uint32(start.Unix())}) {
			t.Errorf("Next = %+v, want session s, generation 1 and the time of the login", next)
		}
	},
	"02 a repeat does not extend the grace period": func(t *testing.T, m *rotationCluster, r0 string) {
		_, first := m.rotate("a", r0, TurnRotated)
		for _, second := range []int{20, 30} {
			m.advanceTo(second)
			if _, next := m.rotate("c", r0, TurnRepeated); next != first {
				t.Errorf("Next of a repeat = %+v, want %+v as at first", next, first)
			}
		}
		m.advanceTo(31)
		m.rotate("a", r0, TurnReused)
	},
	"03 each successor of concurrent rotations works": func(_ *testing.T, m *rotationCluster, r0 string) {
		for i := range m.names {
			m.rotate("a", m.rotateOnAll(r0)[i], TurnRotated)
			r0 = m.login(fmt.Sprint("s", i))
		}
	},
	"04 a reuse ends the session": func(_ *testing.T, m *rotationCluster, r0 string) {
		r1, _ := m.rotate("a", r0, TurnRotated)
		m.advanceTo(900)
		m.rotate("c", r0, TurnReused)
		m.rotate("a", r1, TurnRevoked)
	},
	"05 a token two generations old has no grace period": func(_ *testing.T, m *rotationCluster, r0 string) {
		r1, _ := m.rotate("a", r0, TurnRotated)
		m.advanceTo(1)
		r2, _ := m.rotate("a", r1, TurnRotated)
		m.advanceTo(2)
		m.rotate("c", r0, TurnReused)
		m.check("a", r2, revocation.Revoked)
	},
	"06 only one of two concurrent successors can be spent": func(_ *testing.T, m *rotationCluster, r0 string) {
		other := m.login("other")
		r1 := m.rotateOnAll(r0)
		m.advanceTo(900)
		m.rotate("a", r1[0], TurnRotated)
		m.advanceTo(1000)
		m.rotate("c", r1[1], TurnReused)
		m.check("a", other, revocation.Active)
	},
	"07 a minority spends nothing": func(_ *testing.T, m *rotationCluster, r0 string) {
		m.cut("ac", "bc")
		m.wantNoMajority("c", r0)
		m.advanceTo(600)
		m.heal("ac", "bc")
		m.rotate("c", r0, TurnRotated)
	},
	"08 a node that was partitioned knows the mark": func(_ *testing.T, m *rotationCluster, r0 string) {
		m.cut("ac", "bc")
		m.rotate("a", r0, TurnRotated)
		m.advanceTo(600)
		m.heal("bc")
		m.rotate("c", r0, TurnReused)
	},
	"09 a node that was partitioned knows the logout": func(t *testing.T, m *rotationCluster, r0 string) {
		m.cut("ac", "bc")
		m.advanceTo(3) // the lease of c runs out
		m.write("a", revocation.Request{Match: match(t, "iss=i,sub=alice")})
		m.wantNoMajority("c", r0)
		m.heal("bc")
		m.rotate("c", r0, TurnRevoked)
	},
	"10 a rotation survives losing the majority after its read": func(t *testing.T, m *rotationCluster, r0 string) {
		// c completes the quorum read and writes the mark, but no other node hears of that.
		m.muteC.Store(true)
		ctx, cancel := context.WithCancel(t.Context())
		var a Rotation
		var receipt Receipt
		var err error
		var call sync.WaitGroup
		call.Go(func() { a, receipt, err = m.tryRotate(ctx, "c", r0) })
		m.waitUntil("c has written", func() bool { records, _ := m.node("c").table.Size(); return records == 1 })
		cancel()
		call.Wait()
		if err != nil || a.Turn != TurnRotated || receipt.Ack != AckLocal {
			t.Fatalf("Rotate = %+v, %+v, %v; want rotated with AckLocal", a, receipt, err)
		}

		// The successor works when the nodes are connected again.
		m.cut("ac", "bc")
		m.muteC.Store(false)
		m.heal("ac", "bc")
		m.rotate("a", m.successor(a.Next), TurnRotated)
	},
	"11 a cutoff after the login revokes later successors": func(t *testing.T, m *rotationCluster, r0 string) {
		m.advanceTo(10)
		r1, _ := m.rotate("a", r0, TurnRotated)
		m.advanceTo(20)
		// The cutoff, at 5 s, is after the login but before r1 was issued. So r1 passes a check, but cannot be rotated.
		m.write("b", revocation.Request{Match: match(t, "iss=i,sub=alice"), IssuedBefore: start.UnixMilli() + 5000})
		m.check("a", r1, revocation.Active)
		m.rotate("a", r1, TurnRevoked)
	},
	"12 an exempted session goes on": func(t *testing.T, m *rotationCluster, r0 string) {
		r1, first := m.rotate("a", r0, TurnRotated)
		m.advanceTo(5)
		m.write("b", revocation.Request{
			Match: match(t, "iss=i,sub=alice"), Keep: []revocation.Match{match(t, "sid=s")},
		})
		r2, next := m.rotate("c", r1, TurnRotated)
		m.rotate("a", r2, TurnRotated)
		if next.AuthTime != first.AuthTime {
			t.Errorf("AuthTime after the cutoff = %d, want %d as at first", next.AuthTime, first.AuthTime)
		}
	},
	"13 a logout ends the grace period": func(t *testing.T, m *rotationCluster, r0 string) {
		m.rotate("a", r0, TurnRotated)
		m.advanceTo(5)
		m.write("b", revocation.Request{Match: match(t, "iss=i,sid=s")})
		m.advanceTo(6)
		m.rotate("c", r0, TurnRevoked)
	},
	"14 a token ahead of the mark is rotated": func(t *testing.T, m *rotationCluster, _ string) {
		m.rotate("a", m.issue(`,"sid":"s","gen":2`), TurnRotated)
		if _, next := m.rotate("b", m.issue(`,"sid":"s","gen":7`), TurnRotated); next.Generation != 8 {
			t.Errorf("Next after generation 7 = %+v, want generation 8", next)
		}
	},
	"17 a session has one record however often it rotates": func(t *testing.T, m *rotationCluster, r0 string) {
		token := r0
		for i := range 61 {
			token, _ = m.rotate(m.names[i%3], token, TurnRotated)
		}
		for _, name := range m.names {
			m.check(name, r0, revocation.Active)
			if records, _ := m.node(name).table.Size(); records != 1 {
				t.Errorf("%s has %d records, want 1", name, records)
			}
		}
	},
	"19 a token without a session gets one, which reuse ends": func(t *testing.T, m *rotationCluster, _ string) {
		r0 := m.issue("")
		r1, first := m.rotate("a", r0, TurnRotated)
		if _, next := m.rotate("b", r0, TurnRepeated); next != first || len(first.Session) != 22 {
			t.Errorf("Next of a repeat = %+v, want %+v as at first, with a session id of 22 characters", next, first)
		}
		m.advanceTo(900)
		m.rotate("c", r0, TurnReused)
		m.rotate("a", r1, TurnRevoked)
		m.rotate("a", r0, TurnRevoked)
	},
	"20 a cutoff revokes a cached row but not a new one": func(t *testing.T, m *rotationCluster, _ string) {
		m.advanceTo(10)
		// A row stands for an API key that a library has cached. Its iat is the time at which it was loaded.
		row := m.issue("")
		m.advanceTo(20)
		m.write("a", revocation.Request{Match: match(t, "iss=i,sub=alice")})
		m.check("c", row, revocation.Revoked)
		m.advanceTo(22)
		m.check("c", m.issue(""), revocation.Active)
	},

	// The remaining cases are not numbered vectors.
	"a token that is exempted by its jti has successors": func(t *testing.T, m *rotationCluster, _ string) {
		r0 := m.issue("")
		m.advanceTo(5)
		exempt := match(t, fmt.Sprint("jti=j", m.lastJTI.Load()))
		m.write("a", revocation.Request{Match: match(t, "iss=i,sub=alice"), Keep: []revocation.Match{exempt}})
		m.advanceTo(10)
		r1, _ := m.rotate("a", r0, TurnRotated)
		r2, _ := m.rotate("a", r1, TurnRotated)
		m.advanceTo(15)
		m.write("a", revocation.Request{Match: match(t, "iss=i,sub=alice")})
		m.rotate("a", r2, TurnRevoked)
	},
	"a login in the second of a cutoff has successors": func(t *testing.T, m *rotationCluster, _ string) {
		m.advanceTo(1)
		m.write("a", revocation.Request{Match: match(t, "iss=i,sub=alice"), IssuedBefore: start.UnixMilli() + 500})
		// The login is at 0.7 s, just after the cutoff at 0.5 s. An auth_time in whole seconds would fall before it.
		r0 := fmt.Sprintf(`{"iss":"i","sub":"alice","sid":"s","iat":%d.7,"exp":%d}`, start.Unix(), start.Unix()+600)
		r1, _ := m.rotate("a", r0, TurnRotated)
		m.rotate("a", r1, TurnRotated)
	},
	"reuse ends a session whose id is a number": func(t *testing.T, m *rotationCluster, _ string) {
		r0 := m.issue(`,"session_id":42`)
		r1, _ := m.rotate("a", r0, TurnRotated)
		r2, _ := m.rotate("a", r1, TurnRotated)
		m.rotate("a", r0, TurnReused)
		m.check("b", r0, revocation.Revoked)
		m.check("b", r2, revocation.Revoked)
	},
}

// On a node that is partitioned from the majority, ReadNow fails, and a check with view.Now answers Unknown.
func TestQuorumReadFailsWithoutAMajority(t *testing.T) {
	t.Parallel()
	m := newRotationCluster(t)
	m.cut("ac", "bc")
	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Millisecond)
	defer cancel()

	if err := m.node("c").ReadNow(ctx); !errors.Is(err, ErrNoMajority) {
		t.Errorf("ReadNow = %v, want ErrNoMajority", err)
	}
	v := m.node("c").CheckAfter(ctx, claimsOf(t, m.login("s")), view.CheckOptions{Freshness: view.Now}, nil)
	if v.Status != revocation.Unknown || v.Cause != revocation.CauseStale {
		t.Errorf("CheckAfter(view.Now) = %+v, want Unknown with CauseStale", v)
	}
}

// The rotation of refresh tokens on three nodes behaves as each of rotationVectors specifies.
func TestRotationVectors(t *testing.T) {
	t.Parallel()
	for name, vector := range rotationVectors {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newRotationCluster(t)
			vector(t, m, m.login("s"))
		})
	}
}

// A rotation that runs concurrently with a logout may succeed, but then its successor is revoked. Otherwise a session
// could outlive the logout by refreshing at the right moment.
func TestSuccessorsOfRotationDuringLogoutAreRevoked(t *testing.T) {
	t.Parallel()
	clock := clocktest.New(start)
	n := testNode(t, Config{Clock: clock})
	m := &rotationCluster{clock: clock} // only to issue tokens

	for range 20 {
		// Issue 200 refresh tokens of alice, after the last round's logout and before this one's.
		clock.Advance(2 * time.Second)
		list := make([]Renewal, 200)
		for i := range list {
			list[i] = renewalOf(t, n, m.issue(""))
		}
		clock.Advance(2 * time.Second)

		// Log alice out everywhere while all of them are rotated.
		var logout sync.WaitGroup
		logout.Go(func() { mustWrite(t, n, revocation.Request{Match: match(t, "iss=i,sub=alice")}) })
		results, _, err := n.Rotate(t.Context(), list, nil)
		logout.Wait()
		if err != nil {
			t.Fatalf("Rotate: %v", err)
		}

		// Every successor that was issued must be revoked.
		for _, result := range results {
			if result.Turn != TurnRotated {
				continue
			}
			next := renewalOf(t, n, m.successor(result.Next))
			if v := n.table.CheckRefresh(&next.Refresh, n.Now()); v.Status != revocation.Revoked {
				t.Fatalf("CheckRefresh(the successor %+v) = %s, want Revoked by the logout", result.Next, v.Status)
			}
		}
	}
}

// A refresh token that was spent under the former fingerprint key still counts as spent after the key has changed. Each
// case begins with r0 spent and r1 as its successor. This is vector 18, which repeats the numbered cases of
// rotationVectors.
func TestMarksSurviveKeyRotation(t *testing.T) {
	t.Parallel()
	for name, then := range map[string]func(m *rotationCluster, r0, r1 string){
		"02 a repeat works for the 30 s of grace, and is reuse afterwards": func(m *rotationCluster, r0, _ string) {
			m.advanceTo(30)
			m.rotate("c", r0, TurnRepeated)
			m.advanceTo(31)
			m.rotate("a", r0, TurnReused)
		},
		"04 a reuse ends the session": func(m *rotationCluster, r0, r1 string) {
			m.advanceTo(900)
			m.rotate("c", r0, TurnReused)
			m.rotate("a", r1, TurnRevoked)
		},
		"05 a token two generations old has no grace period": func(m *rotationCluster, r0, r1 string) {
			r2, _ := m.rotate("a", r1, TurnRotated)
			m.rotate("c", r1, TurnRepeated)
			m.rotate("c", r0, TurnReused)
			m.check("a", r2, revocation.Revoked)
		},
		"08 a node that was partitioned detects the reuse": func(m *rotationCluster, _, r1 string) {
			m.cut("ac", "bc")
			m.rotate("a", r1, TurnRotated)
			m.wantNoMajority("c", r1)
			m.advanceTo(600)
			m.heal("bc")
			m.rotate("c", r1, TurnReused)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newRotationCluster(t)
			r0 := m.login("s")
			r1, _ := m.rotate("a", r0, TurnRotated)

			// Add a second fingerprint key, and switch to it.
			key := revocation.Key{9}
			stop := m.runClock()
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

// The grace period may be as long as a token lives. A repeat on the token's last day then gives a successor that
// outlives the first one by almost a lifetime, and the mark must still detect its reuse. With a year the mark is cut to
// the ceiling of 400 days, and with two years that ceiling does not apply.
func TestGraceAsLongAsTheTokenLives(t *testing.T) {
	t.Parallel()
	const day = 24 * 60 * 60
	for _, days := range []int{30, 90, 365, 730} {
		t.Run(fmt.Sprint(days, " days"), func(t *testing.T) {
			t.Parallel()
			lifetime := time.Duration(days*day) * time.Second
			m := newRotationCluster(t, func(c *Config) { c.Policy.Default.MaxTokenLifetime = lifetime })
			m.lifetime, m.grace = lifetime, lifetime
			r0 := m.login("s")
			r1, first := m.rotate("a", r0, TurnRotated)

			// The mark stays under the former fingerprint key.
			key := revocation.Key{9}
			stop := m.runClock()
			for _, c := range []KeyChange{{Add: key}, {Use: key.ID()}} {
				if err := m.node("a").ChangeKeys(t.Context(), c, time.Minute); err != nil {
					t.Fatalf("ChangeKeys: %v", err)
				}
			}
			stop()

			m.advanceTo((days - 1) * day)
			late, next := m.rotate("c", r0, TurnRepeated)
			if next != first {
				t.Errorf("Next of the repeat = %+v, want %+v as at first", next, first)
			}
			r2, _ := m.rotate("b", r1, TurnRotated)
			m.rotate("a", r2, TurnRotated)

			m.advanceTo((2*days-1)*day - 60)
			m.rotate("c", late, TurnReused)
		})
	}
}

// Each rotation replaces the mark of its session, the record of the newest generation. Compaction removes replaced
// marks from the journal, whichever node has written them, so its size depends on the sessions and not on their
// rotations. The live marks stay, as a restart from the compacted journal shows.
func TestReplacedMarksLeaveTheJournal(t *testing.T) {
	t.Parallel()
	const sessions, rounds = 1000, 36
	m := newKeyringMesh(t, "a", "b", "c")
	now := time.Now().Unix()
	list := make([]Renewal, sessions)
	for i := range list {
		payload := fmt.Sprintf(`{"iss":"i","sid":"s%d","iat":%d,"exp":%d}`, i, now, now+3600)
		list[i] = renewalOf(t, m.nodes["a"], payload)
	}

	// rotateAll presents one generation of every session to the named node, and waits until all nodes have the marks.
	rotateAll := func(name string, generation int, want Turn) {
		t.Helper()
		for i := range list {
			list[i].Generation = int32(generation)
		}
		results, receipt, err := m.nodes[name].Rotate(t.Context(), list, nil)
		if err != nil || slices.ContainsFunc(results, func(a Rotation) bool { return a.Turn != want }) {
			t.Fatalf("Rotate(generation %d) on %s: error %v; want none, and %s for all", generation, name, err, want)
		}
		if _, err := m.nodes[name].Confirm(t.Context(), receipt.Positions, AckAll, time.Minute); err != nil {
			t.Fatalf("Confirm: %v", err)
		}
	}

	// Rotate every session once per round, on the three nodes in turn.
	for i := range rounds {
		rotateAll(m.names[i%3], i, TurnRotated)
		if i == 2 { // move some marks to the journal's files by expiry while they are still live
			if err := m.nodes["a"].journal.Squeeze(t.Context(), now); err != nil {
				t.Fatalf("Squeeze: %v", err)
			}
		}
	}

	for _, name := range m.names {
		// After compaction the journal has little more than one entry per session.
		(&compactor{n: m.nodes[name]}).run(t.Context())
		const maxBytes = sessions*entrySize*3/2 + 64<<10 // one and a half entries per session, and the reserve
		if stats := m.nodes[name].journal.Stats(); stats.Bytes > maxBytes {
			t.Errorf("the journal of %s has %d bytes, want at most %d", name, stats.Bytes, maxBytes)
		}

		// The node restarts without connections, so all that it knows is from its disk.
		before := m.nodes[name].replicator.durableVector()
		m.stops[name]()
		m.start(name, m.cfgs[name])
		n := m.nodes[name]
		if records, _ := n.table.Size(); records != sessions {
			t.Errorf("%s has %d records after the restart, want %d", name, records, sessions)
		}
		if !slices.Equal(n.replicator.durableVector(), before) {
			t.Errorf("version vector of %s after the restart = %v, want %v", name, n.replicator.durableVector(), before)
		}
		if mark, _ := n.table.HeldMark(&list[0].Refresh, now*1000); revocation.MarkOf(mark.Value).Generation != rounds {
			t.Errorf("mark on %s = %+v, want generation %d", name, revocation.MarkOf(mark.Value), rounds)
		}
		m.restart(name)
	}

	// The restarted cluster still detects the reuse of an old generation, and rotates the newest.
	rotateAll("a", rounds-2, TurnReused)
	rotateAll("b", rounds, TurnRotated)
}

// When rotations have reached a rate limit, a quota or the limit of the memory, a logout is still carried out.
func TestRotationsLeaveRoomForLogouts(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		cfg  Config
		by   Writer
		want error // the error of the rotation that reaches the limit
	}{
		"the rate of the node": {
			cfg: Config{NodeRate: 2000}, by: Writer{Remote: true}, want: admission.ErrRotations,
		},
		"the rate of the credential": {by: Writer{Remote: true, Rate: 10}, want: admission.ErrRotations},
		"the quota":                  {cfg: Config{IssuerRecords: 500}, by: Writer{Remote: true}, want: ErrQuota},
		"the memory": {
			cfg: Config{Store: ttlstore.Config{MaxItems: 1000}}, by: Writer{Remote: true}, want: revocation.ErrFull,
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := testNode(t, c.cfg)
			n.SetRates(1, 1, 1) // one record per second: if rotations counted here, the logout would be refused
			rotate := func(session, generation int) error {
				payload := fmt.Sprintf(`{"iss":"i","sid":"s%d","gen":%d,"iat":%d,"exp":%d}`,
					session, generation, start.Unix(), start.Unix()+600)
				answers, _, err := n.Rotate(t.Context(), []Renewal{renewalOf(t, n, payload)}, &c.by)
				if err != nil {
					return err
				}
				return answers[0].Err
			}

			// Rotate new sessions until the limit is reached.
			var err error
			for i := 0; err == nil && i < 2000; i++ {
				err = rotate(i, 0)
			}
			if !errors.Is(err, c.want) {
				t.Fatalf("the last Rotate = %v, want %v", err, c.want)
			}

			// A session that has rotated before needs no new record, so only a rate limit may refuse it.
			if err := rotate(0, 1); err != nil && !strings.Contains(name, "rate") {
				t.Errorf("Rotate(a session that has a mark) = %v, want no error", err)
			}

			// The same writer can still revoke a token.
			results, _, err := n.Write(t.Context(), []revocation.Request{deny(t, "j1")}, WriteOptions{Writer: &c.by})
			if err != nil || results[0].Outcome != OutcomeRevoked {
				t.Errorf("Write(a logout) = %+v, %v; want revoked", results, err)
			}
		})
	}
}
