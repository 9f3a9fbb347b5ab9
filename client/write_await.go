package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

const (
	// awaitTimeout limits the wait for a write to reach this replica.
	awaitTimeout = 5 * time.Second
	// switchDelay is how long the current node has to deliver a write that another node took.
	switchDelay = 250 * time.Millisecond
	// minSessionTime is the least time that the client gives a session before it reconnects to a load balancer in
	// search of a write.
	minSessionTime = 50 * time.Millisecond
)

// awaitWrite waits until the next check sees a write, which the node at addr has taken.
func (c *Client) awaitWrite(ctx context.Context, r Receipt, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, awaitTimeout)
	defer cancel()

	err := c.awaitRecords(ctx, r, addr)
	if standIn := c.standIn.Load(); standIn != nil && err == nil {
		// If the stand-in is closed meanwhile, the replica has taken over with all that it had.
		if err := standIn.awaitRecords(ctx, r, addr); !errors.Is(err, ErrClosed) {
			return err
		}
	}
	return err
}

// awaitRecords waits until this replica holds a write, or is sure to get it before it takes over from its stand-in. If
// the current node does not deliver the write in time, the client switches to the node that took it, at addr.
func (c *Client) awaitRecords(ctx context.Context, r Receipt, addr string) error {
	holds := func() bool {
		if c.standIn.Load() != nil && !c.ready.Load() {
			return true
		}
		return !slices.ContainsFunc(r.positions, func(p *revokdv1.Position) bool {
			return !c.core.ReachedOrigin(replication.OriginID(p.GetOrigin()), p.GetNumber())
		})
	}

	c.promptNode(holds)

	// Wait in steps. After each step without the write, consider a switch to another node.
	delay := c.timeShare(ctx, switchDelay, 4) // how long a node gets to deliver the write
	for switched, stepTime := false, delay; ; {
		step, cancel := context.WithTimeout(ctx, max(stepTime, time.Millisecond))
		err := c.wait(step, holds)
		cancel()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil || errors.Is(err, ErrClosed) {
			return fmt.Errorf("the write is done, but this replica does not have it yet: %w", err)
		}

		c.mu.Lock()
		attempt := c.attempt
		mono := c.cfg.clock.Mono()
		// Switch a second time only if there is no session: the attempt may be waiting for a silent address.
		maySwitch := !switched || c.stream == nil
		// The only address may be a load balancer. A silent session is then with another node than the write was.
		silent := c.nodes.count == 1 && c.ready.Load() && (c.stream == nil || mono-c.stream.lastHeard >= delay)

		switch {
		case c.mayBeBalanced() && attempt != nil && c.nodeLacks(r):
			// The balancer may pick this node again and again, so try often.
			stepTime = minSessionTime
			if mono-attempt.began >= minSessionTime {
				c.switchTo(addr)
			}
		// Keep an attempt that is younger than delay, or writes on different nodes would keep forcing switches.
		case attempt == nil && maySwitch ||
			attempt != nil && mono-attempt.began >= delay && (silent || maySwitch && attempt.addr != addr):
			switched = true
			delay = 2 * delay // a distant node must get the time for its handshake
			stepTime = delay
			c.switchTo(addr)
		}
		c.mu.Unlock()
	}
}

// promptNode sends the node a message unless holds is true. A node serves a client that speaks out of turn, so the
// caller of a write does not wait until thousands of other replicas have got it.
func (c *Client) promptNode(holds func() bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stream != nil && !holds() {
		c.stream.prompt = true
		signal(c.stream.wake)
	}
}

// nodeLacks reports whether the current node has not confirmed a write, and has nothing more to deliver; mu is held.
func (c *Client) nodeLacks(r Receipt) bool {
	return slices.ContainsFunc(c.core.Peers(), func(p replication.PeerStats) bool {
		return p.Timed && p.Ahead == 0 && !slices.Contains(r.Confirmed, p.Name)
	})
}
