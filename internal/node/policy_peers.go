package node

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/settings"
)

const (
	// policyPollInterval is how often a node asks each peer for its policy.
	policyPollInterval = time.Minute

	// peerPolicyTimeout is how long a starting or joining node waits for the policies of other nodes.
	peerPolicyTimeout = 10 * time.Second

	// lowerLifetimeWarning is logged when a node adopts a peer's lower limit.
	lowerLifetimeWarning = "another node has or had a lower max_token_lifetime, so older tokens expire by it here too"
)

// pollPoliciesLoop polls the peers for their policies and applies their token lifetime limits here too, until ctx ends.
// A revocation is kept only for the token lifetime that its writing node assumes. If this node allowed a longer
// lifetime, it would accept revoked tokens once their revocation had expired, perhaps even before this node joined. The
// loop also compares the settings: see settings.go.
func (m *membership) pollPoliciesLoop(ctx context.Context) error {
	// The state of the loop. Times are readings of the monotonic clock.
	askedAt := map[string]time.Duration{}      // when each peer was last asked; at startup, only peers that answered
	var firstAskedAt time.Duration             // when the first peer was asked
	var comparedAt time.Duration               // when the settings were last compared
	waitingSince := m.n.cfg.Clock.Mono()       // since when the conditions for endJoining, below, have held
	peers := map[string]*settings.Set{}        // the last answer of each connected peer
	var sessions map[string]replication.PeerID // the session of each peer at the last tick

	return m.n.every(ctx, sessionCheckInterval, func() {
		formerSessions := sessions
		sessions = m.n.replicator.peerSessions()
		names, _ := m.n.replicator.connectedNodes()
		now := m.n.cfg.Clock.Mono()
		formerPeers := maps.Clone(peers)
		compareDue := now-comparedAt >= compareSettingsInterval

		// Forget the peers whose session has ended. A peer can restart with other settings between two ticks, and then
		// only its new session shows that.
		sessionEnded := func(name string) bool {
			return !slices.Contains(names, name) || sessions[name] != formerSessions[name]
		}
		maps.DeleteFunc(peers, func(name string, _ *settings.Set) bool { return sessionEnded(name) })
		maps.DeleteFunc(askedAt, func(name string, _ time.Duration) bool { return sessionEnded(name) })

		// Compare the settings before asking, so that the peers that differ are asked again below: their settings may
		// have changed since their last answer.
		var differing differencesByPeer
		if compareDue {
			comparedAt = now
			differing = m.compareSettings(peers)
		}

		// Ask the peers that are due. A node that needs the writer's policy asks at every tick.
		needsWriterPolicy := m.n.needsWriterPolicy()
		next := make(map[string]time.Duration, len(names))
		for _, name := range names {
			at, ok := askedAt[name]
			if !ok || needsWriterPolicy || now-at >= policyPollInterval ||
				compareDue && (peers[name] == nil || len(differing[name]) > 0) {
				theirs := m.pollPeer(ctx, name)
				at = now
				ok = theirs != nil
				if ok {
					peers[name] = theirs
				}
			}
			// During startup, leave out a peer that has not answered, so that it is asked again at the next tick.
			if ok || m.policiesKnown.Load() {
				next[name] = at
			}
		}
		askedAt = next

		// Publish how the settings differ.
		if !maps.Equal(peers, formerPeers) {
			m.differences.Store(new(m.compareSettings(peers)))
		} else if compareDue {
			m.differences.Store(new(differing))
		}
		m.updateNewcomer(ctx)

		// If a quorum and all connected peers have answered for a while and this node is still joining, the nodes that
		// wrote the records are gone. This node's lifetimes must then stand for theirs.
		if !needsWriterPolicy || len(peers) < len(names) || !m.n.available() {
			waitingSince = now
		} else if now-waitingSince >= peerPolicyTimeout {
			_ = m.n.endJoining(ctx) // Ready reports a failure of the disk, and the next tick retries
		}

		// At startup, the policies count as known once all peers have answered, or after the timeout.
		if m.policiesKnown.Load() || len(names) == 0 {
			return
		}
		if firstAskedAt == 0 {
			firstAskedAt = max(now, 1) // 0 means unset
		}
		allAnswered := len(askedAt) == len(names)
		if !allAnswered && now-firstAskedAt < peerPolicyTimeout {
			return
		}
		if !allAnswered {
			m.n.log.Warn("some nodes have not sent their token lifetimes; " +
				"until they do, this node uses its own settings")
		}
		m.policiesKnown.Store(true)
		m.n.replicator.refreshStaleness()
	})
}

// pollPeer fetches a peer's settings and applies its token lifetimes. It returns nil if that fails. It also exchanges
// statistics of tokens, so that a starting node has them before it takes a write.
func (m *membership) pollPeer(ctx context.Context, name string) *settings.Set {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()

	var theirs settings.Set
	var err error
	theirs.Policy, err = m.cfg.Policy(ctx, name, m.addrOf(name))
	if err == nil {
		err = m.n.adoptPeerLimits(ctx, name, &theirs.Policy)
	}
	if err == nil && m.cfg.Digests != nil {
		theirs.Digests, err = m.cfg.Digests(ctx, name, m.addrOf(name))
	}
	if err != nil {
		m.n.log.Debug("the policy of another node cannot be used", "node", name, "error", err)
		return nil
	}

	if m.cfg.Share != nil {
		m.exchangeReports(ctx, name)
	}
	return &theirs
}

// addrOf returns the address of a member's API, or "".
func (m *membership) addrOf(name string) (addr string) {
	if m.gossip != nil {
		for _, p := range m.gossip.Members() {
			if p.Name == name {
				addr = p.Meta.APIAddr
			}
		}
	}
	return addr
}

// adoptPeerLimits adds the token lifetime limits of a peer's validated policy to the policy in force.
func (n *Node) adoptPeerLimits(ctx context.Context, name string, theirs *revocation.Policy) error {
	n.policyMu.Lock()
	defer n.policyMu.Unlock()
	if n.joining() {
		return n.inheritFromPeer(ctx, name, theirs)
	}

	current := n.table.Policy()
	next := withLimitsOf(n.table.Policy(), theirs, n.oldLimitsUntil())

	// Skip the update if the limits in force still cover the next two polls. A lasting difference in settings then
	// costs one write per hour, not one per poll.
	soon := max(n.Now(), n.cfg.Clock.Now().UnixMilli()) + 2*policyPollInterval.Milliseconds()
	if equalPolicies(current, next) || equalPolicies(current, withLimitsOf(current, theirs, soon)) {
		return nil
	}

	n.log.Warn(lowerLifetimeWarning, "node", name)
	return n.storeAndApplyPolicy(ctx, &housekeeping{nextPolicy: next})
}
