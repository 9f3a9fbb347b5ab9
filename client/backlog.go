package client

import (
	"context"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// If many clients share a process, their new connections can fill its processors. Then all read their sockets late,
// take their nodes for slow or silent, and dial again. So such clients hold back while the process has a backlog. A few
// clients cannot be its cause, and would gain nothing by waiting.

const (
	// minCrowd is the number of clients in a process from which they hold back.
	minCrowd = 200
	// maxHarmlessBacklog is the longest wait for a processor that the client ignores.
	maxHarmlessBacklog = 50 * time.Millisecond
	// backlogFactor is how many times as long as a greater wait the client pauses before it dials.
	backlogFactor = 8
)

// following is the number of clients in this process that follow a node, or try to, without stand-ins.
var following atomic.Int64

// backlog returns how long a goroutine waits for a processor, or 0 if this process has few clients.
func (c *Client) backlog() time.Duration {
	if following.Load() < minCrowd {
		return 0
	}
	began := c.cfg.clock.Mono()
	runtime.Gosched() // joins the queue in which the readers of sockets wait
	return c.cfg.clock.Mono() - began
}

// backlogPause returns how long work in the background should wait before it dials. That is 0 unless the process is
// busy.
func (c *Client) backlogPause() time.Duration {
	backlog := c.backlog() + c.cfg.backlog
	if backlog <= maxHarmlessBacklog || !c.canWait() {
		return 0
	}

	pause := jitter(min(backlogFactor*backlog, c.cfg.MaxStaleness/4))
	if c.fresh.Load().Age(c.elapsed.Mono(), false) > c.cfg.MaxStaleness {
		return pause
	}
	return max(min(pause, c.slack()), 0)
}

// skipsSurvey holds a survey back while the process is busy, and reports whether it is then not worth its dials. A
// periodic one never is, because the round trips that it would measure say nothing about distance.
func (c *Client) skipsSurvey(ctx context.Context) bool {
	pause := c.backlogPause()
	if pause == 0 {
		return false
	}
	if c.needsFailover() {
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	s, mono := &c.failover, c.cfg.clock.Mono()
	s.balanceAt = max(s.balanceAt, mono+jitter(c.cfg.firstBalanceInterval))
	s.surveying = c.needsFailover() && mono >= s.notBefore && c.suspectsNode(mono)
	return !s.surveying
}

// suspectsNode reports whether the node of the session is silent, or says that it is stale; mu is held. Without a
// session, the client is trying the nodes in turn anyway.
func (c *Client) suspectsNode(mono time.Duration) bool {
	quorum, _ := c.core.FreshSince()
	isStale := func(p replication.PeerStats) bool { return max(p.View, 0)-maxHealthyStaleness > quorum }
	return c.stream != nil && (!c.responsive(mono) || slices.ContainsFunc(c.core.Peers(), isStale))
}
