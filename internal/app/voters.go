package app

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/revokd/revokd/cluster/voters"
)

// fewestSeedVoters is the length from which --join can name the first voters. A shorter list usually names only some
// nodes of a cluster that exists.
const fewestSeedVoters = 3

// nameVoters checks --first-voters, decides whether that flag, --join or nothing names the first voters, and sets
// BootstrapExpect to their number. --join can name them only if the caller has set SeedsVote.
func (c *AgentConfig) nameVoters() error {
	k := &c.Cluster
	names, seeds := k.FirstVoters, k.Gossip.Seeds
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
		k.FirstVoters = nil // the operator goes on with this node alone, as after a restore
	case len(names) > 0 && k.BootstrapExpect != 0 && k.BootstrapExpect != len(names):
		return fmt.Errorf("--bootstrap-expect, --first-voters: conflict: the number is %d, and %d nodes are named. "+
			"Remove --bootstrap-expect", k.BootstrapExpect, len(names))
	case len(names) > 0:
		k.BootstrapExpect = len(names)
	}
	k.SeedsVote = k.SeedsVote && !c.Dev && len(names) == 0 && len(seeds) >= fewestSeedVoters &&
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
