package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// startPhases are the states of a start in which a node can fail. Each function opens the client of h so that it stays
// in that state, and calls fail at the right moment.
var startPhases = map[string]func(t *testing.T, h *heldStart, cfg Config, fail func()){
	"during Open": func(t *testing.T, h *heldStart, cfg Config, fail func()) {
		fail()
		h.open(t, cfg)
	},
	"before the session": func(t *testing.T, h *heldStart, cfg Config, fail func()) {
		h.beforeSession = sync.OnceFunc(fail)
		h.open(t, cfg)
	},
	"during lookups": func(t *testing.T, h *heldStart, cfg Config, fail func()) {
		h.open(t, cfg)
		WantStatus(t, h.Client, "good", revocation.Active)
		time.Sleep(1900 * time.Millisecond) // past firstSyncWait, and to when the last probe is old
		fail()
	},
}

// forEachStart runs a parallel subtest in virtual time for each mode and phase, with the default waits.
func forEachStart(t *testing.T, fail func(*heldStart), test func(*testing.T, *heldStart)) {
	t.Parallel()
	for name, mode := range map[string]Mode{"full": Full, "filter": Filter} {
		for phase, open := range startPhases {
			t.Run(name+" "+phase, func(t *testing.T) {
				t.Parallel()
				rig.InVirtualTime(t, func(t *testing.T) {
					h := newHeldStart(t)
					open(t, h, Config{Mode: mode, firstSyncWait: firstSyncWait}, func() { fail(h) })
					test(t, h)
				})
			})
		}
	}
}

// A node that pauses is no outage. A starting service that fails open waits for it, and gets the right verdicts.
func TestStartWaitsForPausedNode(t *testing.T) {
	pause := 3500 * time.Millisecond
	if rig.Race {
		pause = 1500 * time.Millisecond // in real time, the work after the pause must fit into the checks' wait too
	}
	forEachStart(t, func(h *heldStart) { h.network.Pause(pause) }, func(t *testing.T, h *heldStart) {
		var checks sync.WaitGroup
		for i := range 20 {
			for id, want := range map[string]error{fmt.Sprint("good", i): nil, fmt.Sprint("old", 7999-i): ErrRevoked} {
				claims := rig.AliceClaims(t, id)
				checks.Go(func() {
					if err := h.AllowContext(t.Context(), claims); !errors.Is(err, want) {
						t.Errorf("AllowContext(%s) = %v, want %v", id, err, want)
					}
				})
			}
			time.Sleep(pause / 20) // paces the requests
		}
		checks.Wait()
	})
}

// A check gives up on a pause that outlasts its wait, but does not accept the token.
func TestStartRefusesDuringLongPause(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		h := newHeldStart(t)
		startPhases["during lookups"](t, h, Config{Mode: mode, firstSyncWait: firstSyncWait}, func() {
			h.network.Pause(7 * time.Second)
		})

		if err := h.Allow(rig.AliceClaims(t, "old7999")); !errors.Is(err, ErrUnknown) {
			t.Errorf("Allow(revoked token) in the pause = %v, want ErrUnknown", err)
		}
		if err := h.Allow(rig.AliceClaims(t, "old7998")); !errors.Is(err, ErrRevoked) {
			t.Errorf("Allow(revoked token) across the end of the pause = %v, want ErrRevoked", err)
		}
	})
}

// A node that takes longer than AskTimeout for every lookup is only busy too.
func TestStartWaitsForSlowLookups(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		h := newHeldStart(t)
		h.lookupDelay = 1500 * time.Millisecond
		h.open(t, Config{Mode: mode, firstSyncWait: firstSyncWait})
		WantStatus(t, h.Client, "good", revocation.Active)
		WantStatus(t, h.Client, "old7999", revocation.Revoked)
	})
}

// If connections are refused, a starting service fails open without refusing a token first.
func TestStartFailsOpenWhenConnectionsAreRefused(t *testing.T) {
	stop := func(h *heldStart) {
		h.network.Down.Store(rig.ThreeNodes[0], true)
		h.closeConns()
	}
	forEachStart(t, stop, func(t *testing.T, h *heldStart) {
		if err := h.Allow(rig.AliceClaims(t, "another")); err != nil {
			t.Errorf("Allow = %v, want nil", err)
		}
	})
}

// If the silence lasts, a starting service fails open, and its checks stop waiting.
func TestStartFailsOpenWhenSilenceLasts(t *testing.T) {
	freeze := func(h *heldStart) { h.network.Frozen.Store(rig.ThreeNodes[0], true) }
	forEachStart(t, freeze, func(t *testing.T, h *heldStart) {
		// The third check outlasts outageSilence.
		for range 3 {
			h.Check(rig.AliceClaims(t, "another"))
		}

		// This context leaves no time to wait, so a check that did would be refused.
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := h.AllowContext(ctx, rig.AliceClaims(t, "another")); err != nil {
			t.Errorf("AllowContext = %v, want nil", err)
		}
	})
}

// A node that answers, but cannot check tokens for want of a quorum, is an outage as well.
func TestStartFailsOpenWithoutQuorum(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		alone := rig.NewServerWith(t, rig.AnyPort, node.Config{Key: rig.Key, Cluster: &node.ClusterConfig{}})
		c := OpenWithoutWaiting(t, Config{Addrs: []string{alone.Addr}, Mode: mode, OnUnknown: Allow()},
			clientapi.Hooks{})
		if err := c.Allow(rig.AliceClaims(t, "good")); err != nil {
			t.Errorf("Allow = %v, want nil", err)
		}
	})
}

// The loss of one node is no outage, even before the client has found the next one.
func TestStartSurvivesLossOfOneNode(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		h := newHeldStart(t)
		h.beforeSession = sync.OnceFunc(func() { h.network.Down.Store(*h.lastDialed.Load(), true); h.closeConns() })
		h.open(t, Config{Addrs: rig.ThreeNodes, Mode: mode, firstSyncWait: firstSyncWait})
		WantStatus(t, h.Client, "old7999", revocation.Revoked)

		h.network.Down.Clear()
		h.network.Down.Store(h.Status().Node, true)
		h.closeConns()
		WantStatus(t, h.Client, "old7998", revocation.Revoked)
	})
}

// A starting check may wait long, but tries the next node as soon as any other check would.
func TestStartHedgesLookupsWithinAskTimeout(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		h := newHeldStart(t)
		h.open(t, Config{Addrs: rig.ThreeNodes, Mode: mode, firstSyncWait: firstSyncWait})
		WantStatus(t, h.Client, "good", revocation.Active)

		asker := h.asker()
		h.network.Frozen.Store(asker.Status().Node, true)
		began := time.Now()
		WantStatus(t, h.Client, "old7999", revocation.Revoked)
		if took, want := time.Since(began), asker.cfg.AskTimeout/4; rig.InBubble() && took != want {
			t.Errorf("Check beside a silent node took %v, want %v", took, want)
		}
	})
}

// slowConn passes 10 kB a second, so that one message of the copy takes longer than idleTimeout.
type slowConn struct {
	net.Conn
	testEnded <-chan struct{} // a bubble's clock stops with its test, so a delay must end then too
}

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 1000)])
	select {
	case <-time.After(time.Duration(n) * time.Second / 10_000):
	case <-c.testEnded:
	}
	return n, err
}

// A client on a slow link copies the records in one session, and does not dial the other nodes meanwhile.
func TestSlowCopyKeepsItsSession(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		s.Revoke(t, rig.DenyOldTokens(t, 0, 1600)...)
		var dials atomic.Int64
		dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
			dials.Add(1)
			conn, err := rig.Dial(ctx, network, s.Addr)
			return slowConn{conn, t.Context().Done()}, err
		}

		c := OpenWithoutWaiting(t, Config{Addrs: rig.ThreeNodes, Dial: dial}, clientapi.Hooks{})
		WaitFor(t, c, "the end of the copy", func() bool { return c.Status().Ready })
		// The replica needs at most four connections, and its stand-in two.
		if sessions, n := c.Status().Sessions, dials.Load(); sessions != 1 || n > 6 {
			t.Errorf("the copy took %d sessions and %d connections, want 1 and at most 6", sessions, n)
		}
	})
}

// While an embedded node reads its journal it serves no session. That is no outage, however long it takes.
func TestStartWaitsForOwnNodesJournal(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
		var replayed atomic.Bool
		refuse := func(context.Context) error {
			if !replayed.Load() {
				return errors.New("the node is not ready")
			}
			return nil
		}
		hooks := beforeSessions(refuse)
		hooks.Replayed = replayed.Load
		cfg := Config{Addrs: []string{s.Addr}, OnUnknown: Allow()}
		c, err := OpenHooked(t.Context(), cfg, hooks)
		if err != nil {
			t.Fatalf("Open: %v", err)
		}
		defer c.Close()

		if err := c.Allow(rig.AliceClaims(t, "old0")); !errors.Is(err, ErrUnknown) {
			t.Errorf("Allow(revoked token) during the replay = %v, want ErrUnknown", err)
		}
		replayed.Store(true)
		WantStatus(t, c, "old0", revocation.Revoked)
	})
}

// A replica that has copied a node without a quorum may lack revocations. It does not replace a fresh stand-in.
func TestStaleReplicaDoesNotTakeOver(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		alone := rig.NewServerWith(t, rig.AnyPort, node.Config{Key: rig.Key, Cluster: &node.ClusterConfig{}})
		c := OpenWithoutWaiting(t, Config{Addrs: []string{alone.Addr}}, clientapi.Hooks{})
		WaitFor(t, c, "the end of the copy", c.ready.Load)
		standIn := OpenReady(t, Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}})

		ctx, cancel := context.WithTimeout(t.Context(), 2*readTimeout)
		defer cancel()
		c.takeOver(ctx, standIn)
		if ctx.Err() == nil {
			t.Error("takeOver has returned while only the stand-in is fresh, want it to wait")
		}
	})
}

// A check that has spent most of its time waiting for the stand-in still gives its lookup the whole AskTimeout.
func TestLateLookupGetsAskTimeout(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		h := newHeldStart(t)
		h.lookupDelay = 1500 * time.Millisecond
		h.beforeSession = sync.OnceFunc(func() { time.Sleep(1500 * time.Millisecond) })
		h.open(t, Config{firstSyncWait: firstSyncWait, AskTimeout: 3 * time.Second})

		ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
		defer cancel()
		if err := h.AllowContext(ctx, rig.AliceClaims(t, "good")); err != nil {
			t.Errorf("AllowContext = %v, want nil", err)
		}
	})
}

// A starting client fails open in an outage, so nothing less counts as one.
func TestOutageNeedsEvidence(t *testing.T) {
	refuse := func(c *Client, addrs []string) {
		for _, addr := range addrs {
			c.noteRefusal(addr)
		}
	}
	for _, tt := range []struct {
		name string
		see  func(*Client)
		want bool
	}{
		{"two of three nodes refuse", func(c *Client) { refuse(c, rig.ThreeNodes[:2]) }, false},
		{"all refuse", func(c *Client) { refuse(c, rig.ThreeNodes) }, true},
		{"a message after refusals", func(c *Client) { refuse(c, rig.ThreeNodes); c.noteHeard() }, false},
		{"a short silence", func(c *Client) { c.outage.silence = 10*time.Second - 1 }, false},
		{"a long silence", func(c *Client) { c.outage.silence = 10 * time.Second }, true},
		{"a message after silence", func(c *Client) { c.outage.silence = time.Hour; c.noteHeard() }, false},
		{"no contact yet", func(c *Client) { c.initialized.Store(false); c.outage.silence = 3*time.Second - 1 }, false},
		{"no contact at all", func(c *Client) { c.initialized.Store(false); c.outage.silence = 3 * time.Second }, true},
		{"the best node is slow", func(c *Client) { c.failover.noBetterNode = true }, false},
		{"one node has no quorum", func(c *Client) { c.failover.nodeCannotAnswer = true }, false},
		{"none has one", func(c *Client) { c.failover.noBetterNode, c.failover.nodeCannotAnswer = true, true }, true},
	} {
		c := unopenedClient(t, Config{})
		c.nodes.count = len(rig.ThreeNodes)
		c.initialized.Store(true)

		tt.see(c)
		if got := c.isCutOff(); got != tt.want {
			t.Errorf("%s: isCutOff = %t, want %t", tt.name, got, tt.want)
		}
	}
}

// A message from the node ends an outage, so that earlier silence cannot make a client fail open later.
func TestMessageFromNodeEndsOutage(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c := OpenReady(t, Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}})
		c.mu.Lock()
		c.outage.silence = outageSilence
		c.mu.Unlock()

		WaitFor(t, c, "the end of the outage", func() bool { return !c.isCutOff() })
	})
}
