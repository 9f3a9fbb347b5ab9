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

	// A client has the term that its node has last chosen, and what it says with its probes.
	term    Term
	renewal renewal

	// On a node, these have the end of each voter's grant, and when the last probe that it has answered was sent.
	grantedUntil, answeredAt map[string]time.Duration
	// A client that gets no lease makes quorum reads, to learn whether its node has a quorum. This is the one that is
	// under way, or 0.
	read   uint64
	readAt time.Duration

	releasing  []uint64 // the ids that are released when the recalled holders are gone
	releasedBy time.Duration
}

func newLease(cfg *Config) lease {
	l := lease{
		until: never, provedAt: never, term: fullTerm, renewal: renewal{within: cfg.ProbeEvery},
		grantedUntil: make(map[string]time.Duration), answeredAt: make(map[string]time.Duration),
	}
	if !cfg.Client {
		l.id = cfg.Boot
	}
	if cfg.Frozen {
		l.term = Term{0, LimitFrozen}
	}
	return l
}

// isWanted reports whether the replica takes leases at present.
func (l *lease) isWanted() bool { return l.id != 0 }

// isRenewedBy reports whether the answer to q has granted this lease, and not one that has been released since.
func (l *lease) isRenewedBy(q *probe) bool { return l.isWanted() && q.leaseID == l.id && q.lease > 0 }

// Lease returns two times of Now.Mono. Until the first, this replica holds every write that has returned. The second
// is when it was last known to reach a quorum. Each is the smallest Duration if there is none.
func (r *Replica) Lease() (until, provedAt time.Duration) { return r.lease.until, r.lease.provedAt }

// Term returns the lease that has last been chosen for this client.
func (r *Replica) Term() Term { return r.lease.term }

// Behind reports whether this replica still lacks records that the answer to a probe has named.
func (r *Replica) Behind() bool {
	answered := func(q probe) bool { return q.answered }
	return slices.ContainsFunc(r.nodePeers, func(p *peer) bool { return slices.ContainsFunc(p.probes, answered) })
}

// probeInterval returns how often this replica probes the peer.
func (r *Replica) probeInterval(p *peer) time.Duration {
	switch {
	case r.cfg.Client:
		return min(r.lease.renewal.within, r.renewAfter(p))
	case p.isVoter:
		return min(r.cfg.ProbeEvery, RenewEvery)
	}
	return r.cfg.ProbeEvery
}

// renewAfter returns the time between a client's renewals. While they pile up, it saves the room for its probes.
func (r *Replica) renewAfter(p *peer) time.Duration {
	if len(p.probes) >= maxProbes/2 {
		return r.cfg.ProbeEvery
	}
	return r.lease.term.RenewAfter(r.cfg.ProbeEvery)
}

// askForLease makes the probe q ask for a lease, if the peer can grant one and this replica can confirm writes in time.
func (r *Replica) askForLease(p *peer, q *probe) {
	if l := &r.lease; r.cfg.Client && l.isWanted() {
		l.renewal.within = r.renewAfter(p)
		within, age := min(l.renewal.within, maxProbeEvery), min(r.now.Mono-r.startedAt, LeaseTime)
		r.queueUintFrame(p, frameRenewal, toMillis(within), toMillis(age), toMillis(l.renewal.roundTrip))
	}
	isGranter := r.cfg.Client || p.isVoter
	if r.lease.isWanted() && isGranter && r.keepsUpWith(p) {
		q.leaseID, r.lease.asked = r.lease.id, true
		r.queueUintFrame(p, frameWantLease, q.id, q.leaseID)
	}
}

// keepsUpWith reports whether this replica has caught up, and gets what the peer's answers name within maxLeaseLag.
func (r *Replica) keepsUpWith(p *peer) bool {
	lags := func(q probe) bool { return q.answered && r.now.Mono > q.sentAt+p.rtt+maxLeaseLag }
	return r.caughtUp && !slices.ContainsFunc(p.probes, lags)
}

// receiveLease notes the lease that comes with the answer to a probe.
func (r *Replica) receiveLease(p *peer, f *reader) {
	q, d, clients := p.probeWith(f.uint()), f.millisUpTo(LeaseTime), f.uintUpTo(1<<30)
	if f.err != nil || q == nil {
		return
	}
	q.lease, q.quorum, p.clients = d, d, int(clients)
	r.lease.takeTerm(q, fullTerm)
}

// receiveTerm notes on a client that this lease is short or withheld.
func (r *Replica) receiveTerm(p *peer, f *reader) {
	q, limit := p.probeWith(f.uint()), Limit(f.uintUpTo(math.MaxUint8))
	length, quorum := f.millisUpTo(LeaseTime), f.millisUpTo(LeaseTime)
	if f.err == nil && q != nil && r.cfg.Client {
		q.quorum, r.out.Views = quorum, true
		r.lease.takeTerm(q, Term{length, limit})
	}
}

// takeTerm notes the term in the answer to q, if that concerns this lease.
func (l *lease) takeTerm(q *probe, t Term) {
	if l.isWanted() && q.leaseID == l.id {
		l.term = t
	}
}

// probeWith returns the probe with this id, or nil.
func (p *peer) probeWith(id uint64) *probe {
	if i := slices.IndexFunc(p.probes, func(q probe) bool { return q.id == id }); i >= 0 {
		return &p.probes[i]
	}
	return nil
}

// takeLease is called when this replica holds all that the answer to q has named, under the same voters as the peer.
func (r *Replica) takeLease(p *peer, q *probe) {
	switch {
	case r.cfg.Client:
		r.takeClientLease(q)
	case p.hasAnsweredAsVoter(q):
		r.takeVoterGrant(p, q)
	}
}

// takeVoterGrant takes what a voter has granted to this node.
func (r *Replica) takeVoterGrant(p *peer, q *probe) {
	l := &r.lease
	l.answeredAt[p.name] = q.sentAt
	if l.isRenewedBy(q) {
		l.grantedUntil[p.name] = q.sentAt + q.lease
	}
	r.countGrants()
}

// takeClientLease takes what a node has granted. If the node has little or nothing to grant, a quorum read shows
// whether it is of any use.
func (r *Replica) takeClientLease(q *probe) {
	l := &r.lease
	if q.leaseID != 0 { // otherwise it has been catching up. A pause raises the estimate only a little
		l.renewal.roundTrip = min(r.now.Mono-q.sentAt, 2*l.renewal.roundTrip+lateAfter, LeaseTime)
	}
	if l.isRenewedBy(q) {
		l.until = max(l.until, q.sentAt+q.lease)
	}
	if q.quorum > 0 {
		l.provedAt = max(l.provedAt, q.sentAt+q.quorum-LeaseTime)
		r.out.Views = true
	}
	if q.quorum < LeaseTime/2 {
		r.beginProof()
	}
}

// beginProof begins a client's read that proves a quorum, unless one is under way or the client needs no proof.
func (r *Replica) beginProof() {
	if l := &r.lease; l.read == 0 && !r.cfg.NoLease {
		r.reads.begun++
		l.read, l.readAt = r.reads.begun, r.now.Mono
	}
}

// endProof notes that read once it is complete.
func (r *Replica) endProof() {
	if l := &r.lease; l.read != 0 && l.read <= r.reads.done {
		l.read, l.provedAt = 0, max(l.provedAt, l.readAt)
		r.out.Views = true
	}
}

// countGrants derives the lease of a node from what the voters have granted.
func (r *Replica) countGrants() {
	l := &r.lease
	l.provedAt = max(l.provedAt, r.ofMajority(l.answeredAt))
	if l.isWanted() {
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
		} else if r.votesAs(name) {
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

// votesAs reports whether this replica is the named voter.
func (r *Replica) votesAs(name string) bool { return r.isVoter && name == r.cfg.Name }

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
	l.id, l.asked, l.until = r.nextLeaseID(), false, never
	r.recallHolders()
	r.out.Views = true
}

// nextLeaseID returns the id of the lease that follows one that has ended, or 0 if none does.
func (r *Replica) nextLeaseID() uint64 {
	switch {
	case r.lease.resigned, r.cfg.NoLease, r.cfg.Frozen:
		return 0
	case !r.cfg.Client: // a node has one lease for its run
		return 0
	}
	return r.cfg.Random() | 1
}

// runLease does what is due for this replica as a holder.
func (r *Replica) runLease() {
	r.endProof()
	if r.isLeaving() {
		r.leaseDue = min(r.leaseDue, r.lease.releasedBy)
	}

	r.dismissRecalled()
	if !r.grants.isRecalling() {
		r.sendReleases()
	}
}

// isLeaving reports whether this replica has resigned, and still gives its granters time to hear of it.
func (r *Replica) isLeaving() bool { return r.lease.resigned && r.now.Mono < r.lease.releasedBy }

// sendReleases releases the leases that have ended, at all connected nodes. For a client, any node will do.
func (r *Replica) sendReleases() {
	l := &r.lease
	ids := l.releasing
	if len(ids) == 0 {
		return
	}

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
	return heard && !r.grants.isRecalling()
}
