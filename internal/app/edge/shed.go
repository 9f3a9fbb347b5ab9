package edge

import (
	"context"
	"time"
)

const (
	lagPollInterval = 100 * time.Millisecond
	// A shed caller reconnects to this node until its load balancer notices the lag, and for as long as all nodes lag.
	// So shedding backs off: the pause between two rounds is half the duration of the lag so far, within these limits.
	minShedPause = time.Second
	maxShedPause = 30 * time.Second
)

// shedWhile calls shed repeatedly, with growing pauses, while lagging returns true. It returns when ctx ends.
func shedWhile(ctx context.Context, lagging func() bool, shed func()) {
	tick := time.NewTicker(lagPollInterval)
	defer tick.Stop()

	var lagged time.Duration
	for sinceShed := minShedPause; ; sinceShed += lagPollInterval {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}

		if !lagging() {
			lagged = 0
			continue
		}
		if sinceShed >= min(max((lagged-sinceShed)/2, minShedPause), maxShedPause) {
			shed()
			sinceShed = 0
		}
		lagged += lagPollInterval
	}
}
