package revocation

import (
	"maps"
	"slices"
	"strings"
)

// One issuer may have several names, that is, values of iss. A write stores a record for each, so that checks need not
// know about them.

// issuerAliases lists well-known issuers that use several values of iss. Each row has the values of one issuer, and
// within a row * stands for the same tenant or project.
var issuerAliases = [][]string{
	{"https://sts.windows.net/*/", "https://login.microsoftonline.com/*/v2.0"}, // Entra's versions 1 and 2
	{"https://accounts.google.com", "accounts.google.com"},
	{"https://securetoken.google.com/*", "https://session.firebase.google.com/*"}, // ID tokens and session cookies
}

// maxUserPoolNames limits the names in a user pool, because each multiplies the records of a write.
const maxUserPoolNames = 256

// buildNameGroups sets p.nameGroups, the lists of iss values that mean one issuer, from issuerAliases and
// [Settings.UserPool]. It returns a *FieldError for an invalid pool.
func (p *Policy) buildNameGroups() error {
	pools := map[string][]string{}
	for _, name := range p.IssuerNames() {
		s := p.Issuers[name]
		if s.UserPool == "" {
			continue
		}
		pools[s.UserPool] = append(pools[s.UserPool], name)
		if len(pools[s.UserPool]) > maxUserPoolNames {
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

	// OtherNames goes through the groups once, in order, so the aliases are listed both before and after the pools.
	// Suppose that A and B are aliases, and that B and C form a pool. The first copy lets A reach C through B, and the
	// second lets C reach A through B.
	p.nameGroups = slices.Concat(issuerAliases, slices.SortedFunc(maps.Values(pools), slices.Compare), issuerAliases)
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

// OtherNames returns the other values of iss that mean the same issuer, because they share its [Settings.UserPool] or
// are well-known aliases. It leaves out those that the policy does not list by name or pattern. [Table.Plan] plans a
// write for all of them.
func (p *Policy) OtherNames(issuer string) (others []string) {
	if len(p.settingsByName) == 0 {
		return nil
	}

	all := []string{issuer}
	pool := p.settings(issuer).UserPool
	// found has the elements of all. A write calls OtherNames for each name, so a linear search would take cubic time.
	found := map[string]bool{issuer: true}
	for _, group := range p.nameGroups {
		// A pool of one has no other name to offer. Its pattern may also have several *, which tenantIn cannot handle.
		if len(group) == 1 {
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
// well-known provider.
func (p *Policy) NamesKnown(issuer string) bool {
	return slices.ContainsFunc(p.nameGroups, func(group []string) bool {
		_, ok := tenantIn(group, issuer)
		return ok
	})
}

// matchesForOtherNames returns a copy of m for each of the [Policy.OtherNames] of its issuer, translated by
// [Policy.translateMatch].
func (p *Policy) matchesForOtherNames(m Match) (list []Match) {
	iss, _ := m.Get("iss")
	// A token's hash or times are derived from one actual token. Under another name of the issuer, the same times would
	// identify a different token.
	derived := func(c claim) bool { return c.name != "jti" && isTokenIDClaim(c.name) }
	if iss.kind != KindString || slices.ContainsFunc(m.claims, derived) {
		return nil
	}
	for _, name := range p.OtherNames(iss.s) {
		list = append(list, p.translateMatch(m, iss.s, name))
	}
	return list
}

// translateMatch returns m with the iss to in place of from. It also renames the claims for the user, session, client
// and tenant, if the two issuers are configured with different ones.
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
