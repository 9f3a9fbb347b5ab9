package app

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/revokd/revokd/cluster/voters"
)

// minSeedVoters is how many entries --join must have to be used as the list of a new cluster's voters (the nodes that
// count toward a quorum). A shorter list usually names only some nodes of an existing cluster.
const minSeedVoters = 3

// chooseFirstVoters decides which nodes are the initial voters of a new cluster (the nodes that count toward a quorum),
// and sets BootstrapExpect to their number. It uses --first-voters if that is given, and otherwise --join if SeedsVote
// is set. If neither names the voters, BootstrapExpect is unchanged.
func (c *AgentConfig) chooseFirstVoters() error {
	k := &c.Cluster
	names := k.FirstVoters
	seeds := k.Gossip.Seeds
	switch {
	case len(names) > 0 && c.Dev:
		return errors.New("--first-voters: conflict: nodes with --dev become voters by themselves")
	case len(names) > voters.MaxVoters:
		return fmt.Errorf("--first-voters: out of range: at most %d names", voters.MaxVoters)
	case slices.ContainsFunc(names, func(name string) bool { return !nodeNamePattern.MatchString(name) }):
		return errors.New("--first-voters: malformed: want the --node-name of each node, such as n1,n2,n3")
	case len(slices.Compact(slices.Sorted(slices.Values(names)))) != len(names):
		return errors.New("--first-voters: conflict: a name occurs twice")
	case len(names) > 1 && k.BootstrapExpect == 1:
		k.FirstVoters = nil // --bootstrap-expect 1 overrides the list, for example after a restore
	case len(names) > 0 && k.BootstrapExpect != 0 && k.BootstrapExpect != len(names):
		return fmt.Errorf("--bootstrap-expect, --first-voters: conflict: the number is %d, and %d nodes are named. "+
			"Remove --bootstrap-expect", k.BootstrapExpect, len(names))
	case len(names) > 0:
		k.BootstrapExpect = len(names)
	}

	k.SeedsVote = k.SeedsVote && !c.Dev && len(names) == 0 && len(seeds) >= minSeedVoters &&
		!slices.ContainsFunc(seeds, IsLookup) && (k.BootstrapExpect == 0 || k.BootstrapExpect == len(seeds))
	if k.SeedsVote {
		k.BootstrapExpect = len(seeds)
	}
	return nil
}

// IsLookup reports whether an entry of --join is a DNS query for any number of nodes, rather than one node's address.
func IsLookup(seed string) bool {
	return strings.HasPrefix(seed, "dns+") || strings.HasPrefix(seed, "dnssrv+")
}
