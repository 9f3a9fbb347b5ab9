package revocation

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// unknownTime is less than every cutoff, so every cutoff revokes a token whose time of issue is unknown.
const unknownTime = math.MinInt64

// tooLong is the lifetime, in milliseconds, above which a token counts as having no exp. No revocation is kept longer.
const tooLong = int64(MaxCeiling / time.Millisecond)

// earlyExp is the clock skew, in milliseconds, by which the exp of a token without iat may exceed now plus the longest
// lifetime.
const earlyExp = int64(time.Minute / time.Millisecond)

// checkLifetime returns the token's time of issue, and a cause if the token cannot be Active because its revocation may
// already have been evicted. slack is the table's grace period. All times are in milliseconds.
func (s *Settings) checkLifetime(c *Claims, now, slack int64) (issued int64, cause Cause) {
	issued = s.issued(c)
	dated := s.dated(c)
	if c.hasExp && c.exp+slack < now {
		if dated || s.OneDate || s.AgesOut {
			return issued, CauseExpired
		}
		return issued, CauseLifetime
	}
	switch {
	case dated && c.hasExp, s.OneDate, s.AgesOut:
	default:
		return issued, CauseLifetime
	}
	oldest, life := issued, int64(0) // the earliest possible time of issue, and the longest possible lifetime
	switch ends := c.hasExp && c.exp-c.iat <= tooLong; {
	case !dated:
		life = s.lifetime(c.exp - s.MaxTokenLifetime.Milliseconds())
		if stated := s.LifetimeWithoutIAT.Milliseconds(); stated > 0 {
			life = min(life, stated)
		}
		oldest = c.exp - life
		if !c.hasExp || oldest > now+earlyExp {
			return issued, CauseLifetime
		}
	case ends && !s.AgesOut, !s.OneDate && !s.AgesOut:
		life = s.lifetime(issued)
		if c.exp-c.iat > life {
			return issued, CauseLifetime
		}
	default:
		life = s.lifetime(issued)
		if now-issued > life {
			return issued, CauseExpired
		}
	}
	if session := s.sessionLifetime(oldest); session < life && now-oldest > session && s.hasSession(c) {
		return issued, CauseLifetime // the session may have been revoked so long ago that the record is gone
	}
	return issued, CauseNone
}

// dated reports whether c.iat is the token's time of issue. Some frameworks keep orig_iat through all renewals, so it
// does not count if it would make the token outlive a lifetime that the operator has stated.
func (s *Settings) dated(c *Claims) bool {
	if c.origin && c.hasExp && (!s.AgesOut || s.LifetimeWithoutIAT > 0) {
		return c.exp-c.iat <= s.lifetime(c.iat)
	}
	return c.hasIAT
}

// plain returns the largest exp - iat, in milliseconds, for the fast path of [route.checkLifetime]. It returns
// math.MinInt64, which disables that path, if other settings matter too.
func (s *Settings) plain() int64 {
	if s.AgesOut || s.Backdated != 0 || len(s.Earlier) > 0 || s.MaxSessionLifetime < s.MaxTokenLifetime {
		return math.MinInt64
	}
	return s.MaxTokenLifetime.Milliseconds()
}

// Hint tells the operator how to avoid an Unknown verdict with this cause: which setting to change, or what to send
// with the check. It is empty if there is no remedy.
func (p *Policy) Hint(c *Claims, cause Cause) string {
	s := p.settings(c.Issuer())
	longest, setting := s.MaxTokenLifetime, "max_token_lifetime"
	if !s.dated(c) && s.LifetimeWithoutIAT > 0 {
		longest, setting = s.LifetimeWithoutIAT, "lifetime_without_iat"
	}
	oldSession := s.MaxSessionLifetime < longest && s.hasSession(c)
	switch {
	case cause == CauseText:
		return "a token like this one, or a key of its issuer, was revoked: send the token itself, or its key_id or tenant"
	case cause == CauseClaim && c.chain != nil && c.chain.partial:
		return fmt.Sprintf("the token's act names more than %d actors, or one that is neither an object nor a string", MaxActors)
	case cause == CauseClaim && c.known[placeUser].nested():
		return "the token's sub is an object, and a revocation may mean this token: name the member that holds the " +
			"user id with --user-claim /sub/NAME (user_claim in an issuers file), and log the user out by that id"
	case cause == CauseClaim:
		return "a live revocation may mean this token: it names a claim that is an object or a rounded number here"
	case cause == CauseAfter:
		return "the request names a revocation, in Revokd-After, that this node does not have yet: ask again"
	case cause != CauseLifetime:
		return ""
	case p.forgetsActor(c, s) && c.hasIAT:
		return "the issuer of an actor in act keeps revocations for a shorter time, so those of the actor may be gone: give both issuers the same max_token_lifetime and max_session_lifetime"
	case p.forgetsActor(c, s): // Hint lacks the time of the check, so it names both possible causes
		return fmt.Sprintf("the token may live longer than the %s set for its issuer, or revocations of an actor in act may be gone: give both issuers the same max_token_lifetime, long enough for the token", longest)
	case c.expKind == "milliseconds":
		return "the token's exp is in milliseconds, but JWTs use seconds"
	case c.expKind != "":
		return "the token's exp is not a number: write it as a number of seconds"
	case !c.hasIAT && !c.hasExp:
		return "the token has neither iat nor exp: add exp to your tokens"
	case c.hasIAT && c.hasExp && c.exp-c.iat > longest.Milliseconds(), !c.hasIAT && !oldSession:
		return fmt.Sprintf("the token may live longer than the %s set for its issuer: raise %s of the issuer, or --token-lifetime", longest, setting)
	case !c.hasExp:
		return "the token has no exp: add exp to your tokens"
	case oldSession:
		return fmt.Sprintf("the session may be older than the %s for which revoked sessions are kept: raise max_session_lifetime of the issuer", s.MaxSessionLifetime)
	}
	return "max_token_lifetime was raised after the token was issued, or is lower on another node: renew the token, and use the same value on all nodes"
}

// forgetsActor reports whether revocations of one of the token's actors are evicted while the token could still be
// Active under s, the settings of its own issuer.
func (p *Policy) forgetsActor(c *Claims, s *Settings) bool {
	youngest := c.exp
	if c.hasIAT {
		youngest = c.iat
	}
	if _, cause := s.checkLifetime(c, youngest, 0); cause == CauseLifetime { // the token is never Active
		return false
	}
	issued := s.earliest(c)
	own := s.retention(c, issued)
	return slices.ContainsFunc(c.actors(), func(a *Claims) bool {
		return p.settings(a.Issuer()).retention(a, issued) < own
	})
}

// earliest returns the earliest time at which a token can have been issued.
func (s *Settings) earliest(c *Claims) int64 {
	if issued := s.issued(c); issued != unknownTime {
		return issued
	}
	return c.exp - s.lifetime(c.exp-s.MaxTokenLifetime.Milliseconds()) // as in checkLifetime
}

// retention returns for how many milliseconds revocations are kept for a token or actor with this time of issue.
func (s *Settings) retention(c *Claims, issued int64) int64 {
	life := s.lifetime(issued)
	if s.hasSession(c) {
		life = min(life, s.sessionLifetime(issued))
	}
	return life
}

// issued returns a token's time of issue in Unix milliseconds, from iat or else from exp, or unknownTime.
func (s *Settings) issued(c *Claims) int64 {
	switch {
	case s.dated(c):
		return c.iat + s.Backdated.Milliseconds()
	case c.hasExp && s.LifetimeWithoutIAT > 0:
		return c.exp - s.LifetimeWithoutIAT.Milliseconds()
	}
	return unknownTime
}

// lifetime returns the longest lifetime, in milliseconds, of a token with this time of issue.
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

func (s *Settings) hasSession(c *Claims) bool {
	return c.known[placeSession].kind != KindMissing || s.SessionClaim != DefaultSessionClaim && c.Lookup(s.SessionClaim).kind != KindMissing
}

// IssuedAt returns the time of issue of a token in Unix milliseconds: its iat, unless the settings of its issuer say
// otherwise. ok is false if the time is unknown.
func (p *Policy) IssuedAt(c *Claims) (ms int64, ok bool) {
	ms = p.settings(c.Issuer()).issued(c)
	return ms, ms != unknownTime
}

// End returns the last time at which a token can be Active, in Unix milliseconds, or math.MaxInt64 if it never ends. If
// a setting ends the token before its exp, hint names it. For revokd's own packages only.
func (p *Policy) End(c *Claims) (ms int64, hint string) {
	ms = p.settings(c.Issuer()).lastActive(c)
	if ms == 0 || c.hasExp && ms >= c.exp {
		return ms, ""
	}
	return ms, "raise --token-lifetime (max_token_lifetime in an issuers file)"
}
