package revocation

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// This file warns the operator when a lifetime setting ends tokens before their exp.

// cutShortWarningPeriod is for how many milliseconds [TokenStats.CutShort] warns after it has seen a token that a
// lifetime setting ends before its exp.
const cutShortWarningPeriod = int64(24 * time.Hour / time.Millisecond)

// recordCutShort records that a lifetime setting ends the tokens of t at this age, before their exp, and calls
// s.OnCutShort. at is when such a token was seen, and both are in milliseconds. To keep warnings rare, it does nothing
// for half of cutShortWarningPeriod after that. The caller holds s.mu.
func (s *TokenStats) recordCutShort(t *issuerStats, settings *Settings, age, at int64) {
	if at < t.CutSeen+cutShortWarningPeriod/2 {
		return
	}
	t.CutAge, t.CutSeen = age, at
	s.version++
	if text := settings.explainAgeLimit(age); text != "" && s.OnCutShort != nil {
		s.OnCutShort(text)
	}
}

// CutShort returns a warning for each issuer that has had, within the last day, a token which a lifetime setting ends
// before its exp. now is in Unix milliseconds.
func (s *TokenStats) CutShort(p *Policy, now int64) (list []string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, name := range slices.Sorted(maps.Keys(s.issuers)) {
		t := s.issuers[name]
		switch text := p.settings(name).explainAgeLimit(t.CutAge); {
		case text == "" || now > t.CutSeen+cutShortWarningPeriod:
		case name == "":
			list = append(list, "some "+text)
		default:
			list = append(list, name+": some "+text)
		}
	}
	return list
}

// Revivals returns a warning if revoked tokens may become valid again. That can happen after a lifetime was raised to
// [Unlimited]: the revocations from before are still evicted after the old lifetime, but no former limit applies to a
// token of unknown age. The warning lasts until they are all gone.
func (p *Policy) Revivals(now int64) []string {
	evicting := func(l Limit) bool { return now < l.IssuedBefore+l.MaxTokenLifetime.Milliseconds() }
	for _, s := range append(slices.Collect(maps.Values(p.Issuers)), p.Default) {
		if s.MaxTokenLifetime == Unlimited && slices.ContainsFunc(s.Earlier, evicting) {
			return []string{"revocations made under a lower lifetime than unlimited keep their expiry: " +
				"if any was for tokens without iat that live longer, repeat it"}
		}
	}
	return nil
}

// NewlyRefused returns an error if s has seen tokens that outlive a lifetime which is only a default, and that next
// would refuse although old let them age out.
func (s *TokenStats) NewlyRefused(old, next *Policy) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	for name, t := range s.issuers {
		now := next.settings(name)
		if !now.RefusesLonger || old.settings(name).RefusesLonger || t.CutAge != now.MaxTokenLifetime.Milliseconds() {
			continue
		}

		// The stored statistics do not tell a long lifetime from a missing exp.
		text := fmt.Sprintf("this node has seen tokens that outlive the default of %d hours, or have no exp: set %s "+
			"to their lifetime, or to %[1]dh to end them at that age", now.MaxTokenLifetime/time.Hour, lifetimeFlagText)
		if t.Undated > 0 {
			text += ". First add iat to the tokens that lack it, or a logout everywhere will reject the next login too"
		}
		return errors.New(text)
	}
	return nil
}
