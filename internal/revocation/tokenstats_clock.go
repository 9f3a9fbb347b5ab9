package revocation

import "time"

// A cutoff at the node's time misses the tokens that are dated ahead of it. So the node moves its cutoffs as far as it
// has seen an issuer's tokens ahead.

const (
	// MaxRounding is how far the iat of a new token may be ahead with a correct clock: some issuers round it up.
	MaxRounding = time.Second

	// fastClockTTL is for how many milliseconds a token from the future shows that its issuer's clock is fast.
	fastClockTTL = int64(10 * time.Minute / time.Millisecond)
	// roundingTTL is the same for rounding, which lasts, and shows only in a token's first second.
	roundingTTL = 30 * sharedTTL
)

// FastClockAdvice is the cure for tokens that are dated ahead.
const FastClockAdvice = "correct the clocks, or set skew in an issuers file; without iat, correct --token-lifetime"

// newestIssue returns the latest time of issue that does not show a fast clock at now. Both are in Unix milliseconds.
func (s *Settings) newestIssue(now int64) int64 { return now + (s.Skew + MaxRounding).Milliseconds() }

// rounding says that an issuer's tokens were up to [MaxRounding] ahead of its skew. It is stored and sent as JSON.
type rounding struct {
	Lead    int64 // by how many milliseconds such tokens were ahead, at most
	Until   int64 // when this is forgotten, in Unix milliseconds
	Issuers issuerSet
}

// addRounding records r, from a token or a report, if that is ahead of the skew. The caller holds s.mu.
func (s *TokenStats) addRounding(t *issuerStats, r rounding, settings *Settings, now int64) {
	if held := t.Rounding; r.Lead > settings.Skew.Milliseconds() && r.Until > now {
		until := min(r.Until, now+roundingTTL) / sharedTTL * sharedTTL // whole days, so that s changes less often
		// Rounding to the nearest second takes half as much as rounding up.
		step, skew := MaxRounding.Milliseconds()/2, settings.Skew.Milliseconds()
		lead := skew + min((r.Lead-skew+step-1)/step, 2)*step
		t.Rounding = rounding{max(held.Lead, lead), max(held.Until, until), held.Issuers | r.Issuers}
		s.changedIf(t.Rounding != held)
	}
}

// Lead returns how many milliseconds after now the cutoff of r must be, to cover the newest tokens of an issuer that
// rounds iat, or whose clock is up to [MaxAhead] fast. It returns 0 if the configured skew suffices.
func (s *TokenStats) Lead(p *Policy, r *Request, now int64) (lead int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.entriesFor(p, r.Match) {
		if t.Rounding.Until > now && !t.Rounding.Issuers.excludes(r) {
			lead = max(lead, t.Rounding.Lead)
		}
		for _, k := range t.Kinds {
			// That delays every logout, so a single user's tokens do it only within the margin of k.Until, a minute.
			if k.Lead > 0 && !k.tooFarAhead() && (k.Shared >= now || k.Until >= now+fastClockTTL) {
				lead = max(lead, k.Lead+MaxRounding.Milliseconds()) // iat may have been rounded down
			}
		}
	}

	lead = min(lead, MaxAhead.Milliseconds())
	if lead <= p.maxSkew(r.Match).Milliseconds() {
		return 0
	}
	return lead
}
