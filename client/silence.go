package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/shared/transport"
)

// A client leaves a silent node for one that answers. But if all nodes fall silent together, because they are paused or
// overloaded, another one is no better, and a crowd of new connections would keep them down. So the client keeps its
// session, by which it hears at once when the node is back, and dials only seldom in case that connection is dead.

const (
	// maxKeptSilence is how long a client keeps a silent session at most, unless MaxStaleness is shorter.
	maxKeptSilence = 30 * time.Second
	// maxPatience is the longest pause between two dials to an address while all are silent.
	maxPatience = 10 * time.Second
	// resumeGrace is how long a kept session may stay silent after another node has answered. Nodes that resume
	// together have thousands of sessions to serve.
	resumeGrace = 2 * time.Second
)

// canWait reports whether the client has records to answer from, and several addresses. A single one may be a load
// balancer, where only a new connection can tell how the nodes are.
func (c *Client) canWait() bool { return c.complete() && !c.isStandIn && len(c.lastAddresses()) > 1 }

// allSilent reports whether a client that can wait has tried all addresses, and hears from none; mu is held.
func (c *Client) allSilent(mono time.Duration) bool {
	answers := func(addr string) bool {
		if c.stream != nil && addr == c.node {
			return c.responsive(mono)
		}
		return !c.conn.Budget.Silent(addr)
	}
	return c.canWait() && !slices.ContainsFunc(c.lastAddresses(), answers)
}

// slack returns how long the search for a node can wait, and still end before checks become Unknown. It is negative
// if there is no time to lose.
func (c *Client) slack() time.Duration {
	return max(c.cfg.MaxStaleness-c.fresh.Load().Age(c.elapsed.Mono(), false), 0) - 2*surveyTimeout
}

// patient returns the context for a call that looks for a node in the background. Such a call seldom dials an address
// that has not answered, if the client has a session by which it may recover, or if no address answers.
func (c *Client) patient(ctx context.Context) context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.canWait() || c.stream == nil && !c.allSilent(c.cfg.clock.Mono()) {
		return ctx
	}
	return transport.WithPatience(ctx, min(c.slack(), maxPatience))
}

// endSilentSession ends the session, or the attempt to begin one, if its node has been silent for too long; mu is held.
func (c *Client) endSilentSession(mono time.Duration) {
	if s := c.stream; s != nil {
		// A start is when links and processors are saturated. One message of the copy can then take longer than
		// idleTimeout to arrive, and so can the next turn of this process.
		loading := c.isStandIn || !c.complete()
		if c.attempt.reading.Swap(false) && loading {
			s.lastHeard = mono
			c.noteHeard()
		}
		if mono-s.lastHeard > idleTimeout && (!loading || c.outage.silence > idleTimeout) && !c.keeps(s, mono) {
			s.cancel()
		}
	}

	if c.silentAtOnlyAddress(mono) {
		c.attempt.cancel()
	}
}

// keeps reports whether a session that has timed out is worth keeping; mu is held.
func (c *Client) keeps(s *stream, mono time.Duration) bool {
	if c.allSilent(mono) {
		if s.keptUntil == 0 {
			c.lastError = fmt.Errorf("%s: %w", c.node, errSilent)
		}
		s.keptUntil = min(mono+resumeGrace, s.lastHeard+min(maxKeptSilence, c.cfg.MaxStaleness))
	}
	return mono < s.keptUntil
}

// resume notes that the node of a kept session speaks again; mu is held. Its first answers are old, so the replica
// stays stale until the next probe. That is no reason to look for another node.
func (c *Client) resume(s *stream, mono time.Duration) {
	s.keptUntil = 0
	c.failover.notBefore = mono + c.cfg.ProbeEvery + resumeGrace
	if c.failover.stopSurvey != nil {
		c.failover.stopSurvey()
	}
}
