package revocation

import (
	"slices"
	"strings"
)

// Passes works out when a new login will pass all rules in force, and not only the planned one, and corrects
// [Plan.UsableAfter] to that time. A later cutoff raises it. A block or a revoked session sets it to 0 and adds a note.
// now is the jump-filtered time in Unix milliseconds.
func (t *Table) Passes(plan *Plan, now int64) {
	if plan.UsableAfter == 0 {
		return
	}

	// Simulate a login with the claims of the match, at the time that the plan promises.
	m := plan.Main().Match
	policy := t.Policy()
	var login Claims
	for _, c := range m.claims {
		login.set(c.name, c.value)
	}
	// Some rules apply only to checks that supply incomplete claims, such as a bare jti. Declare these claims complete,
	// as those of a real login are.
	login.known[placeGivenInput] = givenFullClaims
	login.iat, login.hasIAT = plan.UsableAfter, true

	// A match without an issuer applies to every issuer, and each may have rules of its own.
	issuers := []string{login.Issuer()}
	if _, named := m.Get("iss"); !named && !policy.Together {
		issuers = append(issuers, policy.IssuerNames()...)
	}

	for _, issuer := range issuers {
		login.known[placeIssuer] = String(issuer)
		if t.Check(&login, now).Status != Revoked {
			continue
		}

		_, steps := t.Explain(&login, now)
		for _, s := range steps {
			switch {
			// Ignore minimum-version rules: the simulated login lacks the version claim that a real one has.
			case s.Result != revokes.String(), s.Class == ClassBelow:
			case s.Class == ClassIssuedBefore:
				plan.UsableAfter = max(plan.UsableAfter, UsableAfter(s.Found.Value))
			default:
				plan.UsableAfter = 0
				plan.Notes = append(plan.Notes, Note{NoteStillBlocked, "later logins stay refused, because a " +
					"block or a revocation of {" + strings.Join(s.Shape.Names, ", ") + "} is in force"})
				return
			}
		}
	}
}

// isBlockedForAllIssuers reports whether m names an issuer, and the same match without the issuer is blocked.
func (t *Table) isBlockedForAllIssuers(m Match, now int64) bool {
	if _, ok := m.Get("iss"); !ok || len(m.claims) == 1 {
		return false
	}
	anyIssuer := Match{
		claims: slices.DeleteFunc(slices.Clone(m.claims), func(c claim) bool { return c.name == "iss" }),
	}
	return t.isBlocked(anyIssuer, now)
}

// isBlocked reports whether a block of exactly this match is in force.
func (t *Table) isBlocked(m Match, now int64) bool { return t.blockTime(m, now) != 0 }

// BlockedTogether reports whether one write has made the blocks of both matches that are in force.
func (t *Table) BlockedTogether(a, b Match, now int64) bool {
	return t.isBlocked(a, now) && t.blockTime(a, now) == t.blockTime(b, now)
}

// blockTime returns the timestamp of the block of exactly this match, or 0 if none is in force.
func (t *Table) blockTime(m Match, now int64) int64 {
	rev := Revocation{Match: m, Shape: Shape{Names: m.Names()}, Class: ClassBlock}
	block, _ := t.Get(t.Record(rev).Fingerprint, now)
	if block.Class == ClassBlock && int64(block.ExpiresAt)*1000 >= now {
		return block.Value
	}
	return 0
}
