package node

import (
	"slices"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
)

// clockCorrection adjusts a node's wall clock to those of the cluster. A cutoff from a slow clock silently misses the
// latest tokens, and one from a fast clock rejects the next login.
type clockCorrection struct {
	mu        sync.Mutex    // guards the fields below; no other lock is taken while it is held
	by        time.Duration // added to the wall clock
	confirmed bool          // a majority has agreed on the time since the start, and since the clock was last set back
	disputed  bool          // the clocks disagree, and no majority has decided between them
	lastWall  int64         // the last uncorrected reading, in Unix milliseconds
	// outdatedUntil is the monotonic time until which the peers' offsets may date from before the clock was set back.
	outdatedUntil time.Duration
}

// apply returns the corrected time for wall, the latest reading of source.
func (c *clockCorrection) apply(wall time.Time, source clock.Clock) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()

	// A fast clock that was set right must not be corrected once more.
	if wall.UnixMilli() < c.lastWall {
		c.by, c.confirmed, c.outdatedUntil = max(c.by, 0), false, source.Mono()+sessionTimeout
	}
	c.lastWall = wall.UnixMilli()
	return wall.Add(c.by)
}

// update follows a majority of clocks that agree, and otherwise keeps the last correction. offsets says how far each
// known clock, including this one, is ahead of this one. now is the monotonic time.
func (c *clockCorrection) update(offsets []time.Duration, majority int, now time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	slices.Sort(offsets)

	// Before the first majority, nothing speaks for this clock. Of two, take the later one, which misses no token.
	if !c.confirmed {
		c.by = max(offsets[len(offsets)/2], 0)
	}

	// Move only as far as a whole majority demands. With three clocks that is to the median. With two of three, any
	// correction between them stays.
	c.disputed = offsets[len(offsets)-1]-offsets[0] > warnClockSkew
	for i := 0; i+majority <= len(offsets) && now >= c.outdatedUntil; i++ {
		if offsets[i+majority-1]-offsets[i] <= warnClockSkew {
			c.by, c.confirmed = min(max(c.by, offsets[len(offsets)-majority]), offsets[majority-1]), true
			c.disputed = false
		}
	}

	if c.by.Abs() > maxClockSkew { // the node refuses writes instead
		c.by = 0
	}
}

// isDisputed reports whether the corrected time may be wrong: the node cannot tell its own slow clock from a peer's
// fast one.
func (c *clockCorrection) isDisputed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.disputed
}

// updateClockCorrection passes the latest measurements to m.clockCorrection. replicator.mu must be held.
func (m *membership) updateClockCorrection() {
	r := m.n.replicator
	if r.core == nil {
		return
	}

	offsets := []time.Duration{0} // this node's own clock
	for _, p := range r.core.NodePeers() {
		if p.Timed {
			margin := p.RTT/2 + time.Millisecond // only what exceeds the error of the measurement counts
			offsets = append(offsets, p.Offset-min(max(p.Offset, -margin), margin))
		}
	}

	if len(offsets) > 1 || r.isOnlyVoterLocked() { // a partition does not fix the clock
		m.clockCorrection.update(offsets, max(len(offsets), len(r.voters.Names))/2+1, m.n.cfg.Clock.Mono())
	}
}
