package client

import "time"

// A client that is starting has no records to fall back on. If it took a busy node for a lost one, a [Policy] that
// fails open would accept every revoked token. So it needs evidence of an outage, and until then its checks wait or are
// refused.

// outageSilence is how long the nodes may be silent before a starting client calls that an outage, unless MaxStaleness
// is shorter. It leaves the time to give up one session and try another.
const outageSilence = 2 * idleTimeout

// outageState is what a client has seen since its last message from a node. It is guarded by Client.mu.
type outageState struct {
	// silence is the time that the client has waited. It is the sum of the pauses of its timers, and so leaves out the
	// time in which this process did not run and could not have heard anything.
	silence time.Duration
	refused map[string]bool // the addresses at which a session has failed at once
}

// inOutage reports whether every node refuses the client, all have long been silent, or the current one has said that
// it cannot answer and no other is better; mu is held.
func (c *Client) inOutage() bool {
	limit := outageSilence
	if !c.initialized.Load() { // nothing has shown that there is a node at all, and Open has waited already
		limit = busyNodeWait - failOpenTimeout
	}
	return len(c.outage.refused) >= c.nodes.count || c.outage.silence >= min(limit, c.cfg.MaxStaleness) ||
		c.failover.noBetterNode && c.failover.nodeCannotAnswer
}

// isCutOff is inOutage for a caller that does not hold mu.
func (c *Client) isCutOff() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.inOutage()
}

// noteHeard records that a node is serving this client; mu is held.
func (c *Client) noteHeard() {
	c.outage.silence = 0
	clear(c.outage.refused)
}

// noteRefusal records that the node at addr does not serve this client.
func (c *Client) noteRefusal(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outage.refused[addr] = true

	// A node that is still starting accepts a session and ends it. That one is worth the usual wait.
	if c.sessions == 0 && c.inOutage() && !c.ownNodeIsReplaying() {
		c.endFirstSync()
	}
}
