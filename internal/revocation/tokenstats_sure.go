package revocation

import (
	"slices"
	"time"
)

// Most of what a TokenStats knows only justifies a note, because an issuer also signs guests' carts, mail links and the
// odd token. This file has the evidence on which a logout fails, or moves its cutoff.

// sharedTTL is for how many milliseconds a kind counts as shared after a further user has shown a token of it.
const sharedTTL = int64(24 * time.Hour / time.Millisecond)

// kindEvidence is what the tokens of a [tokenKind] have proved. Its exported fields are stored and sent as JSON.
// Releases before 0.10 leave them zero, which proves nothing.
type kindEvidence struct {
	// Shared is until when several users are known to have such tokens, in Unix milliseconds.
	Shared int64 `json:",omitempty"`
	// Lead is by how many milliseconds the tokens were dated ahead, at most.
	Lead int64 `json:",omitempty"`

	holder uint64 // the hash of the user who showed the latest token; 0 if there was none in this process
}

// tooFarAhead reports whether the lead exceeds what a cutoff can make up for.
func (e *kindEvidence) tooFarAhead() bool { return e.Lead > MaxAhead.Milliseconds() }

// addEvidence adds e, which is from one token or from a report, to the evidence of k. The caller holds s.mu.
func (s *TokenStats) addEvidence(k *tokenKind, e kindEvidence, now int64) {
	before := k.kindEvidence
	ttl := sharedTTL
	if k.Ahead {
		ttl = fastClockEvidenceTTL
	}

	k.Shared = max(k.Shared, min(e.Shared, now+ttl+ttl/8))
	if e.holder != 0 && k.holder != 0 && e.holder != k.holder && k.Shared < now+ttl {
		k.Shared = now + ttl + ttl/8 // with a margin, so that s changes less often
	}
	k.Lead = max(k.Lead, e.Lead)
	s.needsSave = s.needsSave || k.kindEvidence != before

	if e.holder != 0 {
		k.holder = e.holder
	}
}

// Lead returns how many milliseconds after now a cutoff for m must be, to cover the newest tokens of an issuer whose
// clock is up to [MaxAhead] fast. It returns 0 if the configured skew suffices.
func (s *TokenStats) Lead(p *Policy, m Match, now int64) (lead int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.entriesFor(p, m) {
		for _, k := range t.Kinds {
			if k.movesCutoffs(now) { // iat is rounded down, so the clock may be up to a second further ahead
				lead = max(lead, min(k.Lead+MaxRounding.Milliseconds(), MaxAhead.Milliseconds()))
			}
		}
	}
	if lead <= p.maxSkew(m).Milliseconds() {
		return 0
	}
	return lead
}

// movesCutoffs reports whether cutoffs make up for the lead of k. That delays every logout, so the tokens of a single
// user do it only within the margin of k.Until, which is about a minute.
func (k *tokenKind) movesCutoffs(now int64) bool {
	return k.Lead > 0 && !k.tooFarAhead() && (k.Shared >= now || k.Until >= now+fastClockEvidenceTTL)
}

// SureMiss says why r, the cutoff for a user, leaves tokens of that user valid, and what cures it. It returns "" unless
// that is sure for each issuer that the user may belong to.
func (s *TokenStats) SureMiss(p *Policy, r *Request, now int64) (why string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for issuer, t := range s.entriesFor(p, r.Match) {
		if len(t.Kinds) == 0 {
			continue
		}
		why = t.sureMiss(p, p.settings(issuer), r, now)
		if why == "" {
			break
		}
	}
	return why
}

// sureMiss is [TokenStats.SureMiss] for the issuer with these settings.
func (t *issuerStats) sureMiss(p *Policy, settings *Settings, r *Request, now int64) string {
	reaches := func(k tokenKind) bool {
		return slices.ContainsFunc(append([]Match{r.Match}, r.Also...), func(m Match) bool {
			return k.lackedClaim(p, m, r) == ""
		})
	}
	user := hashID(userIn(r.Match, settings))
	// A caller that adds a condition, such as the type of token, does not mean all tokens of the user.
	narrowed := slices.ContainsFunc(r.Match.claims, func(c claim) bool {
		_, inScope := r.Within.Get(c.name)
		return c.name != "iss" && !inScope && !p.namesUser(r.Match, c.name)
	})

	for _, k := range t.Kinds {
		switch {
		case k.Shared < now || k.Until < now:
		case k.tooFarAhead() && k.Lead > settings.newestIssue(0) && (!k.mayBeLinks() || !t.hasKindWithSub()):
			return "tokens of the last ten minutes were dated over 5 s ahead of the node's clock, so the user's " +
				"newest tokens may stay valid: " + fastClockAdvice
		case narrowed || reaches(k):
		case k.Refresh && t.recent.hasRefresh(settings, &k, user, nil, now):
			return "the refresh tokens lack " + k.lackedClaim(p, r.Match, r) + ", so they stay valid: " +
				"add that claim to them. If you end them yourself, revoke the user instead of logging them out"
		}
	}
	return ""
}

// fastClockAdvice is the cure for tokens that are dated ahead.
const fastClockAdvice = "correct the clocks, or set skew in an issuers file; without iat, correct --token-lifetime"

// userIn returns the id of the user that m names, or "".
func userIn(m Match, s *Settings) string {
	if v, ok := m.Get(s.roleClaims()[userRole]); ok && v.isID() {
		return textOf(v)
	}
	return ""
}

// isRowIDClaim reports whether name is a fallback claim for sub that may as well hold the id of any other thing.
func isRowIDClaim(name string) bool { return name == "id" || name == "_id" }

// mayBeLinks reports whether tokens of kind k take their user from a claim that share links and mail links have too.
func (k *tokenKind) mayBeLinks() bool { return isRowIDClaim(k.User) || k.User == "email" }

// hasKindWithSub reports whether some people's tokens have sub itself.
func (t *issuerStats) hasKindWithSub() bool {
	return slices.ContainsFunc(t.Kinds, func(k tokenKind) bool { return k.User == "sub" && k.hasIDClaim("sub") })
}

// RefreshSurvives reports whether refresh tokens are in use that would stay valid if c's session were revoked, because
// either they or c have no session id. If sure is set, it also demands evidence that c's login has such a token. now is
// in Unix milliseconds.
func (s *TokenStats) RefreshSurvives(p *Policy, c *Claims, sure bool, now int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	name, _ := p.statsKey(c.Issuer())
	t := s.issuers[name]
	settings := p.settings(c.Issuer())
	if t == nil || settings.isServiceToken(c) {
		return false
	}

	return slices.ContainsFunc(t.Kinds, func(k tokenKind) bool {
		theirs, own := k.hasSession(settings), settings.hasSession(c)
		// Where there are other kinds too, as after sid was added to the logins, c need not belong with those of k.
		otherKind := func(o tokenKind) bool {
			likeK := o.hasSession(settings) == theirs
			return o.Until >= now-sharedTTL && (o.Refresh && !likeK || !o.Refresh && likeK && theirs != own)
		}
		return k.Refresh && k.Until >= now && (!theirs || !own) &&
			(!sure || k.Shared >= now && !slices.ContainsFunc(t.Kinds, otherKind) &&
				t.recent.hasRefresh(settings, &k, settings.tokenIDs(c).user, c, now))
	})
}

// lifetimeLeft returns for how many milliseconds after the time from a token can be active.
func (s *Settings) lifetimeLeft(c *Claims, from int64) int64 {
	return min(s.lastActive(c)-max(from, 0), maxFiniteLifetime)
}
