package replication

import (
	"cmp"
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
	// The writer tries until inferUntil to infer the approval of the number inferring, and then asks. 0: it does not.
	inferring  uint64
	inferUntil time.Duration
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
	r.approve(o)
	if o.approval.isInferring() {
		r.endInference(o)
	}
	if r.needsInference(o) {
		r.beginInference(o)
	}
	if o.approval.isInferring() {
		r.dueAt(o.approval.inferUntil)
	}
}

// approve approves the records of o that are on disk here and that no holder lacks, unless this node is quiet.
func (r *Replica) approve(o *origin) {
	s := &o.approval
	number := min(o.durable, o.confirms[below].done, o.confirms[beside].done)
	if number <= s.done {
		return
	}
	if r.Quiet() {
		s.quietSince = cmp.Or(s.quietSince, r.steady())
		r.announceHold(s.quietSince)
		return
	}
	s.done, s.quietSince, r.out.Acks = number, 0, true
}

func (s *approvals) isInferring() bool { return s.inferring != 0 }

// needsInference reports whether a write may wait for an approval of o that nothing is under way to bring.
func (r *Replica) needsInference(o *origin) bool {
	switch s := &o.approval; {
	case s.isInferring():
		return false
	case s.asked >= s.awaited: // the voters will answer
		return false
	case s.seen < s.awaited:
		return true
	default: // a majority can be lost again, with a session, while the write still waits for something else
		return r.out.Acks
	}
}

// beginInference gives the confirmations approvalDelay to show that a majority approves, unless they do so already.
func (r *Replica) beginInference(o *origin) {
	s := &o.approval
	if r.Approved(MakeDot(o.Index, s.awaited)) {
		s.seen = s.awaited
	} else {
		s.inferring, s.inferUntil = s.awaited, r.steady()+approvalDelay
	}
}

// endInference ends an inference that has succeeded, or has the voters asked if its time is up.
func (r *Replica) endInference(o *origin) {
	switch s := &o.approval; {
	case r.Approved(MakeDot(o.Index, s.inferring)):
		s.inferring = 0
	case r.steady() >= s.inferUntil:
		s.inferring, s.asked = 0, s.awaited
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
	if r.cfg.Client || p.client {
		return
	}
	var room [8]holderID
	quietIsNews := p.sentQuiet != r.Quiet()
	holdersAreNews := confirms && !slices.Equal(r.appendNodeHolders(room[:0]), p.sentHolders)
	if quietIsNews || holdersAreNews {
		p.sentQuiet, p.sentHolders = r.Quiet(), r.appendNodeHolders(p.sentHolders[:0])
		w.holders(p.sentQuiet, p.sentHolders)
	}
}

// appendNodeHolders appends the nodes that hold a lease of this one.
func (r *Replica) appendNodeHolders(ids []holderID) []holderID {
	for _, h := range r.grants.list[beside] {
		if h.holds(r.steady()) {
			ids = append(ids, r.nodeID(h.peer))
		}
	}
	return ids
}

func (w *writer) holders(quiet bool, ids []holderID) {
	w.beginFrame(frameHolders)
	w.flag(quiet)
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
	switch {
	case o == nil, len(r.voters.Names) == 0:
		return false
	case o.Fenced: // a clone has reused the numbers, so the approvals may be for its records
		return false
	}

	count := int(boolByte(r.mayApprove() && o.approval.done >= number))
	for _, p := range r.nodePeers {
		if r.peerMayApprove(p) && r.hasApproved(p, o, number) {
			count++
		}
	}
	return count >= r.voters.Majority()
}

// mayApprove reports whether the approvals of this replica count at present.
func (r *Replica) mayApprove() bool { return r.isVoter && !r.Quiet() }

// peerMayApprove reports whether those of a peer do.
func (r *Replica) peerMayApprove(p *peer) bool { return p.gotHello && r.countsForQuorum(p) && !p.quiet }

// hasApproved reports whether a voter has approved a record, or would if it were asked.
func (r *Replica) hasApproved(p *peer, o *origin, number uint64) bool {
	switch s := p.progress[o]; {
	case s == nil:
		return false
	case s.approval.received >= number:
		return true
	case entryAt(p.durable, o.Index) < number: // it is not on the voter's disk
		return false
	case s.confirm.received < number: // a holder below the voter may lack it
		return false
	default:
		return !slices.ContainsFunc(p.holders, func(id holderID) bool { return !r.nodeHasConfirmed(id, o, number) })
	}
}

// nodeHasConfirmed reports whether the node with this lease, which may be this one, is known to confirm a record.
func (r *Replica) nodeHasConfirmed(id holderID, o *origin, number uint64) bool {
	if id == (holderID{r.cfg.Name, r.cfg.Boot}) {
		return r.confirmed(o) >= number
	}
	confirms := func(p *peer) bool { return r.nodeID(p) == id && p.hasConfirmed(o, number) }
	return slices.ContainsFunc(r.nodePeers, confirms)
}
