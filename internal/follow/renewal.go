package follow

import (
	"slices"
	"time"
)

// A replica's lease outlasts the probe that should renew it by little more than a second, and its checks then wait. So
// the link looks for another node long before the replica is stale. If it finds none, the replica is cut off, and its
// checks go on from memory.

const (
	// renewalSlack is how much older than ProbeEvery a healthy replica's last contact with a quorum may be, apart from
	// round trips. It is the interval at which nodes renew their own leases.
	renewalSlack = 250 * time.Millisecond

	// The search begins when the renewal is minPatience overdue. The clients of a busy node wait longer and at
	// different times, because their handshakes could overload the other nodes too.
	minPatience       = 300 * time.Millisecond
	patiencePerClient = 3 * time.Millisecond
	maxPatience       = 3 * time.Second
	maxRoundTrip      = 500 * time.Millisecond
	// searchTime is how long it lasts.
	searchTime      = 1500 * time.Millisecond
	minComebackTime = 2300 * time.Millisecond
	// A balancer may pick a node without a quorum several times in a row. The link leaves such a node at once, up to
	// quickRedials times in quickRedialsEvery.
	quickRedials      = 6
	quickRedialsEvery = 30 * time.Second
	// largeCrowd is the number of a node's clients from which their search would keep overloaded nodes down.
	largeCrowd = 256
	// maxQuorumAge is the staleness up to which a node is taken to have a quorum.
	maxQuorumAge = time.Second
)

// renewal is the state of an overdue renewal.
type renewal struct {
	overdue  bool
	waited   time.Duration // the sum of Tick.Waited since then
	patience time.Duration
	extended bool // a node with a quorum was found, and has got searchTime for itself

	asking   []string      // the addresses of the running probes
	hasAsked bool          // they, or earlier ones, have opened connections
	askAt    time.Duration // the earliest time of the next probes
	found    string        // a node with a quorum
}

// CutOff reports whether the replica has failed to reach a quorum through any of its addresses.
func (l *Link) CutOff() bool {
	r := &l.renewal
	return r.found == "" && (r.overdue && r.waited >= r.patience+searchTime || l.now.Unproven > 0 && l.Refused())
}

// Searching reports whether a renewal is overdue, and the link has not given up. It then needs frequent ticks.
func (l *Link) Searching() bool { return l.renewal.overdue && !l.CutOff() }

// comebackTime limits the pause between two dials that are refused. A node that has restarted lets no write return for
// the time of a lease, and the replica should be back by then.
func (l *Link) comebackTime() time.Duration {
	return minComebackTime + time.Duration(l.crowd)*patiencePerClient
}

// isOverdue reports whether the replica should have heard from a quorum by now.
func (l *Link) isOverdue() bool {
	return l.now.Unproven > l.cfg.ProbeEvery+renewalSlack+2*l.roundTrip()
}

// roundTrip returns the last one that was measured, unless that was rather a pause.
func (l *Link) roundTrip() time.Duration { return min(l.pace.rtt, maxRoundTrip) }

// noteRenewal ends the search if the renewal has come.
func (l *Link) noteRenewal() {
	if l.now.Peer.Clients > 0 {
		l.crowd = l.now.Peer.Clients
	}
	if !l.renewal.overdue || l.isOverdue() {
		return
	}
	if len(l.renewal.asking) > 0 { // a false alarm
		l.setback()
	}
	l.endSearch()
	l.renewal = renewal{}
}

// tickRenewal begins, continues or ends the search.
func (l *Link) tickRenewal(e Tick) {
	r := &l.renewal
	if r.overdue {
		r.waited += e.Waited
	} else if l.isOverdue() {
		crowd := l.cfg.Jitter(time.Duration(l.crowd) * patiencePerClient)
		*r = renewal{overdue: true, patience: min(minPatience+crowd, maxPatience)}
	}

	// A new session gets the time for its handshakes. A replica that lacks records would lack them at any node.
	isNew := l.session.Active() && l.session.waited < r.patience+4*l.roundTrip()
	switch {
	case !r.overdue || r.waited < r.patience:
	case l.CutOff(): // a health check will take the probes over, and so save its dials
	case r.found != "" && isNew:
	case r.found != "":
		addr := r.found
		l.endSearch()
		if !r.extended {
			r.extended, r.waited = true, r.patience
		}
		l.move(addr)
	case l.mayBeOverloaded(), l.now.Behind && l.Responsive(l.now.Mono):
	case l.now.Balanced && l.session.Active(): // only a new session can tell where the balancer leads
		if !isNew || l.redialsQuickly() {
			l.move(l.session.Addr)
		}
	case l.now.Mono >= r.askAt:
		l.askOthers()
	}
}

// redialsQuickly reports whether the node has shown that it has no quorum, and the link may leave it at once.
func (l *Link) redialsQuickly() bool {
	if !l.now.Peer.Timed || l.now.Peer.Lag <= maxQuorumAge {
		return false
	}
	if l.now.Mono >= l.quickUntil {
		l.quickLeft, l.quickUntil = quickRedials, l.now.Mono+quickRedialsEvery
	}
	l.quickLeft--
	return l.quickLeft >= 0
}

// mayBeOverloaded reports whether the nodes have many clients, and have just been slow or are getting new sessions.
func (l *Link) mayBeOverloaded() bool {
	return l.crowd >= largeCrowd && (!l.now.Peer.Timed || l.now.Mono < l.pace.slowUntil)
}

// askOthers asks the other nodes whether they have a quorum.
func (l *Link) askOthers() {
	r := &l.renewal
	r.askAt = l.now.Mono + minPatience
	for _, addr := range l.now.Addrs {
		if addr != l.session.Addr && !slices.Contains(r.asking, addr) {
			r.asking, r.hasAsked = append(r.asking, addr), true
			l.do(Probe{Addr: addr, Renewal: true})
		}
	}
}

// asked notes the answer of another node. The move follows at the next tick, because nodes that resume together answer
// together.
func (l *Link) asked(e Probed) {
	r := &l.renewal
	r.asking = slices.DeleteFunc(r.asking, func(addr string) bool { return addr == e.Addr })
	_, outdated := l.order.outdated[e.Addr]
	if e.Staleness <= maxQuorumAge && !outdated && !l.CutOff() &&
		(r.found == "" || l.compare(e.Addr, r.found) < 0) {
		r.found = e.Addr
	}
	if c := l.health.check; c != nil && c.find(e.Addr) != nil && c.find(e.Addr).shared {
		l.probed(e)
	}
}

// endSearch ends the probes.
func (l *Link) endSearch() {
	r := &l.renewal
	if len(r.asking) > 0 {
		l.do(CancelProbes{Renewal: true})
	}
	l.health.hasConns = l.health.hasConns || r.hasAsked
	r.asking, r.hasAsked, r.found = nil, false, ""
}
