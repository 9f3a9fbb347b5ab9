package node

import (
	"errors"

	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/stall"
)

// Ready returns the reasons why the node is NOT ready, so an empty result means that it is ready. On a ready node,
// checks with default options can answer Active. Known revocations are reported as Revoked even before that.
func (n *Node) Ready() []string { return health.Gather(n.readiness).WaitingFor() }

// readiness reports the conditions behind [Node.Ready].
func (n *Node) readiness(l *health.List) {
	switch {
	case !n.replayed.Load():
		n.mu.Lock()
		l.Add(health.NotReady.New("the journal is being read: " + n.replayProgress.String()))
		n.mu.Unlock()
	case !n.available():
		l.Add(n.members.whyUnavailable())
	}

	// A node that answers checks is still not ready if it cannot take writes.
	blocked := n.members.newcomerBlockReason()
	l.AddIf(blocked != "", health.NewNodeClaimNames.New(blocked))
	l.Add(n.replicator.pauseConditions()...)
	// Without another voter to turn to, callers are better off if their writes wait here.
	quiet := n.replicator.inQuietStart() && n.members != nil && !n.replicator.isOnlyVoter()
	l.AddIf(quiet, health.NotReady.New("the leases of its last run have yet to run out"))

	if err := n.diskError(); errors.Is(err, stall.ErrOverdue) {
		l.Add(health.DiskHangs.New(stall.ErrOverdue))
	} else if err != nil {
		l.Add(health.DiskFailed.New(err))
	} else if n.journal != nil && n.replayed.Load() && !n.policyOnDisk.Load() {
		l.Add(health.NotReady.New("the policy in force is not on disk yet"))
	}
}

// DiskFailed reports whether the journal's disk refuses writes or hangs.
func (n *Node) DiskFailed() bool { return n.diskError() != nil }

// available reports whether the node is caught up and fresh enough for default checks to answer Active.
func (n *Node) available() bool {
	if !n.caughtUp.Load() {
		return false
	}
	f := n.freshness.Load()
	return n.members == nil || f != nil && f.Age(n.elapsedClock.Mono(), false) <= n.cfg.MaxStaleness
}

// setCaughtUp records that the node has caught up. From then on a check that finds no record may answer Active.
func (n *Node) setCaughtUp() {
	if n.caughtUp.CompareAndSwap(false, true) {
		if n.members != nil && n.members.gossip != nil {
			n.members.gossip.UpdateMeta()
		}
		n.log.Info("ready", "records", n.table.Stats(n.Now()).Items, "durability", n.cfg.Durability.String())
	}
}
