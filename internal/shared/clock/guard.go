package clock

import (
	"fmt"
	"sync"
	"time"
)

// GuardConfig configures a [Guard]. Zero fields mean the defaults.
type GuardConfig struct {
	// Step is the largest sudden change of the wall clock that the Guard follows as a normal adjustment. Default 5 s.
	Step time.Duration
	// Drift limits how much the Guard may gain per hour by following small forward steps. Each such step is paid from a
	// budget that holds at most Step, and that refills by Drift per hour. Default Step.
	Drift time.Duration
	// Distrust is how long Reading.Trusted stays false after the wall clock has moved by more than [Jump]. Default 1
	// min.
	Distrust time.Duration
	// Grace applies if the wall clock differs from HighWater at startup. It is how long the wall clock must then run
	// without a jump before the Guard accepts it. Default 10 min.
	Grace time.Duration
	// HighWater is the last [Reading.Guarded] that the previous run of the process saved to disk, or zero if there is
	// none. Readings with Unconfirmed set must not be saved.
	HighWater time.Time
}

// Jump is how far the wall clock must move against the monotonic clock, in one step or several, before a [Guard]
// distrusts it: see [Reading.Trusted].
const Jump = 60 * time.Second

// Earliest is a time before the first release of revokd. A wall clock that shows an earlier time has not been set.
var Earliest = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// Guard is the jump-filtered clock, by which records expire: the wall clock without its forward jumps. It follows the
// wall clock within limits, and otherwise advances with the monotonic clock:
//
//   - It does not follow a jump forward, because records would expire too early. If the jump was a correction, records
//     are kept too long by that amount, until the next start.
//   - It follows a jump back, because that only keeps records longer. Afterwards it follows the wall clock forward
//     again, as far as time has really passed.
//   - It follows small steps up to Step in both directions. Steps forward use a budget of Step, which grows by Drift
//     per hour and never exceeds Step. Steps back return to the budget, so jitter between the two clocks does not use
//     it up.
//   - After a start it continues from HighWater. It accepts a different wall clock only after a grace period without a
//     jump. A machine that boots with a wrong clock must not forget the records that it has just read from disk. A wall
//     clock before [Earliest] is never accepted.
//   - It is at most Step ahead of the median clock of the cluster, if that is known. A clock that gains a little every
//     hour would otherwise make records expire too early, and only other machines can reveal that.
//
// These rules give an upper limit. When the monotonic clock has advanced by t since the start, jump-filtered time is at
// most
//
//	start + t + Step + Drift * t/1h        (start: the first reading of the wall clock)
//
// whatever the wall clock did. It is also never ahead of the wall clock. So if the clock was right at the start,
// records expire too early by at most Step, plus Drift per hour. If HighWater differs from the first reading by more
// than Step, start is HighWater during the grace period, and then the wall clock at the end of that period. A single
// machine whose clock is wrong for the whole grace period is not protected.
//
// The zero Guard is not usable; see [NewGuard]. It may be used concurrently.
type Guard struct {
	cfg   GuardConfig
	clock Clock

	mu           sync.Mutex    // guards the fields below
	expectedWall time.Time     // what the wall clock should have shown at the last reading, had it never jumped
	lastMono     time.Duration // monotonic clock at the last reading
	// forwardBudget is how far expectedWall may still be advanced to follow small forward steps of the wall clock.
	forwardBudget time.Duration
	// jumpOffset is how far the wall clock was ahead of expectedWall after the last jump. Only a change of that
	// distance counts as a new jump.
	jumpOffset time.Duration
	// stableSince is the monotonic time of the last jump or, if there has been none, of the start.
	stableSince  time.Duration
	jumped       bool          // whether there has been a jump
	aheadOfPeers time.Duration // how far the wall clock is ahead of the median of other machines
	unconfirmed  bool          // the wall clock was unset or far from HighWater at startup, and is not accepted yet
}

// Reading is the result of [Guard.Read]: the time by which records expire, and the state of the wall clock.
type Reading struct {
	// Guarded is the jump-filtered time. It is never after Wall, so it follows a jump back.
	Guarded time.Time
	Wall    time.Time
	// Offset is how far the wall clock is ahead of the time expected from its earlier readings and the monotonic clock.
	// It is 0 while the jump-filtered clock follows the wall clock.
	Offset time.Duration
	// Unconfirmed is true while the Guard doubts the wall clock after startup, because it was not set or differed from
	// the last time saved on disk. That lasts for [GuardConfig.Grace], or until [Guard.Confirm].
	Unconfirmed bool
	// Trusted reports whether Wall may be used to revoke the tokens "issued before now". It is false for a while after
	// a jump, and before [Earliest].
	Trusted bool
}

// maxUsualDowntime is the longest downtime expected of a restart or an upgrade. If the wall clock at startup is further
// ahead of the last time saved on disk, it may be wrong.
const maxUsualDowntime = 15 * time.Minute

// String describes what is wrong with the clock, or returns "ok". A short downtime (maxUsualDowntime) is not a problem.
func (r Reading) String() string {
	offset := r.Offset.Round(time.Millisecond)
	switch {
	case r.Wall.Before(Earliest):
		return "not set: shows " + r.Wall.UTC().Format(time.RFC3339) + "; nothing expires"
	case r.Unconfirmed && r.Offset >= 0 && r.Offset < maxUsualDowntime:
	case r.Unconfirmed && r.Offset >= 0:
		return fmt.Sprintf("unconfirmed since the start: %s ahead of the last time on disk; nothing expires by it before the grace period has passed", offset)
	case r.Unconfirmed:
		return fmt.Sprintf("unconfirmed since the start: %s behind the last time on disk; expiry waits", -offset)
	case r.Offset > 0:
		return fmt.Sprintf("jumped forward by %s; records expire by the time before the jump", offset)
	case r.Offset < 0:
		return fmt.Sprintf("jumped back by %s; records expire later", -offset)
	}
	return "ok"
}

// NewGuard returns a guard and takes its first reading.
func NewGuard(clock Clock, cfg GuardConfig) *Guard {
	if cfg.Step == 0 {
		cfg.Step = 5 * time.Second
	}
	if cfg.Drift == 0 {
		cfg.Drift = cfg.Step
	}
	if cfg.Distrust == 0 {
		cfg.Distrust = time.Minute
	}
	if cfg.Grace == 0 {
		cfg.Grace = 10 * time.Minute
	}

	g := &Guard{cfg: cfg, clock: clock, forwardBudget: cfg.Step}
	wall, mono := g.readClocks()
	g.expectedWall = wall
	g.lastMono = mono
	g.stableSince = mono

	// If the wall clock is not set, or disagrees with the time on disk, the grace period begins.
	g.unconfirmed = wall.Before(Earliest)
	if !cfg.HighWater.IsZero() {
		if gap := wall.Sub(cfg.HighWater); gap > cfg.Step || gap < -cfg.Step {
			g.expectedWall = cfg.HighWater.Round(0)
			g.jumpOffset = gap
			g.unconfirmed = true
		}
	}
	return g
}

// readClocks reads both clocks, the wall clock first. If the process is paused in between, the wall clock seems slow,
// which only delays expiry.
func (g *Guard) readClocks() (wall time.Time, mono time.Duration) {
	wall = g.clock.Now().Round(0)
	return wall, g.clock.Mono()
}

// Confirm records that the wall clock agrees with those of other machines, which ends the grace period after a start.
// It has no effect once the clock has jumped in this process, because an attacker who shifts all clocks at once must
// not be able to make every node evict its records.
func (g *Guard) Confirm() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if wall, mono := g.readClocks(); g.unconfirmed && !g.jumped && !wall.Before(Earliest) {
		g.expectedWall = wall
		g.lastMono = mono
		g.jumpOffset = 0
		g.unconfirmed = false
	}
}

// Ahead sets how far the wall clock is ahead of the median clock of this and other machines; 0 or less means not ahead.
// The value stays in use until the next call, because losing contact with the others does not fix the clock.
func (g *Guard) Ahead(by time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.aheadOfPeers = by
}

// Read takes a reading of the clocks. Frequent calls find a jump sooner. One call per second is enough.
func (g *Guard) Read() Reading {
	g.mu.Lock()
	defer g.mu.Unlock()

	// Advance expectedWall by the monotonic time that has passed, and refill forwardBudget in proportion.
	wall, mono := g.readClocks()
	elapsed := mono - g.lastMono
	g.expectedWall = g.expectedWall.Add(elapsed)
	g.lastMono = mono
	g.forwardBudget = min(g.cfg.Step,
		g.forwardBudget+time.Duration(float64(elapsed)*float64(g.cfg.Drift)/float64(time.Hour)))

	// Note a jump, and decide whether to follow the wall clock.
	offset := wall.Sub(g.expectedWall)
	if offset > g.jumpOffset+Jump || offset < g.jumpOffset-Jump {
		g.jumpOffset = offset
		g.stableSince = mono
		g.jumped = true
	}
	switch {
	case g.unconfirmed:
		if mono-g.stableSince >= g.cfg.Grace && !wall.Before(Earliest) {
			g.expectedWall = wall
			g.jumpOffset = 0
			g.unconfirmed = false
			offset = 0
		}
	case offset >= -g.cfg.Step && offset <= g.cfg.Step:
		// The wall clock has made at most a small step. Follow it completely if it went back, and otherwise only as far
		// as forwardBudget allows.
		follow := min(offset, g.forwardBudget)
		g.expectedWall = g.expectedWall.Add(follow)
		g.forwardBudget = min(g.cfg.Step, g.forwardBudget-follow)
		offset = 0
	}

	// The result is the expected time, capped by the wall clock and by the cluster's median clock plus Step.
	r := Reading{Guarded: g.expectedWall, Wall: wall, Offset: offset, Unconfirmed: g.unconfirmed}
	if wall.Before(g.expectedWall) {
		r.Guarded = wall
	}
	if most := wall.Add(g.cfg.Step - g.aheadOfPeers); g.aheadOfPeers > g.cfg.Step && most.Before(r.Guarded) {
		r.Guarded = most
	}
	r.Guarded = ExpiryTime(g.clock, r.Guarded)
	r.Trusted = (!g.jumped || mono-g.stableSince >= g.cfg.Distrust) && !wall.Before(Earliest)
	return r
}
