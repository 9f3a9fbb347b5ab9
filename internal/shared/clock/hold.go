package clock

import (
	"sync/atomic"
	"time"
)

// Holder is the system clock, with a way to hold back expiry in the nodes and clients that use it. The demo needs that
// to count short-lived records on a machine of any speed. It can only make records live longer; deadlines and
// staleness go on as usual. The zero Holder holds nothing. It is safe for concurrent use.
type Holder struct {
	system
	heldAt atomic.Pointer[time.Time]
}

// Hold keeps the time by which records expire from passing at, until Release.
func (h *Holder) Hold(at time.Time) { h.heldAt.Store(new(at.Round(0))) }

// Release lets expiry catch up.
func (h *Holder) Release() { h.heldAt.Store(nil) }

// ExpiryTime returns t, or the earlier time at which c is held, if c is a [Holder].
func ExpiryTime(c Clock, t time.Time) time.Time {
	if h, ok := c.(*Holder); ok {
		if at := h.heldAt.Load(); at != nil && at.Before(t) {
			return *at
		}
	}
	return t
}
