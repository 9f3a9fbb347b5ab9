package revocation

import (
	"slices"
	"strings"
)

// seenRole describes how the tokens of an issuer name a role. The lists are sorted, and have only names that this
// package knows.
type seenRole struct {
	Used   []string // the claims that have named the role
	Beside []string // other claims for the role that had another value in the same token
}

// otherUserClaims name a user too, but never stand in for sub.
var otherUserClaims = []string{"preferred_username", "upn", "oid"}

// describeRoles adds the claims by which a token names its roles. mu is held.
func (s *Seen) describeRoles(t *seenTokens, c *Claims) {
	add := func(list *[]string, name string) {
		if i, found := slices.BinarySearch(*list, name); !found {
			*list, s.changed = slices.Insert(*list, i, strings.Clone(name)), true
		}
	}
	beside := func(name string, v Value) {
		place, rank := standIn(name)
		if rank == 0 && slices.Contains(otherUserClaims, name) {
			place, rank = placeUser, 1
		}
		if held := c.known[place]; rank != 0 && v.names() && v != held && !slices.Contains(spellValue(name, v, true), held) {
			add(&t.Roles[slices.Index(rolePlaces[:], place)].Beside, name)
		}
	}
	for role, place := range rolePlaces {
		if c.known[place].names() {
			add(&t.Roles[role].Used, c.namedBy(place))
		}
	}
	beside(knownClaims[placeParty], c.known[placeParty])
	for _, o := range c.others {
		beside(o.name, o.value)
	}
}

// roleWords are the names of the roles, in the order of rolePlaces.
var roleWords = [4]string{"user", "session", "client", "tenant"}

// Several returns a note if a match names a role for which the tokens have several claims. The note says which claim
// is matched, and how to name the others.
func (s *Seen) Several(p *Policy, m Match) (Note, bool) {
	if slices.ContainsFunc(m.claims, func(c claim) bool { return namesToken(c.name) }) {
		return Note{}, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var parts []string
	for role := range rolePlaces {
		matched, others := s.claimsOf(p, m, role)
		if len(matched) == 0 || len(others) == 0 {
			continue
		}
		word := roleWords[role]
		text := "the " + word + " was matched by " + strings.Join(matched, " or ") + ", and not by " +
			strings.Join(others, " or ") + ", which the tokens also have. To name the " + word + " by another claim, " +
			"use a match, as in --match " + others[0] + "=VALUE"
		switch {
		case !p.Together:
			text += ", or set " + word + "_claim in the issuers file"
		case rolePlaces[role] == placeUser || rolePlaces[role] == placeSession:
			text += ", or start the node with --" + word + "-claim " + others[0]
		}
		parts = append(parts, text)
	}
	return Note{NoteSeveralClaims, strings.Join(parts, "; ")}, len(parts) > 0
}

// claimsOf returns the claims that a match compares for a role, and the other claims for this role. mu is held.
func (s *Seen) claimsOf(p *Policy, m Match, role int) (matched, others []string) {
	place := knownClaims[rolePlaces[role]]
	for issuer, t := range s.of(p, m) {
		stated, seen := p.settings(issuer).roles()[role], &t.Roles[role]
		if _, named := m.Get(stated); named && stated != place && t.has(stated) {
			matched = append(matched, stated)
			others = append(append(others, seen.Used...), seen.Beside...)
		} else if _, named := m.Get(place); named && len(seen.Beside) > 0 {
			matched, others = append(matched, seen.Used...), append(others, seen.Beside...)
		}
	}
	slices.Sort(matched)
	slices.SortFunc(others, compareRanks)
	if matched = slices.Compact(matched); len(matched) == 1 {
		others = slices.DeleteFunc(others, func(name string) bool { return name == matched[0] })
	}
	return matched, slices.Compact(others)
}

// compareRanks puts the claims first that most likely hold an id.
func compareRanks(a, b string) int {
	order := func(name string) int {
		if _, rank := standIn(name); rank != 0 && name != "email" {
			return int(rank)
		}
		return 1 << 8
	}
	if d := order(a) - order(b); d != 0 {
		return d
	}
	return strings.Compare(a, b)
}
