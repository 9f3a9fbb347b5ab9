package edge

import (
	"context"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
)

const (
	lagPollInterval = 100 * time.Millisecond
	// minShedPause and maxShedPause bound the pause between two requests to clients to reconnect. The pause grows with
	// the duration of the lag, because reconnecting may not help: the load balancer may not have noticed the lag yet,
	// or all nodes may lag.
	minShedPause = time.Second
	maxShedPause = 30 * time.Second
	// settleTime is how long after a pause of the process, or a crowd of new connections, no client is asked to move.
	settleTime = 2 * time.Second
	// maxShedDelay is the lag from which that does not hold. Behind a load balancer, clients depend on being asked.
	maxShedDelay = 10 * time.Second
)

// shedWhileLagging moves clients away from a node that is behind its cluster. While lagging returns true, it calls shed
// repeatedly, which asks the clients to reconnect. Each pause is half as long as the lag had lasted before it, but
// between minShedPause and maxShedPause. shedWhileLagging returns when ctx is canceled.
//
// It holds back while busy returns true, because more connections would keep the nodes lagging. A process that has
// stood still first gets the time to read its sockets: if all nodes did, their clients have waited for them.
func shedWhileLagging(ctx context.Context, lagging, busy func() bool, shed func()) {
	tick := time.NewTicker(lagPollInterval)
	defer tick.Stop()

	var lagged, holdFor time.Duration
	for sinceShed := minShedPause; ; sinceShed += lagPollInterval {
		select {
		case <-ctx.Done():
			return
		case due := <-tick.C:
			holdFor -= lagPollInterval
			if busy() || lagged == 0 && clock.Lateness(due) > minShedPause {
				holdFor = settleTime
			}
		}

		if !lagging() {
			lagged = 0
			continue
		}
		held := holdFor > 0 && lagged < maxShedDelay
		if !held && sinceShed >= min(max((lagged-sinceShed)/2, minShedPause), maxShedPause) {
			shed()
			sinceShed = 0
		}
		lagged += lagPollInterval
	}
}
