package revocation

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// A revocation is evicted when the tokens that it matches should have expired. A token that lives longer than its
// issuer's settings say could therefore outlive its revocation. This file decides for how long a token may be Active.

// unknownTime stands for an unknown time of issue. It is less than every cutoff, so every cutoff revokes such a token.
const unknownTime = math.MinInt64

// maxFiniteLifetime is the lifetime, in milliseconds, above which a token counts as having no exp.
const maxFiniteLifetime = int64(MaxCeiling / time.Millisecond)

// issuedAtLeeway is the clock skew, in milliseconds, that is allowed for a token without iat. Such a token's time of
// issue is taken to be its exp minus the longest lifetime, and may be this far in the future.
const issuedAtLeeway = int64(time.Minute / time.Millisecond)

// checkLifetime returns the token's time of issue, and a cause if the token cannot be Active because its revocation may
// already have been evicted. slack is how long records outlast their expiry ([TableConfig.Slack]). wall reads the wall
// clock, and may be nil. All times are in milliseconds.
func (s *Settings) checkLifetime(c *Claims, now, slack int64, wall func() int64) (issued int64, cause Cause) {
	issued = s.issuedAt(c)
	dated := s.hasUsableIAT(c)
	oneDate := s.OneDate || s.AgesOut || s.MaxTokenLifetime == Unlimited // the token may lack iat or exp
	if c.hasExp && c.exp+slack < now {
		if dated || oneDate {
			return issued, CauseExpired
		}
		return issued, CauseLifetime
	}

	oldest := issued           // the earliest possible time of issue
	life := s.lifetime(issued) // the longest possible lifetime
	switch {
	case !oneDate && (!dated || !c.hasExp):
		return issued, CauseLifetime
	case s.hasUnboundedAge(c):
		if c.expProblem != "" || !s.retainsForever(c) {
			cause = CauseLifetime
		}
		return issued, cause
	case !dated:
		// Only exp is known, so assume that the token lives as long as it may.
		longest := s.maxUndatedLifetime()
		if !c.hasExp || inFuture(c.exp-longest, now, wall) {
			return issued, CauseLifetime
		}
		life = min(longest, s.lifetime(c.exp-longest))
		oldest = c.exp - life
		if life < longest && inFuture(oldest, now, wall) { // the token may outlive a former limit
			oldest = c.exp - longest
			if now-oldest > life {
				return issued, CauseExpired
			}
		}
	case s.RefusesLonger && c.hasExp && c.exp-c.iat > s.MaxTokenLifetime.Milliseconds()*17/16:
		// The margin is for an issuer whose 90 days are three months, or include a change of daylight saving time.
		return issued, CauseLifetime
	case !oneDate, !s.AgesOut && c.hasExp && c.exp-c.iat <= maxFiniteLifetime:
		// The token has iat and exp, and the lifetime between them must be within the limit.
		if c.exp-c.iat > s.MaxTokenLifetime.Milliseconds() {
			return issued, CauseLifetime
		}
		// A token that fits the current limit, but not the one from before a raise ([Settings.Earlier]), is accepted
		// until it is as old as that former limit. Until then none of its revocations has been evicted.
		if c.exp-c.iat > life && now-issued > life {
			return issued, CauseExpired
		}
	case now-issued > life: // exp is missing or may be far away, so the token expires by its age
		return issued, CauseExpired
	}

	// The session may have been revoked so long ago that the record is gone.
	switch session := s.sessionLifetime(oldest); {
	case session >= life || now-oldest <= session || !s.hasSession(c):
		return issued, CauseNone
	case session < s.MaxSessionLifetime.Milliseconds(): // a limit from before a raise, which no setting can lift
		return issued, CauseExpired
	}
	return issued, CauseLifetime
}

// fastPathLifetime returns the largest exp - iat, in milliseconds, for which [issuerSteps.checkLifetime] may skip the
// full [Settings.checkLifetime]. If settings besides MaxTokenLifetime matter, it returns math.MinInt64, so that no
// token skips it.
func (s *Settings) fastPathLifetime() int64 {
	if s.Backdated != 0 || len(s.Earlier) > 0 || s.MaxSessionLifetime < s.MaxTokenLifetime {
		return math.MinInt64
	}
	return s.MaxTokenLifetime.Milliseconds()
}

// inFuture reports whether a time of issue is more than issuedAtLeeway in the future. now is jump-filtered time, which
// lags after the machine has been paused, so the wall clock must agree, unless wall is nil.
func inFuture(issued, now int64, wall func() int64) bool {
	return issued > now+issuedAtLeeway && (wall == nil || issued > wall()+issuedAtLeeway)
}

// IssuedAt returns the time of issue of a token in Unix milliseconds: its iat, unless the settings of its issuer say
// otherwise. ok is false if the time is unknown.
func (p *Policy) IssuedAt(c *Claims) (ms int64, ok bool) {
	ms = p.settings(c.Issuer()).issuedAt(c)
	return ms, ms != unknownTime
}

// issuedAt returns a token's time of issue in Unix milliseconds, from iat or else from exp, or unknownTime.
func (s *Settings) issuedAt(c *Claims) int64 {
	switch {
	case s.hasUsableIAT(c):
		return c.iat + s.Backdated.Milliseconds()
	case c.hasExp && s.LifetimeWithoutIAT > 0:
		return c.exp - s.LifetimeWithoutIAT.Milliseconds()
	}
	return unknownTime
}

// hasUsableIAT reports whether c.iat is the token's time of issue. If iat is missing, c.iat may come from orig_iat,
// which some frameworks leave unchanged through all renewals. That value does not count if it would make the token
// outlive a lifetime that the operator has stated.
func (s *Settings) hasUsableIAT(c *Claims) bool {
	if c.usesOrigIAT && c.hasExp && (!s.AgesOut || s.LifetimeWithoutIAT > 0) {
		return c.exp-c.iat <= s.lifetime(c.iat)
	}
	return c.hasIAT
}

// earliestIssuedAt returns the earliest time at which a token can have been issued.
func (s *Settings) earliestIssuedAt(c *Claims) int64 {
	if issued := s.issuedAt(c); issued != unknownTime {
		return issued
	}
	return c.exp - s.lifetime(c.exp-s.MaxTokenLifetime.Milliseconds()) // as in checkLifetime
}

// hasUnboundedAge reports whether c may be accepted although nothing bounds its age: its time of issue is unknown, and
// the lifetime is [Unlimited]. The limits in [Settings.Earlier] do not apply to such a token. Old and new tokens look
// alike, so they would reject the new ones too, forever.
func (s *Settings) hasUnboundedAge(c *Claims) bool {
	return s.MaxTokenLifetime == Unlimited && s.issuedAt(c) == unknownTime
}

// retainsForever reports whether no revocation that concerns c is evicted because of its age.
func (s *Settings) retainsForever(c *Claims) bool {
	return s.MaxTokenLifetime == Unlimited && (s.MaxSessionLifetime == Unlimited || !s.hasSession(c))
}

// retention returns for how many milliseconds revocations are kept for a token or actor with this time of issue.
func (s *Settings) retention(c *Claims, issued int64) int64 {
	life := s.lifetime(issued)
	if s.hasSession(c) {
		life = min(life, s.sessionLifetime(issued))
	}
	return life
}

// lifetime returns the longest lifetime, in milliseconds, of a token with this time of issue: MaxTokenLifetime, or a
// lower limit from [Settings.Earlier] if the token is from before a raise.
func (s *Settings) lifetime(issued int64) int64 {
	d := s.MaxTokenLifetime
	for _, e := range s.Earlier {
		if issued < e.IssuedBefore {
			d = min(d, e.MaxTokenLifetime)
		}
	}
	return d.Milliseconds()
}

// sessionLifetime returns the longest lifetime, in milliseconds, of the session of a token with this time of issue.
func (s *Settings) sessionLifetime(issued int64) int64 {
	d := s.MaxSessionLifetime
	for _, e := range s.Earlier {
		if issued < e.IssuedBefore && e.MaxSessionLifetime > 0 {
			d = min(d, e.MaxSessionLifetime)
		}
	}
	return d.Milliseconds()
}

// hasShortSessions reports whether tokens may outlive their session, under the current limits or under earlier ones.
func (s *Settings) hasShortSessions() bool {
	return s.MaxSessionLifetime < s.MaxTokenLifetime || slices.ContainsFunc(s.Earlier, func(e Limit) bool {
		return e.MaxSessionLifetime > 0 && e.MaxSessionLifetime < e.MaxTokenLifetime
	})
}

// maxUndatedLifetime returns the longest lifetime, in milliseconds, of a token without iat.
func (s *Settings) maxUndatedLifetime() int64 {
	return cmp.Or(s.LifetimeWithoutIAT, s.MaxTokenLifetime).Milliseconds()
}

// hasSession reports whether c has a session id: in sid, in a claim that stands in for sid, or in s.SessionClaim.
func (s *Settings) hasSession(c *Claims) bool {
	return c.known[placeSession].kind != KindMissing ||
		s.SessionClaim != DefaultSessionClaim && c.Lookup(s.SessionClaim).kind != KindMissing
}

// End returns the last time at which a token can be Active, in Unix milliseconds, or math.MaxInt64 if it never ends. If
// a setting ends the token before its exp, hint names it.
func (p *Policy) End(c *Claims) (ms int64, hint string) {
	s := p.settings(c.Issuer())
	switch {
	case s.endsBeforeExp(c):
		return s.lastActive(c), s.explainAgeLimit(s.retention(c, s.issuedAt(c)))
	case s.MaxTokenLifetime == Unlimited && !c.hasExp:
		return math.MaxInt64, ""
	}
	return s.lastActive(c), ""
}

// lastActive returns an upper bound for the last time at which [Settings.checkLifetime] lets a token be Active.
func (s *Settings) lastActive(c *Claims) int64 {
	last := int64(math.MaxInt64)
	if c.hasExp {
		last = c.exp
	}
	switch {
	case s.hasUsableIAT(c):
		return min(last, s.issuedAt(c)+s.retention(c, s.issuedAt(c)))
	case !c.hasExp && !s.hasUnboundedAge(c):
		return 0
	}
	return last
}

// endsBeforeExp reports whether a lifetime setting lets the token be Active at first, but not until its exp. An example
// is an API key that is valid for ten years, under a MaxTokenLifetime of 90 days with AgesOut.
func (s *Settings) endsBeforeExp(c *Claims) bool {
	if !s.hasUsableIAT(c) || s.retention(c, s.issuedAt(c)) == Unlimited.Milliseconds() ||
		c.hasExp && s.lastActive(c) >= c.exp {
		return false
	}
	_, cause := s.checkLifetime(c, c.iat, 0, nil)
	return cause == CauseNone
}
