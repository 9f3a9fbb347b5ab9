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

// groupNames sets p.groups from the user pools of the issuers.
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
		first, stars := pools[s.UserPool][0], strings.Count(name, "*")
		if name != first &&
			(stars > 1 || stars != strings.Count(first, "*") || s.ActorClaim != p.Issuers[first].ActorClaim) {
			const limit = "the issuers of a pool are all exact names or have one * each, and have the same actor_claim"
			return &FieldError{Field: "user_pool", Kind: "conflict", Limit: limit}
		}
	}
	// The providers come twice, because a pool may have just one of their names, and is entered or left through it.
	p.groups = slices.Concat(providerNames, slices.SortedFunc(maps.Values(pools), slices.Compare), providerNames)
	return nil
}

// tenantIn reports whether an issuer fits a name of the group, and returns what the * of the longest one stands for.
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
	all, pool := []string{issuer}, p.settings(issuer).UserPool
	found := map[string]bool{issuer: true} // a write calls this for each name, so a search of all would be cubic
	for _, group := range p.groups {
		if len(group) == 1 { // its pattern may have several *
			continue
		}
		for _, known := range all {
			tenant, ok := tenantIn(group, known)
			for i := 0; ok && i < len(group); i++ {
				name := strings.Replace(group[i], "*", tenant, 1)
				_, listed := p.listed(name)
				its := p.settings(name).UserPool
				if listed && (its == pool || its == "" || pool == "") && !found[name] {
					all, others, found[name] = append(all, name), append(others, name), true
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

// underOtherNames returns m for each other name of its issuer, with the claims that name users, sessions, clients and
// tenants there.
func (p *Policy) underOtherNames(m Match) (list []Match) {
	iss, _ := m.Get("iss")
	// A hash or times come from a token at hand. Under another name the same times would mean another token.
	derived := func(c claim) bool { return c.name != "jti" && namesToken(c.name) }
	if iss.kind != KindString || slices.ContainsFunc(m.claims, derived) {
		return nil
	}
	for _, name := range p.OtherNames(iss.s) {
		list = append(list, p.renamed(m, iss.s, name))
	}
	return list
}

// renamed translates m from one name of an issuer to another.
func (p *Policy) renamed(m Match, from, to string) Match {
	ours, theirs := p.settings(from).roles(), p.settings(to).roles()
	other := Match{claims: []claim{{"iss", String(to)}}}
	for _, c := range m.claims {
		if role := slices.Index(ours[:], c.name); role >= 0 {
			// Two conditions must not become one, which would match more tokens.
			if !slices.Contains(append(m.Names(), other.Names()...), theirs[role]) {
				c.name = theirs[role]
			}
		}
		if c.name != "iss" {
			other = other.with(Match{claims: []claim{c}})
		}
	}
	return other
}
