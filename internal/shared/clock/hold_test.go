package clock

import (
	"testing"
	"time"
)

// Holder.Hold keeps the Guard's time, by which records expire, in the past until Release. It can never advance that
// time. Elapsed treats a Holder like the system clock.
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

	// The demo measures the speed of token checks on a Holder. So Elapsed must use the same fast path for it as for the
	// system clock, which it does if its field system is set.
	if (NewElapsed(&h).system == nil) != (NewElapsed(system{}).system == nil) {
		t.Error("NewElapsed treats a Holder differently from the system clock, want the same fast path")
	}
}
