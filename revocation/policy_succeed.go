package revocation

import (
	"slices"
)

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

// maxEarlier is the largest length of Settings.Earlier. Beyond it the oldest two limits are merged into one that is as
// strict as both.
const maxEarlier = 8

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

// binds reports whether l is stricter than the settings s. A session limit matters only if tokens may outlive it.
func (l Limit) binds(s Settings) bool {
	return l.MaxTokenLifetime < s.MaxTokenLifetime || l.MaxSessionLifetime < min(s.MaxSessionLifetime, s.MaxTokenLifetime)
}

// includes reports whether l makes o redundant.
func (l Limit) includes(o Limit) bool {
	return l != o && l.IssuedBefore >= o.IssuedBefore && l.MaxTokenLifetime <= o.MaxTokenLifetime && l.MaxSessionLifetime <= o.MaxSessionLifetime
}
