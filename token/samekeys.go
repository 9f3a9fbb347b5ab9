package token

import (
	"slices"

	"github.com/revokd/revokd/revocation"
)

// SameKeys returns the entries that share a key with that of an issuer, although the settings do not say whether they
// have the same users. They may be other names of the issuer, which a logout misses. For revokd's own packages only.
func (v *Verifier) SameKeys(name string) (others []string) {
	s := v.issuers.Load()
	i := s.entry(name)
	if i == nil || s.together {
		return nil
	}
	for _, o := range s.byName {
		if i.namesKnown && o.namesKnown || !shareKey(i.keys.Load(), o.keys.Load()) {
			continue
		}
		// An entry within a pattern only gives one of its issuers other settings.
		if !revocation.MatchIssuer(o.Name, i.Name) && !revocation.MatchIssuer(i.Name, o.Name) {
			others = append(others, o.Name)
		}
	}
	slices.Sort(others)
	return others
}

// shareKey reports whether two sets, which may be nil, have a key in common. It copies no key, because a start calls it
// for each pair of issuers.
func shareKey(a, b *[]key) bool {
	if a == nil || b == nil {
		return false
	}
	for n := range *a {
		for m := range *b {
			k, o := &(*a)[n], &(*b)[m]
			// A copy in PEM has neither id nor algorithm.
			if (k.kid == o.kid || k.kid == "" || o.kid == "") && sameMaterial(k.key, o.key) {
				return true
			}
		}
	}
	return false
}

// warnSameKeys logs the result of [Verifier.SameKeys], once for each key set. The caller holds i.reading.
func (v *Verifier) warnSameKeys(i *issuer) {
	if i.compared == i.keys.Load() {
		return
	}
	i.compared = i.keys.Load()
	if others := v.SameKeys(i.Name); len(others) > 0 {
		v.log.Warn("two issuers have the same key, and a logout at one does not reach the other: give them the same "+
			"user_pool if they have the same users, and otherwise different ones", "issuer", i.Name, "other", others[0])
	}
}
