package revocation

import "time"

// KeepRenewal returns what [Policy.LogoutKeep] lacks if c has a short session id, and a rotation has replaced c within
// the time recent: the matches for the tokens that were signed up to delay after that rotation. It does not exempt the
// whole session, because other logins may share the id.
func (t *Table) KeepRenewal(c *Claims, recent, delay time.Duration, now int64) []Match {
	p := t.Policy()
	session, idKind, _ := p.sessionAndUniqueness(c)
	r, err := p.Refresh(c, func() []byte { return nil })
	if idKind != idShort || err != nil {
		return nil
	}
	mark, _ := t.HeldMark(&r, now)
	rotated := int64(MarkOf(mark.Value).Second)
	issued, _ := p.IssuedAt(c)
	if mark.Class == 0 || rotated*1000 <= issued || rotated*1000 < now-recent.Milliseconds() {
		return nil
	}

	var matches []Match
	first := rotated - int64(p.settings(c.Issuer()).Backdated/time.Second)
	for iat := first; iat <= first+int64(delay/time.Second); iat++ {
		matches = append(matches, session.withClaim(IAT, Int(iat)))
	}
	return matches
}
