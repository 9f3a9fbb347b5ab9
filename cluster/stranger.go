package cluster

import (
	"net/netip"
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
	kin  Kin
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
		a.stranger = stranger{addr, meta.Kin, t.clock.Mono()}
	}
}

// Stranger returns the gossip address of a node that is refused for its voters, although a seed of either side has
// lately led to the other. ok is false if there is none.
func (m *Members) Stranger() (addr netip.AddrPort, ok bool) {
	a := &m.table.adoption
	a.mu.Lock()
	s := a.stranger
	a.mu.Unlock()
	return s.addr, m.table.clock.Mono()-s.met < strangerMemory && !m.Admits(s.kin)
}
