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

// Hold stops the expiry clock at the time at: records that expire later stay until Release is called.
func (h *Holder) Hold(at time.Time) { h.heldAt.Store(new(at.Round(0))) }

// Release undoes Hold, so that records expire by the real time again.
func (h *Holder) Release() { h.heldAt.Store(nil) }

// ExpiryTime returns the time to use for expiring records when the real time is t. That is t, unless c is a [Holder]
// that is held at an earlier time.
func ExpiryTime(c Clock, t time.Time) time.Time {
	if h, ok := c.(*Holder); ok {
		if at := h.heldAt.Load(); at != nil && at.Before(t) {
			return *at
		}
	}
	return t
}
