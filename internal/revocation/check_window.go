package revocation

import (
	"math"
	"sort"
	"time"
)

// summaryWindow is the time span in which a [Summary] is valid. The low 32 bits are its start in Unix seconds. The next
// eight are its length in seconds, as a float with five bits of exponent and three of mantissa. Higher bits are
// ignored.
type summaryWindow uint64

// start returns the first Unix millisecond of the window.
func (w summaryWindow) start() int64 { return int64(uint32(w)) * 1000 }

// end returns the first Unix millisecond after the window. Its length is (8 + mantissa) << exponent >> 4 seconds.
func (w summaryWindow) end() int64 { return w.start() + int64(8+w>>32&7)<<(w>>35&31)>>4*1000 }

// contains reports whether now, in Unix milliseconds, is in the window.
func (w summaryWindow) contains(now int64) bool { return w.start() <= now && now < w.end() }

// activeWindow returns a window in which the token's times allow Active. It contains now if there is such a window.
//
// startsAtIssue reports that the window starts at the token's time of issue, rounded down to a second. [Table.Clears]
// compares that time with cutoffs, and a summary has no other room for it.
func (t *Table) activeWindow(v *snapshot, r *issuerSteps, c *Claims, now int64) (w summaryWindow, startsAtIssue bool) {
	s := v.policy.settings(c.Issuer())
	if len(s.Earlier) > 0 && !s.hasUsableIAT(c) && !s.hasUnboundedAge(c) {
		// The token has no iat, and its issuer's lifetime limit was once lower (s.Earlier). Such a token can be Unknown
		// between two times at which it is Active. longestWindow tests only the two ends of a window, so give the token
		// none.
		return 0, false
	}

	issued := s.issuedAt(c) / 1000 * 1000
	until := int64(math.MaxInt64) // the window must end by this time
	if !s.hasUsableIAT(c) {
		until = now + time.Hour.Milliseconds() // the verdict also depends on the wall clock, which may be set back
	}
	if issued > now {
		// The issuer's clock is ahead. End this window early, so that the next one can start at the time of issue.
		until = min(until, issued)
	}
	allows := func(at int64) bool {
		_, cause := r.checkLifetime(v, c, at, int64(t.slack)*1000, t.wall)
		return cause == CauseNone && at < until
	}

	// Prefer a window that starts at the time of issue.
	if issued > 0 {
		w = longestWindow(issued, allows)
	}
	if w.contains(now) {
		return w, true
	}
	return longestWindow(now, allows), false
}

// longestWindow returns the longest window that begins with the second of start, and for whose first and last
// millisecond allows returns true. The window may be empty.
func longestWindow(start int64, allows func(at int64) bool) summaryWindow {
	w := summaryWindow(unixSeconds(start))
	if !allows(w.start()) {
		return w
	}

	// Binary search over the 256 encoded lengths, which are in ascending order.
	tooLong := func(n int) bool { return !allows(max((w|summaryWindow(n+1)<<32).end()-1, w.start())) }
	return w | summaryWindow(sort.Search(255, tooLong))<<32
}
