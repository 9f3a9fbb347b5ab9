package node

import (
	"math"
	"strings"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/health"
)

// pauseConditions reports that this node takes no writes after too many restarts. Each run that writes adds an origin,
// and replication has room for only so many.
func (r *replicator) pauseConditions() health.List {
	switch pause := time.Duration(r.writePause.Load()); pause {
	case 0:
		return nil
	case math.MaxInt64:
		return health.List{health.WritesPaused.New("takes no writes until older revocations expire")}
	default:
		return health.List{health.WritesPaused.New("takes writes after running for " + pause.String())}
	}
}

// writePauseReason returns the message of pauseConditions, or "" if this node takes writes.
func (r *replicator) writePauseReason() string { return strings.Join(r.pauseConditions().Lines(), "") }

// originConditions reports if restarts have left so many origins that a node may later have to stop taking
// writes ([replication.Replica.WritePause]). It counts the peers' origins too, because a node in a crash loop may not
// stay up long enough to warn. The alert RevokdManyRestarts has the same thresholds.
func (r *replicator) originConditions(l *health.List) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.core == nil {
		return
	}

	mostPerNode, total := 0, 0
	for _, n := range r.core.Nodes() {
		mostPerNode = max(mostPerNode, n.Origins)
		total += n.Origins
	}
	l.AddIf(mostPerNode > replication.MaxOrigins/8 || total > replication.MaxOrigins/2, health.ManyRestarts.New())
}
