package revocation

import (
	"fmt"
	"slices"
	"time"
)

// lifetimeFlagText is what messages to the operator call Settings.MaxTokenLifetime.
const lifetimeFlagText = "--token-lifetime (max_token_lifetime in an issuers file)"

// Hint tells the operator how to avoid an Unknown verdict with this cause: which setting to change, or what to send
// with the check. It is empty if there is no remedy.
func (p *Policy) Hint(c *Claims, cause Cause) string {
	s := p.settings(c.Issuer())

	// Find the setting that limits the lifetime of this token.
	longest, setting := s.MaxTokenLifetime, "max_token_lifetime"
	if !s.hasUsableIAT(c) && s.LifetimeWithoutIAT > 0 {
		longest, setting = s.LifetimeWithoutIAT, "lifetime_without_iat"
	}

	// If sessions are kept for less time than the token may live, the revocation of its session may be evicted first.
	outlivesSession := s.MaxSessionLifetime < longest && s.hasSession(c)

	switch {
	case cause == CauseText:
		return "a token like this one, or a key of its issuer, was revoked: " +
			"send the token itself, or its key_id or tenant"
	case cause == CauseClaim && c.chain != nil && c.chain.incomplete:
		return fmt.Sprintf("the token's act names more than %d actors, or one that is neither an object nor a string",
			MaxActors)
	case cause == CauseClaim && c.known[placeUser].isNested():
		return "the token's sub is an object, and a revocation may mean this token: name the member that holds the " +
			"user id with --user-claim /sub/NAME (user_claim in an issuers file), and log the user out by that id"
	case cause == CauseClaim:
		return "a live revocation may mean this token: it names a claim that is an object or a rounded number here"
	case cause == CauseAfter:
		return "the request names a revocation, in Revokd-After, that this node does not have yet: ask again"
	case cause == CauseExpired:
		return p.expiredHint(c)
	case cause != CauseLifetime:
		return ""
	case p.evictsActorEarly(c, s) && c.hasIAT:
		return "the issuer of an actor in act keeps revocations for a shorter time, so those of the actor may be " +
			"gone: give both issuers the same max_token_lifetime and max_session_lifetime"
	case p.evictsActorEarly(c, s): // without iat the cause depends on the time, which Hint lacks, so name both
		return fmt.Sprintf("the token may live longer than the %s set for its issuer, or revocations of an "+
			"actor in act may be gone: give both issuers the same max_token_lifetime, long enough for the token",
			longest)
	case c.expProblem == "milliseconds":
		return "the token's exp is in milliseconds, but JWTs use seconds"
	case c.expProblem != "":
		return "the token's exp is not a number: write it as a number of seconds"
	case s.hasUnboundedAge(c):
		return "the token has no iat, and revoked sessions are evicted: add iat, or make max_session_lifetime unlimited"
	case !c.hasIAT && !c.hasExp:
		return "the token has neither iat nor exp: add both to your tokens. For keys that are valid until revoked, " +
			"set " + lifetimeFlagText + " to unlimited"
	case c.hasIAT && c.hasExp && c.exp-c.iat > longest.Milliseconds(), !c.hasIAT && !outlivesSession:
		return fmt.Sprintf("the token may live longer than the %s set for its issuer: "+
			"raise %s of the issuer, or --token-lifetime", FormatLifetime(longest), setting)
	case !c.hasExp && !outlivesSession:
		return "the token has no exp: add exp to your tokens"
	case outlivesSession:
		return fmt.Sprintf("the session may be older than the %s for which revoked sessions are kept: "+
			"raise max_session_lifetime of the issuer", s.MaxSessionLifetime)
	}
	return "the token may live longer than its issuer's tokens may: raise " + lifetimeFlagText
}

// expiredHint is [Policy.Hint] for [CauseExpired]. It is empty if the token has simply passed its exp.
func (p *Policy) expiredHint(c *Claims) string {
	s := p.settings(c.Issuer())
	_, hint := p.End(c)
	longest := s.maxUndatedLifetime()
	if !s.hasUsableIAT(c) && !s.hasUnboundedAge(c) && s.lifetime(c.exp-longest) < longest {
		return "unless it has passed its exp, the token may be from before " + lifetimeFlagText + " was raised, and " +
			"too old for the former limit. If new tokens are refused too, add iat, or state lifetime_without_iat"
	}
	return hint
}

// evictsActorEarly reports whether revocations of one of the token's actors (the parties in its act claim) are evicted
// while the token could still be Active under s, the settings of its own issuer.
func (p *Policy) evictsActorEarly(c *Claims, s *Settings) bool {
	// Check the token at the time when its own lifetime is least likely to be an obstacle.
	bestTime := c.exp
	if c.hasIAT {
		bestTime = c.iat
	}
	if _, cause := s.checkLifetime(c, bestTime, 0, nil); cause == CauseLifetime { // the token is never Active
		return false
	}

	issued := s.earliestIssuedAt(c)
	ownRetention := s.retention(c, issued)
	return slices.ContainsFunc(c.actors(), func(a *Claims) bool {
		actorSettings := p.settings(a.Issuer())
		return actorSettings.retention(a, issued) < ownRetention ||
			s.hasUnboundedAge(c) && !actorSettings.retainsForever(a)
	})
}

// explainAgeLimit returns a message for the operator about tokens that stop being accepted at this age, in
// milliseconds. It names the setting that has this value, and the remedy. It returns "" if no setting has it.
func (s *Settings) explainAgeLimit(age int64) string {
	const day = 24 * time.Hour
	limit := time.Duration(age) * time.Millisecond
	text := FormatLifetime(limit)
	if limit%day == 0 {
		text = fmt.Sprintf("%dd", limit/day)
	}
	text = "tokens end at the age of " + text + ", even if their exp is later or missing"

	switch {
	case limit == s.MaxTokenLifetime && limit < s.Lowered.MaxTokenLifetime:
		return text + ", because " + lifetimeFlagText + " was lowered: " + s.Lowered.rollbackAdvice()
	case limit == s.MaxTokenLifetime:
		return text + ": raise " + lifetimeFlagText + ", which may be unlimited, and then issue them again"
	case limit == s.MaxSessionLifetime:
		return text + ": raise max_session_lifetime of the issuer, and then issue them again"
	}

	for _, l := range slices.Backward(s.Earlier) {
		if limit == l.MaxTokenLifetime || limit == l.MaxSessionLifetime {
			return text + ", because " + lifetimeFlagText + " or max_session_lifetime was that low on some node: " +
				"issue them again after " + time.UnixMilli(UsableAfter(l.IssuedBefore)).UTC().Format(time.RFC3339)
		}
	}
	return ""
}
