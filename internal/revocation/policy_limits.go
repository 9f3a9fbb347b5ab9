package revocation

import (
	"fmt"
	"time"
)

// Limits for writers. A request beyond them is refused, never adjusted.
const (
	MaxAhead         = 5 * time.Second  // how far in the future a writer may set an issued-before cutoff
	MaxAheadAbsolute = 60 * time.Second // hard limit for any cutoff or block timestamp, after skew is added
	MaxAheadReported = 55 * time.Second // replaces MaxAhead if the issuer sent the request: [Request.Reported]
)

// MaxCeiling is how long a revocation may last, unless an issuer's lifetime is longer.
const MaxCeiling = 400 * 24 * time.Hour

// Year is an upper bound for a year, however an issuer counts it: with a leap day and a change of daylight saving time.
// A multiple of it is thus a limit, and never the exact lifetime of a token.
const Year = (366*24 + 1) * time.Hour

// Unlimited is the MaxTokenLifetime of tokens that are valid until they are revoked. They need neither exp nor iat. It
// is 50 years and not infinite for two reasons: the expiry of a record has 32 bits, and a [Withdraw] relies on a record
// that is written later also expiring later.
const Unlimited = 50 * Year

// longCeiling is the [Policy.Ceiling] of a policy in which some lifetime exceeds MaxCeiling.
const longCeiling = Unlimited + 24*time.Hour

// maxSlack is the largest [TableConfig.Slack]. maxExpiresAt is the largest Record.ExpiresAt, which leaves room to add
// the slack within 32 bits.
const (
	maxSlack     = 24 * time.Hour
	maxExpiresAt = ^uint32(0) - uint32(maxSlack/time.Second)
)

// FormatLifetime returns a lifetime as an operator writes it.
func FormatLifetime(d time.Duration) string {
	switch {
	case d == Unlimited:
		return "unlimited"
	case d > 0 && d%Year == 0:
		return fmt.Sprintf("%dy", d/Year)
	}
	return d.String()
}

// UsableAfter returns the first iat that a cutoff does not revoke, which is the cutoff rounded up to a whole second.
// Both are Unix milliseconds.
func UsableAfter(cutoff int64) int64 { return (cutoff + 999) / 1000 * 1000 }

// maxTokenLifetime returns how long revocations of the tokens that m can match are kept.
func (p *Policy) maxTokenLifetime(m Match) time.Duration {
	return p.longestAcrossIssuerNames(m, func(s Settings) time.Duration { return s.Retained().MaxTokenLifetime })
}

// maxSessionLifetime returns how long revocations of the sessions that m can match are kept.
func (p *Policy) maxSessionLifetime(m Match) time.Duration {
	return p.largestSetting(m, func(s Settings) time.Duration { return s.Retained().MaxSessionLifetime })
}

// maxSkew returns the Skew of the issuer that m names, or the largest of all issuers if m has no iss.
func (p *Policy) maxSkew(m Match) time.Duration {
	return p.largestSetting(m, func(s Settings) time.Duration { return s.Skew })
}

// shortestLifetime returns the smallest MaxTokenLifetime of any issuer, now or before it was raised.
func (p *Policy) shortestLifetime() time.Duration {
	ms := p.Default.lifetime(unknownTime)
	for _, s := range p.settingsByName {
		ms = min(ms, s.lifetime(unknownTime))
	}
	return time.Duration(ms) * time.Millisecond
}

// longestAcrossIssuerNames returns the largest result of lifetime among the issuers whose tokens m can match. If m's
// issuer has other names ([Policy.OtherNames]), their settings count too. The records for all names thus expire
// together, and a write that arrives late is not dropped as expired while one of the names still needs it.
func (p *Policy) longestAcrossIssuerNames(m Match, lifetime func(Settings) time.Duration) time.Duration {
	iss, ok := m.Get("iss")
	if !ok {
		return p.largestSetting(m, lifetime)
	}
	var d time.Duration
	for _, name := range append([]string{iss.s}, p.OtherNames(iss.s)...) {
		d = max(d, lifetime(p.Settings(name)))
		// An issuer that only matches a pattern may later fall under another one, which inherits the default's limit.
		if _, listed := p.Issuers[name]; !listed {
			d = max(d, lifetime(p.Default))
		}
	}
	return d
}

// largestSetting returns a setting of the issuer that m names, or the largest of all issuers if m has no iss.
func (p *Policy) largestSetting(m Match, setting func(Settings) time.Duration) time.Duration {
	if iss, ok := m.Get("iss"); ok {
		return setting(p.Settings(iss.s))
	}
	d := setting(p.Default)
	for _, s := range p.Issuers {
		d = max(d, setting(s))
	}
	return d
}
