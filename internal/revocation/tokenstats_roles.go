package revocation

import (
	"regexp"
	"slices"
	"strings"
)

// roleStats records which claims an issuer's tokens use for one role (user, session, client or tenant). The lists are
// sorted, and have only names that this package knows. The fields are stored and sent as JSON.
type roleStats struct {
	Used   []string // the claims from which the role's id was taken
	Beside []string // other claims for the role that had another value in the same token
	Named  bool     // some token or actor had a usable id (not "" or an object without an id)
}

// recordUsableIDs records which of user, session, client and tenant c has a usable id for. The caller holds s.mu.
func (s *TokenStats) recordUsableIDs(t *issuerStats, c *Claims, settings *Settings) {
	for role, place := range rolePlaces {
		if v := &c.known[place]; !t.Roles[role].Named && !v.isMissingOrEmpty() {
			s.setFlag(&t.Roles[role].Named, c.idValue(knownClaims[place], settings).kind != KindUnusable)
		}
	}
}

// recordRoles records which claims a token uses for its user, session, client and tenant. The caller holds s.mu.
func (s *TokenStats) recordRoles(t *issuerStats, c *Claims) {
	// addIfDifferent records a claim that could name a role, but has another id than the one in use for that role.
	addIfDifferent := func(name string, v Value) {
		place, ok := placeOfAliasClaim(name)
		if id := c.known[place]; ok && v.isID() && v != id && !slices.Contains(equivalentForms(name, v, true), id) {
			s.insertSorted(&t.Roles[slices.Index(rolePlaces[:], place)].Beside, name)
		}
	}

	for role, place := range rolePlaces {
		if c.known[place].isID() {
			s.insertSorted(&t.Roles[role].Used, c.sourceClaim(place))
		}
	}
	addIfDifferent(knownClaims[placeAZP], c.known[placeAZP])
	for _, o := range c.others {
		addIfDifferent(o.name, o.value)
	}
}

// roleWords are the names of the roles, in the order of rolePlaces.
var roleWords = [4]string{"user", "session", "client", "tenant"}

// Several returns a warning if r names a user, session, client or tenant, and the tokens have several claims that could
// hold that id, such as sub and uid. It says which claim is matched, and how to match the others.
// If r was made from a token, its id cannot have been meant for another claim.
func (s *TokenStats) Several(p *Policy, r *Request) (Note, bool) {
	m := r.Match
	if r.Token != nil || slices.ContainsFunc(m.claims, func(c claim) bool { return isTokenIDClaim(c.name) }) {
		return Note{}, false
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	var messages []string
	for role := range rolePlaces {
		matched, others := s.claimsForRole(p, m, role)
		others = slices.DeleteFunc(others, func(name string) bool {
			return slices.ContainsFunc(r.Also, func(also Match) bool { return slices.Contains(also.Names(), name) })
		})
		if len(matched) == 0 || len(others) == 0 {
			continue
		}

		word := roleWords[role]
		text := "the " + word + " was matched by " + strings.Join(matched, " or ") + ", and not by " +
			strings.Join(others, " or ") + ", which the tokens also have. To name the " + word + " by another claim, " +
			"use a match, as in revoke --match " + others[0] + "=VALUE"
		switch {
		case role == userRole && p.statesUserClaim(m): // the operator has chosen
		case !p.Together:
			text += ", or set " + word + "_claim in the issuers file"
		case rolePlaces[role] == placeUser || rolePlaces[role] == placeSession:
			text += ", or start the node with --" + word + "-claim " + others[0]
		}
		messages = append(messages, text)
	}

	return Note{NoteSeveralClaims, strings.Join(messages, "; ")}, len(messages) > 0
}

// claimsForRole returns the claims with which m's user, session, client or tenant is compared, and the other claims in
// which tokens have such an id. role selects one of the four, as an index in rolePlaces. The caller holds s.mu.
func (s *TokenStats) claimsForRole(p *Policy, m Match, role int) (matched, others []string) {
	canonical := knownClaims[rolePlaces[role]]
	for issuer, t := range s.entriesFor(p, m) {
		configured := p.settings(issuer).roleClaims()[role]
		stats := &t.Roles[role]
		if _, named := m.Get(configured); named && configured != canonical && t.mayHaveClaim(configured) {
			matched = append(matched, configured)
			others = append(append(others, stats.Used...), stats.Beside...)
		} else if id, named := m.Get(canonical); named && t.idMayBelongTo(stats.Beside, id) {
			matched = append(matched, stats.Used...)
			others = append(others, stats.Beside...)
		}
	}

	slices.Sort(matched)
	slices.SortFunc(others, compareByIDLikelihood)
	matched = slices.Compact(matched)
	if len(matched) == 1 {
		others = slices.DeleteFunc(others, func(name string) bool { return name == matched[0] })
	}
	return matched, slices.Compact(others)
}

// profileClaimPattern matches the names of claims from a user's profile, which are rarely the id that an application
// uses.
var profileClaimPattern = regexp.MustCompile(`(?i)(?:email|upn|name)$`)

// idMayBelongTo reports whether a caller who passed id may have meant it as the value of one of the claims in names. A
// profile claim such as email is ruled out if its values have another format than id.
func (t *issuerStats) idMayBelongTo(names []string, id Value) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		fits := func(k tokenKind) bool { return k.hasIDClaim(name) && idFormatOf(id).canOccurIn(k.IDs[name]) }
		return !profileClaimPattern.MatchString(name) || len(t.Kinds) == 0 || slices.ContainsFunc(t.Kinds, fits)
	})
}

// recordUserRounding records whether the user id of a token or an actor is a rounded float. If sub is an object, an
// array or a float, it also records the formats of the ids that a check would read from it. The caller holds s.mu.
func (s *TokenStats) recordUserRounding(t *issuerStats, c *Claims, settings *Settings) {
	for _, name := range [...]string{"sub", settings.UserClaim} {
		if name == "" {
			continue
		}

		n := newClaimName(name)
		v := c.value(&n)
		if v.kind != KindUnusable && v.kind != KindArray {
			s.setFlag(&t.Unrounded, v.isID() && name == settings.roleClaims()[0])
			continue
		}

		r := c.readings(&n, settings)
		rounded := false
		for _, id := range r.certain {
			if _, large := largeFloat(id); large && r.hasRoundedFloat {
				rounded = true
			} else if name == "sub" {
				s.addFormat(t, name, idFormatOf(id))
			}
		}
		s.setFlag(&t.Rounded, rounded)
		s.setFlag(&t.Unrounded, !rounded && len(r.certain) > 0 && name == settings.roleClaims()[0])
	}
}
