package clock

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

type system struct{}

func (system) Now() time.Time { return time.Now() }

// suspendCheckEvery is how often Mono checks whether the machine was suspended. Checking more often would gain nothing,
// because preemption can delay a caller by as much between reading the clock and using the result.
const suspendCheckEvery = time.Millisecond

// suspendCache holds the offset of CLOCK_BOOTTIME from the Go runtime's monotonic clock, which stops while the machine
// is suspended. The offset never decreases.
var suspendCache struct {
	offset atomic.Int64
	until  atomic.Int64 // the offset is read again at this time of the runtime's clock
}

// Mono returns CLOCK_BOOTTIME, which includes time spent suspended. It adds a cached offset to the runtime's clock,
// because the system call is ten times as slow.
func (system) Mono() time.Duration {
	now := int64(time.Since(processStart))
	if now >= suspendCache.until.Load() {
		suspendCache.until.Store(now + int64(suspendCheckEvery))
		now = updateSuspendOffset()
	}
	return time.Duration(now + suspendCache.offset.Load())
}

func (system) readFast() (mono, skew time.Duration) {
	now := time.Now()
	run := now.Sub(processStart)
	return run + time.Duration(suspendCache.offset.Load()), time.Duration(now.UnixNano()) - run
}

func (system) noticeSuspends() { updateSuspendOffset() }

// updateSuspendOffset reads CLOCK_BOOTTIME and raises suspendCache.offset to include all suspends so far. It returns
// the Go runtime's monotonic time, in nanoseconds since the process started.
func updateSuspendOffset() (now int64) {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		return int64(time.Since(processStart))
	}
	// Read the runtime's clock last: a delay between the reads then makes the offset too small, never too large.
	now = int64(time.Since(processStart))
	for {
		old := suspendCache.offset.Load()
		if ts.Nano()-now <= old || suspendCache.offset.CompareAndSwap(old, ts.Nano()-now) {
			return now
		}
	}
}

var processStart = time.Now()

func init() { updateSuspendOffset() }
