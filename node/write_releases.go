package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/revocation"
)

// ErrEarlierNode: the write was refused, because a node of the cluster may run an earlier release that does not support
// it. Nothing was written. This concerns withdrawals and revocations of more than 400 days. After a withdrawal, for
// example, that node would keep rejecting the tokens of the withdrawn rule, and if it wrote the rule again, would not
// mark it as newer than the withdrawal.
var ErrEarlierNode = errors.New("not every node is known to run a release that supports this write")

// EarlierNodeError names the nodes that may not support a write. It matches [ErrEarlierNode].
type EarlierNodeError struct{ Names []string }

func (e *EarlierNodeError) Error() string {
	return fmt.Sprintf("%s: upgrade and start %s", ErrEarlierNode, strings.Join(e.Names, ", "))
}

func (e *EarlierNodeError) Unwrap() error { return ErrEarlierNode }

// checkWithdrawal returns an error unless all nodes support this withdrawal. Withdrawing the revocation of a session or
// a jti leaves a cutoff in its place, and checkWithdrawal adds a note to plan if that may reject the next login.
func (n *Node) checkWithdrawal(r *revocation.Request, plan *revocation.Plan) error {
	ofSessionOrJTI := plan.UsableAfter != 0 // only the withdrawal of a session or jti leaves a cutoff
	if ofSessionOrJTI && r.Token == nil {
		cutoff := revocation.Revocation{Match: plan.Main().Match, Class: revocation.ClassIssuedBefore}
		nextLogin := n.tokenStats.all.Outlook(n.Policy(), cutoff, n.Now())
		if nextLogin.Note.Kind != "" {
			plan.Notes = append(plan.Notes, nextLogin.Note)
		}
	}

	gossip := n.Gossip()
	if gossip == nil {
		return nil
	}
	voters, _ := n.otherVoters()
	return checkWithdrawalSupport(voters, gossip.Members(), ofSessionOrJTI)
}

// checkWithdrawalSupport returns an error unless the other voters and all live members have announced support for
// withdrawals through gossip. For a dead voter its last announcement counts. ofSessionOrJTI also requires support for
// withdrawing a session or a jti, which came in a later release. The function modifies voters.
func checkWithdrawalSupport(voters []string, members []cluster.Member, ofSessionOrJTI bool) error {
	// voters becomes the list of the nodes that are not known to support the withdrawal.
	for _, m := range members {
		supports := m.Meta.Withdraws && (!ofSessionOrJTI || m.Meta.RepeatedIDs)
		switch i := slices.Index(voters, m.Name); {
		case supports && i >= 0:
			voters = slices.Delete(voters, i, i+1)
		case !supports && i < 0 && (m.Status == cluster.Alive || m.Status == cluster.Suspect):
			voters = append(voters, m.Name)
		}
	}
	if len(voters) > 0 {
		return &EarlierNodeError{voters}
	}
	return nil
}

// countUniqueIDsOnlyClient adds delta, 1 or -1, to the number of connected clients whose release assumes that ids are
// unique ([SessionPeer.UniqueIDsOnly]). Gossip tells the other nodes whether there are any, for [Node.Upgraded].
func (r *replicator) countUniqueIDsOnlyClient(delta int32) {
	count := r.uniqueIDsOnlyClients.Add(delta)
	if gossip := r.n.Gossip(); gossip != nil && count <= 1 {
		gossip.UpdateMeta()
	}
}

// Upgraded reports whether the whole cluster runs release 0.5 or later, so that a write may rely on its rules for ids
// that are not unique ([cluster.Meta.RepeatedIDs]). It is true unless a voter, a live member or a client of either is
// known to run an earlier release. For revokd's own packages only.
func (n *Node) Upgraded() bool {
	nodes, replicas := n.earlierReleases()
	return len(nodes)+len(replicas) == 0
}

// earlierReleases names the voters and live members, and the replicas, that are known to run a release before 0.5.
func (n *Node) earlierReleases() (nodes, replicas []string) {
	const replicasOf = "the Go services and sidecars that follow "
	if n.replicator.uniqueIDsOnlyClients.Load() > 0 {
		replicas = append(replicas, replicasOf+n.cfg.Name)
	}

	gossip := n.Gossip()
	if gossip == nil {
		return nil, replicas
	}
	for _, m := range gossip.Members() {
		live := m.Status == cluster.Alive || m.Status == cluster.Suspect
		// RepeatedIDs is announced from release 0.5 on. A State of 0 means that the member has announced nothing yet.
		if !m.Meta.RepeatedIDs && m.Meta.State != 0 {
			if voters, _ := n.otherVoters(); live || slices.Contains(voters, m.Name) {
				nodes = append(nodes, m.Name)
			}
		} else if live && m.Meta.EarlierClients && m.Name != n.cfg.Name {
			replicas = append(replicas, replicasOf+m.Name)
		}
	}
	return nodes, replicas
}

// checkLongExpiry returns an error if a record of plan expires so far in the future that a known node or replica of an
// earlier release would refuse it. That node or replica would accept the revoked tokens until it counts as stale.
// Replicas of earlier releases refuse only blocks.
func (n *Node) checkLongExpiry(plan *revocation.Plan, wall int64) error {
	limit := wall + (revocation.MaxCeiling + revocation.MaxAheadAbsolute).Milliseconds()
	beyondLimit := func(r revocation.Revocation) bool { return int64(r.ExpiresAt-1)*1000 >= limit }
	if !n.table.Long() || !slices.ContainsFunc(plan.Revocations, beyondLimit) {
		return nil
	}

	names, replicas := n.earlierReleases()
	if plan.Main().Class == revocation.ClassBlock {
		names = append(names, replicas...)
	}
	if len(names) > 0 {
		return &EarlierNodeError{names}
	}
	return nil
}
