package follow

import "time"

// A replica cannot tell a failed node from an overloaded one, or from its own lack of CPU time. If thousands answer
// every delay with new connections, the handshakes cause the next delay. So each link backs off by itself, as TCP does
// with its retransmission timeout: it waits longer after each setback and each slow answer, and is quick again only
// when the replica has been fresh for a while.

const (
	// firstWait is the wait after one setback. Each further one doubles it, up to maxWait or half of MaxStaleness.
	firstWait = 500 * time.Millisecond
	maxWait   = 15 * time.Second
	// An answer or a tick that is over minDelay late makes the wait slowFactor times its delay.
	minDelay   = 200 * time.Millisecond
	slowFactor = 4
	// halfLife is the time without any of these after which the wait is halved.
	halfLife = 10 * time.Second
)

// pace is the state of that backoff.
type pace struct {
	limit time.Duration
	wait  time.Duration // limit with jitter: what is added to timeouts and pauses
	since time.Duration // when limit was last changed or confirmed

	slowWait     time.Duration // the least wait for a node that is merely slow
	freshAt      time.Duration // the last tick at which the replica was not stale
	tickedAt     time.Duration
	starvedUntil time.Duration // a tick was late shortly before
	slowUntil    time.Duration // so was an answer
	rtt, minRTT  time.Duration // of the session
}

// setWait sets the wait, within its bounds.
func (l *Link) setWait(limit time.Duration) {
	p := &l.pace
	if limit < firstWait {
		limit = 0
	}
	p.limit = min(limit, maxWait, l.cfg.MaxStaleness/2)
	p.wait, p.since = l.cfg.Jitter(p.limit), l.now.Mono
}

// setback notes that a node has been too slow, or has been suspected without reason.
func (l *Link) setback() {
	if l.canWait() {
		l.setWait(max(2*l.pace.limit, firstWait))
	}
}

// delayed notes that an answer or a tick is over minDelay late.
func (l *Link) delayed(by time.Duration) {
	if slowFactor*by > l.pace.limit && l.canWait() {
		l.setWait(slowFactor * by)
	}
}

// tickPace takes the delays into account, and lets the wait decay.
func (l *Link) tickPace(e Tick) {
	l.noteRoundTrip()
	l.noteTick(e)
	l.decayWait()
}

// noteRoundTrip notes a slow node, by how much a new round trip exceeds the shortest one of the session.
func (l *Link) noteRoundTrip() {
	p, peer := &l.pace, l.now.Peer
	if !peer.Timed || peer.RTT == p.rtt {
		return
	}
	p.rtt, p.minRTT = peer.RTT, min(p.minRTT, peer.RTT)
	if late := p.rtt - p.minRTT; late > minDelay {
		p.slowUntil = l.now.Mono + halfLife
		l.delayed(late)
	}
}

// noteTick notes a starved process, by how long it has not run since the last tick.
func (l *Link) noteTick(e Tick) {
	p := &l.pace
	if late := l.now.Mono - p.tickedAt - e.Waited; late > minDelay && p.tickedAt != 0 {
		p.starvedUntil = l.now.Mono + IdleTimeout
		l.delayed(late)
	}
	p.tickedAt = l.now.Mono
}

// decayWait halves the wait after each halfLife in which the replica has been fresh.
func (l *Link) decayWait() {
	p := &l.pace
	if l.stale() {
		p.since = l.now.Mono
		return
	}
	p.freshAt = l.now.Mono
	if !l.calm() && l.now.Mono-p.since >= halfLife {
		l.setWait(p.limit / 2)
	}
}

// calm reports whether the link waits no longer than usual.
func (l *Link) calm() bool { return l.pace.limit == 0 }

// extra returns how much longer than usual the link waits.
func (l *Link) extra() time.Duration {
	switch {
	case !l.canWait():
		return 0
	case l.session.State == Held: // it is waiting already
		return 0
	case l.merelySlow():
		return max(min(l.pace.wait, l.timeToSpare()), l.pace.slowWait)
	case l.now.Staleness > l.cfg.MaxStaleness: // haste has not helped
		return min(l.pace.wait, l.cfg.Backoff.Max)
	}
	return min(l.pace.wait, l.timeToSpare()/2) // the attempt after it may fail too
}

// merelySlow reports whether the node speaks, and was healthy in its last answer. Another one would hardly help.
func (l *Link) merelySlow() bool {
	switch {
	case !l.session.Open():
		return false
	case l.now.Peer.Outdated: // its answers will never make the replica fresh
		return false
	}
	silent := l.now.Mono - l.session.Heard
	return l.healthy(silent+l.responseGrace()) && l.healthy(l.now.Peer.Lag)
}

// timeToSpare returns how long the search for a node can wait, and still end before checks fail.
func (l *Link) timeToSpare() time.Duration {
	return max(max(l.cfg.MaxStaleness-l.now.Staleness, 0)-2*checkTimeout, 0)
}

// canWait reports whether the replica has records to answer from, and several addresses. A single one may be a load
// balancer, where only a new connection can tell how the nodes are.
func (l *Link) canWait() bool { return !l.now.Loading && len(l.now.Addrs) > 1 }

// allSilent reports whether a link that can wait hears from no node.
func (l *Link) allSilent() bool { return l.canWait() && !l.hearsAnyNode() }

// hearsAnyNode reports whether a node has responded to the last health check, or speaks in the session.
func (l *Link) hearsAnyNode() bool { return l.health.answered || l.hearsItsNode() }

// silentLikeAll reports whether the session is open, and its node as silent as all others.
func (l *Link) silentLikeAll() bool { return l.session.Open() && l.allSilent() }
