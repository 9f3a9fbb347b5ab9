package client

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/revocation"
)

// openWithoutWaiting opens a client, and does not wait until it is ready. beforeSession may delay or fail each session.
func openWithoutWaiting(t *testing.T, cfg Config, beforeSession func(context.Context) error) *Client {
	t.Helper()
	var hooks clientapi.Hooks
	if beforeSession != nil {
		hooks.Transport = func(next http.RoundTripper) http.RoundTripper { return sessionGate{next, beforeSession} }
	}
	c, err := Open(clientapi.WithHooks(t.Context(), hooks), cfg)
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

type sessionGate struct {
	http.RoundTripper
	before func(context.Context) error
}

func (g sessionGate) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Header.Get(headerClient) != "" {
		if err := g.before(r.Context()); err != nil {
			return nil, err
		}
	}
	return g.RoundTripper.RoundTrip(r)
}

func hangUntilCancelled(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// The first checks after Open get real answers, by whichever call. A client that fails open accepts no revoked token.
func TestFirstCheckIsAnswered(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	after := WithAfter(t.Context(), s.revoke(t, denyOldTokens(t, 0, 1)...))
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
		cfg.Addrs, cfg.Store.Heap, cfg.Store.Shards = []string{s.addr}, true, 1
		cfg.firstSyncWait = time.Minute // the speed of the machine must not matter
		for range 20 {
			c := openWithoutWaiting(t, cfg, nil)
			var checks sync.WaitGroup
			for call, allow := range calls {
				for id, want := range map[string]error{"good": nil, "old0": ErrRevoked} {
					token := aliceClaims(t, id)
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
}

// A sync that does not end holds up the checks of the first second, and no later one.
func TestFirstSyncWaitIsBounded(t *testing.T) {
	t.Parallel()
	cfg := Config{Addrs: threeNodes}
	if err := cfg.validate(); err != nil {
		t.Fatalf("validate: %v", err)
	}
	synctest.Test(t, func(t *testing.T) {
		c, token := newClient(cfg), aliceClaims(t, "good")
		if err := c.initPlaceholder(); err != nil {
			t.Fatalf("initPlaceholder: %v", err)
		}
		c.beginFirstSync()
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()

		for _, step := range []struct {
			call  string
			check func()
			want  time.Duration
		}{
			{"CheckContext", func() { c.CheckContext(ctx, token) }, 100 * time.Millisecond},
			{"CheckAfter", func() { Inside(c).CheckAfter(ctx, token, clientapi.Freshness{}, nil) }, 0},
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

func TestNoWaitWithoutASession(t *testing.T) {
	t.Parallel()
	cfg := Config{Addrs: []string{newServer(t, "127.0.0.1:0").addr}, OnUnknown: Allow(), firstSyncWait: time.Hour}
	expectNoWait := func(c *Client, when string) {
		t.Helper()
		if c.firstSync.Load() != nil {
			t.Errorf("checks wait %s, want no wait", when)
		}
	}

	c := openWithoutWaiting(t, cfg, func(context.Context) error { return errors.New("connection refused") })
	waitFor(t, c, "a failed session", func() bool { return c.Status().LastError != nil })
	expectNoWait(c, "after a failed session")

	c = openWithoutWaiting(t, cfg, hangUntilCancelled)
	_ = c.Close()
	expectNoWait(c, "after Close")

	n := &network{to: cfg.Addrs[0]}
	n.down.Store(cfg.Addrs[0], true)
	cfg.Dial = n.dial
	c = openWithoutWaiting(t, cfg, hangUntilCancelled)
	expectNoWait(c, "without a node")
	n.down.Clear()
	waitFor(t, c, "a node", c.initialized.Load)
	expectNoWait(c, "for a node that is found after Open")
}
