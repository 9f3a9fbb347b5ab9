package revocation

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// This file protects tokens from a mistake in the settings. A lifetime that is lowered or omitted by accident would
// otherwise invalidate long-lived tokens for good, even if the operator restored it.
// docs/contributing/adr/0001-raised-lifetimes.md says why the protection is safe.

// loweredGracePeriod is how long revocations are still written for the former lifetime after it was lowered.
const loweredGracePeriod = 7 * 24 * time.Hour

// Inherit returns a copy of p that is safe to put in place of old, a validated policy, at the time at (Unix
// milliseconds). Where p omits a lifetime, the copy keeps a longer one from old. Where p lowers a lifetime, the copy
// remembers the old one in [Settings.Lowered]. The notes tell the operator about both. Call Inherit before
// [Policy.Validate] and [Policy.Succeed].
func (p *Policy) Inherit(old *Policy, at int64) (next Policy, notes []string) {
	next = *p
	longest := cmp.Or(p.Ceiling, Unlimited)
	next.Issuers = maps.Clone(p.Issuers)

	for _, name := range slices.Sorted(maps.Keys(p.Issuers)) {
		if _, listed := old.listedName(name); !listed && !old.Together {
			continue // the issuer is new, so none of its tokens was accepted before
		}
		s, note := p.Issuers[name].inherit(old.Settings(name), false, longest, at)
		if s.Omitted { // unlisted issuers get the longest lifetime of all
			next.Default.MaxTokenLifetime = max(next.Default.MaxTokenLifetime, s.MaxTokenLifetime)
		}
		if note != "" {
			notes = append(notes, fmt.Sprintf("issuer %q: %s", name, note))
		}
		next.Issuers[name] = s
	}

	var note string
	next.Default, note = next.Default.inherit(old.Default, p.Together, longest, at)
	if note != "" && len(p.Issuers) == 0 {
		notes = append(notes, note)
	}
	return next, notes
}

// inherit is [Policy.Inherit] for one issuer, whose former settings are old. singleSetting says that all lifetimes of s
// come from one setting, --token-lifetime. No lifetime above longest is taken over.
func (s Settings) inherit(old Settings, singleSetting bool, longest time.Duration, at int64) (Settings, string) {
	var notes []string
	takeOver := func(setting string, d time.Duration) time.Duration {
		notes = append(notes, setting+" is not set, so it stays "+FormatLifetime(d))
		return min(d, longest)
	}

	// An omitted token lifetime does not lower the former one.
	if s.Omitted && old.MaxTokenLifetime > s.MaxTokenLifetime {
		s.MaxTokenLifetime = takeOver(lifetimeFlagText, old.MaxTokenLifetime)
		s.RefusesLonger = old.RefusesLonger
		if singleSetting && old.AgesOut {
			s.LifetimeWithoutIAT = old.LifetimeWithoutIAT
		}
	}

	// An omitted session lifetime does not lower the former one either, if the operator had stated that. If not, it was
	// derived from the token lifetime, and will be derived again.
	wasStated := old.MaxSessionLifetime > max(DefaultMaxSessionLifetime, old.MaxTokenLifetime, s.MaxTokenLifetime)
	if wasStated && !singleSetting && s.MaxSessionLifetime == 0 {
		s.MaxSessionLifetime = takeOver("max_session_lifetime", old.MaxSessionLifetime)
	}

	// Record in Lowered the longest of the former lifetimes whose grace period is still running.
	current := s.withDefaults()
	replaced := Limit{at + loweredGracePeriod.Milliseconds(), old.MaxTokenLifetime, old.MaxSessionLifetime}
	s.Lowered = Limit{}
	for _, l := range []Limit{current.Lowered, old.Lowered, replaced} {
		longer := l.MaxTokenLifetime > current.MaxTokenLifetime || l.MaxSessionLifetime > current.MaxSessionLifetime
		if longer && at < l.IssuedBefore {
			s.Lowered = Limit{
				max(s.Lowered.IssuedBefore, l.IssuedBefore),
				max(s.Lowered.MaxTokenLifetime, min(l.MaxTokenLifetime, longest)),
				max(s.Lowered.MaxSessionLifetime, min(l.MaxSessionLifetime, longest)),
			}
		}
	}
	if s.Lowered != (Limit{}) {
		notes = append(notes, "a lifetime was lowered: "+s.Lowered.rollbackAdvice())
	}

	// A token without iat counts as issued LifetimeWithoutIAT before its exp, so a lower value makes it look newer. The
	// node can only warn, because it cannot tell whether the setting was corrected or new tokens live shorter.
	former := cmp.Or(old.LifetimeWithoutIAT, old.MaxTokenLifetime)
	if s.LifetimeWithoutIAT > 0 && s.LifetimeWithoutIAT < former {
		notes = append(notes, "tokens without iat now count as issued "+FormatLifetime(s.LifetimeWithoutIAT)+
			" before their exp, so a logout everywhere can miss those that live longer, even if it has rejected them "+
			"so far: if there are any, go back to the former setting until they have expired")
	}
	return s, strings.Join(notes, "; ")
}

// rollbackAdvice tells the operator until when the lifetimes in l, a [Settings.Lowered], can be restored without losing
// tokens. It names a time one hour early, to leave a margin for the other nodes of a cluster.
func (l Limit) rollbackAdvice() string {
	return "until " + time.UnixMilli(l.IssuedBefore).Add(-time.Hour).UTC().Format(time.RFC3339) +
		" revocations are kept as long as before, and going back restores all tokens"
}

// Retained returns s with the lifetimes for which new revocations must be kept. They are the configured ones, or the
// longer ones in [Settings.Lowered] if those were lowered recently. Whatever decides how long a revocation is kept must
// use them.
func (s Settings) Retained() Settings {
	s.MaxTokenLifetime = max(s.MaxTokenLifetime, s.Lowered.MaxTokenLifetime)
	s.MaxSessionLifetime = max(s.MaxSessionLifetime, s.Lowered.MaxSessionLifetime)
	return s
}
