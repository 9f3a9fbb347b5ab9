package node

import (
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/clock"
)

// resetClockGuard starts the jump-filtered clock behind [Node.Now] afresh. highWater is the last time that an earlier
// run stored on disk, or zero.
func (n *Node) resetClockGuard(highWater time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.clockGuard = clock.NewGuard(n.cfg.Clock, clock.GuardConfig{HighWater: highWater})
	n.clockReading = n.clockGuard.Read()
	n.now.Store(n.clockReading.Guarded.UnixMilli())
}

// tick reads the clocks, and updates the time that [Node.Now] returns.
// If the wall clock differs from those of the peers, the returned Wall is corrected: see clock_correction.go.
func (n *Node) tick() clock.Reading {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.clockReading = n.clockGuard.Read()
	n.now.Store(n.clockReading.Guarded.UnixMilli())

	if n.members != nil && !n.clockReading.Trusted {
		n.members.clockJumped.Store(true)
	}
	n.wallClockTrusted.Store(wallTrusted(n.clockReading) && (n.members == nil || !n.members.clockSkewed.Load()))

	r := n.clockReading
	if n.members != nil {
		r.Wall = n.members.clockCorrection.apply(r.Wall, n.cfg.Clock)
	}
	return r
}

// clockProblem describes what is wrong with the wall clock, according to r and to the peers' clocks. It returns "ok" if
// nothing is.
func (n *Node) clockProblem(r clock.Reading) string {
	switch offset := n.ClockOffset().Round(100 * time.Millisecond); {
	case r.String() != "ok":
		return r.String()
	case !r.Trusted || n.members != nil && n.members.jumpUnconfirmed():
		return "has jumped, and seems right again, but no other clock has confirmed that"
	case offset > warnClockSkew:
		return "is " + offset.String() + " behind the other nodes"
	case offset < -warnClockSkew:
		return "is " + offset.Abs().String() + " ahead of the other nodes"
	}
	return "ok"
}

// clockState describes the problem of the wall clock at the last reading, or returns "ok". Unlike clockProblem, it
// ignores the measured offset from the peers.
func (n *Node) clockState() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.clockReading.String()
}

// Now returns the jump-filtered clock in Unix milliseconds. That clock follows the wall clock in small steps, but goes
// on by the monotonic clock when the wall clock jumps ahead. Records expire by it, so that a wrong wall clock does not
// make the node forget them. The value is at most a tenth of a second old.
func (n *Node) Now() int64 { return n.now.Load() }

// Wall returns the wall clock in Unix milliseconds, against which exp and nbf are checked, as in other verifiers. If
// believed is false, the wall clock is in doubt and [Node.Now] may be right instead. A clock that is up to 30 s off
// those of the peers is corrected.
func (n *Node) Wall() (ms int64, believed bool) {
	r := n.tick()
	return r.Wall.UnixMilli(), n.wallClockTrusted.Load() && (n.members == nil || !n.members.jumpUnconfirmed())
}

// compareClocks measures the skew between this node's wall clock and those of its peers. It makes the node refuse
// writes beyond maxClockSkew.
func (m *membership) compareClocks() {
	if !m.n.caughtUp.Load() {
		m.n.replicator.refreshStaleness()
	}
	m.n.replicator.mu.Lock()
	m.updateClockCorrection()
	m.n.replicator.mu.Unlock()

	offsets := []time.Duration{0} // this node's own clock
	for _, p := range m.n.nodePeers() {
		if p.Timed {
			offsets = append(offsets, p.Offset)
		}
	}
	v := judgeClock(offsets)
	if !v.hasPeer { // without another clock there is nothing to compare
		return
	}

	m.clockOffset.Store(int64(v.offset))

	// Act only on a conclusive comparison. Of two clocks that differ either may be wrong; two that agree are right.
	if v.hasMedian || v.majorityAgrees {
		m.clockSkewed.Store(v.offset.Abs() > maxClockSkew)
		m.n.mu.Lock()
		m.n.clockGuard.Ahead(-v.offset) // tells the guard how far this wall clock is ahead of the median
		m.n.mu.Unlock()
	}
	if v.hasMedian && v.majorityAgrees {
		m.n.mu.Lock()
		m.n.clockGuard.Confirm() // ends the grace period in which a start doubts the wall clock
		m.n.mu.Unlock()
	}
}

// clockVerdict is the result of comparing this node's wall clock with those of its peers.
type clockVerdict struct {
	hasPeer        bool          // there is another clock
	hasMedian      bool          // there are at least three clocks, so their median counts as the true time
	offset         time.Duration // how far the median, or the only other clock, is ahead of this one
	majorityAgrees bool          // more than half of the clocks agree with this one
}

// judgeClock evaluates the offsets of all clocks from this node's, including its own offset of 0. A median of 0 does
// not mean that most clocks agree with this one: it may be a wrong clock between one that is ahead and one that is
// behind.
func judgeClock(offsets []time.Duration) (v clockVerdict) {
	slices.Sort(offsets)
	near := 0
	for _, o := range offsets {
		if o.Abs() <= warnClockSkew {
			near++
		}
	}

	v.hasPeer = len(offsets) > 1
	v.hasMedian = len(offsets) > 2
	v.majorityAgrees = 2*near > len(offsets)
	switch {
	case v.hasMedian:
		v.offset = offsets[(len(offsets)-1)/2]
	case v.hasPeer:
		v.offset = offsets[0] + offsets[1] // one offset is this node's own 0, so the sum is the other
	}
	return v
}

// clockVerified reports whether the wall clock has agreed with a peer's since the start. With a wrong clock this node
// would write cutoffs that are too early, or records from the future, which peers refuse. A node that runs alone has no
// clock to compare with, so the result is true.
func (m *membership) clockVerified() bool {
	return m.clockAgreed.Load() || m.cfg.StartAlone || m.n.replicator.isOnlyVoter()
}

// jumpUnconfirmed reports whether the wall clock has jumped and has not agreed with a peer's since.
func (m *membership) jumpUnconfirmed() bool {
	return m.clockJumped.Load() && !m.cfg.StartAlone && !m.n.replicator.isOnlyVoter()
}

// noteClockAgreement checks whether the wall clock agrees with that of the peer p, and records it if so.
func (m *membership) noteClockAgreement(p replication.PeerStats) {
	if p.Timed && !p.Client && p.Offset.Abs() <= maxClockSkew {
		m.clockAgreed.Store(true)
		m.clockJumped.Store(false)
	}
}

// ClockOffset returns how far the median of the cluster's wall clocks is ahead of this node's.
func (n *Node) ClockOffset() time.Duration {
	if n.members == nil {
		return 0
	}
	return time.Duration(n.members.clockOffset.Load())
}

// wallTrusted reports whether the wall clock is reliable enough to revoke "all tokens issued until now". If it has just
// jumped, or is behind the last time stored on disk, such a revocation could miss the latest tokens.
func wallTrusted(r clock.Reading) bool {
	return r.Trusted && (!r.Unconfirmed || r.Offset >= 0)
}

// trustsClock reports whether the wall clock is reliable enough to refuse peers' records for their timestamps.
func (n *Node) trustsClock() bool {
	return n.wallClockTrusted.Load() && (n.members == nil || !n.members.clockSkewed.Load())
}
