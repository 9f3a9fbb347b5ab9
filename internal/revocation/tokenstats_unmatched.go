package revocation

import (
	"fmt"
	"slices"
	"strings"
)

// Unmatched returns a warning if m is likely to match nothing: no token seen so far had one of its claims or a fallback
// for it, or the values had another format. If likely is false, the note is zero or rests on weaker evidence, such as
// the length of an id. Such a note is only worth showing to somebody who imports a list of revocations.
func (s *TokenStats) Unmatched(p *Policy, m Match) (_ Note, likely bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	var room [maxStatsIssuers]*issuerStats // on the stack, because every write calls Unmatched
	entries := room[:0]
	for _, t := range s.entriesFor(p, m) {
		entries = append(entries, t)
	}
	if len(entries) == 0 {
		return Note{NoteNoTokenSeen, "this node has seen no token yet to compare the ids with" +
			checkOneIDAdvice}, false
	}

	for _, c := range m.claims {
		if knownIndex(c.name) >= placeKID || c.name == "iss" {
			continue
		}
		if slices.ContainsFunc(entries, func(t *issuerStats) bool { return t.mayHaveClaim(c.name) }) {
			if note, ok := formatMismatch(entries, c); ok {
				return note, true
			}
			continue
		}
		return Note{NoteClaimNotSeen, "no token that this node has seen has the claim " + c.name +
			", so this may match nothing. The tokens have " + claimNameList(entries)}, true
	}

	if note, ok := s.actorMismatch(p, m); ok {
		return note, true
	}
	return lengthMismatch(entries, m), false
}

// checkOneIDAdvice ends the notes for somebody who imports a list of revocations. It says how to verify that the ids in
// the list are written as in the tokens.
const checkOneIDAdvice = ", and an id that is written otherwise than in the token matches nothing. " +
	"To check one id, pass a token that has it to revokd check: the answer must be revoked"

// idClaimWords maps the claims whose format is tracked to the word for them in warnings.
var idClaimWords = map[string]string{
	"sub": "user", "jti": "jti", DefaultSessionClaim: "session", "client_id": "client", "tenant_id": "tenant",
}

// formatMismatch returns a warning if the value of c has another format than in all tokens seen, for example an e-mail
// address in place of a number.
func formatMismatch(entries []*issuerStats, c claim) (Note, bool) {
	var formats idFormat
	for _, t := range entries {
		formats |= t.Forms[c.name]
	}
	f := idFormatOf(c.value)
	// A number is plausible where the tokens have text, because a hexadecimal id can consist of digits only. User ids
	// do not get this benefit of the doubt.
	if f.canOccurIn(formats) || c.name != "sub" && f == formatNumber && formats&formatText != 0 {
		return Note{}, false
	}

	what := idClaimWords[c.name]
	text := fmt.Sprintf("this %s is %s, but in all tokens that this node has seen the %s is %s, "+
		"so this may match nothing", what, f, what, formats)
	return Note{NoteFormNotSeen, text}, true
}

// lengthMismatch returns a note if an id in m has a length that no such id in a token had, as when an export has
// wrapped or shortened it. It skips a claim that has had short ids: these are names that people chose, and may have any
// length.
func lengthMismatch(entries []*issuerStats, m Match) Note {
	const shortLengths = 1<<minRandomIDBytes - 1
	for _, c := range m.claims {
		if idClaimWords[c.name] == "" {
			continue
		}
		var lengths uint64
		for _, t := range entries {
			lengths |= t.Lengths[knownIndex(c.name)]
		}
		if lengths != 0 && lengths&shortLengths == 0 && lengthBit(c.value)&^lengths != 0 {
			return Note{NoteLengthNotSeen, "no token that this node has seen has a " + idClaimWords[c.name] +
				" of this length" + checkOneIDAdvice}
		}
	}
	return Note{}
}

// lengthBit returns 1<<n for an id of n bytes, with n capped at 63, so that a uint64 can hold a set of lengths. It
// returns 0 for a number, a UUID or an e-mail address, whose format says more than its length.
func lengthBit(v Value) uint64 {
	if idFormatOf(v) != formatText {
		return 0
	}
	return 1 << min(len(v.s), 63)
}

// actorMismatch returns a warning if m names a user or a client by a claim that no actor (a party in act) has. m would
// then miss the tokens in which that user or client acts for others. The caller holds s.mu.
func (s *TokenStats) actorMismatch(p *Policy, m Match) (Note, bool) {
	for _, c := range m.claims {
		var actors []*issuerStats
		found := false
		for issuer, t := range s.entriesFor(p, m) {
			if settings := p.settings(issuer); t.Actors != nil && settings.isUserOrClientAlias(c.name) {
				actors = append(actors, t.Actors)
				found = found || t.Actors.mayHaveClaim(c.name) ||
					c.name == settings.UserClaim && idFormatOf(c.value).canOccurIn(t.Actors.Forms["sub"]) ||
					c.name == settings.ClientClaim && idFormatOf(c.value).canOccurIn(t.Actors.Forms["client_id"])
			}
		}

		if len(actors) > 0 && !found {
			return Note{NoteActorNotSeen, "no actor in act that this node has seen has the claim " + c.name +
				", so this may not revoke tokens with which the same user or client acts for others. " +
				"Revoke these by what actors have: " + claimNameList(actors)}, true
		}
	}
	return Note{}, false
}

// isUserOrClientAlias reports whether a claim names a user or a client. It leaves out sub and client_id, by which
// actors are always found.
func (s *Settings) isUserOrClientAlias(name string) bool {
	if place, rank := fallbackFor(name); rank != 0 {
		return place == placeUser || place == placeClient
	}
	return knownIndex(name) < 0 &&
		(name == s.UserClaim || name == s.ClientClaim || name == "name" || slices.Contains(otherUserClaims, name))
}

// claimNameList lists up to 12 claim names in entries for a message, without iss, exp, iat and nbf.
func claimNameList(entries []*issuerStats) string {
	var have []string
	for _, t := range entries {
		for _, name := range slices.Concat(t.Names, t.otherNames) {
			if name != "iss" && !slices.Contains(timeClaims, name) && !slices.Contains(have, name) {
				have = append(have, name)
			}
		}
	}
	return strings.Join(have[:min(len(have), 12)], ", ")
}
