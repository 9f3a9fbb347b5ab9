package clock

import (
	"sync"
	"sync/atomic"
	"time"
)

// Elapsed measures elapsed time as the larger of the advances of the wall clock and the monotonic clock. It is for ages
// that must never be underestimated, such as staleness: while a virtual machine is paused, for example, its monotonic
// clock stops, and only the wall clock is corrected later. Never use Elapsed for expiry, because setting the wall clock
// forward makes everything look old.
//
// If the wall clock steps back by up to a second and the machine is paused later, Elapsed may undercount the pause by
// the size of that step. The zero Elapsed is not usable; see [NewElapsed]. It is safe for concurrent use.
type Elapsed struct {
	clock       Clock
	missedNanos atomic.Int64 // total nanoseconds that the wall clock has gained on the monotonic one; never decreases
	nextCompare atomic.Int64 // monotonic time at which the wall clock is read again

	// The cached result of Recent, and the CPU's cycle counter when it was computed.
	cachedNanos    atomic.Int64
	cachedAtCycles atomic.Uint64

	// skew is how many nanoseconds the wall clock was ahead of the Go runtime's monotonic clock when fastMono last took
	// its slow path.
	skew   atomic.Int64
	system systemClock // the same as clock if that is the system clock, and otherwise nil

	mu          sync.Mutex
	knownOffset time.Duration // wall-minus-monotonic offset that is already accounted for; guarded by mu
}

// systemClock is what the system clock offers beyond [Clock].
type systemClock interface {
	// readFast reads the clocks without a system call. mono is like Mono, but may lack the latest suspends. skew is the
	// wall clock minus the Go runtime's monotonic clock, so it grows with each suspend.
	readFast() (mono, skew time.Duration)
	// noticeSuspends makes readFast and Mono include all suspends so far.
	noticeSuspends()
}

const (
	// compareEvery is how often Mono compares the two clocks. More often would gain nothing, because the scheduler can
	// delay a caller by as much.
	compareEvery = time.Millisecond
	// minStepBack is the smallest backward step of the wall clock that is taken as real. A delay between reading the
	// two clocks looks like a small step back.
	minStepBack = time.Second
	// maxMissedTime caps Elapsed.missedNanos and the readings of the wall clock, so that sums cannot overflow.
	maxMissedTime = 100 * 365 * 24 * time.Hour
	oldestWall    = -maxMissedTime // lower clamp for a wall clock that shows nonsense
)

// NewElapsed returns an Elapsed that reads c.
func NewElapsed(c Clock) *Elapsed {
	e := &Elapsed{clock: c}
	e.system, _ = c.(systemClock)
	e.knownOffset, _ = e.readClocks()
	e.cachedNanos.Store(int64(e.Mono()))
	e.cachedAtCycles.Store(cycles())
	return e
}

// readClocks returns how far the wall clock is ahead of the monotonic one, and the monotonic time. It reads the wall
// clock first, so that a pause between the two reads can only make ahead smaller.
func (e *Elapsed) readClocks() (ahead, mono time.Duration) {
	wall := e.clock.Now().Sub(Earliest.Round(0))
	mono = e.clock.Mono()
	return min(max(wall, oldestWall), maxMissedTime) - mono, mono
}

// Mono returns the time since some moment in the past. It never goes back.
func (e *Elapsed) Mono() time.Duration {
	mono := e.clock.Mono()
	if int64(mono) < e.nextCompare.Load() {
		return mono + time.Duration(e.missedNanos.Load())
	}
	return e.compareClocks()
}

// Parts returns the two terms of Mono: the monotonic time, and what the wall clock has gained on it.
func (e *Elapsed) Parts() (mono, gained time.Duration) {
	mono = e.clock.Mono()
	if int64(mono) >= e.nextCompare.Load() {
		e.compareClocks()
	}
	return mono, time.Duration(e.missedNanos.Load())
}

// compareClocks adds to e.missedNanos what the wall clock has gained on the monotonic one, and returns the result of
// Mono.
func (e *Elapsed) compareClocks() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	ahead, now := e.readClocks()
	e.nextCompare.Store(int64(now + compareEvery))
	switch more := ahead - e.knownOffset; {
	case more > 0:
		extra := e.missedNanos.Load()
		e.missedNanos.Store(extra + min(int64(more), int64(maxMissedTime)-extra))
		e.knownOffset = ahead
	case more < -minStepBack:
		e.knownOffset = ahead
	}
	return now + time.Duration(e.missedNanos.Load())
}

// Recent is like [Elapsed.Mono], but may return a value that is up to a millisecond old. Reading a clock costs as much
// as the rest of a token check, so Recent caches the time, and uses the CPU's much cheaper cycle counter to tell when
// to refresh it.
func (e *Elapsed) Recent() time.Duration {
	if e.system == nil {
		return e.Mono()
	}
	now := cycles()
	if now-e.cachedAtCycles.Load() < maxCacheAgeCycles {
		return time.Duration(e.cachedNanos.Load())
	}

	mono := e.fastMono()
	// Only ever raise the cached value, so that a caller preempted since its read does not publish an old time.
	cached := e.cachedNanos.Load()
	for cached < int64(mono) && !e.cachedNanos.CompareAndSwap(cached, int64(mono)) {
		cached = e.cachedNanos.Load()
	}
	e.cachedAtCycles.Store(now)
	return mono
}

// fastMono is like Mono, but usually avoids the system call and the lock with which Mono looks for a suspend or a pause
// of the machine. Those advance the wall clock but not the Go runtime's monotonic clock. So fastMono takes the slow
// path only if the difference between the two clocks (the skew) has changed.
func (e *Elapsed) fastMono() time.Duration {
	// Load e.skew before e.missedNanos. The slow path below stores them in the opposite order, so if the loaded skew
	// includes a pause of the machine, e.missedNanos does too.
	known := time.Duration(e.skew.Load())
	mono, skew := e.system.readFast()
	if (skew - known).Abs() < compareEvery {
		return mono + time.Duration(e.missedNanos.Load())
	}

	e.system.noticeSuspends()
	mono = e.compareClocks()
	e.skew.Store(int64(skew))
	return mono
}
