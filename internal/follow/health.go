package follow

import (
	"slices"
	"time"
)

const (
	// checkTimeout limits a health check. checkGrace limits the wait for more answers once a healthy node has answered.
	checkTimeout = 3 * time.Second
	checkGrace   = 250 * time.Millisecond
	// resumeGrace is how long a held session may stay silent after a node has answered. Nodes that resume together have
	// thousands of sessions to serve.
	resumeGrace = 2 * time.Second
	// maxDialInterval is the longest time between two dials to an address while all are silent.
	maxDialInterval = 10 * time.Second

	// A fresh replica looks for a nearer node about firstRebalance after each change of node. The interval then doubles
	// up to maxRebalance.
	firstRebalance = 20 * time.Second
	maxRebalance   = 10 * time.Minute
)

// health schedules the health checks.
type health struct {
	check *check // nil between checks

	notBefore time.Duration // the earliest time of the next check for staleness
	fruitless int           // such checks since the replica was last fresh
	answered  bool          // a node has answered or refused the last check, and the session has been silent since
	hasConns  bool          // checks have opened connections that are still open

	rebalanceAt, rebalanceEvery time.Duration
}

// A phase is the state of the health check. A failover looks for a healthy node, and a rebalance for a nearer one.
type phase uint8

const (
	noCheck phase = iota

	askingCurrent // a failover asks only the node of the session, until widenAt
	askingAll     // it has no answer to act on yet
	deciding      // it has one, and waits for better ones until decideAt

	resolvingNames // a rebalance waits for fresh DNS answers
	measuring      // it waits for the round trips of all nodes
)

func (h *health) phase() phase {
	if h.check == nil {
		return noCheck
	}
	return h.check.phase
}

// rebalancing reports whether a check looks for a nearer node.
func (h *health) rebalancing() bool { return h.phase() >= resolvingNames }

// check is a running health check.
type check struct {
	phase   phase
	silent  bool // it has begun because the node of the session is silent
	reports []report

	widenAt   time.Duration // the end of askingCurrent
	decideAt  time.Duration // the end of deciding
	timeoutAt time.Duration
	redialAt  time.Duration // while all nodes are silent it lasts until then, because the next check dials them again
}

// report is the result of the probe of one node.
type report struct {
	Probed
	sent   time.Duration
	state  probeState
	shared bool // it is pending, and the search for a renewal has sent the probe
}

// A probeState says what has become of a probe.
type probeState uint8

const (
	probePending   probeState = iota
	probeTimedOut             // it has failed late, and the node may have worked on it
	probeUnreached            // it has failed at no cost to the node
	probeRefused              // the node is there, and has said no
	probeAnswered
)

// stateAfter returns the state of a probe that has ended after this time.
func stateAfter(took time.Duration, failure Failure) probeState {
	switch {
	case failure == 0:
		return probeAnswered
	case failure == Unreached:
		return probeUnreached
	case took > PromptTime:
		return probeTimedOut
	}
	return probeRefused
}

// silent reports whether the node has neither answered nor refused.
func (r report) silent() bool { return r.state < probeRefused }

// has reports whether a probe is in one of these states.
func (c *check) has(states ...probeState) bool {
	return slices.ContainsFunc(c.reports, func(r report) bool { return slices.Contains(states, r.state) })
}

// awaits reports whether the probe of addr is pending.
func (c *check) awaits(addr string) bool {
	r := c.find(addr)
	return r != nil && r.state == probePending
}

// complete reports whether no more answers can come in time.
func (c *check) complete(mono time.Duration) bool { return !c.has(probePending) || mono >= c.timeoutAt }

// widen ends askingCurrent. The other nodes get the full time.
func (c *check) widen(mono time.Duration) { c.phase, c.timeoutAt = askingAll, mono+checkTimeout }

// decideBy limits the wait for further answers.
func (c *check) decideBy(at time.Duration) { c.phase, c.decideAt = deciding, min(c.decideAt, at) }

// find returns the report on addr, or nil.
func (c *check) find(addr string) *report {
	if i := slices.IndexFunc(c.reports, func(r report) bool { return r.Addr == addr }); i >= 0 {
		return &c.reports[i]
	}
	return nil
}

// FailoverAge is the staleness at which the link looks for another node. It leaves time to find one before checks fail.
func (l *Link) FailoverAge() time.Duration {
	if l.cfg.Brief {
		return min(l.cfg.MaxStaleness/2, outageSilence)
	}
	return min(l.cfg.MaxStaleness/2, l.cfg.ProbeEvery+maxHealthyStaleness)
}

func (l *Link) stale() bool { return l.now.Staleness > l.FailoverAge() }

// healthy reports whether a node of this staleness would keep the replica below FailoverAge.
func (l *Link) healthy(staleness time.Duration) bool {
	return staleness <= l.FailoverAge()-l.cfg.ProbeEvery
}

// responseGrace is how much later than expected a node may respond before the link stops waiting for it.
func (l *Link) responseGrace() time.Duration { return min(checkGrace, l.FailoverAge()/8) }

// planRebalance schedules the next look for a nearer node. The old answers of a running one must not lead back to a
// node that the link has left.
func (l *Link) planRebalance(every time.Duration) {
	h := &l.health
	if h.rebalancing() {
		l.endCheck()
	}
	h.rebalanceAt, h.rebalanceEvery = l.now.Mono+l.cfg.Jitter(every), every
}

// tickHealth begins, continues or abandons a health check.
func (l *Link) tickHealth() {
	h := &l.health
	if !l.stale() {
		h.fruitless, l.outage.found = 0, finding{}
	}
	l.abandonCheck()

	switch {
	case h.check != nil:
		l.continueCheck()
	case l.stale():
		l.tickStale()
	case l.session.Open():
		l.tickFresh()
	}
}

// abandonCheck ends a check that has lost its reason.
func (l *Link) abandonCheck() {
	switch l.health.phase() {
	case askingCurrent, askingAll, deciding:
		if l.falseAlarm() {
			l.endCheck()
			l.setback()
		}
	case resolvingNames, measuring:
		if l.stale() || !l.mayRebalance() {
			l.endCheck()
		}
	}
}

// falseAlarm reports whether the running failover has turned out to be needless.
func (l *Link) falseAlarm() bool {
	switch {
	case !l.stale():
		return true
	case !l.canWait(): // it must go on even if its node speaks again
		return false
	}
	return l.health.check.silent && l.merelySlow()
}

// tickStale looks for a healthy node, when the replica has been stale for long enough and the last look is long ago.
func (l *Link) tickStale() {
	if !l.needsFailover() {
		return
	}
	extra := l.extra()
	staleFor := max(l.now.Mono-l.pace.freshAt, l.now.Staleness-l.FailoverAge())
	if l.now.Mono >= l.health.notBefore+extra && staleFor >= extra {
		l.beginFailover()
	}
}

// tickFresh looks for a nearer node when that is due, and otherwise closes what earlier checks have left open.
func (l *Link) tickFresh() {
	h := &l.health
	due := l.now.Mono >= h.rebalanceAt
	switch {
	case due && !l.mayRebalance():
		l.planRebalance(min(2*h.rebalanceEvery, maxRebalance))
	case due && !l.cfg.Brief:
		h.check = &check{phase: resolvingNames, decideAt: Never, timeoutAt: Never}
		l.resolve()
	case h.hasConns:
		h.hasConns = false
		l.do(CloseIdle{})
	}
}

// mayRebalance reports whether round trips say something about distance, or the link must leave its node anyway.
func (l *Link) mayRebalance() bool { return l.calm() || l.unnamed() }

// unnamed reports whether DNS no longer names the node of the session.
func (l *Link) unnamed() bool { return !slices.Contains(l.now.Addrs, l.session.Addr) }

// needsFailover reports whether a stale replica needs a health check. Without a session the link tries the nodes in
// turn, and asks them all at once only if that does not suffice.
func (l *Link) needsFailover() bool {
	switch {
	case l.now.Covered: // the first copy is stale until it ends, which says nothing about its node
		return false
	case l.session.Open(): // nothing else would try another node
		return true
	case !l.canWait(): // it has no records yet, or no other address to try
		return true
	case l.outage.otherKey: // only a check shows whether all nodes have that key
		return true
	case l.now.Mono < l.pace.starvedUntil: // more handshakes would starve this process further
		return false
	case l.manyAreSilent(): // their timeouts would add up
		return true
	case l.timeToSpare() > 0: // the turns will end before checks fail
		return false
	}
	return l.calm() || l.health.fruitless == 0 // nodes that may be overloaded are asked only once
}

// manyAreSilent reports whether dials keep timing out, in a round that has many addresses.
func (l *Link) manyAreSilent() bool { return l.timeouts >= 2 && len(l.now.Addrs) > 3 }

// beginFailover begins the search for a healthy node.
func (l *Link) beginFailover() {
	mono := l.now.Mono
	c := &check{
		phase: askingAll, silent: !l.merelySlow(), decideAt: Never, timeoutAt: mono + checkTimeout,
		redialAt: mono + l.cfg.Jitter(min(l.timeToSpare(), maxDialInterval)),
	}
	l.health.check, l.health.answered = c, false
	l.order.forget(mono)

	// No other node is asked while the current one is healthy, as it is during a long first sync.
	if l.hearsItsNode() && !l.now.Peer.Outdated {
		c.phase, c.widenAt = askingCurrent, mono+l.FailoverAge()/4
		l.probe(l.session.Addr)
		return
	}
	if l.allSilent() { // the nodes may have moved, and nothing else resolves their names while the session is held
		l.resolve()
	}
	l.probeAll()
}

// probeResolved continues a check after its names have been resolved.
func (l *Link) probeResolved() {
	switch c := l.health.check; {
	case l.health.phase() != resolvingNames:
		l.continueCheck()
	case l.settled():
		l.finishCheck()
	default:
		c.phase, c.timeoutAt = measuring, l.now.Mono+checkTimeout
		l.order.forget(l.now.Mono)
		l.probeAll()
	}
}

// probeAll probes the addresses that need it.
func (l *Link) probeAll() {
	for _, addr := range l.now.Addrs {
		if l.needsProbe(addr) {
			l.probe(addr)
		}
	}
}

func (l *Link) needsProbe(addr string) bool {
	switch {
	case l.health.check.find(addr) != nil: // each is asked once
		return false
	case l.health.rebalancing(): // it compares all round trips
		return true
	case addr == l.session.Addr && l.silentLikeAll():
		return l.health.fruitless > 0 // the session asks its own node, until a second check suspects the connection
	}
	return true
}

func (l *Link) probe(addr string) {
	c := l.health.check
	r := report{Probed: Probed{Addr: addr, Staleness: Never}, sent: l.now.Mono, shared: l.sharesProbe(addr)}
	c.reports = append(slices.DeleteFunc(c.reports, func(old report) bool { return old.Addr == addr }), r)
	if len(c.reports) > 1 {
		l.health.hasConns = true
	}
	if !r.shared {
		l.do(Probe{Addr: addr, Timed: l.health.rebalancing()})
	}
}

// sharesProbe reports whether the check takes over the probe that a failed search for a renewal has sent to addr.
func (l *Link) sharesProbe(addr string) bool {
	if l.health.rebalancing() { // that probe is not timed
		return false
	}
	return l.CutOff() && slices.Contains(l.renewal.asking, addr)
}

// probed notes the end of a probe, and continues the check.
func (l *Link) probed(e Probed) {
	c, mono := l.health.check, l.now.Mono
	r := c.find(e.Addr)
	r.Probed, r.state, r.shared = e, stateAfter(mono-r.sent, e.Failure), false
	if !r.silent() {
		l.health.answered = true
	}

	news := l.newsIn(*r)
	if c.phase == askingCurrent {
		c.widen(mono)
	}
	switch news {
	case currentIsHealthy:
		l.finishCheck()
		return
	case someIsHealthy:
		c.decideBy(mono + l.responseGrace())
	case nodesAreBack:
		c.decideBy(mono + max(min(resumeGrace, l.timeToSpare()), l.responseGrace()))
	}
	l.continueCheck()
}

// news is what a report means to a failover.
type news uint8

const (
	noNews           news = iota
	currentIsHealthy      // so no other node need be asked
	someIsHealthy
	nodesAreBack // so the node of a held session may speak again soon
)

func (l *Link) newsIn(r report) news {
	switch {
	case l.health.rebalancing(): // it compares all round trips, and so acts on no single one
		return noNews
	case r.silent():
		return noNews
	case l.session.State == Held:
		return nodesAreBack
	case !l.healthy(r.Staleness):
		return noNews
	case l.health.phase() == askingCurrent:
		return currentIsHealthy
	}
	return someIsHealthy
}

// continueCheck finishes the check, unless it is worth waiting for more answers.
func (l *Link) continueCheck() {
	switch c := l.health.check; l.health.phase() {
	case askingCurrent:
		if l.now.Mono >= c.widenAt {
			c.widen(l.now.Mono)
			l.awaitAnswers()
		}
	case askingAll, measuring:
		l.awaitAnswers()
	case deciding:
		l.awaitBetterAnswers()
	}
}

// awaitAnswers continues a check that has no answer to act on.
func (l *Link) awaitAnswers() {
	c, mono := l.health.check, l.now.Mono
	l.probeAll()
	switch {
	case l.allSilent() && mono < c.redialAt:
		c.timeoutAt = max(c.timeoutAt, c.redialAt)
		l.probeUnreached()
	case c.complete(mono):
		l.finishCheck()
	}
}

// probeUnreached repeats the probes that have cost their nodes nothing.
func (l *Link) probeUnreached() {
	for _, r := range slices.Clone(l.health.check.reports) {
		if r.state == probeUnreached && l.now.Mono-r.sent >= l.cfg.Backoff.Min {
			l.probe(r.Addr)
		}
	}
}

// awaitBetterAnswers continues a check that has an answer to act on.
func (l *Link) awaitBetterAnswers() {
	c, mono := l.health.check, l.now.Mono
	l.probeAll()
	switch {
	case l.session.State == Held: // its node gets the time to resume, whatever the others say
		c.timeoutAt = Never
		if mono >= c.decideAt {
			l.finishCheck()
		}
	case c.complete(mono):
		l.finishCheck()
	case mono < c.decideAt: // a preferred node may still answer
		return
	case l.awaitsCurrent():
		c.decideAt = mono + l.responseGrace()
	default:
		l.finishCheck()
	}
}

// awaitsCurrent reports whether the current node has not answered the check but is alive, and may just be far away.
func (l *Link) awaitsCurrent() bool {
	return l.health.check.awaits(l.session.Addr) && l.Responsive(l.now.Mono)
}

// checkDeadline returns when the check needs the next tick.
func (l *Link) checkDeadline() time.Duration {
	c := l.health.check
	switch l.health.phase() {
	case noCheck:
		return Never
	case askingCurrent:
		return c.widenAt
	}
	return min(c.decideAt, c.timeoutAt)
}

// finishCheck acts on the reports, and schedules the next check.
func (l *Link) finishCheck() {
	h, c, mono := &l.health, l.health.check, l.now.Mono
	rebalancing := h.rebalancing()
	l.endCheck()
	if rebalancing {
		every := min(2*h.rebalanceEvery, maxRebalance)
		l.rebalance(c.reports)
		l.planRebalance(every) // also after a move, or a name whose answers rotate would move the replica often
		return
	}

	h.notBefore = mono + l.cfg.Jitter(min(l.cfg.Backoff.Limit(h.fruitless), l.FailoverAge()/2))
	h.fruitless++
	if l.allSilent() { // a probe must be there to get an answer
		h.notBefore = mono
	}
	l.failOver(c)
}

// endCheck ends the check, if there is one, without a result.
func (l *Link) endCheck() {
	if l.health.check != nil {
		l.health.check = nil
		l.do(CancelProbes{})
		if l.CutOff() {
			l.endSearch()
		}
	}
}
