package revocation

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// This file keeps a change of the settings from ending tokens for good. docs/contributing/adr/0001-raised-lifetimes.md
// says why that is safe.

// loweredFor is how long revocations are still written for a lifetime after it was lowered.
const loweredFor = 7 * 24 * time.Hour

// Inherit returns p with what it takes over from old, the validated policy that it replaces at the time at, in Unix
// milliseconds: a longer lifetime in place of an omitted one, and [Settings.Lowered]. The notes tell the operator of
// each. Call it before [Policy.Validate] and [Policy.Succeed]. For revokd's own packages only.
func (p *Policy) Inherit(old *Policy, at int64) (next Policy, notes []string) {
	next, longest := *p, cmp.Or(p.Ceiling, Unlimited)
	next.Issuers = maps.Clone(p.Issuers)
	for _, name := range slices.Sorted(maps.Keys(p.Issuers)) {
		if _, listed := old.listed(name); !listed && !old.Together {
			continue // none of its tokens was accepted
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

// inherit is [Policy.Inherit] for one issuer. flags says that a single setting states all lifetimes of s. No lifetime
// above longest is taken over.
func (s Settings) inherit(was Settings, flags bool, longest time.Duration, at int64) (Settings, string) {
	var notes []string
	kept := func(setting string, d time.Duration) time.Duration {
		notes = append(notes, setting+" is not set, so it stays "+FormatLifetime(d))
		return min(d, longest)
	}
	if s.Omitted && was.MaxTokenLifetime > s.MaxTokenLifetime {
		s.MaxTokenLifetime = kept(lifetimeSetting, was.MaxTokenLifetime)
		if flags && was.AgesOut {
			s.LifetimeWithoutIAT = was.LifetimeWithoutIAT
		}
	}
	// Otherwise the session lifetime has only followed the token lifetime, and does so again.
	stated := was.MaxSessionLifetime > max(DefaultMaxSessionLifetime, was.MaxTokenLifetime, s.MaxTokenLifetime)
	if stated && !flags && s.MaxSessionLifetime == 0 {
		s.MaxSessionLifetime = kept("max_session_lifetime", was.MaxSessionLifetime)
	}

	is, before := s.withDefaults(), Limit{at + loweredFor.Milliseconds(), was.MaxTokenLifetime, was.MaxSessionLifetime}
	s.Lowered = Limit{}
	for _, l := range []Limit{is.Lowered, was.Lowered, before} {
		longer := l.MaxTokenLifetime > is.MaxTokenLifetime || l.MaxSessionLifetime > is.MaxSessionLifetime
		if longer && at < l.IssuedBefore {
			s.Lowered = Limit{
				max(s.Lowered.IssuedBefore, l.IssuedBefore),
				max(s.Lowered.MaxTokenLifetime, min(l.MaxTokenLifetime, longest)),
				max(s.Lowered.MaxSessionLifetime, min(l.MaxSessionLifetime, longest)),
			}
		}
	}
	if s.Lowered != (Limit{}) {
		notes = append(notes, "a lifetime was lowered: "+s.Lowered.wayBack())
	}
	// Such a token is dated by its exp. A node cannot tell a corrected setting from tokens that now live shorter.
	former := cmp.Or(was.LifetimeWithoutIAT, was.MaxTokenLifetime)
	if s.LifetimeWithoutIAT > 0 && s.LifetimeWithoutIAT < former {
		notes = append(notes, "tokens without iat now count as issued "+FormatLifetime(s.LifetimeWithoutIAT)+
			" before their exp, so a logout everywhere can miss those that live longer, even if it has rejected them "+
			"so far: if there are any, go back to the former setting until they have expired")
	}
	return s, strings.Join(notes, "; ")
}

// wayBack tells the operator until when l, a [Settings.Lowered], can be put in force again without loss. The hour is
// for the other nodes of a cluster.
func (l Limit) wayBack() string {
	return "until " + time.UnixMilli(l.IssuedBefore).Add(-time.Hour).UTC().Format(time.RFC3339) +
		" revocations are kept as long as before, and going back restores all tokens"
}

// Retained returns s with the lifetimes that revocations are written for: see [Settings.Lowered]. Whatever decides how
// long a revocation is kept must use them. For revokd's own packages only.
func (s Settings) Retained() Settings {
	s.MaxTokenLifetime = max(s.MaxTokenLifetime, s.Lowered.MaxTokenLifetime)
	s.MaxSessionLifetime = max(s.MaxSessionLifetime, s.Lowered.MaxSessionLifetime)
	return s
}
