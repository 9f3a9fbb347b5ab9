package revocation

import (
	"fmt"
	"slices"
	"strings"
)

// Unmatched returns a warning if m is likely to match nothing: no token seen so far had one of its claims or a fallback
// for it, or the values had another format. If likely is false, the note is zero or says that no token was seen,
// which is only worth showing to somebody who imports a list of revocations.
func (s *TokenStats) Unmatched(p *Policy, m Match) (_ Note, likely bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	entries := s.appendEntries(make([]*issuerStats, 0, maxStatsIssuers), p, m) // on the stack: every write comes here
	if len(entries) == 0 {
		return Note{NoteNoTokenSeen, "this node has seen no token yet to compare the ids with, and an id that is " +
			"written otherwise than in the token matches nothing. To check one id, pass a token that has it to " +
			"revokd check: the answer must be revoked"}, false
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

	return Note{}, false
}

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
