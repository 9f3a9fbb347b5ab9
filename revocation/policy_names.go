package revocation

import (
	"maps"
	"slices"
	"strings"
)

// One issuer may have several names, that is, values of iss. A write stores a record for each, so that checks need not
// know about them, and replicas of earlier releases reach the same verdicts.

// providerNames has the names of well-known issuers. Within a group, * stands for the same tenant or project.
var providerNames = [][]string{
	{"https://sts.windows.net/*/", "https://login.microsoftonline.com/*/v2.0"}, // Entra's versions 1 and 2
	{"https://accounts.google.com", "accounts.google.com"},
	{"https://securetoken.google.com/*", "https://session.firebase.google.com/*"}, // ID tokens and session cookies
}

// maxPool limits the names in a user pool, because each multiplies the records of a write.
const maxPool = 256

// groupNames sets p.groups from the user pools of the issuers. It returns a *FieldError for an invalid pool.
func (p *Policy) groupNames() error {
	pools := map[string][]string{}
	for _, name := range p.IssuerNames() {
		s := p.Issuers[name]
		if s.UserPool == "" {
			continue
		}
		pools[s.UserPool] = append(pools[s.UserPool], name)
		if len(pools[s.UserPool]) > maxPool {
			return &FieldError{Field: "user_pool", Kind: "too_large", Limit: "at most 256 names of one issuer"}
		}

		first := pools[s.UserPool][0]
		stars := strings.Count(name, "*")
		if name != first &&
			(stars > 1 || stars != strings.Count(first, "*") || s.ActorClaim != p.Issuers[first].ActorClaim) {
			const limit = "the issuers of a pool are all exact names or have one * each, and have the same actor_claim"
			return &FieldError{Field: "user_pool", Kind: "conflict", Limit: limit}
		}
	}

	// OtherNames goes through the groups once, in order. A pool may have just one of a provider's names. So the
	// providers come both before the pools, to lead from their other names into a pool, and after them, to lead out of
	// it.
	p.groups = slices.Concat(providerNames, slices.SortedFunc(maps.Values(pools), slices.Compare), providerNames)
	return nil
}

// tenantIn reports whether an issuer fits a name or pattern of the group, and returns the text that the * stands for.
// If several patterns fit, the longest one counts.
func tenantIn(group []string, issuer string) (tenant string, ok bool) {
	for _, name := range group {
		before, after, _ := strings.Cut(name, "*")
		if rest, fits := strings.CutPrefix(issuer, before); fits && MatchIssuer(name, issuer) {
			if t := strings.TrimSuffix(rest, after); !ok || len(t) < len(tenant) {
				tenant, ok = t, true
			}
		}
	}
	return tenant, ok
}

// OtherNames returns the other values of iss that an issuer has, as far as they are listed or fit a listed pattern: see
// [Settings.UserPool]. [Table.Spell] plans a write for all of them. For revokd's own packages only.
func (p *Policy) OtherNames(issuer string) (others []string) {
	if len(p.byName) == 0 {
		return nil
	}

	all := []string{issuer}
	pool := p.settings(issuer).UserPool
	// found has the elements of all. A write calls OtherNames for each name, so a linear search would take cubic time.
	found := map[string]bool{issuer: true}
	for _, group := range p.groups {
		if len(group) == 1 { // there is no other name, and tenantIn cannot handle the several * that this one may have
			continue
		}
		for _, known := range all {
			tenant, ok := tenantIn(group, known)
			for i := 0; ok && i < len(group); i++ {
				name := strings.Replace(group[i], "*", tenant, 1)
				_, listed := p.listedName(name)
				otherPool := p.settings(name).UserPool
				if listed && (otherPool == pool || otherPool == "" || pool == "") && !found[name] {
					all = append(all, name)
					others = append(others, name)
					found[name] = true
				}
			}
		}
	}
	return others
}

// NamesKnown reports whether [Policy.OtherNames] can be taken as complete, because the issuer has a user pool or is a
// well-known provider. For revokd's own packages only.
func (p *Policy) NamesKnown(issuer string) bool {
	return slices.ContainsFunc(p.groups, func(group []string) bool {
		_, ok := tenantIn(group, issuer)
		return ok
	})
}

// matchesForOtherNames returns a copy of m for each other name of its issuer. Each copy uses the claims that name
// users, sessions, clients and tenants under that name.
func (p *Policy) matchesForOtherNames(m Match) (list []Match) {
	iss, _ := m.Get("iss")
	// A token's hash or times are derived from one actual token. Under another name of the issuer, the same times would
	// identify a different token.
	derived := func(c claim) bool { return c.name != "jti" && namesToken(c.name) }
	if iss.kind != KindString || slices.ContainsFunc(m.claims, derived) {
		return nil
	}
	for _, name := range p.OtherNames(iss.s) {
		list = append(list, p.translateMatch(m, iss.s, name))
	}
	return list
}

// translateMatch translates m from one name of an issuer to another.
func (p *Policy) translateMatch(m Match, from, to string) Match {
	fromRoles, toRoles := p.settings(from).roleClaims(), p.settings(to).roleClaims()
	other := Match{claims: []claim{{"iss", String(to)}}}
	for _, c := range m.claims {
		if role := slices.Index(fromRoles[:], c.name); role >= 0 {
			// Keep the name if the new one is taken. Two conditions would otherwise become one, and match more tokens.
			if !slices.Contains(append(m.Names(), other.Names()...), toRoles[role]) {
				c.name = toRoles[role]
			}
		}
		if c.name != "iss" {
			other = other.merged(Match{claims: []claim{c}})
		}
	}
	return other
}
