package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/revokd/revokd/cluster"
)

// ErrEarlierNode: a node of the cluster may run an earlier release. That node would go on refusing the tokens of a
// withdrawn rule, and would not mark a later revocation as new. Nothing was written.
var ErrEarlierNode = errors.New("not every node is known to run a release with withdrawals")

// EarlierNodeError names these nodes. It matches [ErrEarlierNode].
type EarlierNodeError struct{ Names []string }

func (e *EarlierNodeError) Error() string {
	return fmt.Sprintf("%s: upgrade and start %s", ErrEarlierNode, strings.Join(e.Names, ", "))
}

func (e *EarlierNodeError) Unwrap() error { return ErrEarlierNode }

// canWithdraw returns an error unless all nodes apply withdrawals.
func (n *Node) canWithdraw() error {
	gossip := n.Gossip()
	if gossip == nil {
		return nil
	}
	voters, _ := n.voterNames()
	return allWithdraw(voters, gossip.Members())
}

// allWithdraw returns an error unless the other voters and all present members have announced withdrawals. A dead
// voter counts with its last announcement.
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
