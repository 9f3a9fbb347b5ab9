package client

import (
	"context"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/clock"
)

const (
	// tickInterval is the longest time between ticks, and so the precision of the time by which records expire.
	// Staleness does not depend on ticks: each check reads the clock for it.
	tickInterval = 100 * time.Millisecond
	// idleTickInterval replaces tickInterval while the client is healthy and nobody checks tokens, because each tick
	// wakes several threads of the runtime. It is short enough to find a silent node in time, even after the longest
	// pause between probes.
	idleTickInterval = maxHealthyStaleness - maxProbeEvery
	// busyTime is how long a check keeps the client from being idle.
	busyTime = time.Second
	// sweepInterval is the time between two evictions of expired records.
	sweepInterval = 10 * time.Second
)

// tick runs the periodic work until ctx ends: the state machine's timers, the idle timeout, survey scheduling, status
// logging, the sampling of tokens and the eviction of expired records.
func (c *Client) tick(ctx context.Context) {
	t := time.NewTimer(0)
	defer t.Stop()
	var busyUntil, nextSample, pause time.Duration
	lastTick := c.cfg.clock.Mono()
	nextSweep := lastTick + sweepInterval
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.tickNow:
			busyUntil = c.cfg.clock.Mono() + busyTime
		case <-t.C:
		}

		c.mu.Lock()
		_ = c.step(replication.Tick{})
		c.adoptRing()
		mono := c.advanceTime()

		c.outage.silence += min(mono-lastTick, pause)
		lastTick = mono
		c.endSilentSession(mono)

		c.planSurvey(mono)
		if mono >= nextSample {
			// Become idle only here. A verifier's cache of tokens bypasses leaveIdle until the samples are drained.
			if mono >= busyUntil {
				c.idle.Store(true)
			}
			nextSample = mono + sampleInterval
			signal(c.reports.wake)
		}
		pause = c.planTick(mono)
		t.Reset(pause)
		closeIdle := c.surveysAreOver()
		c.mu.Unlock()

		if closeIdle {
			c.http.CloseIdleConnections()
		}
		c.logStatus()
		if mono >= nextSweep {
			nextSweep = mono + sweepInterval
			c.data.Load().table.Sweep(c.now.Load())
		}
	}
}

// planTick sets c.nextTick, and returns the time until then; mu is held.
func (c *Client) planTick(mono time.Duration) time.Duration {
	now, longest := c.elapsed.Mono(), tickInterval
	if c.idle.Load() && c.responsive(mono) {
		longest = min(max(c.fresh.Load().Left(now, c.failoverAge()), tickInterval), idleTickInterval)
	}
	pause := min(max(c.core.Deadline()-now, 5*time.Millisecond), longest)
	c.nextTick = now + pause
	return pause
}

// leaveIdle runs before a check that finds c.idle set, which happens about once a second at most. It brings the time up
// to date and ends the long pause between ticks.
func (c *Client) leaveIdle() {
	c.setNow(c.cfg.clock.Mono())
	c.idle.Store(false)
	signal(c.tickNow)
}

// advanceTime takes the time that the node has last reported, sets c.now, and returns the monotonic clock; mu is held.
func (c *Client) advanceTime() time.Duration {
	mono := c.cfg.clock.Mono()
	for _, p := range c.core.Peers() {
		if p.Guarded > 0 && p.GuardedAt > c.nodeTimeSeenAt {
			// Extrapolate from here with the monotonic clock, whatever the wall clock does. The result lags a little,
			// which only makes records expire that much later.
			c.nodeTimeSeenAt = p.GuardedAt
			c.nodeTimeOffset.Store(p.Guarded - mono.Milliseconds() - 1) // rounded down
		}
	}
	c.setNow(mono)
	return mono
}

// setNow sets c.now to the node's last reported time plus the time elapsed since. It needs no lock.
func (c *Client) setNow(mono time.Duration) {
	if zero := c.nodeTimeOffset.Load(); zero != 0 {
		c.now.Store(clock.ExpiryTime(c.cfg.clock, time.UnixMilli(zero+mono.Milliseconds())).UnixMilli())
	}
}
