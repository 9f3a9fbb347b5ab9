package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/revokd/revokd/internal/shared/platform"
)

// ErrName is matched by the error of [Members.Run] if another running node has the same name.
var ErrName = errors.New("cluster: the name is taken")

const (
	maxConflictPings     = 3                      // pings sent to find out whether another node has this node's name
	nameCheckInterval    = 500 * time.Millisecond // longest pause between join rounds until this node owns its name
	conflictWarnInterval = time.Minute            // interval between warnings about a duplicate name
)

// nameClaim is an address, other than this node's own, that gossip has announced under this node's name.
type nameClaim struct {
	addr netip.AddrPort
	at   time.Duration // time of the last announcement on the monotonic clock; 0 if there was none
}

// Named reports whether this node owns its name: it has met another member, and no member knows the name at another
// address. Until then, a request addressed to the name could be meant for another node.
func (m *Members) Named() bool { return m.ownsName.Load() }

// Rival returns the other address, if any, under which the members list this node's name. The bool is true while that
// conflict keeps this node from owning its name: see [Members.Named].
func (m *Members) Rival() (netip.AddrPort, bool) {
	r := m.table.lastConflictingClaim()
	return r.addr, r.at != 0 && !m.ownsName.Load()
}

// claimName checks for a name conflict after a join round. began is the monotonic start time of the round, and met
// reports whether a join succeeded. An error is fatal: another running node has the name.
//
// Members bind a name to its first address until they declare that node dead. If a node answers at that address, it
// keeps the name. If none does, either this is the same node at a new address or the other one is partitioned. This
// node cannot tell which, so it waits until the members declare the old address dead.
func (m *Members) claimName(ctx context.Context, began time.Duration, met bool) error {
	r := m.table.lastConflictingClaim()
	announced := r.at >= began && r.at != 0
	switch {
	case m.ownsName.Load():
		// This node had the name first and keeps it. The other node is the one to stop.
		if announced && (m.conflictWarnedAt == 0 || r.at-m.conflictWarnedAt >= conflictWarnInterval) {
			m.conflictWarnedAt = r.at
			m.log.Warn("another node has the same name: give this one its own (--node-name)",
				"name", m.cfg.Name, "address", r.addr.String())
		}
		return nil
	case !announced:
		// No conflict was reported in this round. A join exchanges whole member lists, so if one has succeeded, it
		// would have revealed another node with this name.
		if met {
			m.ownsName.Store(true)
		}
		return nil
	}

	// The members know the name at another address. Find out whether a node runs there.
	answers, noRival := m.pingConflictingNode(ctx, r.addr)
	switch {
	case ctx.Err() != nil:
	case noRival:
		m.ownsName.Store(true)
	case answers:
		return fmt.Errorf("%w: a node called %s runs at %s: give this one its own name (--node-name), "+
			"or stop the other", ErrName, m.cfg.Name, r.addr)
	case m.conflictWarnedAt == 0:
		m.conflictWarnedAt = r.at
		m.log.Warn("the members know this node at another address, where nobody answers: "+
			"it waits until they have given up that address", "name", m.cfg.Name, "address", r.addr.String())
	}
	return nil
}

// pingConflictingNode reports whether a node with this node's name answers at the given address. noRival is true if no
// other node can be there, because the port is closed on this machine or because the ping came back to this node.
func (m *Members) pingConflictingNode(ctx context.Context, at netip.AddrPort) (answers, noRival bool) {
	if at.Addr() == m.table.local().Addr.Addr() { // on the same machine a closed port proves that nobody is there
		conn, err := m.transport.DialTimeout(at.String(), nameCheckInterval)
		if errors.Is(err, platform.ErrConnRefused) {
			return false, true
		}
		if err == nil {
			conn.Close()
		}
	}

	for range maxConflictPings {
		if ctx.Err() != nil {
			return false, false
		}
		if _, err := m.memberlist.Ping(m.cfg.Name, net.UDPAddrFromAddrPort(at)); err == nil {
			return true, m.transport.inFilter.sawOwnPing.Load() // this node may be reachable at both addresses
		}
	}
	return false, false
}

func (t *memberTable) lastConflictingClaim() nameClaim {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.conflictingClaim
}

// NotifyConflict is called by memberlist when a known name is announced at a second address. It counts the conflict
// and, if the name is this node's, records that address for claimName.
func (t *memberTable) NotifyConflict(_, other *memberlist.Node) {
	t.conflicts.Add(1)
	addr, ok := addrPort(other.Addr, other.Port)
	if !ok || other.Name != t.self {
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.conflictingClaim = nameClaim{addr, max(t.clock.Mono(), 1)}
}
