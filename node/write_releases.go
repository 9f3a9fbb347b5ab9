package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/revokd/revokd/cluster"
)

// ErrEarlierNode: a withdrawal was refused, because a node of the cluster may run a release that does not support
// withdrawals. That node would keep rejecting the withdrawn rule's tokens, and if it wrote the rule again, would not
// mark it as newer than the withdrawal. Nothing was written.
var ErrEarlierNode = errors.New("not every node is known to run a release with withdrawals")

// EarlierNodeError names the nodes that may not support withdrawals. It matches [ErrEarlierNode].
type EarlierNodeError struct{ Names []string }

func (e *EarlierNodeError) Error() string {
	return fmt.Sprintf("%s: upgrade and start %s", ErrEarlierNode, strings.Join(e.Names, ", "))
}

func (e *EarlierNodeError) Unwrap() error { return ErrEarlierNode }

// canWithdraw returns an error unless all nodes support withdrawals.
func (n *Node) canWithdraw() error {
	gossip := n.Gossip()
	if gossip == nil {
		return nil
	}
	voters, _ := n.voterNames()
	return allWithdraw(voters, gossip.Members())
}

// allWithdraw returns an error unless the other voters and all live members have announced support for withdrawals
// through gossip. For a dead voter its last announcement counts.
func allWithdraw(voters []string, members []cluster.Member) error {
	for _, m := range members {
		switch i := slices.Index(voters, m.Name); {
		case m.Meta.Withdraws && i >= 0:
			voters = slices.Delete(voters, i, i+1)
		case !m.Meta.Withdraws && i < 0 && (m.Status == cluster.Alive || m.Status == cluster.Suspect):
			voters = append(voters, m.Name)
		}
	}
	if len(voters) > 0 {
		return &EarlierNodeError{voters}
	}
	return nil
}

// Upgraded reports whether a write may rely on the rules that [cluster.Meta.RepeatedIDs] announces. It is true unless a
// voter or a live member is known to run an earlier release. For revokd's own packages only.
func (n *Node) Upgraded() bool {
	gossip := n.Gossip()
	return gossip == nil || !slices.ContainsFunc(gossip.Members(), func(m cluster.Member) bool {
		if m.Meta.RepeatedIDs || m.Meta.State == 0 {
			return false
		}
		voters, _ := n.voterNames()
		return m.Status == cluster.Alive || m.Status == cluster.Suspect || slices.Contains(voters, m.Name)
	})
}
