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

// Defaults of [Settings].
const (
	DefaultMaxTokenLifetime   = 24 * time.Hour
	DefaultMaxSessionLifetime = 30 * 24 * time.Hour
	DefaultSessionClaim       = "sid"
)

// Settings are the settings of an issuer. Zero fields mean the defaults.
type Settings struct {
	// MaxTokenLifetime is the longest lifetime of the issuer's tokens, exp - iat. A cutoff is kept that long. A token
	// with a longer or unknown lifetime is Unknown. Default 24 h; at most [Unlimited].
	MaxTokenLifetime time.Duration
	// MaxSessionLifetime is how long a session stays revoked if the request has no ExpiresAt. Default 30 days.
	MaxSessionLifetime time.Duration
	// Skew is how far the clock of the issuer may be ahead. It is added to cutoffs that the node chooses. At most 60 s
	// less [MaxAhead].
	Skew time.Duration
	// SessionClaim is the claim that names a session, or a family of refresh tokens. Default "sid".
	SessionClaim string
	// UserClaim, ClientClaim and TenantClaim are the claims that name users, clients and tenants. Default: sub,
	// client_id and tenant_id, or their fallbacks; see [Claims].
	UserClaim, ClientClaim, TenantClaim string
	// ActorClaim names a claim, besides act, that lists a token's actors as an array of strings. Default: none.
	ActorClaim string
	// UserPool is a label. Issuers with the same one are names of one issuer: an id means the same under all of them,
	// and a write for one applies to all. Patterns pair the issuers for which their * stands for the same text. The
	// names of Microsoft Entra, Google and Firebase belong together unless they have different labels.
	UserPool string `json:",omitempty"`
	// LifetimeWithoutIAT is the lifetime of tokens without iat. They count as issued that long before their exp. 0:
	// unknown. At most MaxTokenLifetime.
	LifetimeWithoutIAT time.Duration
	// Backdated is how far the issuer sets iat into the past. At most one hour.
	Backdated time.Duration
	// OneDate accepts tokens that have only one of iat and exp. A token without exp counts as expired at the age of
	// MaxTokenLifetime.
	OneDate bool
	// AgesOut is like OneDate, and also makes tokens with a longer lifetime expire at that age.
	AgesOut bool
	// Earlier has the limits from before MaxTokenLifetime or MaxSessionLifetime was raised. Only [Policy.Succeed] sets
	// it.
	Earlier []Limit
	// Former is set if the issuer is no longer configured, so that only Earlier matters. Only [Policy.Succeed] sets it.
	Former bool
	// Omitted is set if MaxTokenLifetime is a default that the operator has not stated. For revokd's own packages only.
	Omitted bool `json:"-"`
	// Lowered has the lifetimes from before they were lowered. Until its IssuedBefore, revocations are still written
	// for them, while checks already use the lower ones. Only [Policy.Inherit] sets it. For revokd's own packages only.
	Lowered Limit `json:",omitzero"`
}

// Limit has the former lifetimes that still apply to tokens issued before a time (Unix milliseconds).
type Limit struct {
	IssuedBefore       int64
	MaxTokenLifetime   time.Duration
	MaxSessionLifetime time.Duration // 0, from earlier releases: no limit
}

// binds reports whether l is stricter than the settings s. A session limit matters only if tokens may outlive it.
func (l Limit) binds(s Settings) bool {
	return l.MaxTokenLifetime < s.MaxTokenLifetime || l.MaxSessionLifetime < min(s.MaxSessionLifetime, s.MaxTokenLifetime)
}

// includes reports whether l makes o redundant.
func (l Limit) includes(o Limit) bool {
	return l != o && l.IssuedBefore >= o.IssuedBefore && l.MaxTokenLifetime <= o.MaxTokenLifetime && l.MaxSessionLifetime <= o.MaxSessionLifetime
}

const maxBackdated = time.Hour

// maxEarlier is the largest length of Settings.Earlier. Beyond it the oldest two limits are merged into one that is as
// strict as both.
const maxEarlier = 8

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

// Policy configures how requests become revocations and how long tokens may live: the TTL ceiling, and the settings of
// each issuer.
type Policy struct {
	// Ceiling is how far ahead ExpiresAt may be. The default and maximum is 400 days. If it is not set and a lifetime
	// is longer, it is 50 years.
	Ceiling time.Duration
	Default Settings // for issuers that are not listed
	// Issuers maps exact names of issuers, and patterns, to settings; see [MatchIssuer]. "" stands for tokens without
	// iss.
	Issuers map[string]Settings
	// Together is set if all tokens belong to one trust domain, whatever their iss is. Matches then have no iss.
	Together bool
	// Unused is set if no revocation was ever made under this policy, so none can have been evicted.
	Unused bool

	byName   map[string]*Settings // Issuers by pointer, because checks must not copy them
	patterns []string             // the patterns among Issuers, longest first
	groups   [][]string           // the names and patterns that belong to one issuer each; see [Policy.OtherNames]
}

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
	if p.Default, err = p.check(p.Default); err != nil {
		return err
	}
	issuers := make(map[string]Settings, len(p.Issuers))
	for iss, s := range p.Issuers {
		if issuers[iss], err = p.check(s); err != nil {
			return err
		}
	}
	p.Issuers = issuers
	p.index()
	return p.groupNames()
}

func (p *Policy) index() {
	p.byName, p.patterns = make(map[string]*Settings, len(p.Issuers)), nil
	for iss, s := range p.Issuers {
		p.byName[iss] = &s
		if strings.Contains(iss, "*") {
			p.patterns = append(p.patterns, iss)
		}
	}
	slices.SortFunc(p.patterns, func(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(a, b)) })
}

// MatchIssuer reports whether an issuer equals a name or fits a pattern. Each * in a pattern matches any characters
// except a slash.
func MatchIssuer(pattern, issuer string) bool {
	for {
		p, patternRest, more := strings.Cut(pattern, "/")
		i, issuerRest, also := strings.Cut(issuer, "/")
		if more != also || !matchPart(p, i) {
			return false
		}
		if !more {
			return true
		}
		pattern, issuer = patternRest, issuerRest
	}
}

// matchPart is MatchIssuer for one segment between slashes. It allocates nothing, because checks call it.
func matchPart(pattern, text string) bool {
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

func (p *Policy) check(s Settings) (Settings, error) {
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

// Settings returns the settings that apply to an issuer.
func (p *Policy) Settings(issuer string) Settings {
	if s, ok := p.Issuers[issuer]; ok { // works before Validate too
		return s
	}
	return *p.settings(issuer)
}

// settings returns the settings that apply to an issuer. They must not be changed. byName exists only in a validated
// policy.
func (p *Policy) settings(issuer string) *Settings {
	if s := p.byName[issuer]; s != nil {
		return s
	}
	for _, pattern := range p.patterns {
		if MatchIssuer(pattern, issuer) {
			return p.byName[pattern]
		}
	}
	return &p.Default
}

// listed returns the name or pattern under which an issuer is listed.
func (p *Policy) listed(issuer string) (name string, ok bool) {
	if s := p.byName[issuer]; s != nil && !s.Former {
		return issuer, true
	}
	for _, pattern := range p.patterns {
		if !p.byName[pattern].Former && MatchIssuer(pattern, issuer) {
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

// Succeed prepares p to replace the policy old. at is the time of the change in Unix milliseconds, the later of wall
// and guarded time. Both policies must be validated.
//
// Succeed matters when MaxTokenLifetime was raised. Cutoffs from before the change are evicted after the old lifetime,
// and some are gone already. Tokens issued before the change therefore stay under the old limit: a token that lives
// longer expires at that age. The same holds for tokens issued up to [MaxAheadAbsolute] after the change,
// because cutoffs can be that far ahead. Old cutoffs cannot concern later tokens, which may live as long as the new
// limit allows. Succeed changes no records, and other replicas need only p itself.
//
// A caller that stores the policy must pass the stored one as old at its next start.
func (p *Policy) Succeed(old *Policy, at int64) {
	if old.Unused {
		return
	}
	issuers := make(map[string]Settings, len(p.Issuers))
	// an issuer that is no longer listed gets the default settings, with its former limits
	for iss := range old.Issuers {
		if s, raised := succeed(old.Settings(iss), p.Settings(iss), at); raised {
			s.Former = true
			issuers[iss] = s
		}
	}
	for iss, s := range p.Issuers {
		issuers[iss], _ = succeed(old.Settings(iss), s, at)
	}
	p.Default, _ = succeed(old.Default, p.Default, at)
	p.Issuers = issuers
	p.index()
}

// succeed returns the new settings, is, with Earlier set to the limits that still apply to tokens issued under the old
// settings, was. It reports whether there are any.
func succeed(was, is Settings, at int64) (Settings, bool) {
	if at < was.Lowered.IssuedBefore { // nothing has been written for the lower lifetimes
		was = was.Retained()
	}
	retained := is.Retained() // limits up to these lifetimes count again if they are restored

	var all []Limit
	for _, l := range slices.Concat(is.Earlier, was.Earlier, []Limit{{at + MaxAheadAbsolute.Milliseconds(), was.MaxTokenLifetime, was.MaxSessionLifetime}}) {
		if l.MaxSessionLifetime == 0 {
			l.MaxSessionLifetime = MaxCeiling
		}
		if !slices.Contains(all, l) {
			all = append(all, l)
		}
	}
	var limits []Limit
	for _, l := range all {
		// A limit is obsolete if all its tokens have expired.
		past := l.IssuedBefore+(retained.MaxTokenLifetime+maxSlack).Milliseconds() < at
		if !past && l.binds(retained) && !slices.ContainsFunc(all, func(o Limit) bool { return o.includes(l) }) {
			limits = append(limits, l)
		}
	}
	for len(limits) > maxEarlier {
		a, b := limits[0], limits[1]
		limits[1] = Limit{max(a.IssuedBefore, b.IssuedBefore), min(a.MaxTokenLifetime, b.MaxTokenLifetime), min(a.MaxSessionLifetime, b.MaxSessionLifetime)}
		limits = limits[1:]
	}
	is.Earlier = limits
	return is, len(limits) > 0
}

// maxTokenLifetime returns how long revocations of the tokens that m can match are kept.
func (p *Policy) maxTokenLifetime(m Match) time.Duration {
	return p.longest(m, func(s Settings) time.Duration { return s.Retained().MaxTokenLifetime })
}

// longest returns the longest lifetime of a token that m can match, under any name of its issuer. The records for all
// names thus expire together, and a late write is not dropped while one of them still needs it.
func (p *Policy) longest(m Match, lifetime func(Settings) time.Duration) time.Duration {
	iss, ok := m.Get("iss")
	if !ok {
		return p.largest(m, lifetime)
	}
	var d time.Duration
	for _, name := range append([]string{iss.s}, p.OtherNames(iss.s)...) {
		d = max(d, lifetime(p.Settings(name)))
		if _, listed := p.Issuers[name]; !listed { // earlier clients ignore patterns and use the default
			d = max(d, lifetime(p.Default))
		}
	}
	return d
}

// shortestLifetime returns the smallest MaxTokenLifetime of any issuer, now or before it was raised.
func (p *Policy) shortestLifetime() time.Duration {
	ms := p.Default.lifetime(unknownTime)
	for _, s := range p.byName {
		ms = min(ms, s.lifetime(unknownTime))
	}
	return time.Duration(ms) * time.Millisecond
}

// largest returns a setting of the issuer that m names, or the largest of all issuers.
func (p *Policy) largest(m Match, setting func(Settings) time.Duration) time.Duration {
	if iss, ok := m.Get("iss"); ok {
		return setting(p.Settings(iss.s))
	}
	d := setting(p.Default)
	for _, s := range p.Issuers {
		d = max(d, setting(s))
	}
	return d
}

// maxSessionLifetime returns how long revocations of the sessions that m can match are kept.
func (p *Policy) maxSessionLifetime(m Match) time.Duration {
	return p.largest(m, func(s Settings) time.Duration { return s.Retained().MaxSessionLifetime })
}

func (p *Policy) skew(m Match) time.Duration {
	return p.largest(m, func(s Settings) time.Duration { return s.Skew })
}

// namesToken reports whether a claim names one token.
func namesToken(name string) bool {
	return name == "jti" || name == TokenSHA256 || name == tokenTimes || name == tokenMaybe
}

// namesSession reports whether a claim names a session, or a family of refresh tokens, for the issuer in m or for any
// issuer.
func (p *Policy) namesSession(m Match, name string) bool {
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
