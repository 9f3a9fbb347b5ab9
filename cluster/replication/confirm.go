package replication

import (
	"slices"
	"time"
)

// A replica confirms a record when it has applied it, and each holder below it has confirmed it too or has let its
// lease run out. It waits for no other node, so confirmations form no cycle. They are sent only on request, and only
// for the records that a write waits for.

const (
	// awaitedFor is how long an origin stays in Replica.awaited after the last request for it.
	awaitedFor = time.Minute
	// Once a holder has delayed a write for heldAfter, the clients hear of it every heldEvery. See [Replica.HeldAt].
	heldAfter = 250 * time.Millisecond
	heldEvery = 500 * time.Millisecond
	// More clients than this hear of it only with their next message. It may be their load that holds the write.
	maxWokenClients = 128
)

// confirmations tracks for one origin what the holders of one tier have confirmed. done <= begun.
type confirmations struct {
	wanted, begun, done uint64
	waits               []wait // for the numbers above done, in their order
}

// wait is the wait until the holders have confirmed an origin up to a number.
type wait struct {
	number   uint64
	position uint64 // of the feed, which the libraries must reach
	began    time.Duration
	// holders are those that may still lack the record. A later one has it, because its lease has named it.
	holders []*holder
	blocker *holder // the last of holders, once it has been seen to lack the record
}

// progress is what a session has exchanged about the confirmation and the approval of an origin.
type progress struct{ confirm, approval exchange }

// exchange has the sequence numbers of the requests and their answers, in both directions.
type exchange struct{ asked, received, wanted, sent uint64 }

// progressOf returns the session's state for o.
func (p *peer) progressOf(o *origin) *progress {
	if p.progress[o] == nil {
		if p.progress == nil {
			p.progress = make(map[*origin]*progress)
		}
		p.progress[o] = new(progress)
	}
	return p.progress[o]
}

// hasConfirmed reports whether the peer has confirmed the records of o up to number, in this session.
func (p *peer) hasConfirmed(o *origin, number uint64) bool {
	s := p.progress[o]
	return s != nil && s.confirm.received >= number
}

// wantConfirmed has the holders of a tier confirm the records of o up to number, once these are here.
func (r *Replica) wantConfirmed(o *origin, t tier, number uint64) {
	o.confirms[t].wanted = max(o.confirms[t].wanted, number)
	o.awaitedAt = r.steady()
	if !slices.Contains(r.awaited, o) {
		r.awaited = append(r.awaited, o)
	}
}

// runConfirmations begins and ends the waits for holders, and wakes the peers that this concerns.
func (r *Replica) runConfirmations() {
	r.awaited = slices.DeleteFunc(r.awaited, func(o *origin) bool { return !r.isAwaited(o) })
	for _, o := range r.awaited {
		for t := range tiers {
			r.beginWait(o, t)
			r.endWaits(o, t)
		}
		r.runApproval(o)
		for _, p := range r.nodePeers {
			if p.gotHello && r.framesDue(p, o, p.progressOf(o)) != (dueFrames{}) {
				r.wake(p)
			}
		}
	}
	r.sweepHolders()
}

// isAwaited reports whether anybody may still wait for a confirmation or approval of o.
func (r *Replica) isAwaited(o *origin) bool {
	switch {
	case r.origins.get(o.Index) != o: // it has expired
		return false
	case r.steady() <= o.awaitedAt+awaitedFor:
		return true
	}
	// A node does not ask twice, so its request counts however old it is.
	return slices.ContainsFunc(r.nodePeers, func(p *peer) bool {
		s := p.progress[o]
		return s != nil && (s.confirm.peerWaits() || s.approval.peerWaits())
	})
}

// beginWait begins a wait for the wanted records of o that have arrived since the last one.
func (r *Replica) beginWait(o *origin, t tier) {
	c, g := &o.confirms[t], &r.grants
	number := min(c.wanted, o.applied)
	if number <= c.begun {
		return
	}

	c.begun = number
	if t == below {
		r.wakeClients()
		if g.hasLibraries {
			g.position, r.out.Libraries = r.cfg.Feed(), true
		}
	}
	c.waits = append(c.waits, wait{number: number, position: g.position, began: r.steady(), holders: g.list[t]})
}

// endWaits ends the oldest waits, as far as no holder blocks them.
func (r *Replica) endWaits(o *origin, t tier) {
	c, ended := &o.confirms[t], 0
	for ; ended < len(c.waits); ended++ {
		w := &c.waits[ended]
		r.dismissHolders(o, w)
		if w.isBlocked() {
			r.dueAt(w.endFor(w.blocker))
			r.announceHold(w.began)
			break
		}
		c.done, r.out.Acks = w.number, true
		r.grants.waits[t].add(r.steady() - w.began)
	}
	c.waits = slices.Delete(c.waits, 0, ended)
}

// dismissHolders takes holders off the end of w, until it meets one that blocks w. So it looks at each holder only
// until that has confirmed, and a confirmation costs the same however many holders there are.
func (r *Replica) dismissHolders(o *origin, w *wait) {
	now := r.steady()
	for ; len(w.holders) > 0; w.holders = w.holders[:len(w.holders)-1] {
		h := w.holders[len(w.holders)-1]
		confirmed := h.has(o, w)
		if !confirmed && now < w.endFor(h) {
			w.blocker = h
			return
		}
		if w.blocker == h {
			r.noteDelay(h, o, w, !confirmed)
		}
	}
}

// isBlocked reports whether a holder keeps w from ending, as of the last dismissHolders.
func (w *wait) isBlocked() bool { return len(w.holders) > 0 }

// endFor returns when w stops waiting for a holder. A renewal since w began does not count: it has named the record.
func (w *wait) endFor(h *holder) time.Duration {
	return min(h.until, w.began+LeaseWait, max(h.longerUntil, w.began+h.longest+leaseMargin))
}

// has reports whether the holder has the records of o that w waits for, or no longer needs them.
func (h *holder) has(o *origin, w *wait) bool {
	switch {
	case h.state == leaseReleased:
		return true
	case h.isLibrary():
		return h.position >= w.position
	default:
		return h.peer.hasConfirmed(o, w.number)
	}
}

// announceHold tells the clients now and then that a write has been waiting for a lease since the given time.
func (r *Replica) announceHold(since time.Duration) {
	if at := max(since+heldAfter, r.announceAt); r.steady() < at {
		r.dueAt(at)
		return
	}
	r.announceAt = r.steady() + heldEvery
	r.dueAt(r.announceAt)
	if len(r.clientPeers.list) <= maxWokenClients {
		r.wakeClients()
	}
}

// fillHeld writes that announcement.
func (r *Replica) fillHeld(w *writer, p *peer) {
	isNews := r.announceAt > max(p.announcedUntil, r.steady())
	if p.client && isNews {
		p.announcedUntil = r.announceAt
		w.beginFrame(frameHeld)
		w.endFrame()
	}
}

// HeldAt returns when the node of a client last said that writes are waiting for a lease, or the smallest Duration. It
// says so about every second. The client's own write is then probably slow for that reason, and need not be repeated.
func (r *Replica) HeldAt() time.Duration { return r.heldAt }

// dueAt has a step take place no later than at the given time of [Replica.steady].
func (r *Replica) dueAt(at time.Duration) { r.leaseDue = min(r.leaseDue, at-r.steady()+r.now.Mono) }

// confirmed returns the number up to which this replica confirms the records of o.
func (r *Replica) confirmed(o *origin) uint64 { return o.confirms[below].done }

// wantedOf returns the numbers up to which this replica waits for a peer to confirm and to approve o, or 0.
func (r *Replica) wantedOf(p *peer, o *origin) (confirm, approve uint64) {
	switch {
	case p.client:
		return o.wantedOfClient(p), 0
	case p.isVoter:
		return o.confirms[beside].begun, o.approval.asked
	default:
		return o.confirms[beside].begun, 0
	}
}

// wantedOfClient is wantedOf for a client, which is asked only if it has a lease and a wait is under way.
func (o *origin) wantedOfClient(p *peer) uint64 {
	if c := &o.confirms[below]; p.holder != nil && c.done < c.begun {
		return c.begun
	}
	return 0
}

// peerWaits reports whether the peer has asked for more than it has been sent.
func (e *exchange) peerWaits() bool { return e.sent < e.wanted }

// request returns number if the peer has yet to be asked for it, or else 0.
func (e *exchange) request(number uint64) uint64 {
	if e.asked < number {
		return number
	}
	return 0
}

// answer returns number if the peer waits for it, or for a part of it, or else 0.
func (e *exchange) answer(number uint64) uint64 {
	if e.sent < min(e.wanted, number) {
		return number
	}
	return 0
}

// dueFrames has the sequence number for each frame about an origin that a peer is owed, and 0 for the others.
type dueFrames struct{ wantConfirm, wantApproval, confirm, approve uint64 }

// framesDue returns what fillProgress has about o for the peer, whose state for o is s.
func (r *Replica) framesDue(p *peer, o *origin, s *progress) dueFrames {
	confirm, approve := r.wantedOf(p, o)
	return dueFrames{
		wantConfirm:  s.confirm.request(confirm),
		wantApproval: s.approval.request(approve),
		confirm:      s.confirm.answer(r.confirmed(o)),
		approve:      s.approval.answer(o.approval.done),
	}
}

// fillProgress writes the requests for confirmations and approvals, and the answers to those of the peer.
func (r *Replica) fillProgress(w *writer, p *peer) {
	r.fillHeld(w, p)
	confirms := false
	for _, o := range r.awaited {
		write := func(t frameType, sent *uint64, number uint64) {
			r.fillOrigin(w, p, o)
			w.beginFrame(t)
			w.uint(uint64(o.Index))
			w.uint(number)
			w.endFrame()
			*sent = number
		}

		s := p.progressOf(o)
		due := r.framesDue(p, o, s)
		if due.wantConfirm > 0 {
			write(frameWantConfirm, &s.confirm.asked, due.wantConfirm)
			r.noteAsked(p, o)
		}
		if due.wantApproval > 0 {
			write(frameWantApproval, &s.approval.asked, due.wantApproval)
		}
		if due.confirm > 0 {
			write(frameConfirm, &s.confirm.sent, due.confirm)
			confirms = true
		}
		if due.approve > 0 {
			write(frameApprove, &s.approval.sent, due.approve)
		}
	}
	r.fillHolders(w, p, confirms)
}

// noteAsked notes that a peer has been asked to confirm records of o.
func (r *Replica) noteAsked(p *peer, o *origin) {
	switch {
	case p.client:
		r.setAsked(p, true)
	case !o.own: // only the writer pushes a record to a node, which must be able to pull it from here
		p.vectorDue = true
	}
}

func (r *Replica) setAsked(p *peer, asked bool) {
	r.askedClients += int(boolByte(asked)) - int(boolByte(p.asked))
	p.asked = asked
}

// Confirming returns the number of clients that have been asked for a confirmation, and have sent none since.
func (r *Replica) Confirming() int { return r.askedClients }

// OnlyConfirms reports whether a message has confirmations and nothing else, so that it needs no answer.
func OnlyConfirms(message []byte) bool {
	for in := (reader{b: message}); len(in.b) > 0; {
		if t, _, ok := in.next(); !ok || t != frameConfirm {
			return false
		}
	}
	return len(message) > 0
}

// receiveProgress handles the four frames of fillProgress.
func (r *Replica) receiveProgress(p *peer, t frameType, f *reader) {
	o, number := p.origin(r, f.uint()), f.uintUpTo(MaxNumber)
	if o == nil || f.err != nil {
		return
	}

	switch s := p.progressOf(o); {
	case t == frameConfirm:
		s.confirm.received = max(s.confirm.received, number)
		r.setAsked(p, false)
		r.out.Acks = r.out.Acks || !p.client
	case t == frameWantConfirm:
		s.confirm.wanted = max(s.confirm.wanted, number)
		r.wantConfirmed(o, below, number)
	case r.cfg.Client: // approvals are a matter between nodes
		return
	case t == frameWantApproval:
		s.approval.wanted = max(s.approval.wanted, number)
		r.wantApproved(o, number)
	case t == frameApprove:
		s.approval.received = max(s.approval.received, number)
		r.out.Acks = true
	}
}
