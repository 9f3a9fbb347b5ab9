package revocation

import (
	"fmt"
	"slices"
	"time"
)

// Outlook predicts whether a revocation also rejects the user's next login, judging by the tokens seen so far. They are
// only a sample, so the revocation is stored unless the prediction is sure.
type Outlook struct {
	// Lockout says why the next login would be rejected, and how to fix that. It is empty if nothing suggests a
	// lockout.
	Lockout string
	// Note is a warning that says on which condition the next login is accepted. It is zero if every token seen would
	// be accepted when issued anew.
	Note Note
	// Doubtful is set together with Lockout: the next login may be rejected however long the user waits.
	Doubtful bool
	// Sure is set if Doubtful holds for each issuer concerned, and rests on the tokens of this user, or of several.
	Sure bool
	// Left is the longest remaining lifetime that was seen in a token without iat, which helps the operator to choose
	// [Settings.LifetimeWithoutIAT]. It is set together with Lockout.
	Left time.Duration
	// Sessions is set if some token has named a session, and Undated if no token has had iat. Both are set only for a
	// cutoff, and neither before a token has been seen.
	Sessions, Undated bool
}

// Outlook predicts the effect of r, the main revocation of a plan, on the next login. now is in Unix milliseconds.
func (s *TokenStats) Outlook(p *Policy, r Revocation, now int64) Outlook {
	switch r.Class {
	case ClassIssuedBefore:
		return s.cutoffOutlook(p, r.Match, now)
	case ClassBelow:
		return s.belowOutlook(p, r.Match, r.Shape.Compared)
	}
	return Outlook{}
}

// setLifetimeAdvice tells the operator how to configure the lifetime of tokens without iat.
const setLifetimeAdvice = "set their exact lifetime, not in years, with " +
	"--token-lifetime (lifetime_without_iat in an issuers file)"

// cutoffOutlook is [TokenStats.Outlook] for a cutoff. A cutoff rejects every token whose time of issue is unknown, so
// the next login needs iat, or a LifetimeWithoutIAT from which that time follows.
func (s *TokenStats) cutoffOutlook(p *Policy, m Match, now int64) (o Outlook) {
	s.mu.Lock()
	defer s.mu.Unlock()

	anyTokenSeen, allUndated := false, true
	for name, t := range s.entriesFor(p, m) {
		stated := p.settings(name).LifetimeWithoutIAT
		anyTokenSeen = anyTokenSeen || t.Dated || t.Undated > 0
		allUndated = allUndated && stated == 0 && !t.Dated && t.Users.speakFor(userIn(m, p.settings(name)))
		switch {
		case t.Undated == 0, t.Dated && t.UndatedUntil < now: // all tokens in use have iat
		case stated == 0 && !t.Dated:
			o.Left = max(o.Left, t.Undated)
		case stated == 0:
			o.Note.Message = "some tokens have no iat, and those of later logins are refused too: add iat to all, or " +
				setLifetimeAdvice
		default: // the lifetime is configured, and cannot be verified: a token with little time left may just be old
			o.Note.Message = exactLifetimeWarning(stated)
		}
		o.Sessions = o.Sessions || t.mayHaveClaim(DefaultSessionClaim)
		o.Undated = o.Undated || t.Undated > 0 && !t.Dated
	}

	iss, _ := m.Get("iss")
	switch stated := p.settings(iss.s).LifetimeWithoutIAT; {
	case o.Left > 0:
		o.Lockout = UndatedAdvice(o.Left)
		o.Doubtful, o.Sure = true, allUndated
		o.Note.Message = "later logins are refused too: " + o.Lockout
	case !anyTokenSeen && stated > 0:
		o.Note.Message = exactLifetimeWarning(stated)
	case !anyTokenSeen:
		o.Note.Message = "later logins are accepted if their tokens have iat; " +
			"if not, start the node with --token-lifetime"
	}

	if o.Note.Message != "" {
		o.Note.Kind = NoteNeedsIAT
	}

	// With an unlimited lifetime, the advice to set --token-lifetime does not apply.
	if settings := p.settings(iss.s); o.Note.Message != "" &&
		settings.MaxTokenLifetime == Unlimited && settings.LifetimeWithoutIAT == 0 {
		o.Note.Message = "later logins are refused too if their tokens have no iat in seconds: add it. Or an " +
			"administrator lets them in, and the old ones with them: revokd withdraw TOKEN, with a rejected token"
	}
	return o
}

// exactLifetimeWarning returns the warning that the next login depends on the configured LifetimeWithoutIAT being
// exact.
func exactLifetimeWarning(stated time.Duration) string {
	return "a later login without iat is accepted only if its token lives the stated " + stated.String() +
		". A token that lives shorter is refused until the difference has passed: tokens of two lifetimes need iat"
}

// UndatedAdvice returns advice for an operator whose tokens have no iat and no configured lifetime. left is the longest
// remaining lifetime that was seen, or 0.
func UndatedAdvice(left time.Duration) string {
	advice := "the tokens have no iat in seconds: add it, or " + setLifetimeAdvice + " when you start the node"
	if left > 0 && left < Unlimited {
		advice += fmt.Sprintf("; the longest remaining lifetime so far was %s", left.Round(time.Second))
	}
	return advice
}

// belowOutlook is [TokenStats.Outlook] for a threshold on claim. The rule also rejects tokens in which the claim is
// missing or is not a whole number.
func (s *TokenStats) belowOutlook(p *Policy, m Match, claim string) Outlook {
	s.mu.Lock()
	defer s.mu.Unlock()

	why := "this node has seen no token since its start"
	for _, t := range s.entriesFor(p, m) {
		if slices.Contains(t.integerClaims, claim) {
			why = ""
		} else if t.integerClaims != nil {
			why = "some or all tokens that this node has seen do not. They have " + claimNameList([]*issuerStats{t})
			break
		}
	}

	if why == "" {
		return Outlook{}
	}
	return Outlook{Note: Note{NoteNeedsVersion, "later logins are accepted only if their tokens have " + claim +
		" as a whole number that reaches the threshold, and " + why + ". To undo it, use revokd withdraw"}}
}

// recordTimes records whether a token has iat and, if not, its remaining lifetime. The caller holds s.mu.
func (s *TokenStats) recordTimes(t *issuerStats, p *Policy, c *Claims, now int64) {
	settings := p.settings(c.Issuer())
	if settings.endsBeforeExp(c) {
		s.recordCutShort(t, settings, settings.retention(c, settings.issuedAt(c)), now)
	}

	long := c.hasIAT && (!c.hasExp || c.exp-c.iat > maxFiniteLifetime)
	if (long || settings.hasUnboundedAge(c)) && settings.isServiceToken(c) {
		return // a service's long-lived API key says nothing about a person's next login
	}

	left := time.Duration(min(settings.lastActive(c)-now, p.statsLifetimeCap().Milliseconds())) * time.Millisecond
	s.setFlag(&t.Dated, c.hasIAT)
	if c.hasIAT || left <= 0 {
		return
	}

	// Undated and UndatedUntil grow in steps of at least an eighth of the lifetime, so that s is saved less often.
	if left > t.Undated+t.Undated/8 {
		t.Undated = left
		s.changedIf(true)
	}
	if until := now + left.Milliseconds(); until > t.UndatedUntil {
		t.UndatedUntil = until + left.Milliseconds()/8
		s.changedIf(true)
	}
}

// statsLifetimeCap returns the longest lifetime that a [TokenStats] records. Longer ones are capped to it.
func (p *Policy) statsLifetimeCap() time.Duration { return max(p.Ceiling, MaxCeiling) }

// narrowIntegerClaims removes from t.integerClaims the claims for which isInteger is false. isInteger describes a
// further token, or all tokens of a report. The caller holds s.mu.
func (s *TokenStats) narrowIntegerClaims(t *issuerStats, isInteger func(claim string) bool) {
	before := t.integerClaims
	if before == nil {
		t.integerClaims = append([]string{}, slices.Concat(t.Names, t.otherNames)...)
	}
	t.integerClaims = slices.DeleteFunc(t.integerClaims, func(claim string) bool { return !isInteger(claim) })
	s.changedIf(before == nil || len(t.integerClaims) < len(before))
}
