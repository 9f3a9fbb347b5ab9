package app

import (
	"fmt"
	"slices"

	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/settings"
)

// findNearNames notes the names that the operator has typed in two places, and that differ only in case or spaces.
// They stay different names: issuers are part of stored fingerprints, node names are directories, and joining two pools
// could log out strangers or make the issuers invalid. It runs at the start, and after each reload.
func (a *agent) findNearNames() {
	var pools, issuers []string
	for _, i := range a.verifier.Issuers() {
		pools, issuers = append(pools, i.UserPool), append(issuers, i.Name)
	}
	a.nearNames.Store(new(slices.Concat(
		near(pools, "user_pool", "a logout for an issuer of one does not apply to those of the other"),
		near(append(issuers, a.edge.Guard.Credentials().Issuers()...),
			"the issuers in the settings and in the grants of --credentials", "each matches only its own tokens"),
		near(append(slices.Clone(a.cfg.Cluster.FirstVoters), a.cfg.NodeName),
			"--first-voters and --node-name", "they name two nodes"),
	)))
}

// near describes each of the names that differs from an earlier one only in case or spaces.
func near(names []string, where, effect string) (list []string) {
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
	for _, text := range *a.nearNames.Load() {
		l.Add(health.NearNames.New().Detailed(text))
	}
}
