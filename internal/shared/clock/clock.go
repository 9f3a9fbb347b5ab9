// Package clock provides revokd's clocks, and the time by which records expire.
//
// [Clock] has a wall clock, which may be wrong and may jump, and a monotonic clock. Where the system supports it, the
// monotonic clock keeps counting while the machine is suspended. [Guard] derives the jump-filtered clock from both:
// wall time that does not follow forward jumps. Lookups, inserts, sweeps and file removal use it, so a jump of the wall
// clock cannot make a node evict revocations early.
package clock

import "time"

// Clock tells the time. Its methods may be called concurrently.
type Clock interface {
	// Now returns the time of the wall clock.
	Now() time.Time
	// Mono returns the time since some moment in the past. It never goes back, and does not jump with the wall clock.
	Mono() time.Duration
}
