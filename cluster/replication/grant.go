package replication

import (
	"slices"
	"time"
)

// A voter grants leases to nodes. Any replica grants them to the holders below it, which are its clients and the
// libraries that poll its host. Those leases end no later than its own.
//
// A granter measures with [Now.steady], and ends a lease early only if its holder releases it. A closed connection
// proves nothing, because a proxy may have closed it.

// tier is a kind of holder.
type tier uint8

const (
	below tier = iota
	beside
	tiers
)

const (
	// minLease is the shortest lease that is worth a message.
	minLease = 50 * time.Millisecond
	// maxHolders limits the present and recent holders of a tier, beyond which a new one gets no lease.
	maxHolders       = 1 << 14
	maxEarlyReleases = 256
	// A holder is remembered for forgetHolder after its lease, or for forgetSlowHolder if it has delayed a write.
	forgetHolder     = 10 * time.Second
	forgetSlowHolder = 10 * time.Minute
	// SlowConfirmation is the time from which a holder counts as having delayed a write.
	SlowConfirmation = 100 * time.Millisecond
)

// Library is a holder without a session. It caches verdicts, and polls the host for the changes of a feed.
type Library struct {
	ID                        uint64
	Name, Credential, Address string // it states its name itself, or has none
	HadLease                  bool   // of any granter, as it says
}

type (
	// Polled is the event that a library has taken the changes up to a position of [Config.Feed].
	Polled struct {
		Library
		Position uint64
	}
	// Answered is the event that the host answers such a poll, and that the next one may come Pause later than usual.
	Answered struct {
		Library
		Pause time.Duration
	}
	// Released is the event that a library has stopped using a lease, which any node may have granted.
	Released struct{ ID uint64 }
)

func (Polled) event()   {}
func (Answered) event() {}
func (Released) event() {}

// grants is the state of this replica as a granter.
type grants struct {
	// list is only appended to or replaced, so that a wait can keep the holders of its beginning without a copy.
	list     [tiers][]*holder
	byID     map[holderID]*holder
	recalled []*holder // those that endLease waits for
	sweepAt  time.Duration
	// early has the latest ids that were released without a grant from here. Their request may have been overtaken.
	early      [maxEarlyReleases]holderID
	earlyCount uint

	waits       [tiers]Lag
	lastExpired Holder

	hasRecalled  bool
	hasLibraries bool
	position     uint64 // of the feed, when the latest wait began

	processes processes
	lapses    map[string]lapse         // by credential
	relayAt   map[string]time.Duration // by the credential of sidecars: when they may next be told of a lapse
}

func newGrants() grants {
	return grants{
		byID: make(map[holderID]*holder), processes: processes{byID: make(map[processID]*process)},
		lapses: make(map[string]lapse), relayAt: make(map[string]time.Duration),
	}
}

// holderID identifies a lease. That of a client or library is a secret number. That of a node is its name and its
// Config.Boot, which other nodes know, so that only the authenticated name keeps them from using it.
type holderID struct {
	node string
	id   uint64
}

func (id holderID) tier() tier {
	if id.node == "" {
		return below
	}
	return beside
}

// nodeID returns the id of the lease that the node p holds in its present run.
func (r *Replica) nodeID(p *peer) holderID {
	return holderID{p.name, p.boot}
}

// holder is a node, client or library that this replica has granted a lease.
type holder struct {
	tier     tier
	peer     *peer    // its latest session; nil for a library
	process  *process // nil for a node
	position uint64   // that a library has confirmed

	state leaseState // never leaseExpired: see stateAt
	until time.Duration
	// Each lease that it has been granted has lasted at most longest, or ends by longerUntil.
	longest, longerUntil time.Duration

	delays    Delays
	delayedAt time.Duration
}

// leaseState is the state of a lease that this replica has granted.
type leaseState uint8

const (
	leaseActive   leaseState = iota // it is in force, and can be renewed
	leaseRecalled                   // it is in force, but its holder has been asked to release it
	leaseReleased                   // its holder has stopped using it for good
	leaseExpired                    // its time has run out
)

func (h *holder) stateAt(now time.Duration) leaseState {
	if now >= h.until {
		return leaseExpired
	}
	return h.state
}

// holds reports whether the holder may still use its lease.
func (h *holder) holds(now time.Duration) bool { return h.state != leaseReleased && now < h.until }

func (h *holder) isLibrary() bool { return h.peer == nil }

// forgetAt returns the time after which the holder is forgotten.
func (h *holder) forgetAt() time.Duration {
	if h.delays.Count > 0 {
		return h.until + forgetSlowHolder
	}
	return h.until + forgetHolder
}

// hasEnded reports whether a lease has been released or recalled, so that it is never renewed.
func (g *grants) hasEnded(id holderID) bool {
	if h := g.byID[id]; h != nil {
		return h.state != leaseActive
	}
	return slices.Contains(g.early[:], id)
}

// hasRoom reports whether the holder is known, or there is room for it.
func (g *grants) hasRoom(id holderID) bool {
	return g.byID[id] != nil || len(g.list[id.tier()]) < maxHolders
}

// grantableBeside returns the lease for a node, or 0. Only a voter can grant one.
func (r *Replica) grantableBeside(id holderID) time.Duration {
	g := &r.grants
	if !r.isVoter || r.reissuingFenced || r.lease.resigned || g.hasEnded(id) || !g.hasRoom(id) {
		return 0
	}
	return LeaseTime
}

// longestGrant returns the longest lease for a client or library, which ends no later than that of this replica.
func (r *Replica) longestGrant() time.Duration { return r.leaseUntil(r.lease.until) }

// leaseUntil returns the longest lease that ends by a time of Now.Mono.
func (r *Replica) leaseUntil(end time.Duration) time.Duration {
	if end < r.now.Mono+minLease {
		return 0
	}
	return min(LeaseTime, end-r.now.Mono).Truncate(time.Millisecond)
}

// Grant is the answer to a client or library that has asked for a lease. Its durations count from now.
type Grant struct {
	Lease time.Duration // 0 if it gets none
	Term  Term
	// Quorum is what Lease would be without limits. It shows how recently the granter has heard from a quorum.
	Quorum   time.Duration
	Recalled bool // it must release its lease
}

// offer returns what the process p can get now for its lease id.
func (r *Replica) offer(id holderID, p *process) Grant {
	g := &r.grants
	if r.lease.resigned || g.hasEnded(id) {
		return Grant{Term: fullTerm, Recalled: g.byID[id] != nil && g.byID[id].state == leaseRecalled}
	}
	if !g.hasRoom(id) {
		p = nil
	}
	term, longest := r.chooseLease(p), r.longestGrant()
	offer := Grant{Lease: min(term.Length, longest), Term: term, Quorum: longest}
	if r.lease.term.Limit != Unlimited { // the limit of a sidecar says nothing about its quorum
		offer.Quorum = r.leaseUntil(r.lease.provedAt + LeaseTime)
	}
	return offer
}

// grantBelow grants that offer.
func (r *Replica) grantBelow(id holderID, p *process) Grant {
	offer := r.offer(id, p)
	if p != nil {
		p.term = offer.Term
	}
	if offer.Lease > 0 {
		p.holder = r.grant(id, offer.Lease, offer.Term)
		p.holder.process = p
	}
	return offer
}

// grant makes writes wait for a holder for the time d, which is at most the length of the term.
func (r *Replica) grant(id holderID, d time.Duration, term Term) *holder {
	g, t := &r.grants, id.tier()
	h := g.byID[id]
	if h == nil {
		h = &holder{tier: t}
		g.byID[id], g.list[t] = h, append(g.list[t], h)
	}
	if term.Length < h.longest*3/4 { // not for each slight change, because this prolongs the waits that are under way
		h.longest, h.longerUntil = 0, h.until
	}
	h.longest, h.until = max(h.longest, term.Length), max(h.until, r.steady()+d+leaseMargin)
	return h
}

// steady returns the time by which this replica measures the leases that it grants.
func (r *Replica) steady() time.Duration { return r.now.steady() }

// leaseRequest asks for a lease with the answer to the probe that follows it.
type leaseRequest struct{ probeID, id uint64 }

// grantWithAnswer grants a lease with the answer to a probe, if the peer has asked for one. That answer is written
// later, so it names every record whose wait has begun without this holder.
func (r *Replica) grantWithAnswer(p *peer, probeID uint64) {
	q := p.leaseRequest
	switch {
	case q.id == 0:
	case p.client:
		if asker := r.noteProbe(p); q.probeID == probeID {
			r.grants.processes.expect(asker, r.steady()+p.renewal.within)
			r.grantClient(p, asker, q)
		}
	case q.probeID == probeID:
		r.grantNode(p, q)
	}
}

func (r *Replica) grantNode(p *peer, q leaseRequest) {
	d := r.grantableBeside(r.nodeID(p))
	if d > 0 {
		p.holder = r.grant(r.nodeID(p), d, fullTerm)
		p.holder.peer = p
	}
	r.queueLease(p, q, d)
}

func (r *Replica) grantClient(p *peer, asker *process, q leaseRequest) {
	id := holderID{id: q.id}
	if p.holder != r.grants.byID[id] { // it has one lease in a session, and cannot take over another's
		return
	}

	r.judgeMiss(p)

	g := r.grantBelow(id, asker)
	if g.Lease > 0 {
		p.holder = asker.holder
		p.holder.peer = p
	}
	r.queueLease(p, q, g.Lease)
	if t := g.Term; t.Limit != Unlimited {
		r.queueUintFrame(p, frameTerm, q.probeID, uint64(t.Limit), toMillis(t.Length), toMillis(g.Quorum))
	}
}

func (r *Replica) queueLease(p *peer, q leaseRequest, d time.Duration) {
	r.queueUintFrame(p, frameLease, q.probeID, toMillis(d), uint64(len(r.clientPeers.list)))
}

// HoldPoll returns how long the host may hold the poll of a library, after its [Polled] event. [Outputs.Libraries] ends
// that time early.
func (r *Replica) HoldPoll(l Library) time.Duration {
	if h := r.grants.byID[holderID{id: l.ID}]; h != nil && h.holds(r.steady()) {
		switch left := h.until - leaseMargin - r.steady(); {
		case h.state == leaseRecalled: // the answer tells it so
			return 0
		case h.position < r.grants.position: // a write waits for its next poll
			return 0
		case left > 2*minLease:
			return left / 2
		}
	}
	switch offer := r.offer(holderID{id: l.ID}, r.libraryProcess(l)); {
	case offer.Lease > 0:
		return 0
	case offer.Term.Limit == LimitLate: // a library may back off after a quick answer, and would then stay late
		return LeaseTime / 2
	}
	return RenewEvery
}

// Grant grants the lease for the answer to a library's poll, just after its [Answered] event. The host must read the
// changes for that answer afterwards.
func (r *Replica) Grant(l Library) Grant {
	g := r.grantBelow(holderID{id: l.ID}, r.libraryProcess(l))
	r.grants.hasLibraries = r.grants.hasLibraries || g.Lease > 0
	return g
}

// receiveRelease ends a lease. A node can release only its own, but it passes on the releases of its clients.
func (r *Replica) receiveRelease(p *peer, f *reader) {
	switch id := f.uint(); {
	case f.err != nil:
		return
	case p.client:
		r.releaseBelow(id)
	case id == p.boot:
		r.endGrant(r.nodeID(p))
	default:
		r.endGrant(holderID{id: id})
	}
}

// releaseBelow ends the lease of a client or library, and tells the nodes if it is not from here.
func (r *Replica) releaseBelow(id uint64) {
	r.endGrant(holderID{id: id})
	if r.grants.byID[holderID{id: id}] != nil {
		return
	}
	for _, p := range r.nodePeers {
		if p.queuedBytes() < maxQueuedBytes/8 { // a flood of them must leave room for the probes
			r.queueUintFrame(p, frameRelease, id)
		}
	}
}

// endGrant notes that a lease is released. The id is remembered, so that a late request renews nothing.
func (r *Replica) endGrant(id holderID) {
	g := &r.grants
	if h := g.byID[id]; h != nil {
		h.state = leaseReleased
		return
	}
	g.early[g.earlyCount%maxEarlyReleases] = id
	g.earlyCount++
}

// recallHolders asks the holders below this replica to release their leases, and renews these no more.
func (r *Replica) recallHolders() {
	for _, h := range r.grants.list[below] {
		if h.stateAt(r.steady()) != leaseActive {
			continue
		}
		h.state, r.grants.hasRecalled = leaseRecalled, true
		r.grants.recalled = append(r.grants.recalled, h)
		if h.isLibrary() {
			r.out.Libraries = true
		} else if r.peers[h.peer.id] == h.peer {
			r.queueUintFrame(h.peer, frameRecall)
		}
	}
}

// dismissRecalled stops waiting for the recalled holders whose leases have ended, up to the first that still has one.
func (r *Replica) dismissRecalled() {
	for g := &r.grants; g.isRecalling(); g.recalled = g.recalled[1:] {
		if h := g.recalled[0]; h.holds(r.steady()) {
			r.dueAt(h.until)
			return
		}
	}
}

// isRecalling reports whether a recalled holder may still use its lease.
func (g *grants) isRecalling() bool { return len(g.recalled) > 0 }

// noteDelay notes that a holder has delayed the wait w for o, and whether it has not confirmed it at all.
func (r *Replica) noteDelay(h *holder, o *origin, w *wait, expired bool) {
	by := r.steady() - w.began
	if by < SlowConfirmation {
		return
	}
	h.delays.Count++
	h.delays.Longest, h.delayedAt = max(h.delays.Longest, by), r.steady()
	if expired {
		r.noteMiss(h, o, w)
	}
}

// noteMiss notes that a write has waited out the lease of a holder.
func (r *Replica) noteMiss(h *holder, o *origin, w *wait) {
	h.delays.Expired++
	r.stats.ExpiredLeases++
	r.grants.lastExpired = h.describe(r.steady())

	switch {
	case h.tier == beside, r.isSlow(), r.leaseWanes():
	case h.isLibrary(), !h.holds(r.steady()):
		r.noteLapse(h.process)
	case h.peer.miss.origin == nil:
		h.peer.miss = miss{o, w.number, r.steady() + maxUsualTrip + lateAfter}
	}
}

// miss is a record that a client has not confirmed in time, although it goes on renewing. That is a lapse unless the
// confirmation follows by judgeAt, as that of a sidecar does when it has waited out the lease of a library.
type miss struct {
	origin  *origin // nil if there is none
	number  uint64
	judgeAt time.Duration
}

func (r *Replica) judgeMiss(p *peer) {
	m := p.miss
	if m.origin == nil || r.steady() < m.judgeAt {
		return
	}
	p.miss = miss{}
	if p.holder != nil && !p.hasConfirmed(m.origin, m.number) {
		r.noteLapse(p.holder.process)
		p.holder.process.charge(r.steady(), p.holder.longest-shortLease) // or it could insist on a long lease
	}
}

// sweepHolders forgets the holders whose leases are long over.
func (r *Replica) sweepHolders() {
	g, now := &r.grants, r.steady()
	if now < g.sweepAt {
		return
	}
	g.sweepAt = now + forgetHolder

	isOver := func(h *holder) bool { return now > h.forgetAt() }
	for t := range tiers {
		g.list[t] = slices.DeleteFunc(slices.Clone(g.list[t]), isOver) // a wait may share the former list
	}
	for id, h := range g.byID {
		if !isOver(h) {
			continue
		}
		delete(g.byID, id)
		if h.peer != nil && h.peer.holder == h {
			h.peer.holder = nil
		}
	}
	g.processes.sweep(now)
	g.sweepLapses(now)
}

// HasLibraries reports whether a library has ever held a lease of this replica.
func (r *Replica) HasLibraries() bool { return r.grants.hasLibraries }

// NeedsQuietStart reports whether the next run of this node needs a [Config.QuietUntil]: for leases that are still in
// force, or so that the holders which it has sent away can come back before a write returns.
func (r *Replica) NeedsQuietStart() bool {
	holds := func(h *holder) bool { return h.holds(r.steady()) }
	leasesInForce := r.Quiet() || slices.ContainsFunc(slices.Concat(r.grants.list[:]...), holds)
	return leasesInForce || r.grants.hasRecalled
}
