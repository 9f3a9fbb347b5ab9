package revocation

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Policy configures how requests become revocations and how long tokens may live. It has the upper limit for the life
// of a revocation, and the settings of each issuer.
type Policy struct {
	// Ceiling is how far in the future the ExpiresAt of a revocation may be. The default and maximum is 400 days. If
	// Ceiling is not set and some issuer's tokens or sessions live longer than that, it becomes 50 years.
	Ceiling time.Duration
	Default Settings // for issuers that are not listed
	// Issuers maps exact names of issuers, and patterns, to settings; see [MatchIssuer]. "" stands for tokens without
	// iss.
	Issuers map[string]Settings
	// Together is set if all issuers are treated as one, so that an id means the same whatever the iss of the token is.
	// Matches then have no iss.
	Together bool
	// Unused is set if no revocation was ever made under this policy. None can have been evicted then, so
	// [Policy.Succeed] need not hold old tokens to this policy's lifetimes.
	Unused bool

	// Validate derives these fields from Issuers.
	settingsByName map[string]*Settings // Issuers by pointer, because a check must not copy the settings
	issuerPatterns []string             // the patterns among Issuers, longest first
	nameGroups     [][]string           // each group has the names and patterns of one issuer; see [Policy.OtherNames]
}

// Defaults of [Settings].
const (
	DefaultMaxTokenLifetime   = 24 * time.Hour
	DefaultMaxSessionLifetime = 30 * 24 * time.Hour
	DefaultSessionClaim       = "sid"
)

// Settings are the settings of an issuer. Zero fields mean the defaults.
type Settings struct {
	// MaxTokenLifetime is the longest lifetime of the issuer's tokens, exp - iat. A cutoff is kept that long. A token
	// with a longer or unknown lifetime is Unknown. The default is 24 h, and the maximum is [Unlimited].
	MaxTokenLifetime time.Duration
	// MaxSessionLifetime is how long a session stays revoked if the request has no ExpiresAt. Default 30 days.
	MaxSessionLifetime time.Duration
	// Skew is how far the clock of the issuer may be ahead. It is added to cutoffs that the node chooses. The maximum
	// is 55 s, which is [MaxAheadAbsolute] minus [MaxAhead].
	Skew time.Duration
	// SessionClaim is the claim that names a session, or a family of refresh tokens. Default "sid".
	SessionClaim string
	// UserClaim, ClientClaim and TenantClaim are the claims that name users, clients and tenants. Default: sub,
	// client_id and tenant_id, or their fallbacks; see [Claims].
	UserClaim, ClientClaim, TenantClaim string
	// ActorClaim names a claim, besides act, that lists a token's actors as an array of strings. Default: none.
	ActorClaim string
	// UserPool is a label for issuers that have the same users. Their iss values count as names of one issuer: an id
	// means the same under all of them, and a write for one applies to all. If a pool has the patterns a/* and b/*,
	// then a/x and b/x belong together, but a/x and b/y do not. The well-known names of Microsoft Entra, of Google and
	// of Firebase are each grouped by default, unless they have different labels.
	UserPool string `json:",omitempty"`
	// LifetimeWithoutIAT is the lifetime of tokens without iat. They count as issued that long before their exp. It is
	// at most MaxTokenLifetime, and 0 means that the lifetime is unknown.
	LifetimeWithoutIAT time.Duration
	// Backdated is how far the issuer sets iat into the past. It is added to iat to get the real time of issue. At most
	// one hour.
	Backdated time.Duration
	// OneDate accepts tokens that have only one of iat and exp. A token without exp counts as expired at the age of
	// MaxTokenLifetime.
	OneDate bool
	// AgesOut makes every token expire at the age of MaxTokenLifetime at the latest, so a token with a later exp is
	// accepted until then instead of being Unknown. It implies OneDate.
	AgesOut bool
	// RefusesLonger makes a token whose exp is well beyond MaxTokenLifetime Unknown from its first check, in spite of
	// AgesOut. It is for a lifetime that nobody has chosen, and that would end such a token when nobody expects it.
	RefusesLonger bool `json:",omitempty"`
	// Earlier has the limits from before MaxTokenLifetime or MaxSessionLifetime was raised. They still apply to tokens
	// issued back then. Only [Policy.Succeed] sets it.
	Earlier []Limit
	// Former is set if the issuer is no longer configured, so that only Earlier matters. Only [Policy.Succeed] sets it.
	Former bool
	// Omitted is set if MaxTokenLifetime is a default that the operator has not stated.
	Omitted bool `json:"-"`
	// Lowered has the longer lifetimes from before the operator lowered them. Until the time Lowered.IssuedBefore, new
	// revocations are still kept that long, so that the change can be undone. Checks use the lower lifetimes at once.
	// Only [Policy.Inherit] sets it.
	Lowered Limit `json:",omitzero"`
}

// Limit holds former lifetimes of an issuer, and the time until which they apply. See [Settings.Earlier] and
// [Settings.Lowered].
type Limit struct {
	IssuedBefore       int64         // Unix milliseconds; the lifetimes apply to tokens issued before this
	MaxTokenLifetime   time.Duration // the former [Settings.MaxTokenLifetime]
	MaxSessionLifetime time.Duration // likewise; 0 means no limit, because earlier releases did not store it
}

// maxBackdated is the largest Settings.Backdated.
const maxBackdated = time.Hour

// ParsePolicy decodes a policy from JSON, validates it and fills in defaults. Errors match [ErrInvalid].
func ParsePolicy(b []byte) (Policy, error) {
	var p Policy
	if err := json.Unmarshal(b, &p); err != nil {
		return Policy{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if err := p.Validate(); err != nil {
		return Policy{}, err
	}
	return p, nil
}

// Validate checks the policy and fills in defaults. Errors are *FieldError.
func (p *Policy) Validate() error {
	if p.Ceiling == 0 {
		p.Ceiling = MaxCeiling
		if max(p.maxTokenLifetime(Match{}), p.maxSessionLifetime(Match{})) > MaxCeiling {
			p.Ceiling = longCeiling
		}
	}
	if p.Ceiling < time.Second || p.Ceiling > MaxCeiling && p.Ceiling != longCeiling {
		return &FieldError{Field: "ceiling", Kind: "out_of_range", ValueKind: "duration", Limit: "1 s to 400 days"}
	}

	var err error
	if p.Default, err = p.validateSettings(p.Default); err != nil {
		return err
	}
	issuers := make(map[string]Settings, len(p.Issuers))
	for iss, s := range p.Issuers {
		if issuers[iss], err = p.validateSettings(s); err != nil {
			return err
		}
	}

	p.Issuers = issuers
	p.indexIssuers()
	return p.buildNameGroups()
}

// validateSettings returns s with its defaults filled in and its claim names in canonical form, or a *FieldError.
func (p *Policy) validateSettings(s Settings) (Settings, error) {
	s = s.withDefaults()
	bad := func(field, limit string) (Settings, error) {
		return s, &FieldError{Field: field, Kind: "out_of_range", ValueKind: "duration", Limit: limit}
	}

	switch {
	case s.MaxTokenLifetime < time.Second || s.MaxTokenLifetime > min(p.Ceiling, Unlimited):
		return bad("max_token_lifetime", "1 s to the ceiling")
	case s.MaxSessionLifetime < time.Second || s.MaxSessionLifetime > min(p.Ceiling, Unlimited):
		return bad("max_session_lifetime", "1 s to the ceiling")
	case s.Skew < 0 || s.Skew > MaxAheadAbsolute-MaxAhead:
		return bad("issuer_skew", "0 to 55 s")
	case s.LifetimeWithoutIAT < 0 || s.LifetimeWithoutIAT > s.MaxTokenLifetime || s.LifetimeWithoutIAT == Unlimited:
		return bad("lifetime_without_iat", "at most max_token_lifetime, and not unlimited")
	case s.Backdated < 0 || s.Backdated > maxBackdated:
		return bad("backdated", "0 to 1 h")
	}

	for _, name := range []*string{&s.SessionClaim, &s.UserClaim, &s.ClientClaim, &s.TenantClaim, &s.ActorClaim} {
		if *name == "" {
			continue
		}
		var err error
		if *name, err = CanonicalName(*name); err != nil {
			return s, err
		}
	}
	return s, nil
}

// withDefaults returns s with the default lifetimes and session claim in place of zero values.
func (s Settings) withDefaults() Settings {
	if s.MaxTokenLifetime == 0 {
		s.MaxTokenLifetime = DefaultMaxTokenLifetime
	}
	if s.MaxSessionLifetime == 0 {
		s.MaxSessionLifetime = max(DefaultMaxSessionLifetime, s.MaxTokenLifetime)
	}
	if s.SessionClaim == "" {
		s.SessionClaim = DefaultSessionClaim
	}
	return s
}

// indexIssuers rebuilds p.settingsByName and p.issuerPatterns from p.Issuers.
func (p *Policy) indexIssuers() {
	p.settingsByName = make(map[string]*Settings, len(p.Issuers))
	p.issuerPatterns = nil
	for iss, s := range p.Issuers {
		p.settingsByName[iss] = &s
		if strings.Contains(iss, "*") {
			p.issuerPatterns = append(p.issuerPatterns, iss)
		}
	}
	slices.SortFunc(p.issuerPatterns, func(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(a, b)) })
}

// Settings returns the settings that apply to an issuer.
func (p *Policy) Settings(issuer string) Settings {
	if s, ok := p.Issuers[issuer]; ok { // works before Validate too
		return s
	}
	return *p.settings(issuer)
}

// settings is like [Policy.Settings], but avoids the copy, so the caller must not change the result. p must be
// validated.
func (p *Policy) settings(issuer string) *Settings {
	if s := p.settingsByName[issuer]; s != nil {
		return s
	}
	for _, pattern := range p.issuerPatterns {
		if MatchIssuer(pattern, issuer) {
			return p.settingsByName[pattern]
		}
	}
	return &p.Default
}

// listedName returns the name or pattern under which an issuer is configured. It skips the entries that only remain for
// the old tokens of a removed issuer ([Settings.Former]).
func (p *Policy) listedName(issuer string) (name string, ok bool) {
	if s := p.settingsByName[issuer]; s != nil && !s.Former {
		return issuer, true
	}
	for _, pattern := range p.issuerPatterns {
		if !p.settingsByName[pattern].Former && MatchIssuer(pattern, issuer) {
			return pattern, true
		}
	}
	return "", false
}

// IssuerNames returns the listed issuers in sorted order.
func (p *Policy) IssuerNames() []string {
	if len(p.Issuers) == 0 {
		return nil
	}
	names := slices.Sorted(maps.Keys(p.Issuers))
	return slices.DeleteFunc(names, func(name string) bool { return p.Issuers[name].Former })
}

// MatchIssuer reports whether an issuer equals a name or fits a pattern. Each * in a pattern matches any characters
// except a slash.
func MatchIssuer(pattern, issuer string) bool {
	for {
		p, patternRest, patternHasMore := strings.Cut(pattern, "/")
		i, issuerRest, issuerHasMore := strings.Cut(issuer, "/")
		if patternHasMore != issuerHasMore || !matchSegment(p, i) {
			return false
		}
		if !patternHasMore {
			return true
		}
		pattern, issuer = patternRest, issuerRest
	}
}

// matchSegment is MatchIssuer for one segment between slashes. It allocates nothing, because checks call it.
func matchSegment(pattern, text string) bool {
	piece, pattern, more := strings.Cut(pattern, "*")
	text, fits := strings.CutPrefix(text, piece)
	for fits && more {
		piece, pattern, more = strings.Cut(pattern, "*")
		if !more {
			return strings.HasSuffix(text, piece)
		}
		_, text, fits = strings.Cut(text, piece) // the leftmost match leaves the most for the remaining pieces
	}
	return fits && text == ""
}

// isTokenIDClaim reports whether the claim with this name identifies a single token: jti, or one of the reserved claims
// that are computed from the hash or the times of a token.
func isTokenIDClaim(name string) bool {
	return name == "jti" || name == TokenSHA256 || name == tokenTimes || name == tokenAmbiguousTimes
}

// isSessionIDClaim reports whether the claim with this name identifies a session, or a family of refresh tokens. It
// uses the settings of the issuer in m, or those of all issuers if m has no iss.
func (p *Policy) isSessionIDClaim(m Match, name string) bool {
	if name == DefaultSessionClaim {
		return true
	}
	if iss, ok := m.Get("iss"); ok {
		return name == p.Settings(iss.s).SessionClaim
	}
	for _, s := range p.Issuers {
		if name == s.SessionClaim {
			return true
		}
	}
	return name == p.Default.SessionClaim
}
