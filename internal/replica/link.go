package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/follow"
	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/shared/transport"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// linkState is what a mirror keeps for the actions of its link.
type linkState struct {
	session *session    // nil between two attempts
	peer    follow.Peer // the node of the session: see readPeerLocked
	// The running probes of a health check, and of the search for a node that renews the lease.
	checks, searches probes

	leveledAt time.Duration // when the table last had all that a node had, by elapsed
	// The oldest fresh read under way, or 0, when it has begun, and how long one usually takes.
	read             uint64
	readAt, readTook time.Duration

	hasDialed bool
	copied    bool // the table has had all that a node had, at copiedAt
	copiedAt  time.Duration
	sessions  uint64 // opened so far
	bytesIn   uint64 // of replication messages
	lastError error  // why the last session ended or failed to begin
}

var outOfResources = []syscall.Errno{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOBUFS}

// probes is a group of probes that end together.
type probes struct {
	ctx    context.Context
	cancel context.CancelFunc // nil if there are none
}

func (s *linkState) probesFor(renewal bool) *probes {
	if renewal {
		return &s.searches
	}
	return &s.checks
}

// tell hands an event to the link.
func (m *mirror) tell(e follow.Event) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tellLocked(e)
}

// tellLocked hands an event to the link, and carries out its actions.
func (m *mirror) tellLocked(e follow.Event) {
	if m.closed {
		return
	}
	s, mono := m.snap.Load(), m.clock.Mono()
	now := follow.Now{
		Mono: mono, Staleness: m.staleness(), Addrs: m.pool.Known(), Voters: m.core.Voters().Names, Peer: m.peer,
		Loading: !s.caughtUp || s.phase == remote, Covered: !m.copied && s.fallback != nil,
		Balanced: m.balancedLocked(), NodeStarting: m.nodeIsStarting(),
		Unproven: m.unprovenLocked(), Unleveled: m.elapsed.Mono() - m.leveledAt, Behind: m.core.Behind(),
		Term: m.termLocked(), Unread: m.unreadLocked(),
	}

	for _, a := range m.link.Step(now, e) {
		switch a := a.(type) {
		case follow.Dial:
			m.dialLocked(a.Addr)
		case follow.Hangup:
			if a.Silent {
				m.lastError = fmt.Errorf("%s: %w", m.session.addr, nodepool.ErrSilent)
			}
			m.hangupLocked()
		case follow.Resolve:
			m.spawn(func(ctx context.Context) {
				m.pool.Resolve(ctx)
				m.tell(follow.Resolved{})
			})
		case follow.Probe:
			m.probeLocked(a)
		case follow.CancelProbes:
			if p := m.probesFor(a.Renewal); p.cancel != nil {
				p.cancel()
				p.cancel = nil
			}
		case follow.CloseIdle:
			m.spawn(func(context.Context) { m.pool.CloseIdle() })
		case follow.AdoptVoters:
			m.logged.recovered = true
			_ = m.replicateLocked(replication.SetVoters{Voters: m.core.VotersOf(m.session.id)})
		}
	}

	if m.link.Deadline()-mono < m.nextTick-m.elapsed.Mono() {
		m.tickNow.Signal()
	}
	if !s.caughtUp && m.copied {
		m.publishFreshnessLocked()
	}
	m.publishReachLocked()
	m.openGateLocked()
	m.changed.Broadcast()
}

// readPeerLocked takes from core what the node has last said: its time, and what the link needs.
func (m *mirror) readPeerLocked() {
	m.peer = follow.Peer{}
	for _, p := range m.core.Peers() {
		m.noteNodeTimeLocked(p)
		m.leveledAt = max(m.leveledAt, p.View)
		voters := m.core.VotersOf(p.ID)
		m.peer = follow.Peer{
			Name: p.Name, RTT: p.RTT, Timed: p.Timed, Lag: follow.Never, Clients: p.Clients,
			Outdated: len(voters.Names) > 0 && voters.Hash != m.core.Voters().Hash,
		}
		if quorum, _ := m.core.FreshSince(); p.View > never && quorum > never {
			m.peer.Lag = p.View - quorum
		}
	}
	m.setNow()
}

// never is above the times by which core says that something has never happened, and below all others.
const never = time.Duration(-1 << 62)

// probeLocked asks a node for its staleness, and tells the link unless that has lost interest.
func (m *mirror) probeLocked(a follow.Probe) {
	p := m.probesFor(a.Renewal)
	if p.cancel == nil {
		p.ctx, p.cancel = context.WithCancel(m.ctx)
	}
	ctx := p.ctx
	m.goroutines.Go(func() {
		result := m.probe(transport.WithoutLateHandshake(ctx), a)
		result.Renewal = a.Renewal
		m.mu.Lock()
		defer m.mu.Unlock()
		if ctx.Err() == nil {
			m.tellLocked(result)
		}
	})
}

// probe sends a dummy lookup, whose response includes the node's staleness.
func (m *mirror) probe(ctx context.Context, a follow.Probe) follow.Probed {
	req := &revokdv1.LookupRequest{KeyId: uint64(m.snap.Load().cluster.ringID), Fingerprints: make([]byte, 16)}
	result, calls := follow.Probed{Addr: a.Addr, Staleness: follow.Never, RTT: follow.Never}, 1
	if a.Timed {
		calls = 3
	}

	for range calls {
		began := m.clock.Mono()
		res, err := replicationService(m.pool.Node(a.Addr)).Lookup(ctx, connect.NewRequest(req))
		if err != nil {
			failure := m.failureOf(m.pool.Explain(ctx, a.Addr, err))
			return follow.Probed{Addr: a.Addr, Staleness: follow.Never, Failure: failure}
		}
		result.RTT = min(result.RTT, m.clock.Mono()-began)
		if age := res.Msg.GetQuorumAge(); age.IsValid() {
			result.Staleness = age.AsDuration()
		}
	}
	return result
}

// failureOf says why a dial or probe has failed. A process that cannot open a socket learns nothing about the nodes, so
// that counts as a stall.
func (m *mirror) failureOf(err error) follow.Failure {
	if errno, ok := errors.AsType[syscall.Errno](err); ok && slices.Contains(outOfResources, errno) {
		m.stalledAt.Store(1)
	}
	if errors.Is(err, nodepool.ErrKeyChanged) {
		return follow.OtherKey
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" && op.Timeout() {
		return follow.Unreached
	}
	if strings.HasSuffix(err.Error(), "client connection lost") { // a ping has timed out; net/http has no sentinel
		return follow.Unreached
	}
	return follow.Failed
}

func replicationService(n nodepool.Node) revokdv1connect.ReplicationServiceClient {
	return revokdv1connect.NewReplicationServiceClient(n.HTTP, n.URL, connect.WithReadMaxBytes(1<<20))
}

// sorted returns addrs in the order in which calls try them.
func (m *mirror) sorted(addrs []string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.link.Sorted(addrs)
}

func (m *mirror) balanced() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.balancedLocked()
}

// balancedLocked reports whether a new connection to the only address may lead to another node.
func (m *mirror) balancedLocked() bool {
	return len(m.pool.Known()) == 1 && m.snap.Load().caughtUp && len(m.core.Voters().Names) > 1
}

// inOutage reports whether the nodes are gone, and not merely busy.
func (m *mirror) inOutage() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.link.Outage()
}
