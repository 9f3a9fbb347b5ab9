package replication

import (
	"maps"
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

	// A holder that has missed its lease holderMisses times gets none for banTime. Neither do the new libraries of a
	// credential whose new libraries have done so credentialMisses times.
	holderMisses     = 2
	credentialMisses = 5
	banTime          = 30 * time.Second
)

// Library is a holder without a session. It caches verdicts, and polls the host for the changes of a feed.
type Library struct {
	ID                  uint64
	Credential, Address string
}

type (
	// Polled is the event that a library has taken the changes up to a position of [Config.Feed].
	Polled struct{ ID, Position uint64 }
	// Released is the event that a library has stopped using a lease, which any node may have granted.
	Released struct{ ID uint64 }
)

func (Polled) event()   {}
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
	position     uint64            // of the feed, when the latest wait began
	misses       map[string]misses // by credential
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
	peer     *peer // its latest session; nil for a library
	library  Library
	position uint64 // that a library has confirmed

	state        leaseState // never leaseExpired: see stateAt
	since, until time.Duration
	misses       misses
	delays       Delays
	delayedAt    time.Duration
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

// isBanned reports whether the holder has missed its lease too often to get one. A node is never banned.
func (h *holder) isBanned(now time.Duration) bool {
	return h.tier == below && h.misses.reach(holderMisses, now)
}

// forgetAt returns the time after which the holder is forgotten.
func (h *holder) forgetAt() time.Duration {
	if h.delays.Count > 0 {
		return h.until + forgetSlowHolder
	}
	return h.until + forgetHolder
}

// Delays says how a holder has delayed writes by [SlowConfirmation] or more.
type Delays struct {
	Count   uint64 // how often; the writes that wait together count once
	Expired uint64 // how often it has not confirmed at all
	Longest time.Duration
}

// misses counts the times in a row, at most banTime apart, that a write has waited out a lease.
type misses struct {
	count int
	last  time.Duration
}

func (m *misses) add(now time.Duration) {
	switch {
	case m.count == 0, m.areOld(now):
		*m = misses{1, now}
	case now-m.last >= LeaseWait: // any sooner it is the same pause, which can affect many writes and holders
		*m = misses{m.count + 1, now}
	}
}

func (m misses) areOld(now time.Duration) bool { return now-m.last >= banTime }

func (m misses) reach(limit int, now time.Duration) bool { return m.count >= limit && !m.areOld(now) }

// admits reports whether the past of a holder, or the room for a new one, allows a lease.
func (g *grants) admits(id holderID, now time.Duration) bool {
	if h := g.byID[id]; h != nil {
		return h.state == leaseActive && !h.isBanned(now)
	}
	return len(g.list[id.tier()]) < maxHolders && !slices.Contains(g.early[:], id)
}

// grantable returns the lease that a holder can get now, or 0.
func (r *Replica) grantable(id holderID) time.Duration {
	switch {
	case r.lease.resigned, !r.grants.admits(id, r.steady()):
		return 0
	case id.tier() == beside:
		return r.grantableBeside()
	}
	return r.grantableBelow()
}

// grantableBeside returns the lease for a node, which only a voter can grant.
func (r *Replica) grantableBeside() time.Duration {
	if !r.isVoter || r.reissuingFenced {
		return 0
	}
	return LeaseTime
}

// grantableBelow returns the lease for a client or library, which ends no later than that of this replica.
func (r *Replica) grantableBelow() time.Duration {
	if r.lease.until < r.now.Mono+minLease {
		return 0
	}
	return min(LeaseTime, r.lease.until-r.now.Mono).Truncate(time.Millisecond)
}

// grant makes writes wait for a holder for the time d.
func (r *Replica) grant(id holderID, d time.Duration) *holder {
	g, t, now := &r.grants, id.tier(), r.steady()
	h := g.byID[id]
	if h == nil {
		h = &holder{tier: t, since: now}
		g.byID[id], g.list[t] = h, append(g.list[t], h)
	}
	h.until = max(h.until, now+d+leaseMargin)
	return h
}

// steady returns the time by which this replica measures the leases that it grants.
func (r *Replica) steady() time.Duration { return r.now.steady() }

// leaseRequest asks for a lease with the answer to the probe that follows it.
type leaseRequest struct{ probeID, id uint64 }

// grantWithAnswer grants a lease with the answer to a probe. That answer is written later, so it names every record
// whose wait has begun without this holder.
func (r *Replica) grantWithAnswer(p *peer, q leaseRequest) {
	id := holderID{id: q.id}
	if !p.client {
		id = r.nodeID(p)
	} else if p.holder != r.grants.byID[id] { // it has one lease in a session, and cannot take over another's
		return
	}

	d := r.grantable(id)
	if d > 0 {
		p.holder = r.grant(id, d)
		p.holder.peer = p
	}
	r.queueUintFrame(p, frameLease, q.probeID, uint64(d.Milliseconds()), uint64(len(r.clientPeers.list)))
}

// libraryLease returns the lease that a library can get now, or 0.
func (r *Replica) libraryLease(l Library) time.Duration {
	g, id := &r.grants, holderID{id: l.ID}
	if isNew := g.byID[id] == nil; isNew && g.misses[l.Credential].reach(credentialMisses, r.steady()) {
		return 0
	}
	return r.grantable(id)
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
	if r.libraryLease(l) > 0 {
		return 0
	}
	return RenewEvery
}

// Grant returns the lease for the answer to a library's poll, from now on, or 0. The host must read the changes for
// that answer afterwards. If recalled is true, the library must release its lease.
func (r *Replica) Grant(now Now, l Library) (d time.Duration, recalled bool) {
	r.now = now
	id := holderID{id: l.ID}
	d = r.libraryLease(l)
	if d > 0 {
		r.grant(id, d).library = l
		r.grants.hasLibraries = true
	}
	h := r.grants.byID[id]
	return d, h != nil && h.state == leaseRecalled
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

// noteDelay notes that a holder has delayed a write, and whether it has not confirmed it at all.
func (r *Replica) noteDelay(h *holder, by time.Duration, expired bool) {
	if by < SlowConfirmation {
		return
	}
	h.delays.Count++
	h.delays.Longest, h.delayedAt = max(h.delays.Longest, by), r.steady()
	if expired {
		r.noteMiss(h)
	}
}

// noteMiss notes that a write has waited out the lease of a holder.
func (r *Replica) noteMiss(h *holder) {
	g, now := &r.grants, r.steady()
	h.delays.Expired++
	r.stats.ExpiredLeases++
	h.misses.add(now)
	g.lastExpired = h.describe(now)

	if isNew := now-h.since < banTime; isNew && h.isLibrary() {
		m := g.misses[h.library.Credential]
		m.add(now)
		g.misses[h.library.Credential] = m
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
	maps.DeleteFunc(g.misses, func(_ string, m misses) bool { return m.areOld(now) })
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

// Holder describes a node, client or library that holds a lease of this replica, or did so recently.
type Holder struct {
	Peer    PeerID // its latest session, which may have ended; 0 for a library
	Name    string // of that peer
	Node    bool
	Library Library       // without its ID, which is secret
	Left    time.Duration // of its lease; 0 if that has ended
	Banned  bool          // it has missed its lease too often, and gets none for now
	Delays  Delays
	// SinceDelay is the time since the last of Delays, if there is one.
	SinceDelay time.Duration
}

// Kind returns "node", "replica" or "library".
func (h Holder) Kind() string {
	switch {
	case h.Node:
		return "node"
	case h.Peer != 0:
		return "replica"
	}
	return "library"
}

// Holders describes the holders, as of the last step.
func (r *Replica) Holders() (list []Holder) {
	for _, h := range slices.Concat(r.grants.list[:]...) {
		list = append(list, h.describe(r.steady()))
	}
	return list
}

// LastExpired returns the holder whose lease a write has last waited out, and [Stats.ExpiredLeases].
func (r *Replica) LastExpired() (Holder, uint64) { return r.grants.lastExpired, r.stats.ExpiredLeases }

func (h *holder) describe(now time.Duration) Holder {
	s := Holder{Library: h.library, Delays: h.delays, SinceDelay: now - h.delayedAt, Banned: h.isBanned(now)}
	s.Library.ID = 0
	if !h.isLibrary() {
		s.Peer, s.Name, s.Node = h.peer.id, h.peer.name, !h.peer.client
	}
	if h.holds(now) {
		s.Left = h.until - now
	}
	return s
}
