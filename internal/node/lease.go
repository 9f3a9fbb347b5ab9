package node

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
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
)

// leases is what a node keeps beside the leases of its state machine.
type leases struct {
	granter view.Granter
	// cutOffUntil is when the evidence of an outage lapses, unless a tick renews it. It is 0 if there is none.
	cutOffUntil atomic.Int64
	catchingUp  atomic.Bool

	// These are guarded by replicator.mu.
	overdue  time.Duration // for how long the node has run without a renewal that was due, or a word from a quorum
	backlog  time.Duration // for how long it has had that word, and no renewal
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

// Standing returns the standing of a check that begins now. If the node holds no lease, that takes a quorum read of at
// most limit, which may be 0.
func (n *Node) Standing(ctx context.Context, limit time.Duration) view.Standing {
	standing := n.standing()
	if standing != view.Behind || limit == 0 {
		return standing
	}

	ctx, cancel := view.ReadContext(ctx, limit)
	defer cancel()
	r := n.replicator
	for read, next := r.beginRead(); next != nil; next = r.readProgressSignal(read) {
		if standing := n.standing(); standing != view.Behind {
			return standing
		}
		select {
		case <-next:
		case <-ctx.Done():
			return n.standing()
		}
	}
	return view.Current
}

// standing is Standing without a wait.
func (n *Node) standing() view.Standing {
	switch f := n.freshness.Load(); {
	case !n.caughtUp.Load(): // it accepts no token anyway
		return view.CutOff
	case f == nil, f.Leased(n.elapsedClock):
		return view.Current
	case n.isCutOff(), f.Age(0, false) == view.Oldest:
		return view.CutOff
	case n.replicator.leases.catchingUp.Load():
		return view.CatchingUp
	}
	return view.Behind
}

// isCutOff reports whether the node has evidence of an outage, and has not stood still since.
func (n *Node) isCutOff() bool {
	return n.elapsedClock.Recent() < time.Duration(n.replicator.leases.cutOffUntil.Load())
}

// watchQuorumLocked notes whether the node is cut off. isTick is true for the regular steps, which measure how long it
// has run.
func (r *replicator) watchQuorumLocked(now time.Duration, isTick bool) {
	l := &r.leases
	switch _, provedAt := r.core.Lease(); {
	case provedAt > now-renewalDue:
		l.overdue, l.backlog = 0, 0
	case now-l.tickedAt > view.MaxStall: // it may need new sessions, and gets extra time
		l.overdue, l.backlog = -outageAfter, 0
	case !isTick:
	case r.hearsQuorumLocked(): // it only catches up
		l.overdue = min(l.overdue, 0)
		l.backlog += min(now-l.tickedAt, renewalDue)
	default:
		l.overdue += min(now-l.tickedAt, renewalDue)
	}
	if isTick {
		l.tickedAt = now
	}

	var until time.Duration
	if r.hasOutageLocked() {
		until = l.tickedAt + view.MaxStall
	}
	catchingUp := l.backlog >= outageAfter
	wasCutOff, wasCatchingUp := l.cutOffUntil.Swap(int64(until)) != 0, l.catchingUp.Swap(catchingUp)
	if wasCutOff != (until != 0) || wasCatchingUp != catchingUp {
		r.wakeReadersLocked()
	}
}

// hasOutageLocked reports whether the renewal has been overdue for long enough to show an outage.
func (r *replicator) hasOutageLocked() bool {
	if r.leases.overdue < closedAfter {
		return false
	}
	hasSession := func(name string) bool { return r.nodeSessions[name] != nil }
	return r.leases.overdue >= outageAfter || !r.isMajorityLocked(hasSession)
}

// hearsQuorumLocked reports whether messages are arriving from enough voters to renew the lease.
func (r *replicator) hearsQuorumLocked() bool {
	since, peers := r.n.cfg.Clock.Mono()-renewalDue, r.core.NodePeers()
	return r.isMajorityLocked(func(name string) bool {
		s := r.nodeSessions[name]
		if s == nil || s.lastHeard < since {
			return false
		}
		return slices.ContainsFunc(peers, func(p replication.PeerStats) bool { return p.ID == s.id && p.Counts })
	})
}

// isMajorityLocked reports whether this node and the others that count are a majority of the voters.
func (r *replicator) isMajorityLocked(counts func(name string) bool) bool {
	count := 0
	for _, name := range r.voters.Names {
		if name == r.n.cfg.Name && r.isVoter || counts(name) {
			count++
		}
	}
	return count >= r.voters.Majority()
}

// Resign prepares the node for its stop, so that no write has to wait for a lease afterwards. It takes back those that
// the node has granted to clients and libraries, and releases its own. From then on each check makes a quorum read.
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
