package revocation

import (
	"math"
	"sort"
	"time"
)

// window is the time in which a [Summary] is valid. The low 32 bits are its start in Unix seconds. The next eight are
// its length in seconds, as a float with five bits of exponent and three of mantissa. Higher bits are ignored.
type window uint64

// start and end are in Unix milliseconds.
func (w window) start() int64 { return int64(uint32(w)) * 1000 }
func (w window) end() int64   { return w.start() + int64(8+w>>32&7)<<(w>>35&31)>>4*1000 }

func (w window) has(now int64) bool { return w.start() <= now && now < w.end() }

// window returns a window in which the token's times allow Active. It contains now if there is such a window. dated
// says that it starts at the token's time of issue, rounded down, for which a summary has no other room.
func (t *Table) window(v *snapshot, r *issuerSteps, c *Claims, now int64) (w window, dated bool) {
	s := v.policy.settings(c.Issuer())
	if len(s.Earlier) > 0 && !s.dated(c) && !s.ageless(c) {
		return 0, false // only such a token can be refused between two times at which it is allowed
	}
	issued, until := s.issued(c)/1000*1000, int64(math.MaxInt64)
	if !s.dated(c) {
		until = now + time.Hour.Milliseconds() // the verdict also depends on the wall clock, which may be set back
	}
	if issued > now {
		until = min(until, issued) // the issuer's clock is ahead, so a dated window has to wait
	}
	allows := func(at int64) bool {
		_, cause := r.checkLifetime(v, c, at, int64(t.slack)*1000, t.wall)
		return cause == CauseNone && at < until
	}
	if issued > 0 {
		w = longestWindow(issued, allows)
	}
	if w.has(now) {
		return w, true
	}
	return longestWindow(now, allows), false
}

// longestWindow returns the longest window from the second of start at both ends of which allows is true. It may be
// empty.
func longestWindow(start int64, allows func(at int64) bool) window {
	w := window(unixSeconds(start))
	if !allows(w.start()) {
		return w
	}
	tooLong := func(n int) bool { return !allows(max((w|window(n+1)<<32).end()-1, w.start())) }
	return w | window(sort.Search(255, tooLong))<<32
}
