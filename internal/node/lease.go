package node

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/view"
)

const (
	// A renewal is overdue renewalDue after the last one. A node is cut off once it has run for outageAfter since then.
	// That is before its lease runs out, so its checks do not wait, and a library has its time for other nodes.
	renewalDue  = 2 * replication.RenewEvery
	outageAfter = 1500 * time.Millisecond
	// closedAfter takes its place if the sessions with too many voters have ended, as when these have stopped.
	closedAfter = replication.RenewEvery
	// A node that has stood still for longer than resumeTime gets extra time, because it may need new sessions.
	resumeTime = time.Second
)

// leases is what a node keeps beside the leases of its state machine.
type leases struct {
	granter view.Granter
	cutOff  atomic.Bool // no quorum answers, so checks go on from memory

	// These are guarded by replicator.mu.
	overdue  time.Duration // for how long the node has run without a renewal that was due
	tickedAt time.Duration
	resigned chan struct{} // not nil while Resign waits

	startsQuiet bool         // the last run has left the LeaseFile
	quietUntil  atomic.Int64 // the end of the quiet start, on the monotonic clock
	fileOnce    sync.Once
}

// initLeases finds out whether the last run may have left leases behind. The directory must be locked.
func (r *replicator) initLeases() {
	if path := r.n.cfg.LeaseFile; path != "" {
		_, err := os.Stat(path)
		r.leases.startsQuiet = !errors.Is(err, fs.ErrNotExist)
	}

	core := func() *replication.Replica {
		if r.ended {
			return nil
		}
		return r.core
	}
	r.leases.granter = view.Granter{Mu: &r.mu, Core: core, Step: r.stepLocked, Now: r.now, Prepare: r.createLeaseFile}
}

// beginQuietStart returns when writes may return. It is called once the journal has been read, so that the holders of
// the last run also have that time to reconnect.
func (r *replicator) beginQuietStart() (until time.Duration) {
	until = r.n.cfg.Clock.Mono()
	if r.leases.startsQuiet {
		until += replication.LeaseWait
		r.leases.quietUntil.Store(int64(until))
	}
	return until
}

// inQuietStart reports whether that time has yet to come.
func (r *replicator) inQuietStart() bool {
	return r.leases.startsQuiet && r.n.cfg.Clock.Mono() < time.Duration(r.leases.quietUntil.Load())
}

// createLeaseFile must be called before a lease is granted.
func (r *replicator) createLeaseFile() {
	r.leases.fileOnce.Do(func() {
		if path := r.n.cfg.LeaseFile; path != "" {
			if err := atomicfile.Write(path, nil); err != nil {
				r.n.log.Error("after a crash, wait 3 s before you start this node again", "error", err)
			}
		}
	})
}

// removeLeaseFile spares the next run its wait, if it needs none. The state machine must have stopped.
func (r *replicator) removeLeaseFile() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if path := r.n.cfg.LeaseFile; path != "" && r.core != nil && !r.core.NeedsQuietStart() {
		_ = os.Remove(path) // if it stays, the next run waits
	}
}

// Granter returns what grants the leases of libraries.
func (n *Node) Granter() *view.Granter { return &n.replicator.leases.granter }

// Current reports whether the node has every write that returned before the call. If it holds no lease, that takes a
// quorum read, of at most limit. It returns false at once if the node is not ready or reaches no quorum.
func (n *Node) Current(ctx context.Context, limit time.Duration) bool {
	f, r := n.freshness.Load(), n.replicator
	switch {
	case !n.caughtUp.Load():
		return false
	case f == nil || f.Leased(n.elapsedClock):
		return true
	case r.leases.cutOff.Load() || f.Age(0, false) == view.Oldest:
		return false
	}

	ctx, cancel := view.ReadContext(ctx, limit)
	defer cancel()
	for read, next := r.beginRead(); next != nil; next = r.readProgressSignal(read) {
		if r.leases.cutOff.Load() {
			return false
		}
		select {
		case <-next:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// watchQuorumLocked notes whether the node is cut off. isTick is true for the regular steps, which measure how long it
// has run.
func (r *replicator) watchQuorumLocked(now time.Duration, isTick bool) {
	l := &r.leases
	switch _, provedAt := r.core.Lease(); {
	case provedAt > now-renewalDue:
		l.overdue = 0
	case !isTick:
	case now-l.tickedAt > resumeTime && !l.cutOff.Load():
		l.overdue = min(l.overdue, -outageAfter)
	default:
		l.overdue += min(now-l.tickedAt, renewalDue)
	}
	if isTick {
		l.tickedAt = now
	}

	cutOff := l.overdue >= outageAfter || l.overdue >= closedAfter && !r.hasQuorumOfSessionsLocked()
	if cutOff != l.cutOff.Load() {
		l.cutOff.Store(cutOff)
		r.wakeReadersLocked()
	}
}

// hasQuorumOfSessionsLocked reports whether this node and those that it has sessions with are a majority of the voters.
func (r *replicator) hasQuorumOfSessionsLocked() bool {
	count := 0
	for _, name := range r.voters.Names {
		if name == r.n.cfg.Name || r.nodeSessions[name] != nil {
			count++
		}
	}
	return count >= r.voters.Majority()
}

// Resign prepares the node for its stop, so that no write has to wait for a lease afterwards. It takes back those that
// the node has granted to clients and libraries, and returns its own. From then on each check makes a quorum read.
// Resign returns within a lease's time, or when ctx ends.
func (n *Node) Resign(ctx context.Context) {
	r, done := n.replicator, make(chan struct{})
	r.mu.Lock()
	if r.core == nil || r.ended {
		r.mu.Unlock()
		return
	}
	r.leases.resigned = done
	r.stepLocked(replication.Resign{})
	r.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, replication.LeaseWait+time.Second)
	defer cancel()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// followLeasesLocked does what a step of the state machine means for the leases.
func (r *replicator) followLeasesLocked(now time.Duration, e replication.Event, out *replication.Outputs) {
	l := &r.leases
	if out.Libraries {
		l.granter.WakeLocked()
	}
	if l.resigned != nil && r.core.Resigned() {
		close(l.resigned)
		l.resigned = nil
	}
	if _, isTick := e.(replication.Tick); isTick || out.Views {
		r.watchQuorumLocked(now, isTick)
	}
}
