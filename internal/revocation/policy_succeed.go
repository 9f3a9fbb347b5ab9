package revocation

import "slices"

// Succeed makes p the successor of the policy old: it records in [Settings.Earlier] the limits of old that still apply
// to existing tokens. at is the time of the change in Unix milliseconds, the later of the wall clock and jump-filtered
// time. Both policies must be validated.
//
// Succeed matters when MaxTokenLifetime was raised. Cutoffs from before the change are evicted after the old lifetime,
// and some are gone already. Tokens issued before the change therefore stay under the old limit: a token that lives
// longer expires at that age. The same holds for tokens issued up to [MaxAheadAbsolute] after the change, because
// cutoffs can be that far ahead. Old cutoffs cannot concern later tokens, which may live as long as the new limit
// allows. Succeed changes no records, and other replicas need only p itself.
//
// A caller that stores the policy must pass the stored one as old at its next start.
func (p *Policy) Succeed(old *Policy, at int64) {
	if old.Unused {
		return
	}

	issuers := make(map[string]Settings, len(p.Issuers))

	// An issuer that is no longer listed gets the default settings, with its former limits. The second loop overwrites
	// the entries of the issuers that are still listed.
	for iss := range old.Issuers {
		if s, raised := withEarlierLimits(old.Settings(iss), p.Settings(iss), at); raised {
			s.Former = true
			issuers[iss] = s
		}
	}
	for iss, s := range p.Issuers {
		issuers[iss], _ = withEarlierLimits(old.Settings(iss), s, at)
	}
	p.Default, _ = withEarlierLimits(old.Default, p.Default, at)

	p.Issuers = issuers
	p.indexIssuers()
}

// maxEarlierLimits is the largest length of Settings.Earlier. Beyond it the oldest two limits are merged into one that
// is as strict as both.
const maxEarlierLimits = 8

// withEarlierLimits returns the settings next, with Earlier set to the limits that still apply to tokens issued under
// the settings old. It reports whether there are any.
func withEarlierLimits(old, next Settings, at int64) (Settings, bool) {
	if at < old.Lowered.IssuedBefore { // so far, revocations were still written for the longer lifetimes
		old = old.Retained()
	}
	// If next has lowered a lifetime, compare the limits with the longer one from before. A limit that has no effect
	// now matters again if the operator goes back to that.
	retained := next.Retained()

	// Collect the limits of both settings, and the old lifetimes as a new limit, without duplicates.
	var all []Limit
	for _, l := range slices.Concat(next.Earlier, old.Earlier, []Limit{
		{at + MaxAheadAbsolute.Milliseconds(), old.MaxTokenLifetime, old.MaxSessionLifetime},
	}) {
		if l.MaxSessionLifetime == 0 {
			l.MaxSessionLifetime = MaxCeiling
		}
		if !slices.Contains(all, l) {
			all = append(all, l)
		}
	}

	// Drop those that have no effect.
	var limits []Limit
	for _, l := range all {
		// A limit is obsolete if all its tokens have expired.
		obsolete := l.IssuedBefore+(retained.MaxTokenLifetime+maxSlack).Milliseconds() < at
		if !obsolete && l.stricterThan(retained) &&
			!slices.ContainsFunc(all, func(o Limit) bool { return o.supersedes(l) }) {
			limits = append(limits, l)
		}
	}

	// Merge the oldest ones until the list fits.
	for len(limits) > maxEarlierLimits {
		a, b := limits[0], limits[1]
		limits[1] = Limit{
			max(a.IssuedBefore, b.IssuedBefore),
			min(a.MaxTokenLifetime, b.MaxTokenLifetime),
			min(a.MaxSessionLifetime, b.MaxSessionLifetime),
		}
		limits = limits[1:]
	}
	next.Earlier = limits
	return next, len(limits) > 0
}

// stricterThan reports whether l restricts tokens more than the settings s do. A session limit matters only if tokens
// may outlive it.
func (l Limit) stricterThan(s Settings) bool {
	return l.MaxTokenLifetime < s.MaxTokenLifetime ||
		l.MaxSessionLifetime < min(s.MaxSessionLifetime, s.MaxTokenLifetime)
}

// supersedes reports whether l makes another limit o redundant: it applies to all tokens that o applies to, and is at
// least as strict.
func (l Limit) supersedes(o Limit) bool {
	return l != o && l.IssuedBefore >= o.IssuedBefore &&
		l.MaxTokenLifetime <= o.MaxTokenLifetime && l.MaxSessionLifetime <= o.MaxSessionLifetime
}
