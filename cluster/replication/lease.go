package replication

import (
	"math"
	"slices"
	"time"
)

// A replica that holds a lease has every write that has returned, so it may answer checks from memory. This file is
// the holder's side, grant.go the granter's, and confirm.go and approve.go make a write wait for the holders.
//
// A lease comes with the answer to a probe. It counts from when the probe was sent, and only once the holder has all
// that the answer names. A node needs one from a majority of the voters, and a client one from its node.

const (
	// LeaseTime is the longest lease.
	LeaseTime = 2500 * time.Millisecond
	// leaseMargin is how much longer a granter waits, because clocks run at different rates.
	leaseMargin = 100 * time.Millisecond
	// LeaseWait is the longest time for which a holder can delay a write.
	LeaseWait = LeaseTime + leaseMargin
	// RenewEvery is how often a node renews its lease. Those that it grants end no later, so it must stay almost full.
	RenewEvery = 250 * time.Millisecond

	// maxLeaseLag is how long a holder may lack what an answer has named. It then asks for no lease, because it would
	// only delay writes.
	maxLeaseLag = time.Second
	// releaseTimeout is how long a holder that resigns waits until its granters have heard of it.
	releaseTimeout = 250 * time.Millisecond
)

// Resign is the event that this replica is about to stop. It recalls the leases that it has granted, releases its own
// when they have ended, and takes and grants no more. See [Replica.Resigned].
type Resign struct{}

func (Resign) event() {}

// lease is the state of this replica as a holder. Its times are those of Now.Mono.
type lease struct {
	id       uint64 // 0: it takes none. A node has one id for its run, and a client one for each session
	asked    bool   // a granter may know the id
	until    time.Duration
	provedAt time.Duration // see [Replica.Lease]
	resigned bool

	// On a node, these have the end of each voter's grant, and when the last probe that it has answered was sent.
	grantedUntil, answeredAt map[string]time.Duration
	// A client that gets no lease makes quorum reads, to learn whether its node has a quorum. This is the latest one.
	read   uint64
	readAt time.Duration

	releasing  []uint64 // the ids that are released when the recalled holders are gone
	releasedBy time.Duration
}

func newLease(cfg *Config) lease {
	l := lease{
		until: never, provedAt: never,
		grantedUntil: make(map[string]time.Duration), answeredAt: make(map[string]time.Duration),
	}
	if !cfg.Client {
		l.id = cfg.Boot
	}
	return l
}

// Lease returns two times of Now.Mono. Until the first, this replica holds every write that has returned. The second
// is when it was last known to reach a quorum. Each is the smallest Duration if there is none.
func (r *Replica) Lease() (until, provedAt time.Duration) { return r.lease.until, r.lease.provedAt }

// Behind reports whether this replica still lacks records that the answer to a probe has named.
func (r *Replica) Behind() bool {
	answered := func(q probe) bool { return q.answered }
	return slices.ContainsFunc(r.nodePeers, func(p *peer) bool { return slices.ContainsFunc(p.probes, answered) })
}

// probeInterval returns how often this replica probes the peer.
func (r *Replica) probeInterval(p *peer) time.Duration {
	if !r.cfg.Client && p.isVoter {
		return min(r.cfg.ProbeEvery, RenewEvery)
	}
	return r.cfg.ProbeEvery
}

// askForLease makes the probe q ask for a lease, if this replica can confirm writes in time.
func (r *Replica) askForLease(p *peer, q *probe) {
	lags := func(q probe) bool { return q.answered && r.now.Mono > q.sentAt+p.rtt+maxLeaseLag }
	if r.lease.id == 0 || !r.caughtUp || !r.cfg.Client && !p.isVoter || slices.ContainsFunc(p.probes, lags) {
		return
	}
	q.leaseID, r.lease.asked = r.lease.id, true
	r.queueUintFrame(p, frameWantLease, q.id, q.leaseID)
}

// receiveLease notes the lease that comes with the answer to a probe.
func (r *Replica) receiveLease(p *peer, f *reader) {
	id, millis, clients := f.uint(), f.uintUpTo(uint64(LeaseTime.Milliseconds())), f.uintUpTo(1<<30)
	if i := slices.IndexFunc(p.probes, func(q probe) bool { return q.id == id }); i >= 0 && f.err == nil {
		p.probes[i].lease, p.clients = time.Duration(millis)*time.Millisecond, int(clients)
	}
}

// takeLease is called when this replica holds all that the answer to q has named, under the same voters as the peer.
func (r *Replica) takeLease(p *peer, q *probe) {
	l := &r.lease
	granted := q.lease > 0 && q.leaseID == l.id && l.id != 0
	if r.cfg.Client {
		r.takeClientLease(q, granted)
		return
	}
	if !q.isVoter || !p.isVoter {
		return
	}

	l.answeredAt[p.name] = q.sentAt
	if granted {
		l.grantedUntil[p.name] = q.sentAt + q.lease
	}
	r.countGrants()
}

// takeClientLease takes what a node has granted. If that is little or nothing, a quorum read shows whether the node is
// of any use.
func (r *Replica) takeClientLease(q *probe, granted bool) {
	l := &r.lease
	if granted {
		l.until = max(l.until, q.sentAt+q.lease)
		l.provedAt = max(l.provedAt, l.until-LeaseTime)
		r.out.Views = true
	}
	if q.lease < LeaseTime/2 && l.read == 0 && !r.cfg.NoLease {
		r.reads.begun++
		l.read, l.readAt = r.reads.begun, r.now.Mono
	}
}

// countGrants derives the lease of a node from what the voters have granted.
func (r *Replica) countGrants() {
	l := &r.lease
	l.provedAt = max(l.provedAt, r.ofMajority(l.answeredAt))
	if l.id != 0 {
		l.until = max(l.until, r.ofMajority(l.grantedUntil))
	}
	r.out.Views = true
}

// ofMajority returns the latest time that a majority of the voters has reached. A voter needs no word from itself.
func (r *Replica) ofMajority(byName map[string]time.Duration) time.Duration {
	var room [8]time.Duration
	times := room[:0]
	for _, name := range r.voters.Names {
		if at, ok := byName[name]; ok {
			times = append(times, at)
		} else if name == r.cfg.Name && r.isVoter {
			times = append(times, math.MaxInt64)
		}
	}

	majority := r.voters.Majority()
	if majority == 0 || len(times) < majority {
		return never
	}
	slices.Sort(times)
	return times[len(times)-majority]
}

// changeLeaseVoters follows a new voter configuration on a node. The lease of the former one runs out by itself,
// because no voter approves a write until then.
func (r *Replica) changeLeaseVoters(changed bool) {
	l := &r.lease
	if changed {
		clear(l.grantedUntil)
		clear(l.answeredAt)
	}
	l.until, l.provedAt = min(l.until, r.now.Mono+LeaseTime), min(l.provedAt, r.now.Mono) // an only voter's are endless
	r.countGrants()
}

// endLease stops using the lease, and has it released. The leases that rest on it must end first.
func (r *Replica) endLease() {
	l := &r.lease
	if l.asked {
		l.releasing = append(l.releasing, l.id)
	}
	l.id, l.asked, l.until = 0, false, never
	if r.cfg.Client && !l.resigned && !r.cfg.NoLease {
		l.id = r.cfg.Random() | 1
	}
	r.recallHolders()
	r.out.Views = true
}

// runLease notes a client's complete read, and releases the leases that have ended. A client may do so at any node.
func (r *Replica) runLease() {
	l := &r.lease
	if l.read != 0 && l.read <= r.reads.done {
		l.read, l.provedAt = 0, max(l.provedAt, l.readAt)
		r.out.Views = true
	}

	if l.resigned && r.now.Mono < l.releasedBy {
		r.leaseDue = min(r.leaseDue, l.releasedBy)
	}
	if !r.recalledAreGone() || len(l.releasing) == 0 {
		return
	}
	ids := l.releasing
	for _, p := range r.nodePeers {
		if !p.gotHello {
			continue
		}
		for _, id := range ids {
			r.queueUintFrame(p, frameRelease, id)
		}
		l.releasing, l.releasedBy = nil, r.now.Mono+releaseTimeout+2*p.minRTT
		if l.resigned { // the answer shows that the frames have arrived
			p.releaseProbe = p.lastRequestID + 1
			r.maybeProbe(p, 0)
			r.leaseDue = min(r.leaseDue, l.releasedBy)
		}
	}
}

// Resigned reports whether the work of [Resign] is done, as far as the peers are connected and respond.
func (r *Replica) Resigned() bool {
	unheard := func(p *peer) bool { return p.lastAnswerID < p.releaseProbe }
	heard := r.now.Mono >= r.lease.releasedBy || !slices.ContainsFunc(r.nodePeers, unheard)
	return len(r.grants.recalled) == 0 && heard
}
