package clock_test

import (
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
)

// System shows the real wall time, its monotonic clock never goes back, and a Guard trusts it.
func TestSystemClockIsSane(t *testing.T) {
	c := clock.System()
	before := time.Now()
	mono := c.Mono()
	wall := c.Now()
	if after := time.Now(); wall.Before(before) || wall.After(after) {
		t.Errorf("Now() = %s, want between %s and %s", wall, before, after)
	}

	for range 1000 {
		next := c.Mono()
		if next < mono {
			t.Fatalf("Mono() = %s, want at least the previous %s", next, mono)
		}
		mono = next
	}

	g := clock.NewGuard(c, clock.GuardConfig{})
	if r := g.Read(); r.String() != "ok" || !r.Trusted {
		t.Errorf("Read() = %q with Trusted %t, want ok and true", r, r.Trusted)
	}
}
