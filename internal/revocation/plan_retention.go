package revocation

import (
	"math"
	"slices"
	"time"
)

// A record is kept for the longest lifetime of its issuer's tokens, and a check rejects tokens that are older. That
// fails for a token that does not show its age: one without iat looks new in the last days before its exp, and one
// whose iat lies ahead looks new until then. For such a token a write must keep its records longer, or warn that the
// token may be accepted again.

// NoteOutlived is the kind of note which says that a token may be accepted again after its revocation has been evicted.
const NoteOutlived = "outlived"

// Outlives reports whether a token that can be Active until end lives longer than a record that expires at expiresAt,
// in Unix seconds. end and now are Unix milliseconds. It allows 30 s for a TTL that was computed on another clock. It
// does not count on the slack, because a Redis key ends with its TTL.
func Outlives(end int64, expiresAt uint32, now int64) bool {
	return end > int64(expiresAt)*1000+30_000 && !Endless(expiresAt, now)
}

// extendRetention extends the records of plan until r.Token can no longer be Active, and adds a [NoteOutlived] if it
// cannot. It also adds that note if stats, which may be nil, knows of other matching tokens that outlive the records.
func (p *Policy) extendRetention(plan *Plan, r *Request, stats *TokenStats, now clocks) {
	main := plan.Main()
	if r.Token != nil && !p.extendRetentionForToken(plan, r, now) {
		return
	}

	// Other tokens do not matter if the request is for one token whose expiry the caller has supplied.
	singleToken := slices.ContainsFunc(main.Shape.Names, isTokenIDClaim)
	if stats == nil || singleToken && (r.Token != nil || r.ExpiresAt != 0) {
		return
	}
	if stats.hasUndatedTokensOutliving(p, main.Match, int64(main.ExpiresAt)*1000, now.wall) {
		plan.Notes = append(plan.Notes, Note{NoteOutlived, "this node has seen tokens without iat that live longer " +
			"than this revocation is kept, and they may be accepted again near their exp. " + outlivedAdvice})
	}
}

// outlivedAdvice ends a [NoteOutlived] about tokens without iat.
const outlivedAdvice = "Add iat to the tokens, or raise --token-lifetime (max_token_lifetime in an issuers file)"

// extendRetentionForToken extends the records of plan until r.Token can no longer be Active. If the token may be
// accepted again nevertheless, it adds a note and returns false.
func (p *Policy) extendRetentionForToken(plan *Plan, r *Request, now clocks) bool {
	c := r.Token
	main := plan.Main()
	s := p.settings(c.Issuer()).Retained()

	// If the cutoff does not revoke the token, keeping it longer does not help. Warn if that is only because the token
	// lacks iat, and the time of issue that is estimated from its exp lies in the future.
	if main.Class == ClassIssuedBefore && s.issuedAt(c) >= main.Value {
		if s.hasUsableIAT(c) || s.issuedAt(c) <= now.wall+issuedAtLeeway || s.lastActive(c)+now.slack < s.issuedAt(c) {
			return true // issued after the cutoff, or never Active
		}
		plan.Notes = append(plan.Notes, Note{NoteOutlived, "the token has no iat and lives longer than stated, so it " +
			"will count as a later login and be accepted near its exp. Revoke the token itself too. " + outlivedAdvice})
		return false
	}

	// Extend the records to the token's last valid moment. A token without any time would be accepted for ever once the
	// lifetime is raised to unlimited.
	lastActive := s.lastActive(c)
	until := int64(main.ExpiresAt) * 1000
	if !c.hasIAT && !c.hasExp && c.expProblem == "" {
		lastActive = math.MaxInt64
	}
	lastActive = min(lastActive, now.wall+Unlimited.Milliseconds(), int64(maxExpiresAt)*1000)
	if r.ExpiresAt == 0 && lastActive > until+now.slack/2 { // an expiry that the caller has stated is never changed
		until = lastActive
		for i := range plan.Revocations {
			rev := &plan.Revocations[i]
			rev.ExpiresAt = max(rev.ExpiresAt, ceilSeconds(until))
		}
	}

	// A record is found for the slack beyond its expiry. Count only half of that, because verifiers accept a token a
	// little beyond its exp.
	if lastActive <= until+now.slack/2 {
		return true
	}
	plan.Notes = append(plan.Notes, Note{NoteOutlived, "the revocation expires on " +
		time.UnixMilli(until).UTC().Format(time.DateOnly) + ", and the token may be accepted again afterwards. " +
		"Leave out expires_at"})
	return false
}

// hasUndatedTokensOutliving reports whether s has seen tokens without iat that m may match, that live longer than their
// issuer's settings allow, and that may still be valid at until. Times are Unix milliseconds.
func (s *TokenStats) hasUndatedTokensOutliving(p *Policy, m Match, until, now int64) bool {
	return s.anyEntry(p, m, func(stats *issuerStats, settings *Settings) bool {
		limit := settings.MaxTokenLifetime
		exceedsLimit := limit != Unlimited && stats.Undated.Milliseconds() > limit.Milliseconds()+issuedAtLeeway
		// The statistics record no lifetime above statsLifetimeCap, so a token at that cap may really outlive any
		// record.
		return exceedsLimit &&
			(stats.UndatedUntil > until || stats.Undated >= p.statsLifetimeCap() && stats.UndatedUntil > now)
	})
}
