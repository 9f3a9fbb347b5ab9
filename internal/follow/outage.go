package follow

import "time"

// A replica that is starting has no records to fall back on. If it took a busy node for a lost one, a service that
// fails open would accept every revoked token. So it needs evidence of an outage.

const (
	// outageSilence is how long the nodes may be silent before that is an outage, unless MaxStaleness is shorter. It
	// leaves the time to give up one session and try another.
	outageSilence = 2 * IdleTimeout
	// idleSilence replaces it while nothing has shown that there is a node at all.
	idleSilence = 3 * time.Second
)

// outage is the evidence since the last message from a node.
type outage struct {
	silence  time.Duration   // the sum of Tick.Waited
	refused  map[string]bool // the addresses at which a session has failed at once
	otherKey bool            // a session has been refused for its fingerprint key
	found    finding
}

// finding is the result of the last health check of a replica that is still stale.
type finding struct {
	noBetterNode bool // no node could make the replica fresh
	cannotAnswer bool // the current node has said that it is not ready, or too stale. A silent one has not.
	healthyNode  bool // a node has answered that is healthy
	otherKey     bool // all nodes that have answered have another fingerprint key
}

func (f finding) hopeless() bool { return f.cannotAnswer && f.noBetterNode }

func (o *outage) end() {
	o.silence, o.otherKey = 0, false
	clear(o.refused)
}

// noteRefusal notes that the session has failed at once. A node in this process that is still starting will be there.
func (l *Link) noteRefusal() {
	if !l.now.NodeStarting {
		l.outage.refused[l.session.Addr] = true
	}
}

// Outage reports whether every node refuses the replica, all have long been silent, or the current one has said that it
// cannot answer and no other is better.
func (l *Link) Outage() bool {
	return l.Refused() || l.outage.silence >= l.silenceLimit() || l.outage.found.hopeless()
}

// silenceLimit returns how long the nodes may be silent before that is an outage.
func (l *Link) silenceLimit() time.Duration {
	if l.session.State == Idle {
		return min(idleSilence, l.cfg.MaxStaleness)
	}
	return min(outageSilence, l.cfg.MaxStaleness)
}

// Refused reports whether a session has failed at once at every address.
func (l *Link) Refused() bool { return len(l.outage.refused) >= len(l.now.Addrs) }

// NoBetterNode reports whether the replica is stale, and no node could change that.
func (l *Link) NoBetterNode() bool { return l.outage.found.noBetterNode }

// KnowsHealthyNode reports whether the replica is stale, and a node that could change that has answered.
func (l *Link) KnowsHealthyNode() bool {
	return l.outage.found.healthyNode || l.health.phase() == deciding
}

// OtherKey reports whether the replica is stale because the nodes have another fingerprint key.
func (l *Link) OtherKey() bool { return l.outage.found.otherKey }
