package clock

import (
	"testing"
	"time"
)

func TestHolder(t *testing.T) {
	var h Holder
	g := NewGuard(&h, GuardConfig{})
	past := h.Now().Add(-time.Hour)
	h.Hold(past)
	if r := g.Read(); !r.Guarded.Equal(past) || !r.Trusted {
		t.Errorf("held at %v: guarded time %v, trusted %v", past, r.Guarded, r.Trusted)
	}
	h.Release()
	if r := g.Read(); !r.Guarded.After(past) {
		t.Errorf("released: guarded time is still %v", r.Guarded)
	}
	h.Hold(h.Now().Add(time.Hour))
	if r := g.Read(); r.Guarded.After(r.Wall) {
		t.Errorf("a hold in the future has advanced guarded time to %v", r.Guarded)
	}
	if (NewElapsed(&h).system == nil) != (NewElapsed(system{}).system == nil) {
		t.Error("checks read a Holder in another way than the system clock, so the demo would time other code")
	}
}
