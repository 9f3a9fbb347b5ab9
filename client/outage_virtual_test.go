//go:build !race

package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// failsOpenAfter checks revoked tokens until h accepts one, and returns how long that took. It gives up after limit.
func (h *heldStart) failsOpenAfter(t *testing.T, limit time.Duration) time.Duration {
	began := time.Now()
	for i := largeTable - 1; time.Since(began) < limit; i-- { // a new token each time, so that no cached answer counts
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		err := h.AllowContext(ctx, rig.AliceClaims(t, fmt.Sprint("old", i)))
		cancel()
		if err == nil {
			break
		}
		time.Sleep(50 * time.Millisecond) // the rate of the checks
	}
	return time.Since(began)
}

// A starting client fails open in an outage, so nothing less counts as one: silence must last 10 s, or 3 s after an
// Open that has reached no node, even if the other nodes refuse connections.
func TestOutageNeedsEvidence(t *testing.T) {
	for phase, want := range map[string]time.Duration{
		"during Open": 3 * time.Second, "before the session": 10 * time.Second, "during lookups": 9 * time.Second,
	} {
		for name, down := range map[string][]string{"all are silent": nil, "two refuse": rig.ThreeNodes[:2]} {
			t.Run(phase+", "+name, func(t *testing.T) {
				forEachMode(t, func(t *testing.T, mode Mode) {
					h := newHeldStart(t)
					startPhases[phase](t, h, Config{Addrs: rig.ThreeNodes, Mode: mode}, func() {
						freezeAll(h.network)
						for _, addr := range down {
							h.network.Down.Store(addr, true)
						}
						h.network.Cut(down...)
					})
					if got := h.failsOpenAfter(t, time.Minute); got < want || got > want+2500*time.Millisecond {
						t.Errorf("the client fails open after %s, want %s", got, want)
					}
				})
			})
		}
	}
}

// A message from a node ends a silence, so that several short ones do not add up to an outage.
func TestMessageFromNodeEndsOutage(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		h := newHeldStart(t)
		h.open(t, Config{Mode: mode})
		WantStatus(t, h.Client, "good", revocation.Active)

		for i := range 3 {
			h.network.Pause(7 * time.Second)
			if got := h.failsOpenAfter(t, 9*time.Second); got < 9*time.Second {
				t.Fatalf("the client fails open %s after the beginning of pause %d, want no outage", got, i)
			}
		}
		h.wantStarting(t)
	})
}

// A process that did not run could not hear its node. During the first copy, that time neither ends the session nor
// makes an outage.
func TestFrozenProcessIsNoOutage(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		h, clk := newHeldStart(t), &rig.ShiftedMonoClock{Clock: rig.Clock()}
		h.hooks.Clock, h.hooks.NoFallback = clk, true
		h.open(t, Config{})
		WaitFor(t, h.Client, "the session", func() bool { return h.Status().Node != "" })
		time.Sleep(time.Second) // the first part of the copy arrives

		clk.Offset.Store(int64(time.Minute))
		if got := h.failsOpenAfter(t, 2*time.Second); got < 2*time.Second {
			t.Errorf("the client fails open after %s, want no outage", got)
		}
		if st := h.Status(); st.Sessions != 1 || st.Node == "" {
			t.Errorf("Status() = %+v, want the first session", st)
		}
	})
}

// After the start, a replica answers through an outage for MaxStaleness, and then as its policy says. It keeps refusing
// revoked tokens, and recovers within the longest pause between two attempts.
func TestOutageFollowsPolicy(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		policy      Policy
		early, late error // for a good token, after 40 s and 60 s
	}{
		"Deny":      {Deny(), ErrUnknown, ErrUnknown},
		"Allow":     {Allow(), nil, nil},
		"DenyAfter": {DenyAfter(20 * time.Second), nil, ErrUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			rig.InVirtualTime(t, func(t *testing.T) {
				s := rig.NewServer(t, rig.AnyPort)
				s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
				n := &rig.Network{To: s.Addr}
				c := OpenReady(t, Config{Addrs: rig.ThreeNodes, Dial: n.Dial, OnUnknown: tt.policy})

				for _, addr := range rig.ThreeNodes {
					n.Down.Store(addr, true)
				}
				n.Cut(rig.ThreeNodes...)
				took := timedWrite(t, s, rig.DenyOldTokens(t, 1, 1)[0])
				keepsAccepting(t, c, 29*time.Second-took)
				time.Sleep(11 * time.Second) // the outage lasts
				for i, want := range []error{tt.early, tt.late} {
					if err := c.Allow(rig.AliceClaims(t, "good")); !errors.Is(err, want) {
						t.Errorf("Allow(good token) after %d s = %v, want %v", 40+20*i, err, want)
					}
					WantStatus(t, c, "old0", revocation.Revoked)
					time.Sleep(20 * time.Second) // the outage lasts
				}

				n.Down.Clear()
				WaitWithin(t, c, 6*time.Second, "an Active verdict", func() bool { return accepts(t, c) })
				WantStatus(t, c, "old1", revocation.Revoked)
			})
		})
	}
}

// If the node accepts sessions and ends them at once, checks wait only during the first second after Open. A check with
// a context waits for at most half of its time, and a sidecar's check does not wait at all.
func TestFirstSyncWaitIsBounded(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		endAtOnce := afterGreeting(func(greeting []byte, _ io.Reader) io.Reader { return bytes.NewReader(greeting) })
		cfg := Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}}
		c := OpenWithoutWaiting(t, cfg, replica.Hooks{Transport: endAtOnce.wrap, NoFallback: true})
		token := rig.AliceClaims(t, "good")
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()

		// The steps share the one second. CheckContext waits for half of its 200 ms, and Check for the rest.
		for _, step := range []struct {
			call  string
			check func()
			want  time.Duration
		}{
			{"CheckContext", func() { c.CheckContext(ctx, token) }, 100 * time.Millisecond},
			{"CheckAfter", func() { replica.Of(c).CheckAfter(ctx, token, view.CheckOptions{}, nil) }, 0},
			{"Check", func() { c.Check(token) }, 900 * time.Millisecond},
			{"the next Check", func() { c.Check(token) }, 0},
		} {
			began := time.Now()
			step.check()
			if got := time.Since(began); got != step.want {
				t.Errorf("%s waits %s of virtual time, want %s", step.call, got, step.want)
			}
		}
	})
}
