package clock

import (
	"context"
	"time"
)

// Within returns a context that ends after limit or after half of the time that ctx has left, whichever is sooner, so
// that the caller still has time to respond. Like all contexts, it uses the system clock.
func Within(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, Half(ctx, limit))
}

// Half returns half of the time that ctx has left, or limit if that is less.
func Half(ctx context.Context, limit time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(limit, time.Until(deadline)/2)
	}
	return limit
}

// Lateness returns how long ago a timer was due, given the value from its channel. That is how long the process has
// stood still or was too busy. It takes no [Clock], because timers follow the runtime's.
func Lateness(due time.Time) time.Duration { return time.Since(due) }
