package edge

import (
	"context"
	"time"
)

const (
	lagPollInterval = 100 * time.Millisecond
	// minShedPause and maxShedPause bound the pause between two requests to clients to reconnect. The pause grows with
	// the duration of the lag, because reconnecting may not help: the load balancer may not have noticed the lag yet,
	// or all nodes may lag.
	minShedPause = time.Second
	maxShedPause = 30 * time.Second
)

// shedWhileLagging moves clients away from a node that is behind its cluster. While lagging returns true, it calls shed
// repeatedly, which asks the clients to reconnect. Each pause is half as long as the lag had lasted before it, but
// between minShedPause and maxShedPause. shedWhileLagging returns when ctx is canceled.
func shedWhileLagging(ctx context.Context, lagging func() bool, shed func()) {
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
