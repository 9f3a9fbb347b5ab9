//go:build !race

package client_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
	"github.com/revokd/revokd/internal/testkit/sweep"
)

// When all nodes pause for 10 s, most replicas of a crowd keep their sessions and dial seldom. So the nodes recover,
// and no good token is refused.
func TestCrowdCalmsDownAfterPause(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name      string
		acceptAll time.Duration // the time that the nodes need to accept one connection from each replica
		maxDials  int           // of each replica, on average
		minKept   int           // the percentage of the replicas that keep their sessions
	}{
		{"fast nodes", 0, 5, 90}, // about one replica in a thousand moves
		// The dials prolong the pause, to about 20 s. Each of the three addresses is dialed after 4 s, and then every
		// 5 to 10 s. A replica rightly moves if one of these dials is answered well before its session.
		{"slow nodes", time.Second, 12, 50},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				size := sweep.Size(t, 10, 2000)
				dials, kept := pauseBesideCrowd(t, size, test.acceptAll/time.Duration(size))
				t.Logf("%d replicas have dialed %d times, and %d have kept their sessions", size, dials, kept)
				if 100*kept < test.minKept*size {
					t.Errorf("want at least %d %% of the replicas to keep their sessions", test.minKept)
				}
				if dials > test.maxDials*size {
					t.Errorf("want at most %d dials of each replica", test.maxDials)
				}
			})
		})
	}
}

// pauseBesideCrowd pauses the nodes of size replicas, and checks a good token at all of them until they have a
// revocation from that pause. It returns how often they have dialed meanwhile, and how many have kept their sessions.
func pauseBesideCrowd(t *testing.T, size int, dialCost time.Duration) (dials, kept int) {
	n := new(rig.Network)
	s := rig.NewServerWith(t, rig.AnyPort, node.Config{Key: rig.Key, Clock: n.NodeClock()})
	n.To = s.Addr
	crowd := make([]*Client, size)
	for i := range crowd {
		crowd[i] = OpenReady(t, Config{Addrs: rig.ThreeNodes, Dial: n.Dial})
	}
	time.Sleep(25 * time.Second) // the first periodic health checks, whose dials are not the result of the pause

	before := n.Dials()
	n.LimitCapacity(dialCost)
	n.Pause(10 * time.Second)
	// The node's clock stands still, so a write that waits for the leases would not return.
	_, _, err := s.Node.Write(t.Context(), rig.DenyOldTokens(t, 0, 1), node.WriteOptions{Ack: node.AckLocal})
	if err != nil {
		t.Fatalf("Write: %v", err)
	}
	good, revoked := rig.AliceClaims(t, "good"), rig.AliceClaims(t, "old0")
	for waiting := true; waiting; { // a replica that never recovers refuses the good token after MaxStaleness
		time.Sleep(time.Second) // the rate of the checks
		waiting = n.PauseLeft() > 0
		for _, c := range crowd {
			if v := c.Check(good); v.Status != revocation.Active {
				t.Fatalf("Check = %s (%s), want active; status: %+v", v.Status, v.Cause, c.Status())
			}
			waiting = waiting || !isFresh(c) || c.Check(revoked).Status != revocation.Revoked
		}
	}

	for _, c := range crowd {
		if st := c.Status(); st.Sessions == 1 && st.Node != "" {
			kept++
		}
	}
	return n.Dials() - before, kept
}

// A silent session is kept for 30 s at most, or for MaxStaleness, because its connection may be dead.
func TestKeptSessionHasLimit(t *testing.T) {
	t.Parallel()
	for maxStaleness, limit := range map[time.Duration]time.Duration{
		time.Hour: 30 * time.Second, 15 * time.Second: 15 * time.Second,
	} {
		rig.InVirtualTime(t, func(t *testing.T) {
			var attempts atomic.Int32
			n := &rig.Network{To: rig.NewServer(t, rig.AnyPort).Addr}
			count := beforeSessions(func(context.Context) error { attempts.Add(1); return nil })
			c := OpenReadyWith(t, Config{Addrs: rig.ThreeNodes, Dial: n.Dial, MaxStaleness: maxStaleness}, count)

			freezeAll(n)
			began, before := time.Now(), attempts.Load()
			WaitWithin(t, c, limit+2*time.Second, "an attempt at another session", func() bool {
				return attempts.Load() > before
			})
			if took := time.Since(began); took < limit-time.Second {
				t.Errorf("MaxStaleness %s: the session was kept for %s, want %s", maxStaleness, took, limit)
			}
		})
	}
}

// A kept session whose node speaks again is like any other: Status names its node, and the client leaves that node when
// it loses its quorum.
func TestKeptSessionDoesNotBarLaterFailover(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		cluster, n := clusterNetwork(t)
		c := OpenReady(t, Config{Addrs: cluster.Addrs, Dial: n.Dial})
		first := c.Status().Node

		n.Pause(10 * time.Second)
		keepsAccepting(t, c, 15*time.Second)
		if st := c.Status(); st.Node != first || st.Sessions != 1 || !isFresh(c) {
			t.Errorf("Status() after the pause = %+v, want a fresh replica in its first session", st)
		}

		cluster.Isolate(first)
		keepsAccepting(t, c, 6*time.Second)
		if st := c.Status(); st.Node == first || st.Sessions != 2 || !isFresh(c) {
			t.Errorf("Status() after the partition = %+v, want a fresh replica at another node", st)
		}
	})
}

// A session with the only address ends once its node has been silent for 5 s, and no sooner.
func TestOnlySilentSessionIsEnded(t *testing.T) {
	t.Parallel()
	for pause, want := range map[time.Duration]uint64{4900 * time.Millisecond: 1, 5200 * time.Millisecond: 2} {
		rig.InVirtualTime(t, func(t *testing.T) {
			s := rig.NewServer(t, rig.AnyPort)
			n := &rig.Network{To: s.Addr}
			c := OpenReady(t, Config{Addrs: rig.OneAddress, Dial: n.Dial})

			n.Pause(pause)
			keepsAccepting(t, c, 10*time.Second)
			if st := c.Status(); st.Sessions != want || !isFresh(c) {
				t.Errorf("Status() after a pause of %s = %+v, want a fresh replica in session %d", pause, st, want)
			}
		})
	}
}
