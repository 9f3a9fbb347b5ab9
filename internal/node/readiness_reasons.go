package node

import (
	"fmt"
	"slices"
	"strings"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/settings"
)

// whyUnavailable explains why checks on this node cannot answer Active: the first obstacle, with its cause. The message
// stays the same as long as the cause does. m may be nil.
func (m *membership) whyUnavailable() health.Condition {
	if m == nil {
		return health.NotReady.New("the node is starting")
	}
	if why := m.stray.Load(); why != nil {
		return *why
	}

	st := m.status.Load()
	connected, behind := m.n.replicator.connectedNodes()
	firstVoters, _ := m.firstVoters()

	// First come the problems with reaching other nodes. A zero st.Config means that there is no list of voters yet.
	var why health.List
	if m.gossip == nil && len(connected) == 0 {
		why.Add(health.NotReady.New("no other node is connected"))
	}
	if m.gossip != nil {
		// The members may know this node's name at another address, for example after it has moved.
		if at, waits := m.gossip.Rival(); waits {
			return health.OldAddress.New(m.n.cfg.Name, at)
		}
		why = m.whyNoPeer(connected, st)
		if len(why) > 0 && !st.Config.IsZero() {
			return why[0]
		}
	}
	if awaited := m.missingFirstVoters(connected); awaited != "" && st.Config.IsZero() {
		why.Add(health.FirstVoterMissing.New(awaited))
	}

	// Then comes what the node lacks: a list of voters, the records of the others, or a quorum.
	differentClaims := m.peerDifferences().claimNameDifferences()
	switch {
	case m.awaitsRefill():
		why.Add(health.JournalLost.New())
	case st.Config.IsZero() && m.n.replayed.Load() && len(m.absentSiblings()) > 0:
		why.Add(m.absentSiblings()...)
	case st.Config.IsZero() && len(differentClaims) > 0:
		why.Add(health.ClaimNames.New(settings.Names(differentClaims)))
	case st.AwaitsBefore:
		why.Add(health.Restored.New(strings.Join(st.Waits, "; ")))
	case st.Config.IsZero() && len(st.Waits) > 0:
		why.Add(health.NotReady.New("no voters yet: " + strings.Join(st.Waits, "; ")))
	case st.Config.IsZero() && m.cfg.namesFirstVoters() && !slices.Contains(firstVoters, m.n.cfg.Name):
		why.Add(health.NotReady.New(
			"no voters yet, and this node is not one of the first voters, so it only joins"))
	case st.Config.IsZero() && m.cfg.BootstrapExpect > 0 && behind > 0:
		why.Add(health.NotReady.New(fmt.Sprintf(
			"no voters yet: this node must first have the records of the others: about %d are missing", behind)))
	case st.Config.IsZero() && m.cfg.BootstrapExpect > 0 && len(connected) > 0:
		why.Add(health.NotReady.New("no voters yet: the others have not reported yet what they hold"))
	case st.Config.IsZero() && len(connected) > 0:
		why.Add(health.NoFirstVoters.New())
	case st.Config.IsZero(): // no node is connected, which why says already
	case !m.n.caughtUp.Load() && behind == 0:
		why.Add(health.NotReady.New("this node must catch up with another one"))
	case !m.n.caughtUp.Load():
		why.Add(health.NotReady.New(
			fmt.Sprintf("this node must catch up with another one: about %d records are missing", behind)))
	default:
		absent := m.absentVoters(connected, st)
		if len(absent) == 0 {
			absent.Add(health.NotReady.New("all are connected, but have not reported yet what they hold"))
		}
		why.Add(health.NoQuorum.New().Because(absent, ", "))
	}

	// If no node is connected at all, whyNoPeer has named the unreached members already.
	if st.Config.IsZero() && m.gossip != nil && len(connected) > 0 {
		why.Add(m.unreachedMembers(connected)...)
	}
	return health.NotReady.New("").Because(why, "; ")
}

// whyNoPeer explains why no peer is connected. It returns nil if one is.
func (m *membership) whyNoPeer(connected []string, st *voters.Status) health.List {
	if len(connected) > 0 {
		return nil
	}

	causes := m.unreachedMembers(connected)
	if len(causes) == 0 {
		causes = m.gossip.Conditions()
	}
	switch {
	case len(causes) > 0:
		return health.List{health.NotReady.New("no other node is connected: ").Because(causes, "; ")}
	case st.Config.IsZero() && st.Before.IsZero() && m.cfg.BootstrapExpect == 0 && len(m.cfg.Gossip.Seeds) == 0:
		return health.List{health.NotReady.New("no other node is known: name one with --join, " +
			"or use --bootstrap-expect 1 to start a cluster with only this node")}
	}
	return health.List{health.NotReady.New("no other node is connected: none has been found yet")}
}

// unreachedMembers returns a reason for each member that gossip reaches, but that has no session or has not sent its
// settings. A session alone does not prove that the member's advertised address is right, because the member may have
// dialed this node. The settings do, because they are fetched from that address.
func (m *membership) unreachedMembers(connected []string) (reasons health.List) {
	for _, p := range m.gossip.Members() {
		_, hasSettings := m.peerDifferences()[p.Name]
		reached := slices.Contains(connected, p.Name) && (hasSettings || m.n.cfg.Digests == nil)
		if !reached && p.Name != m.n.cfg.Name && p.Status != cluster.Left && p.Status != cluster.Dead {
			reasons.Add(m.whyNoSession(p))
		}
	}
	return reasons
}

// whyNoSession returns the reason why there is no session with a member that gossip reaches.
func (m *membership) whyNoSession(p cluster.Member) health.Condition {
	m.mu.Lock()
	defer m.mu.Unlock()
	why := "it has not been reached yet"
	if d := m.dials[p.Name]; d != nil && d.lastErr != nil {
		why = strings.ReplaceAll(d.lastErr.Error(), "\n", " ")
	}
	return health.NoStream.New(p.Name, p.Meta.APIAddr, why)
}

// absentVoters explains, for each voter that does not count towards a quorum, why it does not.
func (m *membership) absentVoters(connected []string, st *voters.Status) (reasons health.List) {
	members := map[string]cluster.Member{}
	if m.gossip != nil {
		for _, p := range m.gossip.Members() {
			members[p.Name] = p
		}
	}

	for _, v := range st.Config.Voters {
		p, known := members[v.Name]
		switch {
		case v.Name == m.n.cfg.Name && v.Incarnation == voters.Incarnation(m.n.replicator.incarnation) && !v.Silent:
		// This node counts.
		case v.Name == m.n.cfg.Name:
			reasons.Add(health.NotReady.New("this node has other data than before and has to catch up"))
		case slices.Contains(st.Changed, v.Name):
			reasons.Add(health.DataLost.New(v.Name).For(v.Name))
		case v.Silent && slices.Contains(connected, v.Name):
			reasons.Add(health.NotReady.New(v.Name + " has other data than before and has to catch up"))
		case slices.Contains(connected, v.Name):
		// A connected voter counts.
		case !known:
			reasons.Add(health.NotReady.New(v.Name + " has not been seen"))
		case p.Status == cluster.Alive || p.Status == cluster.Suspect:
			reasons.Add(m.whyNoSession(p))
		case p.Status == cluster.Left:
			reasons.Add(health.NotReady.New(v.Name + " has shut down"))
		default:
			reasons.Add(health.NotReady.New(v.Name + " is " + p.Status.String()))
		}
	}
	return reasons
}

// connectedNodes returns the connected peer nodes, and the most records by which this node lags behind any one of them.
func (r *replicator) connectedNodes() (names []string, behind uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.core == nil {
		return nil, 0
	}

	for _, p := range r.core.NodePeers() {
		if p.Incarnation != (replication.Incarnation{}) {
			names = append(names, p.Name)
			behind = max(behind, p.Ahead)
		}
	}
	return names, behind
}
