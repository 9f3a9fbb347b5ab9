package replication

import (
	"slices"
	"time"
)

// A voter approves a record when it has fsynced it, and all holders of its leases, below it and beside it, have
// confirmed it or let their leases run out. A write returns when a majority of the voters has approved it. That
// majority shares a voter with the one that has granted any lease, so no holder lacks the write.
//
// The writer asks every node for a confirmation, and a voter's comes with the list of the nodes that hold its lease. So
// the writer can usually tell by itself that a voter would approve the record, which saves a round between all nodes.
// It asks the voters to do so only if that fails.

// approvalDelay is how long a writer tries that.
const approvalDelay = 10 * time.Millisecond

// approvals tracks the approval of an origin's records.
type approvals struct {
	done    uint64 // this replica has approved them up to here
	awaited uint64 // a write of this node waits until a majority has approved them up to here
	seen    uint64 // a majority was last seen to have approved them up to here
	asked   uint64 // the voters are asked to approve them up to here
	// If the number timed is not approved by timedUntil, the voters are asked.
	timed      uint64
	timedUntil time.Duration
	quietSince time.Duration // when an approval first had to wait for Replica.quietUntil; 0 if none does
}

// awaitApproval is called when a write of this node waits for the approval of a record.
func (r *Replica) awaitApproval(o *origin, number uint64) {
	if o != nil {
		o.approval.awaited = max(o.approval.awaited, number)
		r.wantApproved(o, number)
	}
}

// wantApproved makes this replica work towards its own approval of a record.
func (r *Replica) wantApproved(o *origin, number uint64) {
	for t := range tiers {
		r.wantConfirmed(o, t, number)
	}
}

// Quiet reports whether this node approves nothing yet, because it cannot know of all leases: it has forgotten those of
// its last run, or other voters have granted them under the former configuration.
func (r *Replica) Quiet() bool { return r.steady() < r.quietUntil }

// runApproval approves what it can of o, and asks the voters if a write has waited for long.
func (r *Replica) runApproval(o *origin) {
	s := &o.approval
	number := min(o.durable, o.confirms[below].done, o.confirms[beside].done)
	switch {
	case number <= s.done:
	case r.Quiet():
		if s.quietSince == 0 {
			s.quietSince = r.steady()
		}
		r.announceHold(s.quietSince)
	default:
		s.done, s.quietSince, r.out.Acks = number, 0, true
	}

	if s.timed != 0 && r.Approved(MakeDot(o.Index, s.timed)) {
		s.timed = 0
	} else if s.timed != 0 && r.steady() >= s.timedUntil {
		s.timed, s.asked = 0, s.awaited
	}
	// A majority can be lost again, with a session, while the write still waits for something else.
	if s.timed == 0 && s.asked < s.awaited && (s.seen < s.awaited || r.out.Acks) {
		if r.Approved(MakeDot(o.Index, s.awaited)) {
			s.seen = s.awaited
		} else {
			s.timed, s.timedUntil = s.awaited, r.steady()+approvalDelay
		}
	}
	if s.timed != 0 {
		r.dueAt(s.timedUntil)
	}
}

// runQuiet tells the other nodes when this one begins or ceases to be quiet.
func (r *Replica) runQuiet() {
	quiet := r.Quiet()
	if quiet {
		r.dueAt(r.quietUntil)
	}
	if quiet != r.wasQuiet {
		r.wasQuiet, r.out.Acks, r.out.Views = quiet, true, true
		for _, p := range r.nodePeers {
			r.wake(p)
		}
	}
}

// fillHolders tells a node whether this one is quiet and, beside a confirmation, which nodes hold its lease. It sends
// only changes.
func (r *Replica) fillHolders(w *writer, p *peer, confirms bool) {
	if r.cfg.Client || p.client || !confirms && p.sentQuiet == r.Quiet() {
		return
	}
	var room [8]holderID
	ids := room[:0]
	for _, h := range r.grants.list[beside] {
		if h.holds(r.steady()) {
			ids = append(ids, r.nodeID(h.peer))
		}
	}
	if p.sentQuiet == r.Quiet() && slices.Equal(ids, p.sentHolders) {
		return
	}

	p.sentQuiet, p.sentHolders = r.Quiet(), append(p.sentHolders[:0], ids...)
	w.beginFrame(frameHolders)
	w.flag(p.sentQuiet)
	w.uint(uint64(len(ids)))
	for _, id := range ids {
		w.string(id.node)
		w.fixed64(id.id)
	}
	w.endFrame()
}

func (r *Replica) receiveHolders(p *peer, f *reader) {
	p.quiet = f.flag()
	n := f.count(9)
	p.holders = slices.Grow(p.holders[:0], n)
	for range n {
		p.holders = append(p.holders, holderID{f.string(maxNameBytes), f.fixed64()})
	}
	r.out.Acks = true
}

// Approved reports whether a majority of the voters has approved a record. Only an [Await] or [Written] event with
// Approval set makes them do so.
func (r *Replica) Approved(d Dot) bool {
	o, number := r.origins.get(d.Index()), d.Number()
	if o == nil || o.Fenced || len(r.voters.Names) == 0 {
		return false
	}

	count := int(boolByte(r.isVoter && !r.Quiet() && o.approval.done >= number))
	for _, p := range r.nodePeers {
		if p.gotHello && r.countsForQuorum(p) && r.hasApproved(p, o, number) {
			count++
		}
	}
	return count >= r.voters.Majority()
}

// hasApproved reports whether a voter has approved a record, or would if it were asked.
func (r *Replica) hasApproved(p *peer, o *origin, number uint64) bool {
	s := p.progress[o]
	if s == nil || p.quiet {
		return false
	}

	lacks := func(id holderID) bool {
		if id == (holderID{r.cfg.Name, r.cfg.Boot}) {
			return r.confirmed(o) < number
		}
		confirms := func(q *peer) bool { return r.nodeID(q) == id && q.hasConfirmed(o, number) }
		return !slices.ContainsFunc(r.nodePeers, confirms)
	}
	durable := entryAt(p.durable, o.Index) >= number
	return s.approval.received >= number ||
		durable && s.confirm.received >= number && !slices.ContainsFunc(p.holders, lacks)
}
