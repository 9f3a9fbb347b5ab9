package clock

import (
	"testing"
	"time"
)

// A Holder keeps the jump-filtered clock in the past until Release, and can never advance it.
func TestHolderOnlyDelaysExpiry(t *testing.T) {
	var h Holder
	g := NewGuard(&h, GuardConfig{})
	past := h.Now().Add(-time.Hour)
	h.Hold(past)
	if r := g.Read(); !r.Guarded.Equal(past) || !r.Trusted {
		t.Errorf("Read() during a hold has Guarded %v and Trusted %t, want %v and true", r.Guarded, r.Trusted, past)
	}

	h.Release()
	if r := g.Read(); !r.Guarded.After(past) {
		t.Errorf("Read().Guarded after Release = %v, want after %v", r.Guarded, past)
	}

	h.Hold(h.Now().Add(time.Hour))
	if r := g.Read(); r.Guarded.After(r.Wall) {
		t.Errorf("Read().Guarded with a hold in the future = %v, want at most %v", r.Guarded, r.Wall)
	}

	// The demo times checks with a Holder, so they must run the same code as with the system clock.
	if (NewElapsed(&h).system == nil) != (NewElapsed(system{}).system == nil) {
		t.Error("NewElapsed treats a Holder differently from the system clock, want the same fast path")
	}
}
