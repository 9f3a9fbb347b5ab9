package app

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// nearNames describes the names that the operator has typed in two places, and that differ only in case or blanks.
// They stay different names: issuers are part of stored fingerprints, node names are directories, and joining two pools
// could log out strangers or make the issuers invalid.
func (a *agent) nearNames() []string {
	var pools, issuers []string
	for _, i := range a.verifier.Issuers() {
		pools, issuers = append(pools, i.UserPool), append(issuers, i.Name)
	}
	return slices.Concat(
		near(pools, "user_pool", "a logout for an issuer of one does not apply to those of the other"),
		near(append(issuers, a.edge.Guard.Credentials().Issuers()...),
			"the issuers in the settings and in the grants of --credentials", "each matches only its own tokens"),
		near(append(slices.Clone(a.cfg.Cluster.FirstVoters), a.cfg.NodeName),
			"--first-voters and --node-name", "they name two nodes"),
	)
}

// near describes each of the names that differs from an earlier one only in case or blanks.
func near(names []string, where, effect string) (list []string) {
	blank := func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }
	first := map[string]string{}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		folded := strings.ToLower(strings.Join(strings.FieldsFunc(name, blank), ""))
		if other, ok := first[folded]; ok {
			list = append(list,
				fmt.Sprintf("%s: %q and %q differ only in case or blanks, so %s", where, other, name, effect))
		}
		first[folded] = name
	}
	return list
}

// logNearNames logs the results of [agent.nearNames]. It follows the start, and each reload that can change them.
func (a *agent) logNearNames() {
	for _, text := range a.nearNames() {
		a.cfg.Logger.Warn("two names may be meant to be the same", "detail", text)
	}
}
