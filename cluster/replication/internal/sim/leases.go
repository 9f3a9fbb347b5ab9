package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// With Options.Leases, writes wait for their approval, and the simulator checks that whoever holds a lease, by its own
// clock, has each write that has returned. So must whoever completes a quorum read that began after that.
//
// A write counts from the first moment at which it is approved, although a node may wait for more.

// quorumRead is a quorum read that the simulator has begun.
type quorumRead struct {
	number   uint64
	approved int // the length of World.approved at that time
}

func (h *host) leased() bool {
	until, _ := h.replica.Lease()
	return h.up && h.clock.read(h.w.now) < until
}

// isApproved reports whether no holder of a lease can keep wr from returning.
func (h *host) isApproved(wr *write) bool {
	switch w := h.w; {
	case !w.opts.Leases, wr.covered && w.mutant == "covered-unapproved",
		len(h.voters.Names) == 1 && w.mutant == "only-voter-unapproved":
		return true
	case !h.replica.Approved(wr.dot):
		return false
	}
	h.w.noteApproved(wr)
	return true
}

// noteApproved checks that all holders have wr, and has later ones checked too.
func (w *World) noteApproved(wr *write) {
	if !w.opts.Leases || wr.approvedAt != 0 {
		return
	}
	wr.approvedAt = w.now
	w.approved = append(w.approved, wr)
	w.result.Approved++
	if w.now-wr.began > replication.LeaseTime/2 {
		w.result.Delayed++
	}

	for _, h := range w.hosts {
		h.checkLease()
		w.countTerm(h.replica.Term())
	}
	for _, l := range w.libraries {
		l.checkLease()
		w.countTerm(l.term)
	}
}

func (h *host) checkLease() {
	if h.approvedChecked < len(h.w.approved) && h.leased() {
		h.w.checkApproved(h.name+" holds a lease", h.store, &h.approvedChecked, len(h.w.approved))
	}
}

func (l *library) checkLease() {
	if l.leased() {
		l.w.checkApproved(l.name+" holds a lease", l.store, &l.checked, len(l.w.approved))
	}
}

// checkApproved verifies that s has the first n approved writes. It has been found to have the first *checked.
func (w *World) checkApproved(claim string, s *store, checked *int, n int) {
	for ; *checked < n; *checked++ {
		wr := w.approved[*checked]
		if !s.covers(&wr.record) && !expired(&wr.record, epoch+w.now.Milliseconds()) {
			w.failf("%s, and lacks a write of %s at %v that returned at %v: %s",
				claim, wr.node, wr.began, wr.approvedAt, s.describe(&wr.record))
		}
		w.result.Current++
	}
}

// beginRead begins a quorum read, as a check without a lease does.
func (h *host) beginRead() {
	begun, _ := h.replica.Reads()
	h.reads = append(h.reads, quorumRead{begun + 1, len(h.w.approved)})
	h.step(replication.BeginRead{})
}

// checkReads checks the quorum reads that are complete.
func (h *host) checkReads() {
	for _, done := h.replica.Reads(); len(h.reads) > 0 && h.reads[0].number <= done; h.reads = h.reads[1:] {
		h.w.checkApproved(h.name+" completes a quorum read", h.store, &h.approvedChecked, h.reads[0].approved)
		h.w.result.Reads++
	}
}

// resign stops h gracefully, linger after it has released its lease, and then calls stopped.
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

// describeUnleased names a process that runs without a lease and is no exception, or returns "".
func (w *World) describeUnleased(except ...string) string {
	for _, h := range w.hosts {
		if !h.leased() && !slices.Contains(except, h.name) {
			return h.name + " has no lease"
		}
	}
	for _, l := range w.libraries {
		if l.up && !l.leased() && !slices.Contains(except, l.name) {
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
