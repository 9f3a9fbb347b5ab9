package follow

import (
	"cmp"
	"hash/maphash"
	"maps"
	"slices"
	"time"
)

const (
	// avoidTime is how long the link avoids a node that has refused a session or had an outdated voter list.
	avoidTime = time.Minute
	// A node is near if its round trip takes at most twice as long as the shortest one, plus nearMargin.
	nearMargin = 5 * time.Millisecond
)

// order is what the link has learned about the nodes, by address.
type order struct {
	first    string                   // the node in use, or the one to try first
	far      map[string]bool          // the healthy nodes of the last look for a nearer one
	avoided  map[string]time.Duration // when each has last refused a session that the link had moved to
	outdated map[string]outdated
}

// outdated is a healthy node whose voter list is older than the one that the replica follows.
type outdated struct {
	name string
	at   time.Duration
}

func (o *order) forget(mono time.Duration) {
	maps.DeleteFunc(o.outdated, func(_ string, e outdated) bool { return mono-e.at >= avoidTime })
	maps.DeleteFunc(o.avoided, func(_ string, at time.Duration) bool { return mono-at >= avoidTime })
}

// Sorted returns a copy of addrs with the current node first, and the others by preference.
func (l *Link) Sorted(addrs []string) []string {
	first := l.order.first
	return slices.SortedFunc(slices.Values(addrs), func(a, b string) int {
		return cmp.Or(trueLast(a != first, b != first), l.compare(a, b))
	})
}

// compare sorts the better of two nodes first.
func (l *Link) compare(a, b string) int {
	return cmp.Or(
		trueLast(l.avoids(a), l.avoids(b)), trueLast(l.order.far[a], l.order.far[b]), cmp.Compare(l.rank(a), l.rank(b)),
	)
}

func (l *Link) rank(addr string) uint64 { return maphash.String(l.cfg.Seed, addr) }

func (l *Link) avoids(addr string) bool {
	at, ok := l.order.avoided[addr]
	return ok && l.now.Mono-at < avoidTime
}

// avoidIfChosen keeps the link from moving to the node of the failed session again and again.
func (l *Link) avoidIfChosen() {
	if l.session.chosen {
		l.order.avoided[l.session.Addr] = l.now.Mono
	}
}

// trueLast compares two booleans for sorting.
func trueLast(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// candidates returns the reports by preference, without the nodes whose voter list is outdated.
func (l *Link) candidates(reports []report) []report {
	list := slices.DeleteFunc(slices.Clone(reports), func(r report) bool {
		_, ok := l.order.outdated[r.Addr]
		return ok
	})
	slices.SortFunc(list, func(a, b report) int { return l.compare(a.Addr, b.Addr) })
	return list
}

// settled reports whether a look for a nearer node would only cost connections: the link knows how far all nodes are,
// and follows the one that it likes best, which is near however near the others may be.
func (l *Link) settled() bool {
	switch {
	case l.unnamed():
		return false
	case len(l.now.Addrs) == 1:
		return true
	case l.now.Peer.Timed && l.now.Peer.RTT <= nearMargin:
		return !slices.ContainsFunc(l.now.Addrs, l.mayBeBetter)
	}
	return false
}

// mayBeBetter reports whether a look for a nearer node may prefer addr to a current node that is near.
func (l *Link) mayBeBetter(addr string) bool {
	_, measured := l.order.far[addr]
	return !measured || l.rank(addr) < l.rank(l.session.Addr)
}

// rebalance moves a fresh replica to its preferred node among the near ones.
func (l *Link) rebalance(reports []report) {
	reports = slices.DeleteFunc(l.candidates(reports), func(r report) bool {
		return !l.saysHealthy(r) || l.avoids(r.Addr)
	})
	if len(reports) == 0 {
		return
	}

	nearest := slices.MinFunc(reports, func(a, b report) int { return cmp.Compare(a.RTT, b.RTT) })
	clear(l.order.far)
	for _, r := range reports {
		l.order.far[r.Addr] = r.RTT > 2*nearest.RTT+nearMargin
	}
	if best := l.candidates(reports)[0].Addr; l.session.Active() && l.session.Addr != best {
		l.move(best)
	}
}

// failOver moves a stale replica to a fresher node. If all nodes are about equally stale, it stays.
func (l *Link) failOver(c *check) {
	here := l.currentReport(c)
	l.outage.found = finding{
		cannotAnswer: l.cannotAnswer(here),
		healthyNode:  slices.ContainsFunc(c.reports, l.saysHealthy),
		otherKey:     c.onlyOtherKeys(),
	}

	switch {
	case !l.saysHealthy(here):
		l.leaveFailing(c, here)
	case l.now.Peer.Outdated:
		l.leaveOutdated(c)
	case l.session.State == Held: // the node is healthy, so the session with it must be dead
		l.leaveFailing(c, here)
	default: // the node has been suspected without reason
		l.setback()
	}
}

// currentReport returns the report on the node of the session. Without either, it is that of a silent node.
func (l *Link) currentReport(c *check) report {
	if r := c.find(l.session.Addr); r != nil && l.session.Active() {
		return *r
	}
	return report{Probed: Probed{Staleness: Never}}
}

func (l *Link) saysHealthy(r report) bool { return l.healthy(r.Staleness) }

// cannotAnswer reports whether the node of an open session has said that it is not ready, or too stale.
func (l *Link) cannotAnswer(here report) bool {
	if here.silent() { // it may only be busy
		return false
	}
	return l.session.Open() && here.Staleness > l.cfg.MaxStaleness
}

// onlyOtherKeys reports whether a node has another fingerprint key, and none has answered with this one.
func (c *check) onlyOtherKeys() bool {
	hasOtherKey := func(r report) bool { return r.Failure == OtherKey }
	return slices.ContainsFunc(c.reports, hasOtherKey) && !c.has(probeAnswered)
}

// leaveFailing moves to the most preferred healthy node, or else to one that is less than half as stale.
func (l *Link) leaveFailing(c *check, here report) {
	others := l.candidates(c.reports)
	i := slices.IndexFunc(others, l.saysHealthy)
	if i < 0 {
		i = slices.IndexFunc(others, func(r report) bool { return r.Staleness < here.Staleness/2 })
	}
	if i < 0 {
		l.stay(c)
		return
	}
	l.setback()
	l.move(others[i].Addr)
}

// leaveOutdated leaves a healthy node with an outdated voter list, but only for another healthy one.
func (l *Link) leaveOutdated(c *check) {
	l.order.outdated[l.session.Addr] = outdated{l.now.Peer.Name, l.now.Mono}
	others := l.candidates(c.reports)
	switch i := slices.IndexFunc(others, l.saysHealthy); {
	case i >= 0:
		l.move(others[i].Addr)
	case l.clusterRecovered():
		clear(l.order.outdated)
		l.do(AdoptVoters{})
	default:
		l.stay(c)
	}
}

// stay notes that the check has found no better node.
func (l *Link) stay(c *check) {
	l.outage.found.noBetterNode = true
	if !c.has(probeAnswered, probeRefused, probeUnreached) { // all nodes may be overloaded
		l.setback()
	}
	if l.session.State == Held && l.health.answered { // a session is held only while all nodes are silent
		l.drop()
	}
}

// clusterRecovered reports whether the cluster has restarted with an older voter list, as after a restore from a
// backup. That takes a majority, because a minority with such a list may be leftover nodes that lack confirmed writes.
func (l *Link) clusterRecovered() bool {
	voters := map[string]bool{}
	for _, e := range l.order.outdated {
		if slices.Contains(l.now.Voters, e.name) {
			voters[e.name] = true
		}
	}
	return len(voters) > len(l.now.Voters)/2 || len(l.order.outdated) > len(l.now.Addrs)/2
}
