package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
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
		time.Sleep(1900 * time.Millisecond) // past the first second, and to when the last probe is old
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
					open(t, h, Config{Mode: mode}, func() { fail(h) })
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
		startPhases["during lookups"](t, h, Config{Mode: mode}, func() {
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
		h.open(t, Config{Mode: mode})
		WantStatus(t, h.Client, "good", revocation.Active)
		WantStatus(t, h.Client, "old7999", revocation.Revoked)
	})
}

// If connections are refused, a starting service fails open without refusing a token first.
func TestStartFailsOpenWhenConnectionsAreRefused(t *testing.T) {
	forEachStart(t, (*heldStart).stopNode, func(t *testing.T, h *heldStart) {
		if err := h.Allow(rig.AliceClaims(t, "another")); err != nil {
			t.Errorf("Allow = %v, want nil", err)
		}
	})
}

// If the silence lasts, a starting service fails open, and its checks stop waiting.
func TestStartFailsOpenWhenSilenceLasts(t *testing.T) {
	freeze := func(h *heldStart) { h.network.Frozen.Store(rig.ThreeNodes[0], true) }
	forEachStart(t, freeze, func(t *testing.T, h *heldStart) {
		// The third check outlasts the 10 s of silence that make an outage.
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
		cfg := Config{Addrs: []string{newLoneNode(t).Addr}, Mode: mode, OnUnknown: Allow()}
		c := OpenWithoutWaiting(t, cfg, replica.Hooks{})
		if err := c.Allow(rig.AliceClaims(t, "good")); err != nil {
			t.Errorf("Allow = %v, want nil", err)
		}
	})
}

// The loss of one node is no outage, even before the client has found the next one.
func TestStartSurvivesLossOfOneNode(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		h := newHeldStart(t)
		lose := func(addr string) {
			h.network.Down.Clear()
			h.network.Down.Store(addr, true)
			h.network.Cut(rig.ThreeNodes...)
			h.closeHeld()
		}
		h.beforeSession = sync.OnceFunc(func() { lose(*h.lastDialed.Load()) })
		h.open(t, Config{Addrs: rig.ThreeNodes, Mode: mode})
		WantStatus(t, h.Client, "old7999", revocation.Revoked)

		lose(h.Status().Node)
		WantStatus(t, h.Client, "old7998", revocation.Revoked)
	})
}

// A starting check may wait long, but tries the next node as soon as any other check would.
func TestStartHedgesLookupsWithinAskTimeout(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		h := newHeldStart(t)
		h.open(t, Config{Addrs: rig.ThreeNodes, Mode: mode})
		WantStatus(t, h.Client, "good", revocation.Active)

		h.network.Frozen.Store(*h.lastAsked.Load(), true)
		began := time.Now()
		WantStatus(t, h.Client, "old7999", revocation.Revoked)
		want := map[Mode]time.Duration{Full: 250 * time.Millisecond, Filter: 125 * time.Millisecond}[mode]
		if took := time.Since(began); rig.InBubble() && (took == 0 || took > want) {
			t.Errorf("Check beside a silent node took %v, want a hedge after at most %v", took, want)
		}
	})
}

// slowConn passes rate bytes a second. At 10 kB, one message of the copy takes longer than the 5 s for which a node may
// be silent.
type slowConn struct {
	net.Conn
	rate      int
	testEnded <-chan struct{} // a bubble's clock stops with its test, so a delay must end then too
}

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 1000)])
	select {
	case <-time.After(time.Duration(n) * time.Second / time.Duration(c.rate)):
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
			return slowConn{conn, 10_000, t.Context().Done()}, err
		}

		c := OpenWithoutWaiting(t, Config{Addrs: rig.ThreeNodes, Dial: dial}, replica.Hooks{})
		WaitFor(t, c, "the end of the copy", func() bool { return c.Status().Ready })
		// The replica needs at most four connections, and its remote fallback two.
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

// A check that has spent most of its time waiting for the remote fallback still gives its lookup the whole AskTimeout.
func TestLateLookupGetsAskTimeout(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		h := newHeldStart(t)
		h.lookupDelay = 1500 * time.Millisecond
		h.beforeSession = sync.OnceFunc(func() { time.Sleep(1500 * time.Millisecond) })
		h.open(t, Config{AskTimeout: 3 * time.Second})

		ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
		defer cancel()
		if err := h.AllowContext(ctx, rig.AliceClaims(t, "good")); err != nil {
			t.Errorf("AllowContext = %v, want nil", err)
		}
	})
}
