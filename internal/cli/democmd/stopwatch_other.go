//go:build !windows

package democmd

import "time"

// stopwatch returns a function that tells the time since this call.
func stopwatch() func() time.Duration {
	began := time.Now()
	return func() time.Duration { return time.Since(began) } // reads only the monotonic clock
}
