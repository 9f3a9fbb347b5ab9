package node

import (
	"fmt"
	"slices"
	"strings"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/internal/notready"
	"github.com/revokd/revokd/internal/settings"
)

// whyUnavailable explains why checks on this node cannot answer Active: the first obstacle, with its cause. The message
// stays the same as long as the cause does. m may be nil.
func (m *membership) whyUnavailable() notready.Reason {
	if m == nil {
		return notready.Plain("the node is starting")
	}

	st := m.status.Load()
	connected, behind := m.n.replicator.connectedNodes()
	firstVoters, _ := m.firstVoters()

	// First come the problems with reaching other nodes. A zero st.Config means that there is no list of voters yet.
	var why []notready.Reason
	if m.gossip == nil && len(connected) == 0 {
		why = append(why, notready.Plain("no other node is connected"))
	}
	if m.gossip != nil {
		// The members may know this node's name at another address, for example after it has moved.
		if at, waits := m.gossip.Rival(); waits {
			return notready.New(notready.OldAddress, fmt.Sprintf("the members know %s at %s, where nobody answers: "+
				"this node waits until they have given that address up", m.n.cfg.Name, at))
		}
		why = m.whyNoPeer(connected, st)
		if len(why) > 0 && !st.Config.IsZero() {
			return why[0]
		}
	}
	if awaited := m.missingFirstVoters(connected); awaited != "" && st.Config.IsZero() {
		why = append(why, notready.New(notready.FirstVoterMissing, awaited))
	}

	// Then comes what the node lacks: a list of voters, the records of the others, or a quorum.
	differentClaims := m.peerDifferences().claimNameDifferences()
	switch {
	case st.Config.IsZero() && m.n.replayed.Load() && len(m.absentSiblings()) > 0:
		why = append(why, m.absentSiblings()...)
	case st.Config.IsZero() && len(differentClaims) > 0:
		why = append(why, notready.New(notready.ClaimNames,
			"no voters yet: the nodes have different claim names: "+settings.Names(differentClaims)))
	case st.Config.IsZero() && len(st.Waits) > 0 && strings.HasPrefix(st.Waits[0], notready.KnownVoters):
		why = append(why, notready.New(notready.Restored, "no voters yet: "+strings.Join(st.Waits, "; ")))
	case st.Config.IsZero() && len(st.Waits) > 0:
		why = append(why, notready.Plain("no voters yet: "+strings.Join(st.Waits, "; ")))
	case st.Config.IsZero() && m.cfg.namesFirstVoters() && !slices.Contains(firstVoters, m.n.cfg.Name):
		why = append(why, notready.Plain(
			"no voters yet, and this node is not one of the first voters, so it only joins"))
	case st.Config.IsZero() && m.cfg.BootstrapExpect > 0 && behind > 0:
		why = append(why, notready.Plain(fmt.Sprintf(
			"no voters yet: this node must first have the records of the others: about %d are missing", behind)))
	case st.Config.IsZero() && m.cfg.BootstrapExpect > 0 && len(connected) > 0:
		why = append(why, notready.Plain("no voters yet: the others have not reported yet what they hold"))
	case st.Config.IsZero() && len(connected) > 0:
		why = append(why, notready.New(notready.NoFirstVoters,
			"no voters yet, and this node was not told to form the first list: "+
				"the nodes of a new cluster need --first-voters with their names"))
	case st.Config.IsZero(): // no node is connected, which why says already
	case !m.n.caughtUp.Load() && behind == 0:
		why = append(why, notready.Plain("this node must catch up with another one"))
	case !m.n.caughtUp.Load():
		why = append(why, notready.Plain(
			fmt.Sprintf("this node must catch up with another one: about %d records are missing", behind)))
	default:
		absent := m.absentVoters(connected, st)
		if len(absent) == 0 {
			absent = append(absent, notready.Plain("all are connected, but have not reported yet what they hold"))
		}
		why = append(why, notready.New(notready.NoQuorum, "no view of a majority of the voters: ").
			Because(absent, ", "))
	}

	// If no node is connected at all, whyNoPeer has named the unreached members already.
	if st.Config.IsZero() && m.gossip != nil && len(connected) > 0 {
		why = append(why, m.unreachedMembers(connected)...)
	}
	return notready.Reason{}.Because(why, "; ")
}

// whyNoPeer explains why no peer is connected. It returns nil if one is.
func (m *membership) whyNoPeer(connected []string, st *voters.Status) []notready.Reason {
	if len(connected) > 0 {
		return nil
	}

	causes := m.unreachedMembers(connected)
	if len(causes) == 0 {
		causes = notready.OfGossip(m.gossip)
	}
	switch {
	case len(causes) > 0:
		return []notready.Reason{notready.Plain("no other node is connected: ").Because(causes, "; ")}
	case st.Config.IsZero() && st.Before.IsZero() && m.cfg.BootstrapExpect == 0 && len(m.cfg.Gossip.Seeds) == 0:
		return []notready.Reason{notready.Plain("no other node is known: name one with --join, " +
			"or use --bootstrap-expect 1 to start a cluster with only this node")}
	}
	return []notready.Reason{notready.Plain("no other node is connected: none has been found yet")}
}

// unreachedMembers returns a reason for each member that gossip reaches, but that has no session or has not sent its
// settings. A session alone does not prove that the member's advertised address is right, because the member may have
// dialed this node. The settings do, because they are fetched from that address.
func (m *membership) unreachedMembers(connected []string) (reasons []notready.Reason) {
	for _, p := range m.gossip.Members() {
		_, hasSettings := m.peerDifferences()[p.Name]
		reached := slices.Contains(connected, p.Name) && (hasSettings || m.n.cfg.Digests == nil)
		if !reached && p.Name != m.n.cfg.Name && p.Status != cluster.Left && p.Status != cluster.Dead {
			reasons = append(reasons, m.whyNoSession(p))
		}
	}
	return reasons
}

// whyNoSession returns the reason why there is no session with a member that gossip reaches.
func (m *membership) whyNoSession(p cluster.Member) notready.Reason {
	m.mu.Lock()
	defer m.mu.Unlock()
	why := "it has not been reached yet"
	if d := m.dials[p.Name]; d != nil && d.lastErr != nil {
		why = strings.ReplaceAll(d.lastErr.Error(), "\n", " ")
	}
	return notready.New(notready.NoStream, fmt.Sprintf("no stream to %s at %s: %s", p.Name, p.Meta.APIAddr, why))
}

// absentVoters explains, for each voter that does not count towards a quorum, why it does not.
func (m *membership) absentVoters(connected []string, st *voters.Status) (reasons []notready.Reason) {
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
			reasons = append(reasons, notready.Plain("this node has other data than before and has to catch up"))
		case slices.Contains(st.Changed, v.Name):
			reasons = append(reasons,
				notready.New(notready.DataLost, v.Name+" has lost the data that it voted with", v.Name))
		case v.Silent && slices.Contains(connected, v.Name):
			reasons = append(reasons, notready.Plain(v.Name+" has other data than before and has to catch up"))
		case slices.Contains(connected, v.Name):
		// A connected voter counts.
		case !known:
			reasons = append(reasons, notready.Plain(v.Name+" has not been seen"))
		case p.Status == cluster.Alive || p.Status == cluster.Suspect:
			reasons = append(reasons, m.whyNoSession(p))
		default:
			reasons = append(reasons, notready.Plain(v.Name+" is "+p.Status.String()))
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

	for _, p := range r.core.Peers() {
		if !p.Client && p.Incarnation != (replication.Incarnation{}) {
			names = append(names, p.Name)
			behind = max(behind, p.Ahead)
		}
	}
	return names, behind
}
