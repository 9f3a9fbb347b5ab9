package node

import (
	"fmt"
	"os"
	"slices"

	"github.com/revokd/revokd/cluster/voters"
)

// awaitsRefill reports whether this node has lost its journal and knows no voters from which to get the revocations.
func (m *membership) awaitsRefill() bool {
	if st := m.status.Load(); !st.Config.IsZero() || !st.Before.IsZero() {
		return false
	}
	_, err := os.Stat(m.cfg.LostFile)
	return err == nil
}

// refuseMemberAlone returns an error if the journal is that of a member of a cluster. As a single node it would be
// ready without the revocations of the other voters. A restored or repaired journal is no member's any more.
func (n *Node) refuseMemberAlone() error {
	machine, err := n.openVoters()
	if err != nil {
		return nil // a single node needs nothing else of that state
	}
	list := machine.Config()
	if slices.ContainsFunc(list.Voters, func(v voters.Voter) bool { return v.Name != n.cfg.Name }) {
		return fmt.Errorf("--join: missing: this node belongs to a cluster (voters %s), and alone it would accept "+
			"the tokens that the others revoke", list)
	}
	return nil
}
