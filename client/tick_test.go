package client

import (
	"context"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// awaitIdle waits until the client has planned a long pause before its next tick, as it does while nobody checks
// tokens.
func awaitIdle(t *testing.T, c *Client) {
	t.Helper()
	WaitFor(t, c, "an idle client", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.nextTick-c.elapsed.Mono() > idleTickInterval/2
	})
}

// awaitTick waits until the client has run its next tick, which it shows by planning another one.
func awaitTick(t *testing.T, c *Client) {
	t.Helper()
	nextTick := func() time.Duration {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.nextTick
	}
	before := nextTick()
	WaitFor(t, c, "a tick", func() bool { return nextTick() != before })
}

// A check notices the time that has passed even if the client's periodic tick has not run since. A frozen process or a
// suspended machine moves the monotonic clock, and a paused virtual machine moves only the wall clock.
//
// The test runs in real time, because virtual time stands still while a goroutine waits for the mutex that it holds.
func TestCheckNoticesPauseWithoutATick(t *testing.T) {
	t.Parallel()
	const pause = 31 * time.Second // just above the default MaxStaleness
	mono, wall := &rig.ShiftedMonoClock{Clock: clock.System()}, &rig.ShiftedWallClock{Clock: clock.System()}
	for name, test := range map[string]struct {
		clock   clock.Clock
		pause   func(int64)   // moves the clock
		expires time.Duration // how far the time by which records expire must advance
	}{
		"frozen": {clock: mono, pause: mono.Offset.Store, expires: pause},
		"paused": {clock: wall, pause: wall.Offset.Store, expires: 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := rig.NewServer(t, rig.AnyPort)
			c := OpenReadyWith(t, Config{Addrs: []string{s.Addr}}, clientapi.Hooks{Clock: test.clock})
			awaitIdle(t, c)
			c.mu.Lock() // stops ticks and the session
			defer c.mu.Unlock()

			before := c.now.Load()
			test.pause(int64(pause))
			time.Sleep(2 * time.Millisecond) // the wall clock is read once a millisecond
			if v := c.Check(rig.AliceClaims(t, "good")); v.Cause != revocation.CauseStale || v.Age < pause {
				t.Errorf("Check = %+v, want CauseStale and an age of %s", v, pause)
			}
			if got := time.Duration(c.now.Load()-before) * time.Millisecond; got < test.expires {
				t.Errorf("Check has aged the records by %s, want %s", got, test.expires)
			}
		})
	}
}

// A check wakes an idle client for a while: long enough to report the claim names of its token to the node, without
// waiting for a write.
func TestCheckEndsIdleTime(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(24*time.Hour))
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})
		awaitIdle(t, c)

		c.Check(rig.ClaimsWith(t, `"sub":"7","iat":$NOW`))
		WaitFor(t, c, "the end of the idle time", func() bool { return !c.idle.Load() })
		WaitFor(t, c, "a report", func() bool { return s.Node.Report().Seen != nil })
		awaitIdle(t, c)
	})
}

// The time by which records expire follows that of the node, and is never ahead of it, which would end revocations
// early.
func TestExpiryTimeFollowsNode(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		clk := &rig.ShiftedMonoClock{Clock: rig.Clock()}
		c := OpenReadyWith(t, Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}}, clientapi.Hooks{Clock: clk})
		if ahead := c.now.Load() - time.Now().UnixMilli(); ahead > 0 {
			t.Errorf("the replica's time is %d ms ahead of the node's, want at most 0", ahead)
		}

		// The node's next answers correct a monotonic clock that has run fast.
		clk.Offset.Store(int64(time.Hour))
		c.leaveIdle()
		since := time.Now().UnixMilli()
		WaitFor(t, c, "the node's time", func() bool {
			now := c.now.Load()
			return since <= now && now <= time.Now().UnixMilli()
		})
	})
}

// A session ends once its node has been silent for idleTimeout. During the first copy, only the time in which this
// process has run counts.
func TestOnlySilentSessionIsEnded(t *testing.T) {
	const now, long = time.Hour, idleTimeout + 1
	for _, tt := range []struct {
		ready          bool
		silent, waited time.Duration
		want           bool
	}{
		{true, idleTimeout, idleTimeout, false},
		{true, long, 0, true},
		{false, long, idleTimeout, false},
		{false, long, long, true},
	} {
		c, ended := unopenedClient(t, Config{}), false
		if err := c.initPlaceholder(); err != nil {
			t.Fatalf("initPlaceholder: %v", err)
		}
		c.ready.Store(tt.ready)
		c.attempt, c.outage.silence = new(connAttempt), tt.waited
		c.stream = &stream{lastHeard: now - tt.silent, cancel: func() { ended = true }}

		c.endSilentSession(now)
		if ended != tt.want {
			t.Errorf("ready %t, silent for %s, waited for %s: endSilentSession ends it = %t, want %t",
				tt.ready, tt.silent, tt.waited, ended, tt.want)
		}
	}
}

// Ticks that come early add no more silence than has passed. A starting client would otherwise fail open too soon.
func TestEarlyTicksMakeNoOutage(t *testing.T) {
	t.Parallel()
	clk := clocktest.New(time.Now())
	clk.Advance(time.Hour)
	c := unopenedClient(t, Config{clock: clk})
	if err := c.initPlaceholder(); err != nil {
		t.Fatalf("initPlaceholder: %v", err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	c.goroutines.Go(func() { c.tick(ctx) })
	for range 5 {
		c.tickNow <- struct{}{}
	}
	cancel()
	c.goroutines.Wait()

	if c.outage.silence != 0 {
		t.Errorf("tick has counted %s of silence while the clock stood still, want 0", c.outage.silence)
	}
}
