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

// check is a running health check.
type check struct {
	rebalance bool // it looks for a nearer node, not for a healthy one
	silent    bool // it has begun because the node of the session is silent
	reports   []report

	widenAt   time.Duration // until then only the current node is asked
	decideAt  time.Duration // when it has waited long enough for further answers
	timeoutAt time.Duration
	redialAt  time.Duration // while all nodes are silent it lasts until then, because the next check dials them again
}

// report is the result of the probe of one node.
type report struct {
	Probed
	sent    time.Duration
	pending bool
	shared  bool // it is pending, and the search for a renewal has sent the probe
	silent  bool // it is pending, or has failed late
}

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
	if h.check != nil && h.check.rebalance {
		l.endCheck()
	}
	h.rebalanceAt, h.rebalanceEvery = l.now.Mono+l.cfg.Jitter(every), every
}

// tickHealth begins, continues or abandons a health check.
func (l *Link) tickHealth() {
	h, stale := &l.health, l.stale()
	if !stale {
		h.fruitless, l.outage.found = 0, finding{}
	}
	switch {
	case h.check == nil:
	case h.check.rebalance && (stale || !l.mayRebalance()):
		l.endCheck()
	case !h.check.rebalance && (!stale || h.check.silent && l.canWait() && l.merelySlow()): // a false alarm
		l.endCheck()
		l.setback()
	}

	switch {
	case h.check != nil:
		l.continueCheck()
	case stale:
		if l.failoverIsDue() {
			l.beginFailover()
		}
	case !l.session.Open():
	case l.now.Mono >= h.rebalanceAt && !l.mayRebalance():
		l.planRebalance(min(2*h.rebalanceEvery, maxRebalance))
	case l.now.Mono >= h.rebalanceAt && !l.cfg.Brief:
		h.check = &check{rebalance: true, decideAt: Never, timeoutAt: Never}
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

// failoverIsDue reports whether a stale replica should look for a healthy node now.
func (l *Link) failoverIsDue() bool {
	if l.now.Covered { // the first copy is stale until it ends, which says nothing about its node
		return false
	}
	if !l.session.Open() && l.canWait() && !l.worthAskingAll() {
		return false
	}
	extra := l.extra()
	staleFor := max(l.now.Mono-l.pace.freshAt, l.now.Staleness-l.FailoverAge())
	return l.now.Mono >= l.health.notBefore+extra && staleFor >= extra
}

// worthAskingAll reports whether a link without a session needs a health check, although it is trying the nodes in
// turn.
func (l *Link) worthAskingAll() bool {
	timeRunsOut := l.timeToSpare() == 0 && (l.calm() || l.health.fruitless == 0)
	manyAreSilent := l.timeouts >= 2 && len(l.now.Addrs) > 3
	starved := l.now.Mono < l.pace.starvedUntil
	return (timeRunsOut || manyAreSilent) && !starved || l.outage.otherKey
}

// beginFailover begins the search for a healthy node.
func (l *Link) beginFailover() {
	mono := l.now.Mono
	c := &check{
		silent: !l.merelySlow(), decideAt: Never, timeoutAt: mono + checkTimeout,
		redialAt: mono + l.cfg.Jitter(min(l.timeToSpare(), maxDialInterval)),
	}
	l.health.check, l.health.answered = c, false
	l.order.forget(mono)

	// No other node is asked while the current one is healthy, as it is during a long first sync.
	if l.session.Open() && l.Responsive(mono) && !l.now.Peer.Outdated {
		c.widenAt = mono + l.FailoverAge()/4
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
	c := l.health.check
	switch {
	case c == nil:
	case c.rebalance && c.reports == nil && l.settled():
		l.finishCheck()
	case c.rebalance && c.reports == nil:
		c.timeoutAt = l.now.Mono + checkTimeout
		l.order.forget(l.now.Mono)
		l.probeAll()
	default:
		l.continueCheck()
	}
}

// probeAll probes the addresses that this check has not asked yet.
func (l *Link) probeAll() {
	c := l.health.check
	if c.widenAt > 0 {
		c.widenAt, c.timeoutAt = 0, l.now.Mono+checkTimeout
	}

	// The silent session asks its own node, until a second check suspects the connection.
	spareCurrent := !c.rebalance && l.session.Open() && l.allSilent() && l.health.fruitless == 0
	for _, addr := range l.now.Addrs {
		if c.find(addr) == nil && !(spareCurrent && addr == l.session.Addr) {
			l.probe(addr)
		}
	}
}

func (l *Link) probe(addr string) {
	c := l.health.check
	c.reports = slices.DeleteFunc(c.reports, func(r report) bool { return r.Addr == addr })
	shared := !c.rebalance && l.CutOff() && slices.Contains(l.renewal.asking, addr)
	c.reports = append(c.reports, report{Probed{Addr: addr, Staleness: Never}, l.now.Mono, true, shared, true})
	l.health.hasConns = l.health.hasConns || len(c.reports) > 1
	if !shared {
		l.do(Probe{Addr: addr, Timed: c.rebalance})
	}
}

func (l *Link) probed(e Probed) {
	c, mono := l.health.check, l.now.Mono
	r := c.find(e.Addr)
	late := e.Failure != 0 && mono-r.sent > PromptTime
	r.Probed, r.pending, r.shared, r.silent = e, false, false, late || e.Failure == Unreached
	l.health.answered = l.health.answered || !r.silent

	switch {
	case c.rebalance, r.silent:
	case l.session.State == Held:
		c.decideAt = min(c.decideAt, mono+max(min(resumeGrace, l.timeToSpare()), l.responseGrace()))
	case c.widenAt > 0 && l.healthy(e.Staleness):
		l.finishCheck()
		return
	case l.healthy(e.Staleness):
		c.decideAt = min(c.decideAt, mono+l.responseGrace())
	}
	if c.widenAt > 0 {
		l.probeAll()
	}
	l.continueCheck()
}

// continueCheck finishes the check, unless it is worth waiting for more answers.
func (l *Link) continueCheck() {
	c, mono := l.health.check, l.now.Mono
	if c.rebalance && c.reports == nil || mono < c.widenAt {
		return
	}
	l.probeAll()

	waiting := slices.ContainsFunc(c.reports, func(r report) bool { return r.pending }) && mono < c.timeoutAt
	here := c.find(l.session.Addr)
	switch {
	case c.rebalance:
	case l.allSilent() && mono < c.redialAt && c.decideAt == Never:
		waiting, c.timeoutAt = true, max(c.timeoutAt, c.redialAt)
		for _, r := range slices.Clone(c.reports) {
			if r.Failure == Unreached && mono-r.sent >= l.cfg.Backoff.Min {
				l.probe(r.Addr)
			}
		}
	case l.session.State == Held && c.decideAt != Never:
		waiting, c.timeoutAt = mono < c.decideAt, Never
	case mono < c.decideAt:
	case here != nil && here.pending && l.Responsive(mono): // the current node is alive, and may just be far away
		c.decideAt = mono + l.responseGrace()
	default:
		waiting = false
	}
	if !waiting {
		l.finishCheck()
	}
}

// checkDeadline returns when the check needs the next tick.
func (l *Link) checkDeadline() time.Duration {
	c := l.health.check
	switch {
	case c == nil:
		return Never
	case c.widenAt > 0:
		return c.widenAt
	}
	return min(c.decideAt, c.timeoutAt)
}

// finishCheck acts on the reports, and schedules the next check.
func (l *Link) finishCheck() {
	h, c, mono := &l.health, l.health.check, l.now.Mono
	l.endCheck()
	if c.rebalance {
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
