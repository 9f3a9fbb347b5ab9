package token

import (
	"slices"

	"github.com/revokd/revokd/internal/revocation"
)

// SameKeys returns the other configured issuers that share a key with the named one. They may be the same provider
// under other names, and a logout under one name would miss the tokens of the others. A pair of issuers is left out if
// the settings say whether they have the same users.
func (v *Verifier) SameKeys(name string) (others []string) {
	s := v.issuers.Load()
	i := s.lookup(name)
	if i == nil || s.together {
		return nil
	}

	for _, o := range s.byName {
		if i.aliasesKnown && o.aliasesKnown || !shareKey(i.keys.Load(), o.keys.Load()) {
			continue
		}
		// If one name is a pattern that matches the other, as a/* matches a/b, a shared key is expected: the specific
		// entry only overrides settings of the general one.
		if !revocation.MatchIssuer(o.Name, i.Name) && !revocation.MatchIssuer(i.Name, o.Name) {
			others = append(others, o.Name)
		}
	}
	slices.Sort(others)
	return others
}

// shareKey reports whether two sets, which may be nil, have a key in common. It avoids copying keys, because it runs
// for each pair of issuers at startup.
func shareKey(a, b *[]key) bool {
	if a == nil || b == nil {
		return false
	}
	for n := range *a {
		for m := range *b {
			k, o := &(*a)[n], &(*b)[m]
			// A missing id matches any id, because the same key has none when it is read from PEM.
			if (k.kid == o.kid || k.kid == "" || o.kid == "") && sameKeyMaterial(k.key, o.key) {
				return true
			}
		}
	}
	return false
}

// warnSameKeys logs the result of [Verifier.SameKeys], once for each key set. The caller holds i.readSem.
func (v *Verifier) warnSameKeys(i *issuer) {
	if i.lastComparedKeys == i.keys.Load() {
		return
	}
	i.lastComparedKeys = i.keys.Load()
	if others := v.SameKeys(i.Name); len(others) > 0 {
		v.log.Warn("two issuers have the same key, and a logout at one does not reach the other: give them the same "+
			"user_pool if they have the same users, and otherwise different ones", "issuer", i.Name, "other", others[0])
	}
}
