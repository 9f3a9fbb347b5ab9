package revocation

import "slices"

// equivalentMatches returns m with every combination of the equivalent forms of its values, under each name of its
// issuer. For example, sub="1" also yields sub=1. m itself comes last. list is a buffer for the result, and may be nil.
func (p *Policy) equivalentMatches(list []Match, m Match) []Match {
	list = append(list[:0], m)

	// Each further form of a value adds a copy of all matches so far.
	for i, c := range m.claims {
		forms := equivalentForms(c.name, c.value, p.namesUserClientOrTenant(c.name))
		for _, v := range forms {
			if v == c.value {
				continue
			}
			for _, earlier := range slices.Clone(list) {
				claims := slices.Clone(earlier.claims)
				claims[i].value = v
				list = append(list, Match{claims: claims})
			}
		}
	}

	// Add each of these matches under the aliases of its issuer.
	for _, equivalent := range list {
		list = append(list, p.matchesForOtherNames(equivalent)...)
	}

	slices.Reverse(list)
	return list
}

// applicableExemptions returns all equivalent forms of the exemptions that can apply to cutoff: those that agree with
// it on every claim that both name. It sets used[i] if exemptions[i] has such a form.
func (p *Policy) applicableExemptions(cutoff Match, exemptions []Match, used []bool) (out []Match) {
	for i, exemption := range exemptions {
		for _, equivalent := range p.equivalentMatches(nil, exemption) {
			if !slices.ContainsFunc(equivalent.claims, func(c claim) bool {
				value, ok := cutoff.Get(c.name)
				return ok && value != c.value
			}) {
				out = append(out, equivalent)
				used[i] = true
			}
		}
	}
	return out
}

// noKeyIDMatch returns the match that accompanies a rule for a signing key, for checks that do not know the key id of
// their token. It is r.Match with token.nokid in place of header.kid. The result is false if r names no signing key, or
// if it names no issuer although the policy keeps issuers apart (see [Policy.Together]).
func (p *Policy) noKeyIDMatch(r Request) (Match, bool) {
	_, hasIssuer := r.Match.Get("iss")
	if _, ok := r.Match.Get(HeaderKID); !ok || !hasIssuer && !p.Together {
		return Match{}, false
	}

	values := map[string]Value{tokenNoKID: noKIDValue}
	for _, c := range r.Match.claims {
		if c.name != HeaderKID {
			values[c.name] = c.value
		}
	}
	m, err := newMatchOfAnySize(values)
	return m, err == nil
}
