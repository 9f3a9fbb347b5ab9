package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// With Options.Leases, writes wait for their release, and the simulator checks that whoever holds a lease, by its own
// clock, has each write that has returned. So must whoever completes a quorum read that began after that.
//
// A write counts from the first moment at which it is released, although a node may wait for more.

// quorumRead is a quorum read that the simulator has begun.
type quorumRead struct {
	number   uint64
	released int // the length of World.released at that time
}

func (h *host) leased() bool {
	until, _ := h.replica.Lease()
	return h.up && h.clock.read(h.w.now) < until
}

// isReleased reports whether no holder of a lease can keep wr from returning.
func (h *host) isReleased(wr *write) bool {
	switch w := h.w; {
	case !w.opts.Leases, wr.covered && w.mutant == "covered-unreleased",
		len(h.voters.Names) == 1 && w.mutant == "only-voter-unreleased":
		return true
	case !h.replica.Approved(wr.dot):
		return false
	}
	h.w.noteReleased(wr)
	return true
}

// noteReleased checks that all holders have wr, and has later ones checked too.
func (w *World) noteReleased(wr *write) {
	if !w.opts.Leases || wr.releasedAt != 0 {
		return
	}
	wr.releasedAt = w.now
	w.released = append(w.released, wr)
	w.result.Released++
	if w.now-wr.began > replication.LeaseTime/2 {
		w.result.Delayed++
	}

	for _, h := range w.hosts {
		h.checkLease()
	}
	for _, l := range w.libraries {
		l.checkLease()
	}
}

func (h *host) checkLease() {
	if h.releasedChecked < len(h.w.released) && h.leased() {
		h.w.checkReleased(h.name+" holds a lease", h.store, &h.releasedChecked, len(h.w.released))
	}
}

func (l *library) checkLease() {
	if l.leased() {
		l.w.checkReleased(l.name+" holds a lease", l.store, &l.checked, len(l.w.released))
	}
}

// checkReleased verifies that s has the first n released writes. It has been found to have the first *checked.
func (w *World) checkReleased(claim string, s *store, checked *int, n int) {
	for ; *checked < n; *checked++ {
		wr := w.released[*checked]
		if !s.covers(&wr.record) && !expired(&wr.record, epoch+w.now.Milliseconds()) {
			w.failf("%s, and lacks a write of %s at %v that returned at %v: %s",
				claim, wr.node, wr.began, wr.releasedAt, s.describe(&wr.record))
		}
		w.result.Current++
	}
}

// beginRead begins a quorum read, as a check without a lease does.
func (h *host) beginRead() {
	begun, _ := h.replica.Reads()
	h.reads = append(h.reads, quorumRead{begun + 1, len(h.w.released)})
	h.step(replication.BeginRead{})
}

// checkReads checks the quorum reads that are complete.
func (h *host) checkReads() {
	for _, done := h.replica.Reads(); len(h.reads) > 0 && h.reads[0].number <= done; h.reads = h.reads[1:] {
		h.w.checkReleased(h.name+" completes a quorum read", h.store, &h.releasedChecked, h.reads[0].released)
		h.w.result.Reads++
	}
}

// resign stops h gracefully, linger after it has returned its lease, and then calls stopped.
func (h *host) resign(linger time.Duration, stopped func()) {
	h.w.result.Resigns++
	h.step(replication.Resign{})

	var wait func()
	wait = func() {
		if !h.replica.Resigned() {
			h.schedule(time.Millisecond, wait)
			return
		}
		h.schedule(linger, func() {
			h.hasLeaseFile = h.replica.NeedsQuietStart()
			h.stop()
			stopped()
		})
	}
	wait()
}

// describeUnleased names a process that runs without a lease, or returns "".
func (w *World) describeUnleased() string {
	for _, h := range w.hosts {
		if !h.leased() {
			return h.name + " has no lease"
		}
	}
	for _, l := range w.libraries {
		if l.up && !l.leased() {
			return fmt.Sprintf("%s has no lease of %s", l.name, l.host.name)
		}
	}
	return ""
}

// describeUnsettled says why the cluster is not ready for the next fault or restart, or returns "".
func (w *World) describeUnsettled() string {
	if i := slices.IndexFunc(w.hosts, func(h *host) bool { return !h.up || h.replica.Quiet() }); i >= 0 {
		return w.hosts[i].name + " is not ready"
	}
	return w.describeUnleased()
}

// checkWaits verifies that no write has been waiting for longer than limit, unless its own node has stood still.
func (w *World) checkWaits(limit time.Duration) {
	for _, h := range w.nodes {
		if h.up && len(h.waiters) > 0 && w.now > max(h.waiters[0].began, h.pausedUntil)+limit {
			w.failf("a write of %s at %v waits for longer than %v", h.name, h.waiters[0].began, limit)
		}
	}
}
