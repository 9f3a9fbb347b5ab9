package node

import (
	"fmt"
	"math"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// writePauseReason returns why this node takes no writes after too many restarts, or "" if it takes them. Each run that
// writes adds an origin, and replication has room for only so many.
func (r *replicator) writePauseReason() string {
	const restarted = "this node has restarted too often for replication"
	switch pause := time.Duration(r.writePause.Load()); pause {
	case 0:
		return ""
	case math.MaxInt64:
		return restarted + ", and takes no writes until older revocations expire: keep it running, " + crashLoopAdvice
	default:
		return fmt.Sprintf("%s, and takes writes after running for %s: keep it running, %s", restarted, pause,
			crashLoopAdvice)
	}
}

// crashLoopAdvice ends the messages about too many restarts.
const crashLoopAdvice = "upgrade any node of release 0.5, and see Crash loops in docs/operations/monitor.md"

// originWarnings returns a warning if restarts have left so many origins that a node may later have to stop taking
// writes ([replication.Replica.WritePause]). It counts the peers' origins too, because a node in a crash loop may not
// stay up long enough to warn. The alert RevokdManyRestarts has the same thresholds.
func (r *replicator) originWarnings() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.core == nil {
		return nil
	}

	mostPerNode, total := 0, 0
	for _, n := range r.core.Nodes() {
		mostPerNode = max(mostPerNode, n.Origins)
		total += n.Origins
	}
	if mostPerNode <= replication.MaxOrigins/8 && total <= replication.MaxOrigins/2 {
		return nil
	}
	return []string{"the live revocations come from many restarts, and a node that keeps restarting will stop taking " +
		"writes: end any crash loop, " + crashLoopAdvice}
}
