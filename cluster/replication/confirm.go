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
	o.awaitedAt = r.now.Mono
	if !slices.Contains(r.awaited, o) {
		r.awaited = append(r.awaited, o)
	}
}

// runConfirmations begins and ends the waits for holders, and wakes the peers that this concerns.
func (r *Replica) runConfirmations() {
	r.awaited = slices.DeleteFunc(r.awaited, func(o *origin) bool {
		return r.now.Mono > o.awaitedAt+awaitedFor && !r.isAskedFor(o) || r.origins.get(o.Index) != o
	})
	for _, o := range r.awaited {
		for t := range tiers {
			r.beginWait(o, t)
			r.endWaits(o, t)
		}
		r.runApproval(o)
		for _, p := range r.nodePeers {
			if p.gotHello && r.owesProgress(p, o) {
				r.wake(p)
			}
		}
	}
	r.sweepHolders()
}

// isAskedFor reports whether a node still waits for a confirmation or approval of o. It does not ask twice.
func (r *Replica) isAskedFor(o *origin) bool {
	return slices.ContainsFunc(r.nodePeers, func(p *peer) bool {
		s := p.progress[o]
		return s != nil && (s.confirm.sent < s.confirm.wanted || s.approval.sent < s.approval.wanted)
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
	c, n := &o.confirms[t], 0
	for ; n < len(c.waits) && !r.isBlocked(o, &c.waits[n]); n++ {
		c.done, r.out.Acks = c.waits[n].number, true
		r.grants.waits[t].add(r.steady() - c.waits[n].began)
	}
	c.waits = slices.Delete(c.waits, 0, n)
}

// isBlocked reports whether a holder keeps w from ending. It looks at each holder only until that has confirmed, so a
// confirmation costs the same however many holders there are.
func (r *Replica) isBlocked(o *origin, w *wait) bool {
	now := r.steady()
	for ; len(w.holders) > 0; w.holders = w.holders[:len(w.holders)-1] {
		h := w.holders[len(w.holders)-1]
		confirmed := h.released || h.peer == nil && h.position >= w.position ||
			h.peer != nil && h.peer.hasConfirmed(o, w.number)
		end := min(h.until, w.began+LeaseWait) // a renewal since then has named the record
		if !confirmed && now < end {
			w.blocker = h
			r.dueAt(end)
			r.announceHold(w.began)
			return true
		}
		if w.blocker == h {
			r.noteDelay(h, now-w.began, !confirmed)
		}
	}
	return false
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
	if p.client && p.announcedUntil < r.announceAt && r.steady() < r.announceAt {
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
func (r *Replica) confirmed(o *origin) uint64 {
	return o.confirms[below].done
}

// wantedOf returns the numbers up to which this replica waits for a peer to confirm and to approve o, or 0.
func (r *Replica) wantedOf(p *peer, o *origin) (confirm, approval uint64) {
	switch c := &o.confirms[below]; {
	case p.client && p.holder != nil && c.done < c.begun:
		return c.begun, 0
	case p.client:
		return 0, 0
	case p.isVoter:
		approval = o.approval.asked
	}
	return o.confirms[beside].begun, approval
}

func (e *exchange) owesRequest(number uint64) bool { return e.asked < number }
func (e *exchange) owesAnswer(number uint64) bool  { return e.sent < min(e.wanted, number) }

// owesProgress reports whether fillProgress has something about o for the peer.
func (r *Replica) owesProgress(p *peer, o *origin) bool {
	s := p.progressOf(o)
	confirm, approval := r.wantedOf(p, o)
	return s.confirm.owesRequest(confirm) || s.approval.owesRequest(approval) ||
		s.confirm.owesAnswer(r.confirmed(o)) || s.approval.owesAnswer(o.approval.done)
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
		confirm, approval := r.wantedOf(p, o)
		if s.confirm.owesRequest(confirm) {
			write(frameWantConfirm, &s.confirm.asked, confirm)
			r.setAsked(p, p.client)
			p.vectorDue = p.vectorDue || !p.client && !o.own // so that the peer can pull the record
		}
		if s.approval.owesRequest(approval) {
			write(frameWantApproval, &s.approval.asked, approval)
		}
		if s.confirm.owesAnswer(r.confirmed(o)) {
			write(frameConfirm, &s.confirm.sent, r.confirmed(o))
			confirms = true
		}
		if s.approval.owesAnswer(o.approval.done) {
			write(frameApprove, &s.approval.sent, o.approval.done)
		}
	}
	r.fillHolders(w, p, confirms)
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
	case r.cfg.Client:
	case t == frameWantApproval:
		s.approval.wanted = max(s.approval.wanted, number)
		r.wantApproved(o, number)
	case t == frameApprove:
		s.approval.received = max(s.approval.received, number)
		r.out.Acks = true
	}
}
