package follow

import "time"

// Without a lease, only evidence of an outage lets a check answer from memory: all addresses have refused the replica,
// or have been asked while its process ran, and none has answered with a quorum.

const (
	// After searchTime, checks stop waiting for a quorum. minSearchTime serves those that cannot wait so long, and has
	// passed by the end of a lease. Both grow by the round trips of a new connection.
	searchTime    = 1500 * time.Millisecond
	minSearchTime = 300 * time.Millisecond
	// shortBacklog is the time of a download for which checks rather wait.
	shortBacklog = 500 * time.Millisecond
)

// CutOff reports whether the replica has failed to reach a quorum through any of its addresses, and waits no more.
func (l *Link) CutOff() bool {
	refused := l.now.Unproven > 0 && l.Refused()
	return (refused || l.hasSearched(searchTime)) && l.evidenceCounts()
}

// Unanswered is CutOff for a check whose time has run out. It needs a shorter search, but only in a process that has
// been running: one that has just woken may need new connections.
func (l *Link) Unanswered() bool {
	if l.CutOff() {
		return true
	}
	stalled := l.now.Mono < l.pace.starvedUntil
	return !stalled && (l.hasSearched(minSearchTime) || l.crowdHasWaited()) && l.evidenceCounts()
}

// evidenceCounts reports whether checks may act on what the search has found. With a short lease or none, writes return
// sooner. A fault that a full lease would have outlasted must not let them be missed.
func (l *Link) evidenceCounts() bool {
	t := l.now.Term
	tooSoon := t.Limited && !t.Recalled && l.now.Unproven < fullLease
	return !tooSoon && !l.mayReachQuorum()
}

// CatchingUp reports whether the replica hears from its node, and lacks too many records to get a lease soon.
func (l *Link) CatchingUp() bool {
	return l.renewal.backlog >= shortBacklog && (l.isDownloading() || l.answerIsQueued())
}

func (l *Link) hasSearched(least time.Duration) bool {
	return l.renewal.searched >= least+3*min(l.pace.minRTT, l.roundTrip())
}

// crowdHasWaited is the exception for a large crowd, whose patience outlasts its leases. It takes the silence of its
// own node for that of all.
func (l *Link) crowdHasWaited() bool {
	return l.crowd >= largeCrowd && min(l.renewal.waited, l.renewal.unproven) >= minPatience+minSearchTime
}

// mayReachQuorum reports whether something speaks against an outage right now.
func (l *Link) mayReachQuorum() bool {
	switch peer := l.now.Peer; {
	case l.renewal.found != "", l.isDownloading():
		return true
	case !l.nodeSpeaks(), !peer.Timed, l.mayBeOverloaded():
		return false
	default:
		return peer.Lag <= maxQuorumAge
	}
}

// nodeSpeaks reports whether messages arrive from a node whose answers count.
func (l *Link) nodeSpeaks() bool {
	return l.session.Open() && l.Responsive(l.now.Mono) && !l.now.Peer.Outdated
}

// isDownloading reports whether the node is sending a long message, or records that its answer has named.
func (l *Link) isDownloading() bool { return (l.session.amid || l.now.Behind) && l.nodeSpeaks() }

// answerIsQueued reports whether the node sends other things, and no answer that the replica can use.
func (l *Link) answerIsQueued() bool {
	return l.nodeSpeaks() && l.answerIsLate() && !l.mayBeOverloaded()
}

func (l *Link) answerIsLate() bool {
	return min(l.now.Unleveled, l.now.Mono-l.session.Began) > l.usualAge()
}

// reviewEvidence drops what no longer shows an outage.
func (l *Link) reviewEvidence(e Tick) {
	switch {
	case e.Woken: // the nodes may have come back meanwhile
		l.pace.starvedUntil = l.now.Mono + IdleTimeout
		l.dropEvidence()
	case l.hasNewBytes(e) && l.answerIsLate(): // the node is not silent, and has not said that it lacks a quorum
		l.renewal.searched = 0
	}
}

// hasNewBytes reports whether a part of a backlog may have arrived since the last tick.
func (l *Link) hasNewBytes(e Tick) bool {
	if l.now.Peer.Outdated || l.mayBeOverloaded() {
		return false
	}
	return l.session.served && l.now.Mono-l.session.Heard <= e.Waited
}

// dropEvidence begins the wait for the renewal anew.
func (l *Link) dropEvidence() {
	r := &l.renewal
	r.waited, r.unproven, r.searched, r.backlog = 0, 0, 0, 0
	if l.now.Unproven > 0 {
		clear(l.outage.refused)
	}
}
