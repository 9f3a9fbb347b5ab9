package replica

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/rig"
)

// However checks are spaced, each sees a time that is no older than a tick. Rare ones cause few ticks.
func TestTicksFollowChecks(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		r, random := openReady(t, rig.NewServer(t, rig.AnyPort), Config{}), rand.New(rand.NewPCG(1, 2))
		for range 500 {
			time.Sleep(time.Duration(random.IntN(400)) * time.Millisecond) // the pause between two checks
			verdictOn(t, r, "good")
			lag := r.nodeTimeOffset.Load() + r.clock.Mono().Milliseconds() - r.Now()
			if limit := tickInterval + minTick; lag > limit.Milliseconds() {
				t.Fatalf("a check sees a time that is %d ms old, want at most %s", lag, limit)
			}
		}

		ticks := map[time.Duration]bool{}
		for i := range 1000 {
			if i%100 == 0 {
				verdictOn(t, r, "good")
			}
			time.Sleep(10 * time.Millisecond) // shorter than the pause between two ticks
			r.mu.Lock()
			ticks[r.nextTick] = true
			r.mu.Unlock()
		}
		if len(ticks) > 50 {
			t.Errorf("a check each second causes %d ticks in 10 s, want at most 50", len(ticks))
		}
	})
}
