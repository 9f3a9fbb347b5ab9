package edge

import (
	"context"
	"time"
)

const (
	lagEvery = 100 * time.Millisecond
	// A caller comes back until its load balancer has noticed, and for as long as all nodes lag. So the pause between
	// two rounds of shedding is half of the time for which the node has lagged, within these limits.
	minShedPause = time.Second
	maxShedPause = 30 * time.Second
)

// shedWhile calls shed in rounds whenever lagging returns true, until ctx ends.
func shedWhile(ctx context.Context, lagging func() bool, shed func()) {
	tick := time.NewTicker(lagEvery)
	defer tick.Stop()
	var lagged time.Duration
	for rested := minShedPause; ; rested += lagEvery {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if !lagging() {
			lagged = 0
			continue
		}
		if rested >= min(max((lagged-rested)/2, minShedPause), maxShedPause) {
			shed()
			rested = 0
		}
		lagged += lagEvery
	}
}
