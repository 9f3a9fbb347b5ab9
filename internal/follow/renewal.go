package follow

import (
	"slices"
	"time"
)

// A replica's lease outlasts the probe that should renew it by little more than a second, and its checks then wait. So
// the link searches for another node long before the replica is stale. What it finds is the evidence of evidence.go.
//
// With a short lease or none, checks wait sooner. So the link then hurries: it begins the same search as soon as its
// node owes it an answer. That finds a node earlier, but no evidence, which is counted as with a full lease.

const (
	// fullLease is the longest lease.
	fullLease = 2500 * time.Millisecond
	// renewalSlack is how much older than ProbeEvery a healthy replica's last contact with a quorum may be, apart from
	// round trips. It is the interval at which nodes renew their own leases.
	renewalSlack = 250 * time.Millisecond

	// The search begins when the renewal is minPatience overdue. The clients of a busy node wait longer and at
	// different times, because their handshakes could overload the other nodes too. Up to leasePatience, the other
	// nodes can still answer before the lease ends.
	minPatience       = 300 * time.Millisecond
	patiencePerClient = 3 * time.Millisecond
	leasePatience     = 650 * time.Millisecond
	maxPatience       = 3 * time.Second
	maxRoundTrip      = 500 * time.Millisecond
	minComebackTime   = 2300 * time.Millisecond
	// A balancer may pick a node without a quorum several times in a row. The link leaves such a node at once, up to
	// quickRedials times in quickRedialsEvery.
	quickRedials      = 6
	quickRedialsEvery = 30 * time.Second
	// largeCrowd is the number of a node's clients from which their search would keep overloaded nodes down.
	largeCrowd = 256
	// maxQuorumAge is the staleness up to which a node is taken to have a quorum.
	maxQuorumAge = time.Second
)

// renewal is the state of an overdue renewal. Its durations are sums of Tick.Waited.
type renewal struct {
	overdue  bool
	waited   time.Duration // for the node of the session
	patience time.Duration // how long that may be before the search begins
	searched time.Duration // in vain
	// With a full lease, the link would have waited for unproven, and would search from fullPatience on.
	unproven, fullPatience time.Duration
	backlog                time.Duration // for which records have been arriving in place of the renewal

	asking   []string      // the addresses of the running probes
	hasAsked bool          // they, or earlier ones, have opened connections
	hurried  bool          // they have been sent before fullPatience
	askAt    time.Duration // the earliest time of the next probes
	found    string        // a node with a quorum
	foundIn  time.Duration // how long that node has taken to answer
}

// Searching reports whether a renewal is overdue, and the link has not given up. It then needs frequent ticks.
func (l *Link) Searching() bool { return l.renewal.overdue && !l.CutOff() }

// comebackTime limits the pause between two dials that are refused. A node that has restarted lets no write return for
// the time of a lease, and the replica should be back by then.
func (l *Link) comebackTime() time.Duration {
	return minComebackTime + time.Duration(l.crowd)*patiencePerClient
}

// usualAge is the longest time for which a healthy replica has no news from its node or from a quorum.
func (l *Link) usualAge() time.Duration { return l.cfg.ProbeEvery + renewalSlack + 2*l.roundTrip() }

// roundTrip returns the last one that was measured, unless that was rather a pause.
func (l *Link) roundTrip() time.Duration { return min(l.pace.rtt, maxRoundTrip) }

// isUnproven reports whether the replica should have heard from a quorum by now.
func (l *Link) isUnproven() bool { return l.now.Unproven > l.usualAge() }

// MayHurry reports whether the link searches sooner for want of a full lease. A large crowd would overload the nodes.
func (l *Link) MayHurry() bool { return l.now.Term.Limited && l.crowd < largeCrowd }

// owedFor returns for how long the node has owed the renewal of a short lease, or the read that replaces a lease.
func (l *Link) owedFor() time.Duration {
	switch t := l.now.Term; {
	case !l.MayHurry(), l.now.Unproven == 0:
		return 0
	case t.Length == 0:
		return l.now.Unread
	default:
		return max(0, l.now.Unleveled-t.RenewEvery-2*l.roundTrip())
	}
}

func (l *Link) isOverdue() bool { return l.isUnproven() || l.owedFor() > 0 }

// hurries reports whether the link would not search yet with a full lease.
func (l *Link) hurries() bool { return l.renewal.unproven < l.renewal.fullPatience }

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

// tickRenewal begins or continues the search.
func (l *Link) tickRenewal(e Tick) {
	r := &l.renewal
	l.reviewEvidence(e)
	if !r.overdue {
		if l.isOverdue() {
			l.beginWait(e)
		}
		return
	}

	r.waited += e.Waited
	if l.now.Unproven-e.Waited > l.usualAge() || !l.now.Term.Limited {
		r.unproven += e.Waited
	}
	if r.hurried && !l.hurries() { // ask anew, because a short loss of packets can hold a dial up for seconds
		l.cancelAsking()
		r.askAt = 0
	}
	if l.isDownloading() || l.answerIsQueued() {
		r.backlog += e.Waited
	}
	switch l.searchState() {
	case patient, catchingUp:
	case sparing, givenUp:
		l.countSearch(e)
	case redialing:
		l.countSearch(e)
		l.redialBalancer()
	case asking:
		l.countSearch(e)
		l.askOthers()
	case moving:
		l.moveToFound()
	}
}

// countSearch adds to the evidence.
func (l *Link) countSearch(e Tick) {
	if !l.hurries() {
		l.renewal.searched += e.Waited
	}
}

// beginWait notes that a renewal has become overdue.
func (l *Link) beginWait(e Tick) {
	full := l.patience()
	l.renewal = renewal{overdue: true, patience: l.scaled(full), fullPatience: full}
	if l.now.Mono >= l.pace.starvedUntil { // otherwise the question may have only just been sent
		l.renewal.waited = min(l.owedFor(), e.Waited)
	}
	if l.now.Mono >= l.quickUntil {
		l.quickLeft, l.quickUntil = quickRedials, l.now.Mono+quickRedialsEvery
	}
}

// searchState says what the link does about an overdue renewal.
type searchState uint8

const (
	patient    searchState = iota // it waits for the node of the session
	catchingUp                    // the replica lacks records, which it would lack at any node
	sparing                       // it asks nobody, because the nodes may be overloaded
	redialing                     // only a new session can tell where the balancer leads
	asking                        // it asks the other nodes
	moving                        // one of them has a quorum
	givenUp                       // a health check will take the probes over, and so save its dials
)

func (l *Link) searchState() searchState {
	switch r := &l.renewal; {
	case r.waited < r.patience:
		return patient
	case l.hurries() && l.session.Open() && l.sessionSilence() < minPatience: // it is only slow
		return patient
	case l.CutOff():
		return givenUp
	case r.found != "" && l.sessionIsNew():
		return patient
	case r.found != "":
		return moving
	case l.isDownloading():
		return catchingUp
	case l.mayBeOverloaded():
		return sparing
	case l.now.Balanced && l.session.Active(), l.onlySessionIsDead():
		return redialing
	}
	return asking
}

// onlySessionIsDead reports whether the only node has given the session up, while this process stood still. Its word
// of that may have been lost, and the silence then says nothing about the node.
func (l *Link) onlySessionIsDead() bool {
	return len(l.now.Addrs) == 1 && l.session.Open() && l.sessionSilence() > IdleTimeout
}

// patience returns how long the link waits for an overdue renewal before it searches.
func (l *Link) patience() time.Duration {
	spread := time.Duration(l.crowd) * patiencePerClient
	if l.crowd < largeCrowd {
		spread = min(spread, leasePatience-minPatience)
	}
	return min(minPatience+l.cfg.Jitter(spread), maxPatience)
}

// scaled returns the patience for the term: a small crowd spreads its searches over the same share of any lease.
func (l *Link) scaled(patience time.Duration) time.Duration {
	if length := l.now.Term.Length; length > 0 && l.crowd < largeCrowd {
		return minPatience + (patience-minPatience)*length/fullLease
	}
	return patience
}

// sessionIsNew reports whether the session has yet to have the time for its handshakes.
func (l *Link) sessionIsNew() bool {
	return l.session.Active() && l.session.waited < l.renewal.patience+4*l.roundTrip()
}

// moveToFound moves to the node with a quorum, and begins anew. That node may be far away, and gets its time. So that
// the link does not keep moving between nodes that renew nothing, each gets more than the last.
func (l *Link) moveToFound() {
	r := &l.renewal
	addr := r.found
	r.waited, r.patience = 0, min(max(r.patience+minPatience, 2*r.foundIn), maxPatience)
	l.endSearch()
	l.move(addr)
}

// redialBalancer opens a new session, if the present one has had its time, or its node has no quorum.
func (l *Link) redialBalancer() {
	lacksQuorum := l.now.Peer.Timed && l.now.Peer.Lag > maxQuorumAge
	switch {
	case !l.sessionIsNew():
	case lacksQuorum && l.quickLeft > 0:
		l.quickLeft--
	default:
		return
	}
	l.move(l.session.Addr)
}

// mayBeOverloaded reports whether the nodes have many clients, and have just been slow or are getting new sessions.
func (l *Link) mayBeOverloaded() bool {
	wasQuick := l.now.Peer.Timed && l.now.Mono >= l.pace.slowUntil
	return l.crowd >= largeCrowd && !wasQuick
}

// askOthers asks the nodes without a session whether they have a quorum.
func (l *Link) askOthers() {
	r := &l.renewal
	if l.now.Mono < r.askAt {
		return
	}
	r.askAt = l.now.Mono + minPatience
	for _, addr := range l.now.Addrs {
		hasSession := l.session.Active() && addr == l.session.Addr
		if !hasSession && !slices.Contains(r.asking, addr) {
			r.asking, r.hasAsked, r.hurried = append(r.asking, addr), true, l.hurries()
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
	switch {
	case e.Staleness > maxQuorumAge, outdated: // it is of no use
	case !l.CutOff():
		r.searched = 0
		if r.found == "" || l.compare(e.Addr, r.found) < 0 {
			r.found, r.foundIn = e.Addr, e.RTT
		}
	case l.crowd < largeCrowd: // the outage is over, and the node of the session may be back too
		l.dropEvidence()
	}

	if c := l.health.check; c != nil {
		if report := c.find(e.Addr); report != nil && report.shared {
			l.probed(e)
		}
	}
}

// endSearch ends the probes, and forgets what they have found.
func (l *Link) endSearch() {
	r := &l.renewal
	l.cancelAsking()
	l.health.hasConns = l.health.hasConns || r.hasAsked
	r.hasAsked, r.found = false, ""
}

func (l *Link) cancelAsking() {
	r := &l.renewal
	if len(r.asking) > 0 {
		l.do(CancelProbes{Renewal: true})
	}
	r.asking, r.hurried = nil, false
}
