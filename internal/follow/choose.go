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
	current, rtt := l.session.Addr, l.now.Peer.RTT
	if l.unnamed() {
		return false
	}
	mayBeBetter := func(addr string) bool {
		_, measured := l.order.far[addr]
		return !measured || l.rank(addr) < l.rank(current)
	}
	near := l.now.Peer.Timed && rtt <= nearMargin
	return len(l.now.Addrs) == 1 || near && !slices.ContainsFunc(l.now.Addrs, mayBeBetter)
}

// rebalance moves a fresh replica to its preferred node among the near ones.
func (l *Link) rebalance(reports []report) {
	reports = slices.DeleteFunc(l.candidates(reports), func(r report) bool {
		return !l.healthy(r.Staleness) || l.avoids(r.Addr)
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
	here := report{Probed: Probed{Staleness: Never}, silent: true}
	if r := c.find(l.session.Addr); r != nil && l.session.Active() {
		here = *r
	}
	has := func(ok func(report) bool) bool { return slices.ContainsFunc(c.reports, ok) }
	l.outage.found = finding{
		cannotAnswer: l.session.Open() && !here.silent && here.Staleness > l.cfg.MaxStaleness,
		healthyNode:  has(func(r report) bool { return l.healthy(r.Staleness) }),
		otherKey: has(func(r report) bool { return r.Failure == OtherKey }) &&
			!has(func(r report) bool { return !r.pending && r.Failure == 0 }),
	}

	// A healthy node is left only if its voter list is outdated, or if the held session with it must be dead.
	isOutdated := l.now.Peer.Outdated && l.healthy(here.Staleness)
	if isOutdated {
		l.order.outdated[here.Addr] = outdated{l.now.Peer.Name, l.now.Mono}
	} else if l.healthy(here.Staleness) && l.session.State != Held {
		l.setback()
		return
	}

	// Take the most preferred healthy node, or else one that is less than half as stale.
	others := l.candidates(c.reports)
	i := slices.IndexFunc(others, func(r report) bool { return l.healthy(r.Staleness) })
	if i < 0 && !isOutdated {
		i = slices.IndexFunc(others, func(r report) bool { return r.Staleness < here.Staleness/2 })
	}
	switch {
	case i >= 0:
		if !isOutdated {
			l.setback()
		}
		l.move(others[i].Addr)
	case isOutdated && l.clusterRecovered():
		clear(l.order.outdated)
		l.do(AdoptVoters{})
	default:
		l.outage.found.noBetterNode = true
		if !has(func(r report) bool { return !r.silent || r.Failure == Unreached }) {
			l.setback()
		}
		if l.session.State == Held && l.health.answered {
			l.drop()
		}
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
