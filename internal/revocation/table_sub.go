package revocation

import "slices"

// An operator who states that sub is the user claim does not want a share link with "id": 7 to be user 7. But the
// parser puts a fallback claim in the place of a missing sub, stored records rely on that, and some logins may too. So
// only new records spare such links, by flagSubOnly, and only where both the tokens seen so far and the token at hand
// suggest a link.

// flagSubOnly is the bit of Record.Flags by which a cutoff, threshold or block spares links without sub, as long as
// that is the stated user claim. In a deny, the same bit is flagTagged.
const flagSubOnly = 1 << 14

// rightsClaims are claims that logins have, and links do not.
var rightsClaims = []string{"role", "roles", "admin", "isAdmin", "is_admin"}

// sparedAsNoUser reports whether r does not apply to c, because c is a link whose number happens to be that of a user.
// Other ids than numbers do not coincide by chance.
func (p *Policy) sparedAsNoUser(r *Record, c *Claims) bool {
	if r.Flags&flagSubOnly == 0 || r.Class == ClassDeny || !isRowIDClaim(c.sourceClaim(placeUser)) {
		return false
	}
	s := p.settings(c.Issuer())
	return s.subOnly() && c.enclosingToken() == nil && idFormatOf(c.known[placeUser]) == formatNumber &&
		!s.hasSession(c) && !IsRefresh(c) && !slices.ContainsFunc(c.others, func(o claim) bool {
		return personClaimPattern.MatchString(o.name) || slices.Contains(rightsClaims, o.name)
	})
}

// showsLinks reports whether tokens with a row id are in use at the issuers of m whose stated user claim is sub, and
// seem to be links at each: other tokens have sub, and none with a row id has a session or is a refresh token. A write
// that spares them therefore gets a note from [TokenStats.Survivors].
func (s *TokenStats) showsLinks(p *Policy, m Match, now int64) (found bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	inUse := func(k tokenKind) bool { return isRowIDClaim(k.User) && k.Until >= now }
	for issuer, t := range s.entriesFor(p, m) {
		if settings := p.settings(issuer); settings.subOnly() && slices.ContainsFunc(t.Kinds, inUse) {
			ofLogin := func(k tokenKind) bool { return isRowIDClaim(k.User) && (k.Refresh || k.hasSession(settings)) }
			if !t.hasKindWithSub() || slices.ContainsFunc(t.Kinds, ofLogin) {
				return false
			}
			found = true
		}
	}
	return found
}

// ConfineToSub gives flagSubOnly to the plan's rules for a user, if stats shows links. It leaves out a rule that will
// merge with a stored one without the flag, whose tokens must stay revoked. now is in Unix milliseconds.
func (t *Table) ConfineToSub(stats *TokenStats, plan *Plan, now int64) {
	p := t.Policy()
	for i := range plan.Revocations {
		r := &plan.Revocations[i]
		if r.IsPart() || r.Class != ClassIssuedBefore && r.Class != ClassBelow && r.Class != ClassBlock ||
			!p.isForAllOfSub(r.Match) || !stats.showsLinks(p, r.Match, now) {
			continue
		}
		if held, _, _ := t.Held(t.Record(*r), now); held.Class != r.Class || held.Flags&flagSubOnly != 0 {
			r.extraFlags |= flagSubOnly
		}
	}
}
