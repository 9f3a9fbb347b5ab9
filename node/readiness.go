package node

import (
	"errors"
	"time"

	"github.com/revokd/revokd/internal/notready"
	"github.com/revokd/revokd/internal/stall"
)

// Ready returns the reasons why the node is NOT ready, so an empty result means that it is ready. On a ready node,
// checks with default options can answer Active. Known revocations are reported as Revoked even before that.
func (n *Node) Ready() []string { return notready.Messages(n.notReady()) }

// The server needs the reasons of notReady with their codes, and not only the messages that Ready returns. It gets them
// through the variable notready.OfNode, so that they need not be part of the public API.
func init() { notready.OfNode = func(n any) []notready.Reason { return n.(*Node).notReady() } }

// notReady returns the reasons behind [Node.Ready].
func (n *Node) notReady() (reasons []notready.Reason) {
	switch {
	case !n.replayed.Load():
		n.mu.Lock()
		reasons = append(reasons, notready.Plain("the journal is being read: "+n.replayProgress.String()))
		n.mu.Unlock()
	case !n.available():
		reasons = append(reasons, n.members.whyUnavailable())
	}

	// A node that answers checks is still not ready if it cannot take writes.
	if why := n.members.newcomerBlockReason(); why != "" {
		reasons = append(reasons, notready.New(notready.NewNodeClaimNames, why))
	}
	if why := n.replicator.writePauseReason(); why != "" {
		reasons = append(reasons, notready.Plain(why))
	}

	if err := n.diskError(); errors.Is(err, stall.ErrOverdue) {
		reasons = append(reasons, notready.Plain("the disk hangs: "+stall.ErrOverdue.Error()+
			"; the node recovers when the disk of --data-dir answers"))
	} else if err != nil {
		reasons = append(reasons, notready.Plain("the disk refuses writes: "+err.Error()+
			"; free space in --data-dir, or repair the disk and restart"))
	} else if n.journal != nil && n.replayed.Load() && !n.policyOnDisk.Load() {
		reasons = append(reasons, notready.Plain("the policy in force is not on disk yet"))
	}
	return reasons
}

// DiskFailed reports whether the journal's disk refuses writes or hangs. For revokd's own packages only.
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

// startupGrace is how long checks may be Unknown after a start before the reason is logged. A normal start is faster.
const startupGrace = 10 * time.Second

// availabilityLog is the state that logAvailability keeps in order to log each change only once.
type availabilityLog struct {
	wasAvailable bool          // the node has been available at some time since the start
	outageLogged bool          // the current outage has been logged
	outageSince  time.Duration // when that was logged, on the monotonic clock
	pauseReason  string        // why writes were paused at the last call; empty if they were not
}

// logAvailability logs when checks start to return Unknown, with the reason, and when they recover. It does the same
// for a pause of writes.
func (n *Node) logAvailability(state *availabilityLog) {
	now := n.cfg.Clock.Mono()
	available := n.available()
	switch {
	case available && state.outageLogged:
		n.log.Info("checks get real answers again", "after", (now - state.outageSince).Round(time.Second).String())
		state.outageLogged = false
	case !available && !state.outageLogged && (state.wasAvailable || now >= n.startedAt+startupGrace):
		n.log.Warn("checks are answered Unknown, except for known revocations",
			"because", n.members.whyUnavailable().Message)
		state.outageLogged = true
		state.outageSince = now
	}
	state.wasAvailable = state.wasAvailable || available

	paused := n.replicator.writePauseReason()
	switch paused {
	case state.pauseReason: // no change
	case "":
		n.log.Info("writes are accepted again")
	default:
		n.log.Warn("writes are refused", "because", paused)
	}
	state.pauseReason = paused
}
