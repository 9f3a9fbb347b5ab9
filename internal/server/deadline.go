package server

import (
	"context"
	"sync"
	"time"
)

// lazyTimeoutContext is a context with a lazy timeout. Most checks never block, so the timer is only created when Done
// is called.
type lazyTimeoutContext struct {
	context.Context // the parent
	deadline        time.Time

	mu       sync.Mutex      // guards the fields below
	timerCtx context.Context // nil until Done is called
	cancel   context.CancelFunc
	stopped  bool // the cancel function of WithTimeout has been called
}

func (d *lazyTimeoutContext) Deadline() (time.Time, bool) {
	if at, ok := d.Context.Deadline(); ok && at.Before(d.deadline) {
		return at, true
	}
	return d.deadline, true
}

func (d *lazyTimeoutContext) Done() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.ensureTimerCtx().Done()
}

// ensureTimerCtx returns the context with the timer, and creates it on first use. d.mu must be held.
func (d *lazyTimeoutContext) ensureTimerCtx() context.Context {
	if d.timerCtx == nil {
		d.timerCtx, d.cancel = context.WithDeadline(d.Context, d.deadline)
		if d.stopped {
			d.cancel()
		}
	}
	return d.timerCtx
}

func (d *lazyTimeoutContext) Err() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timerCtx == nil && !d.stopped && d.Context.Err() == nil && time.Until(d.deadline) > 0 {
		return nil
	}
	return d.ensureTimerCtx().Err()
}

// Value delegates to timerCtx once that exists. Package context uses Value to find a parent of its own type, and would
// otherwise start a goroutine for each child context to watch for cancellation.
func (d *lazyTimeoutContext) Value(key any) any {
	d.mu.Lock()
	from := d.timerCtx
	d.mu.Unlock()
	if from == nil {
		from = d.Context
	}
	return from.Value(key)
}

func (d *lazyTimeoutContext) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopped = true
	if d.cancel != nil {
		d.cancel()
	}
}

// WithTimeout is like [context.WithTimeout], but cheaper for calls that seldom block: it creates its timer lazily.
func WithTimeout(ctx context.Context, limit time.Duration) (context.Context, func()) {
	d := &lazyTimeoutContext{Context: ctx, deadline: time.Now().Add(limit)}
	return d, d.stop
}
