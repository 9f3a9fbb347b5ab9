package cluster

import (
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
)

// strangerMemory is how long a stranger is reported after the last meeting. It spans several join rounds, also if they
// wait for unreachable peers.
const strangerMemory = 30 * time.Second

// stranger is a refused node of other kin, whose cluster a seed connects with this node. Either an address was reused,
// or a cluster has split. Only an operator knows which.
type stranger struct {
	addr netip.AddrPort
	met  time.Duration // on the monotonic clock
}

// recordCaller records a refused node as a stranger if one of its seeds leads to this node's cluster.
func (t *memberTable) recordCaller(n *memberlist.Node) {
	meta, _ := decodeMeta(n.Meta)
	addr, _ := addrPort(n.Addr, n.Port)
	a := &t.adoption
	a.mu.Lock()
	defer a.mu.Unlock()
	if own := a.meta(); meta.asks.overlaps(own.ids()) {
		a.senior = stranger{addr, t.clock.Mono()}
	}
}

// recordCalled records a stranger to which a seed of this node leads. The caller holds mu.
func (a *adoption) recordCalled(s stranger, k Kin) {
	if len(k) > kinIDSize {
		a.senior = s
	} else {
		a.junior = s
	}
}

// Strangers returns the gossip addresses of two nodes that were lately refused for their voters. senior is one to which
// an only voter must yield: its seed leads here, or it has several voters. junior is an only voter to which a seed of
// this node leads. Each is invalid if there is no such node.
func (m *Members) Strangers() (senior, junior netip.AddrPort) {
	live, _, _ := m.peersByStatus()
	current := func(s stranger) netip.AddrPort {
		if m.table.clock.Mono()-s.met >= strangerMemory || slices.Contains(addresses(live), s.addr) {
			return netip.AddrPort{}
		}
		return s.addr
	}

	a := &m.table.adoption
	a.mu.Lock()
	defer a.mu.Unlock()
	return current(a.senior), current(a.junior)
}
