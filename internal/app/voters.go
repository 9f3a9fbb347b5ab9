package app

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/revokd/revokd/cluster/voters"
)

// minSeedVoters is the minimum number of --join entries that are taken as the first voters. A shorter list usually
// names only some nodes of an existing cluster.
const minSeedVoters = 3

// chooseFirstVoters decides which nodes are the first voters of a new cluster, and sets BootstrapExpect to their
// number. They come from --first-voters, which it validates, or else from --join if the caller has set SeedsVote. If
// neither names them, BootstrapExpect is unchanged.
func (c *AgentConfig) chooseFirstVoters() error {
	k := &c.Cluster
	names := k.FirstVoters
	seeds := k.Gossip.Seeds
	switch {
	case len(names) > 0 && c.Dev:
		return errors.New("--first-voters: conflict: nodes with --dev become voters by themselves")
	case len(names) > voters.MaxVoters:
		return fmt.Errorf("--first-voters: out of range: at most %d names", voters.MaxVoters)
	case slices.ContainsFunc(names, func(name string) bool { return !validName.MatchString(name) }):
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

// IsLookup reports whether a seed is a DNS lookup, which stands for any number of nodes and so names no voter.
func IsLookup(seed string) bool {
	return strings.HasPrefix(seed, "dns+") || strings.HasPrefix(seed, "dnssrv+")
}
