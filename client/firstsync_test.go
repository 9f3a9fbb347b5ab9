package client_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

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
			hooks := replica.Hooks{FirstSyncWait: time.Minute} // the speed of the machine must not matter

			// The checks race with the sync, so try many clients.
			for range 20 {
				c := OpenWithoutWaiting(t, cfg, hooks)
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

// Checks do not wait for a first sync that is not under way: after a failed session, after Close, or if Open reached no
// node. A client that finds its node later is already serving requests, and must not stall them.
func TestChecksDoNotWaitWithoutASession(t *testing.T) {
	t.Parallel()
	newConfig := func(t *testing.T) Config {
		return Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}, OnUnknown: Allow()}
	}
	open := func(t *testing.T, cfg Config, before func(context.Context) error) *Client {
		hooks := beforeSessions(before)
		hooks.FirstSyncWait = time.Hour
		return OpenWithoutWaiting(t, cfg, hooks)
	}
	expectNoWait := func(t *testing.T, c *Client, when string) {
		t.Helper()
		ctx, cancel := context.WithCancel(t.Context()) // a check that had to wait would be Unanswered
		cancel()
		if v := c.CheckContext(ctx, rig.AliceClaims(t, "good")); v.Cause != revocation.CauseNotReady {
			t.Errorf("CheckContext %s = %s (%s), want CauseNotReady without a wait", when, v.Status, v.Cause)
		}
	}

	t.Run("the session has failed", func(t *testing.T) {
		rig.InVirtualTime(t, func(t *testing.T) {
			refuse := func(context.Context) error { return errors.New("connection refused") }
			c := open(t, newConfig(t), refuse)
			WaitFor(t, c, "a failed session", func() bool { return c.Status().LastError != nil })
			expectNoWait(t, c, "after a failed session")
		})
	})

	t.Run("the client is closed", func(t *testing.T) {
		rig.InVirtualTime(t, func(t *testing.T) {
			c := open(t, newConfig(t), hangUntilCancelled)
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
			var found atomic.Bool
			c := open(t, cfg, func(ctx context.Context) error { found.Store(true); return hangUntilCancelled(ctx) })
			expectNoWait(t, c, "without a node")
			n.Down.Clear()
			WaitFor(t, c, "a node", found.Load)
			expectNoWait(t, c, "for a node that is found after Open")
		})
	})
}
