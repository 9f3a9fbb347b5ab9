package client

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// beforeSessions returns hooks that call f before each replication session, which f may delay or fail.
func beforeSessions(f func(context.Context) error) clientapi.Hooks {
	return clientapi.Hooks{Transport: (&rig.Sessions{Before: f}).Wrap}
}

// hangUntilCancelled is a function for beforeSessions that lets no session begin.
func hangUntilCancelled(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// Checks that are made right after Open wait for the first sync and get real verdicts, through every check method. In
// particular, a client that fails open accepts no revoked token at its start.
func TestFirstChecksWaitForFirstSync(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		after := WithAfter(t.Context(), s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...))

		type claimSet = *revocation.Claims
		calls := map[string]func(*Client, claimSet) error{
			"Allow":        (*Client).Allow,
			"AllowContext": func(c *Client, k claimSet) error { return c.AllowContext(t.Context(), k) },
			"WithAfter":    func(c *Client, k claimSet) error { return c.AllowContext(after, k) },
			"CheckFresh":   func(c *Client, k claimSet) error { return c.Decide(c.CheckFresh(k, CheckOptions{})) },
			"CheckBatch":   func(c *Client, k claimSet) error { return c.Decide(c.CheckBatch(nil, []claimSet{k})[0]) },
		}

		for name, cfg := range map[string]Config{
			"full": {}, "filter": {Mode: Filter, AskTimeout: 10 * time.Second}, "fail open": {OnUnknown: Allow()},
		} {
			cfg.Addrs = []string{s.Addr}
			cfg.Store.Heap = true // with one shard, this makes the many clients cheap to open
			cfg.Store.Shards = 1
			cfg.firstSyncWait = time.Minute // the speed of the machine must not matter

			// The checks race with the sync, so try many clients.
			for range 20 {
				c := OpenWithoutWaiting(t, cfg, clientapi.Hooks{})
				var checks sync.WaitGroup
				for call, allow := range calls {
					for id, want := range map[string]error{"good": nil, "old0": ErrRevoked} {
						token := rig.AliceClaims(t, id)
						checks.Go(func() {
							if err := allow(c, token); !errors.Is(err, want) {
								t.Errorf("%s: %s(%s) = %v, want %v", name, call, id, err, want)
							}
						})
					}
				}
				checks.Wait()
				_ = c.Close()
			}
		}
	})
}

// If there is no node to sync with, checks wait only during the first second after Open. A check with a context waits
// for at most half of its time, and a sidecar's check does not wait at all.
func TestFirstSyncWaitIsBounded(t *testing.T) {
	t.Parallel()
	cfg := Config{Addrs: rig.ThreeNodes}
	if err := cfg.validate(); err != nil {
		t.Fatalf("validate: %v", err)
	}
	synctest.Test(t, func(t *testing.T) {
		c, token := newClient(cfg), rig.AliceClaims(t, "good")
		if err := c.initPlaceholder(); err != nil {
			t.Fatalf("initPlaceholder: %v", err)
		}
		c.beginFirstSync()
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()

		// The steps share the one second. CheckContext waits for half of its 200 ms, and Check for the rest.
		for _, step := range []struct {
			call  string
			check func()
			want  time.Duration
		}{
			{"CheckContext", func() { c.CheckContext(ctx, token) }, 100 * time.Millisecond},
			{"CheckAfter", func() { SidecarOf(c).CheckAfter(ctx, token, clientapi.Freshness{}, nil) }, 0},
			{"Check", func() { c.Check(token) }, firstSyncWait - 100*time.Millisecond},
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

// Checks do not wait for a first sync that is not under way: after a failed session, after Close, or if Open reached no
// node. A client that finds its node later is already serving requests, and must not stall them.
func TestChecksDoNotWaitWithoutASession(t *testing.T) {
	t.Parallel()
	newConfig := func(t *testing.T) Config {
		return Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}, OnUnknown: Allow(), firstSyncWait: time.Hour}
	}
	expectNoWait := func(t *testing.T, c *Client, when string) {
		t.Helper()
		if c.firstSync.Load() != nil { // checks wait only while this is set
			t.Errorf("checks wait %s, want no wait", when)
		}
	}

	t.Run("the session has failed", func(t *testing.T) {
		rig.InVirtualTime(t, func(t *testing.T) {
			refuse := func(context.Context) error { return errors.New("connection refused") }
			c := OpenWithoutWaiting(t, newConfig(t), beforeSessions(refuse))
			WaitFor(t, c, "a failed session", func() bool { return c.Status().LastError != nil })
			expectNoWait(t, c, "after a failed session")
		})
	})

	t.Run("the client is closed", func(t *testing.T) {
		rig.InVirtualTime(t, func(t *testing.T) {
			c := OpenWithoutWaiting(t, newConfig(t), beforeSessions(hangUntilCancelled))
			_ = c.Close()
			expectNoWait(t, c, "after Close")
		})
	})

	t.Run("Open has reached no node", func(t *testing.T) {
		rig.InVirtualTime(t, func(t *testing.T) {
			cfg := newConfig(t)
			n := &rig.Network{To: cfg.Addrs[0]}
			n.Down.Store(cfg.Addrs[0], true)
			cfg.Dial = n.Dial
			c := OpenWithoutWaiting(t, cfg, beforeSessions(hangUntilCancelled))
			expectNoWait(t, c, "without a node")
			n.Down.Clear()
			WaitFor(t, c, "a node", c.initialized.Load)
			expectNoWait(t, c, "for a node that is found after Open")
		})
	})
}

// During the start a stand-in's verdict is final, because the incomplete replica might fail open in its place. The
// replica answers only in an outage, or for an Unknown token once it has taken over.
func TestStandInsVerdictIsFinalExceptInOutage(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context()) // spares the wait for a slow node
	cancel()
	for _, tt := range []struct {
		verdict        revocation.Verdict
		retires, final bool // the replica takes over during the lookup; the replica is not asked
	}{
		{revocation.Verdict{Status: revocation.Revoked}, false, true},
		{revocation.Verdict{Status: revocation.Revoked}, true, true},
		{revocation.Verdict{Cause: revocation.CauseUnanswered}, false, true},
		{revocation.Verdict{Cause: revocation.CauseUnanswered}, true, false},
		{revocation.Verdict{Cause: revocation.CauseAfter}, false, true},
		{revocation.Verdict{Cause: revocation.CauseAfter}, true, false},
		{revocation.Verdict{Cause: revocation.CauseNotReady}, false, false},
		{revocation.Verdict{Cause: revocation.CauseStale}, false, false},
	} {
		c := unopenedClient(t, Config{})
		if err := c.initPlaceholder(); err != nil {
			t.Fatalf("initPlaceholder: %v", err)
		}
		c.standIn.Store(unopenedClient(t, Config{}))

		v, final := c.checkDuringStart(ctx, validClaims, false, func(*Client, time.Duration) revocation.Verdict {
			if tt.retires {
				c.standIn.Store(nil)
			}
			return tt.verdict
		})
		if v != tt.verdict || final != tt.final {
			t.Errorf("takeover %t: checkDuringStart = %s (%s), %t, want %s (%s), %t",
				tt.retires, v.Status, v.Cause, final, tt.verdict.Status, tt.verdict.Cause, tt.final)
		}
	}
}
