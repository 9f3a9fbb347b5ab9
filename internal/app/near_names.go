package app

import (
	"fmt"
	"slices"

	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/settings"
)

// updateNameWarnings records a warning for configured names that differ only in case or spaces, which is probably a
// typo. It runs at the start, and after each reload.
//
// Such names cannot simply be treated as equal: issuers are part of stored fingerprints, node names are directories,
// and merging two user pools could log out the wrong users or make the issuer settings invalid.
func (a *agent) updateNameWarnings() {
	var pools, issuers []string
	for _, i := range a.verifier.Issuers() {
		pools = append(pools, i.UserPool)
		issuers = append(issuers, i.Name)
	}
	a.nameWarnings.Store(new(slices.Concat(
		similarNameWarnings(pools, "user_pool", "a logout for an issuer of one does not apply to those of the other"),
		similarNameWarnings(append(issuers, a.edge.Guard.Credentials().Issuers()...),
			"the issuers in the settings and in the grants of --credentials", "each matches only its own tokens"),
		similarNameWarnings(append(slices.Clone(a.cfg.Cluster.FirstVoters), a.cfg.NodeName),
			"--first-voters and --node-name", "they name two nodes"),
	)))
}

// similarNameWarnings returns a warning for each name that differs from another only in case or spaces. where says
// which settings the names come from, and effect what the difference leads to.
func similarNameWarnings(names []string, where, effect string) (list []string) {
	first := map[string]string{}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		folded := settings.Fold(name)
		if other, ok := first[folded]; ok {
			list = append(list,
				fmt.Sprintf("%s: %q and %q differ only in case or spaces, so %s", where, other, name, effect))
		}
		first[folded] = name
	}
	return list
}

func (a *agent) nameConditions(l *health.List) {
	for _, text := range *a.nameWarnings.Load() {
		l.Add(health.NearNames.New().Detailed(text))
	}
}
