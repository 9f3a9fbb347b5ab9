package node

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/settings"
	"github.com/revokd/revokd/revocation"
)

const (
	policyEvery = time.Minute
	// policyWait is how long a start waits for the policies of other nodes.
	policyWait = 10 * time.Second

	lowerElsewhere = "another node has or had a lower max_token_lifetime, so older tokens expire by it here too"
)

// policiesLoop polls the peers for their policies and applies their token lifetime limits here too, until ctx ends. A
// revocation is kept only for the token lifetime that its writing node assumes. If this node allowed a longer lifetime,
// it would accept revoked tokens once their revocation had expired, perhaps even before this node joined. The loop also
// compares the settings: see settings.go.
func (m *membership) policiesLoop(ctx context.Context) error {
	heard := map[string]time.Duration{} // when each peer was last asked; at startup, only peers that answered
	var since time.Duration             // when the first peer was asked
	var compared time.Duration          // when the settings were last compared
	waiting := m.n.cfg.Clock.Mono()     // when a joining node last had no records, no quorum or a silent peer
	peers := map[string]*settings.Set{} // the last answer of each connected peer
	var sessions map[string]replication.PeerID
	return m.n.every(ctx, sessionsEvery, func() {
		former := sessions
		sessions = m.n.replicator.peerSessions()
		names, _ := m.n.replicator.others()
		now := m.n.cfg.Clock.Mono()
		before, due := maps.Clone(peers), now-compared >= compareEvery
		// A peer can restart with other settings between two ticks, and then only its session shows that.
		ended := func(name string) bool { return !slices.Contains(names, name) || sessions[name] != former[name] }
		maps.DeleteFunc(peers, func(name string, _ *settings.Set) bool { return ended(name) })
		maps.DeleteFunc(heard, func(name string, _ time.Duration) bool { return ended(name) })
		var differing differences
		if due { // a peer that seems to differ may have been changed too
			compared, differing = now, m.compareSettings(peers)
		}
		copied := m.n.joining() && !m.n.Unused() // some node has written, and this one does not know under which policy
		next := make(map[string]time.Duration, len(names))
		for _, name := range names {
			at, ok := heard[name]
			if !ok || copied || now-at >= policyEvery || due && (peers[name] == nil || len(differing[name]) > 0) {
				theirs := m.ask(ctx, name)
				at, ok = now, theirs != nil
				if ok {
					peers[name] = theirs
				}
			}
			if ok || m.policiesKnown.Load() {
				next[name] = at
			}
		}
		heard = next
		if !maps.Equal(peers, before) {
			m.publishDifferences(m.compareSettings(peers))
		} else if due {
			m.publishDifferences(differing)
		}
		m.settleNewcomer(ctx)
		if !copied || len(peers) < len(names) || !m.n.available() {
			waiting = now
		} else if now-waiting >= policyWait { // the writers are gone, so this node's lifetimes must stand for theirs
			_ = m.n.endJoining(ctx) // Ready reports a failure of the disk, and the next tick retries
		}
		if m.policiesKnown.Load() || len(names) == 0 {
			return
		}
		if since == 0 {
			since = max(now, 1)
		}
		all := len(heard) == len(names)
		if !all && now-since < policyWait {
			return
		}
		if !all {
			m.n.log.Warn("some nodes have not sent their token lifetimes; until they do, this node uses its own settings")
		}
		m.policiesKnown.Store(true)
		m.n.replicator.refreshView()
	})
}

// ask fetches a peer's settings and applies its token lifetimes. It returns nil if that fails. It also exchanges
// reports on tokens, so that a node that starts has them before it takes a write.
func (m *membership) ask(ctx context.Context, name string) *settings.Set {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	var theirs settings.Set
	var err error
	theirs.Policy, err = m.cfg.Policy(ctx, name, m.addrOf(name))
	if err == nil {
		err = m.n.follow(ctx, name, &theirs.Policy)
	}
	if err == nil && m.cfg.Digests != nil {
		theirs.Digests, err = m.cfg.Digests(ctx, name, m.addrOf(name))
	}
	if err != nil {
		m.n.log.Debug("the policy of another node cannot be used", "node", name, "error", err)
		return nil
	}
	if m.cfg.Share != nil {
		m.share(ctx, name)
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

// follow adds the token lifetime limits of a peer's validated policy to the policy in force.
func (n *Node) follow(ctx context.Context, name string, theirs *revocation.Policy) error {
	n.settings.Lock()
	defer n.settings.Unlock()
	if n.joining() {
		return n.join(ctx, name, theirs)
	}

	held, next := n.table.Policy(), succeeded(n.table.Policy(), theirs, n.raisedAt())
	// Skip the update if the limits in force still cover the next two polls. A lasting difference in settings then
	// costs one write per hour, not one per poll.
	soon := max(n.Now(), n.cfg.Clock.Now().UnixMilli()) + 2*policyEvery.Milliseconds()
	if same(held, next) || same(held, succeeded(held, theirs, soon)) {
		return nil
	}
	n.log.Warn(lowerElsewhere, "node", name)
	return n.putInForce(ctx, &housekeeping{next: next})
}
