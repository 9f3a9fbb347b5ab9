package revocation

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"
)

// This file tells the operator of tokens that a lifetime setting ends before their exp.

// cutShort reports whether the token's times let it be Active at first, but not until its exp.
func (s *Settings) cutShort(c *Claims) bool {
	if !s.dated(c) || s.retention(c, s.issued(c)) == Unlimited.Milliseconds() || c.hasExp && s.lastActive(c) >= c.exp {
		return false
	}
	_, cause := s.checkLifetime(c, c.iat, 0, nil)
	return cause == CauseNone
}

// End returns the last time at which a token can be Active, in Unix milliseconds, or math.MaxInt64 if it never ends. If
// a setting ends the token before its exp, hint names it. For revokd's own packages only.
func (p *Policy) End(c *Claims) (ms int64, hint string) {
	s := p.settings(c.Issuer())
	switch {
	case s.cutShort(c):
		return s.lastActive(c), s.explainLimit(s.retention(c, s.issued(c)))
	case s.MaxTokenLifetime == Unlimited && !c.hasExp:
		return math.MaxInt64, ""
	}
	return s.lastActive(c), ""
}

// expiredHint is [Policy.Hint] for [CauseExpired]. It is empty if the token has simply passed its exp.
func (p *Policy) expiredHint(c *Claims) string {
	s := p.settings(c.Issuer())
	_, hint := p.End(c)
	longest := s.longestUndated()
	if !s.dated(c) && !s.ageless(c) && s.lifetime(c.exp-longest) < longest {
		return "unless it has passed its exp, the token may be from before " + lifetimeSetting + " was raised, and " +
			"too old for the former limit. If new tokens are refused too, add iat, or state lifetime_without_iat"
	}
	return hint
}

const lifetimeSetting = "--token-lifetime (max_token_lifetime in an issuers file)"

// explainLimit names the setting that ends tokens at this age in milliseconds, and the remedy. It returns "" if none
// does.
func (s *Settings) explainLimit(age int64) string {
	const day = 24 * time.Hour
	limit := time.Duration(age) * time.Millisecond
	text := FormatLifetime(limit)
	if limit%day == 0 {
		text = fmt.Sprintf("%dd", limit/day)
	}
	text = "tokens end at the age of " + text + ", even if their exp is later or missing"
	switch {
	case limit == s.MaxTokenLifetime && limit < s.Lowered.MaxTokenLifetime:
		return text + ", because " + lifetimeSetting + " was lowered: " + s.Lowered.wayBack()
	case limit == s.MaxTokenLifetime:
		return text + ": raise " + lifetimeSetting + ", which may be unlimited, and then issue them again"
	case limit == s.MaxSessionLifetime:
		return text + ": raise max_session_lifetime of the issuer, and then issue them again"
	}
	for _, l := range slices.Backward(s.Earlier) {
		if limit == l.MaxTokenLifetime || limit == l.MaxSessionLifetime {
			return text + ", because " + lifetimeSetting + " or max_session_lifetime was that low on some node: " +
				"issue them again after " + time.UnixMilli(UsableAfter(l.IssuedBefore)).UTC().Format(time.RFC3339)
		}
	}
	return ""
}

// cutShown is for how many milliseconds a token that is cut short is worth a warning.
const cutShown = int64(24 * time.Hour / time.Millisecond)

// noteCut records that tokens of an issuer end at this age, as seen at the time at. The caller holds s.mu.
func (s *Seen) noteCut(t *seenTokens, settings *Settings, age, at int64) {
	if at < t.CutSeen+cutShown/2 {
		return
	}
	t.CutAge, t.CutSeen = age, at
	if text := settings.explainLimit(age); text != "" && s.OnCutShort != nil {
		s.OnCutShort(text)
	}
}

// CutShort returns a warning for each issuer of which a token was seen lately that ends before its exp.
func (s *Seen) CutShort(p *Policy, now int64) (list []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(s.issuers)) {
		t := s.issuers[name]
		switch text := p.settings(name).explainLimit(t.CutAge); {
		case text == "" || now > t.CutSeen+cutShown:
		case name == "":
			list = append(list, "some "+text)
		default:
			list = append(list, name+": some "+text)
		}
	}
	return list
}

// Revivals returns a warning while revocations from before a lifetime became [Unlimited] are being evicted, because no
// former limit applies to a token of unknown age. For revokd's own packages only.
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
