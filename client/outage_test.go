package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clientapi"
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
		wantStatus(t, h.Client, "good", revocation.Active)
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
				inVirtualTime(t, func(t *testing.T) {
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
	if raceEnabled {
		pause = 1500 * time.Millisecond // in real time, the work after the pause must fit into the checks' wait too
	}
	forEachStart(t, func(h *heldStart) { h.network.pause(pause) }, func(t *testing.T, h *heldStart) {
		var checks sync.WaitGroup
		for i := range 20 {
			for id, want := range map[string]error{fmt.Sprint("good", i): nil, fmt.Sprint("old", 7999-i): ErrRevoked} {
				claims := aliceClaims(t, id)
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
			h.network.pause(7 * time.Second)
		})

		if err := h.Allow(aliceClaims(t, "old7999")); !errors.Is(err, ErrUnknown) {
			t.Errorf("Allow(revoked token) in the pause = %v, want ErrUnknown", err)
		}
		if err := h.Allow(aliceClaims(t, "old7998")); !errors.Is(err, ErrRevoked) {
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
		wantStatus(t, h.Client, "good", revocation.Active)
		wantStatus(t, h.Client, "old7999", revocation.Revoked)
	})
}

// If connections are refused, a starting service fails open without refusing a token first.
func TestStartFailsOpenWhenConnectionsAreRefused(t *testing.T) {
	stop := func(h *heldStart) {
		h.network.down.Store(threeNodes[0], true)
		h.closeConns()
	}
	forEachStart(t, stop, func(t *testing.T, h *heldStart) {
		if err := h.Allow(aliceClaims(t, "another")); err != nil {
			t.Errorf("Allow = %v, want nil", err)
		}
	})
}

// If the silence lasts, a starting service fails open, and its checks stop waiting.
func TestStartFailsOpenWhenSilenceLasts(t *testing.T) {
	freeze := func(h *heldStart) { h.network.frozen.Store(threeNodes[0], true) }
	forEachStart(t, freeze, func(t *testing.T, h *heldStart) {
		// The third check outlasts outageSilence.
		for range 3 {
			h.Check(aliceClaims(t, "another"))
		}

		// This context leaves no time to wait, so a check that did would be refused.
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := h.AllowContext(ctx, aliceClaims(t, "another")); err != nil {
			t.Errorf("AllowContext = %v, want nil", err)
		}
	})
}

// A node that answers, but cannot check tokens for want of a quorum, is an outage as well.
func TestStartFailsOpenWithoutQuorum(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		alone := newServerWith(t, anyPort, node.Config{Key: testKey, Cluster: &node.ClusterConfig{}})
		c := openWithoutWaiting(t, Config{Addrs: []string{alone.addr}, Mode: mode, OnUnknown: Allow()}, nil)
		if err := c.Allow(aliceClaims(t, "good")); err != nil {
			t.Errorf("Allow = %v, want nil", err)
		}
	})
}

// The loss of one node is no outage, even before the client has found the next one.
func TestStartSurvivesLossOfOneNode(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		h := newHeldStart(t)
		h.beforeSession = sync.OnceFunc(func() { h.network.down.Store(*h.lastDialed.Load(), true); h.closeConns() })
		h.open(t, Config{Addrs: threeNodes, Mode: mode, firstSyncWait: firstSyncWait})
		wantStatus(t, h.Client, "old7999", revocation.Revoked)

		h.network.down.Clear()
		h.network.down.Store(h.Status().Node, true)
		h.closeConns()
		wantStatus(t, h.Client, "old7998", revocation.Revoked)
	})
}

// A starting check may wait long, but tries the next node as soon as any other check would.
func TestStartHedgesLookupsWithinAskTimeout(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		h := newHeldStart(t)
		h.open(t, Config{Addrs: threeNodes, Mode: mode, firstSyncWait: firstSyncWait})
		wantStatus(t, h.Client, "good", revocation.Active)

		asker := h.asker()
		h.network.frozen.Store(asker.Status().Node, true)
		began := time.Now()
		wantStatus(t, h.Client, "old7999", revocation.Revoked)
		if took, want := time.Since(began), asker.cfg.AskTimeout/4; inBubble() && took != want {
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
	inVirtualTime(t, func(t *testing.T) {
		s := newServer(t, anyPort)
		s.revoke(t, denyOldTokens(t, 0, 1600)...)
		var dials atomic.Int64
		dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
			dials.Add(1)
			conn, err := dialServer(ctx, network, s.addr)
			return slowConn{conn, t.Context().Done()}, err
		}

		c := openWithoutWaiting(t, Config{Addrs: threeNodes, Dial: dial}, nil)
		waitFor(t, c, "the end of the copy", func() bool { return c.Status().Ready })
		// The replica needs at most four connections, and its stand-in two.
		if sessions, n := c.Status().Sessions, dials.Load(); sessions != 1 || n > 6 {
			t.Errorf("the copy took %d sessions and %d connections, want 1 and at most 6", sessions, n)
		}
	})
}

// While an embedded node reads its journal it serves no session. That is no outage, however long it takes.
func TestStartWaitsForOwnNodesJournal(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		s := newServer(t, anyPort)
		s.revoke(t, denyOldTokens(t, 0, 1)...)
		var replayed atomic.Bool
		refuse := func(context.Context) error {
			if !replayed.Load() {
				return errors.New("the node is not ready")
			}
			return nil
		}
		hooks := clientapi.Hooks{
			Replayed:  replayed.Load,
			Transport: func(next http.RoundTripper) http.RoundTripper { return sessionGate{next, refuse} },
		}
		cfg := Config{Addrs: []string{s.addr}, OnUnknown: Allow()}
		c, err := openClient(clientapi.WithHooks(t.Context(), hooks), cfg)
		if err != nil {
			t.Fatalf("Open: %v", err)
		}
		defer c.Close()

		if err := c.Allow(aliceClaims(t, "old0")); !errors.Is(err, ErrUnknown) {
			t.Errorf("Allow(revoked token) during the replay = %v, want ErrUnknown", err)
		}
		replayed.Store(true)
		wantStatus(t, c, "old0", revocation.Revoked)
	})
}

// A replica that has copied a node without a quorum may lack revocations. It does not replace a fresh stand-in.
func TestStaleReplicaDoesNotTakeOver(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		alone := newServerWith(t, anyPort, node.Config{Key: testKey, Cluster: &node.ClusterConfig{}})
		c := openWithoutWaiting(t, Config{Addrs: []string{alone.addr}}, nil)
		waitFor(t, c, "the end of the copy", c.ready.Load)
		standIn := openReady(t, Config{Addrs: []string{newServer(t, anyPort).addr}})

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
	inVirtualTime(t, func(t *testing.T) {
		h := newHeldStart(t)
		h.lookupDelay = 1500 * time.Millisecond
		h.beforeSession = sync.OnceFunc(func() { time.Sleep(1500 * time.Millisecond) })
		h.open(t, Config{firstSyncWait: firstSyncWait, AskTimeout: 3 * time.Second})

		ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
		defer cancel()
		if err := h.AllowContext(ctx, aliceClaims(t, "good")); err != nil {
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
		{"two of three nodes refuse", func(c *Client) { refuse(c, threeNodes[:2]) }, false},
		{"all refuse", func(c *Client) { refuse(c, threeNodes) }, true},
		{"a message after refusals", func(c *Client) { refuse(c, threeNodes); c.noteHeard() }, false},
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
		c.nodes.count = len(threeNodes)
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
	inVirtualTime(t, func(t *testing.T) {
		c := openReady(t, Config{Addrs: []string{newServer(t, anyPort).addr}})
		c.mu.Lock()
		c.outage.silence = outageSilence
		c.mu.Unlock()

		waitFor(t, c, "the end of the outage", func() bool { return !c.isCutOff() })
	})
}
