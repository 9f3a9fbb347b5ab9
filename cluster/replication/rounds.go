package replication

import (
	"errors"
	"slices"
	"time"
)

// Clients compare their records with their node too. A node may have thousands of clients, so it makes the sums once for
// all of them, in a round. Records travel only to the client.
const (
	roundEvery = 10 // intervals of AuditEvery between two rounds that no client has asked for
	roundRest  = 10 // after a round, a node rests for this multiple of the time that the round took
	// maxBranches limits the nodes of the tree of sums that a client looks into in one round. Each costs a scan of 1/256
	// of the store. A client that holds more than its node differs in every round.
	maxBranches = 32
)

// rounds is the state of a node's comparisons with its clients. A client uses only the sums.
type rounds struct {
	sums      *sums // of the last round; nil before the first
	count     uint64
	wanted    bool // a client has asked for a round
	notBefore time.Duration
	next      time.Duration // time of the next round for all clients
}

// renew returns empty sums. They are large, so all rounds use the same ones.
func (rs *rounds) renew(id uint64, horizon uint32, now time.Duration) *sums {
	used := rs.sums != nil
	if !used {
		rs.sums = new(sums)
	}
	s := rs.sums
	s.id, s.horizon, s.cut, s.at, s.done, s.dirty, s.began = id, horizon, nil, Key{}, false, used, now
	return s
}

// member is the part of a client in the rounds.
type member struct {
	compares bool   // the client has asked for a round in this session
	waits    bool   // for the next round
	round    uint64 // id of the last round that the client is part of
	branches int    // that it has looked into in this round
}

func (r *Replica) receiveWantRound(p *peer) {
	if p.client && !r.cfg.Client {
		p.member.compares, p.member.waits, r.rounds.wanted = true, true, true
	}
}

// runRound begins a round if one is due, and continues the one in progress.
func (r *Replica) runRound() {
	rs := &r.rounds
	if s := rs.sums; s.running() {
		if s.add(r); !s.done {
			return
		}
		top := s.top()
		for _, p := range r.order {
			if p.member.round == s.id {
				r.sendSums(p, s.id, 0, top)
			}
		}
		// The rest also gives the clients time to ask about the leaves.
		rs.notBefore = r.now.Mono + max(r.cfg.AuditEvery/12, roundRest*(r.now.Mono-s.began))
		return
	}
	all := rs.sums != nil && r.now.Mono >= rs.next
	if r.now.Mono < rs.notBefore || !rs.wanted && !all {
		return
	}
	if all || rs.sums == nil {
		rs.next = r.now.Mono + roundEvery*r.cfg.AuditEvery
	}
	rs.wanted = false
	joins := func(p *peer) bool { return p.member.waits || all && p.member.compares }
	if !slices.ContainsFunc(r.order, joins) {
		return
	}
	rs.count++
	s := rs.renew(rs.count, r.horizon(), r.now.Mono)
	for _, v := range r.Vector() {
		s.cut = atLeast(s.cut, v.Index, v.Number)
	}
	var w writer
	r.writeCut(&w, s)
	for _, p := range r.order {
		if joins(p) {
			p.member = member{compares: true, round: s.id}
			p.due = true // the vector defines the origins of the cut
			r.say(p, frameRound, func(out *writer) { out.records(w.b) })
		}
	}
}

// receiveBranch sends a client the records of the leaves in which it differs.
func (r *Replica) receiveBranch(p *peer, f *reader) {
	id, node, theirs := f.uint(), int(f.limited(sumNodes-1)), f.sums()
	s := r.rounds.sums
	if f.err != nil || s == nil || !s.done || s.id != id || p.member.round != id || p.member.branches == maxBranches {
		return
	}
	p.member.branches++
	first := node * sumNodes
	b := r.gather(p, first, first+sumNodes-1, func(leaf int) bool { return s.leaves[leaf] != theirs[leaf-first] })
	r.say(p, frameMend, func(w *writer) {
		w.uint(id)
		w.uint(uint64(len(b) / entrySize))
		w.records(b)
	})
}

// followRounds is runComparison for a client.
func (r *Replica) followRounds() {
	a := r.comparison
	if a == nil {
		for _, p := range r.order {
			if p.answered > 0 && r.scan == nil && r.leveled && r.now.Mono >= p.compareAt {
				// The node invites its clients from time to time. The client asks again only if that fails.
				p.compareAt = r.now.Mono + 2*roundEvery*r.cfg.AuditEvery
				r.tell(p, frameWantRound)
			}
		}
		return
	}
	if !a.done && r.holds(a.cut) {
		a.add(r)
		a.lastHeard = r.now.Mono
	}
	switch {
	case a.done && a.theirs != nil && !a.compared:
		a.compared = true
		start := byte(r.cfg.Random()) // lasting differences must not hide the others in every round
		top := a.top()
		for i := range sumNodes {
			if node := start + byte(i); top[node] != a.theirs[node] && len(a.next) < maxBranches {
				a.next = append(a.next, node)
			}
		}
		if len(a.next) == 0 {
			r.endComparison(a, true)
			return
		}
		r.stats.AuditDifferences++
		r.askBranch(a)
	case r.now.Mono > a.lastHeard+compareWait && (a.compared || r.now.Mono > a.began+compareLife):
		r.comparison = nil // the node has begun another round, or this replica is far behind
		a.peer.compareAt = r.now.Mono + r.cfg.AuditEvery
	}
}

// receiveRound begins the sums of a client.
func (r *Replica) receiveRound(p *peer, f *reader) {
	if !r.cfg.Client || r.cfg.Digest == nil || r.cfg.AuditEvery < 0 {
		return
	}
	r.comparison = nil
	s := r.rounds.renew(f.uint(), uint32(f.limited(1<<32-1)), r.now.Mono)
	s.peer = p
	for range f.count(9) {
		origin, n := OriginID(f.fixed()), f.limited(MaxNumber)
		if o := r.reg.byID[origin]; o != nil {
			s.cut = atLeast(s.cut, o.Index, n)
		}
	}
	if f.err == nil {
		r.comparison = &comparison{sums: s, lastHeard: r.now.Mono}
		p.compareAt = r.now.Mono + 2*roundEvery*r.cfg.AuditEvery
	}
}

func (r *Replica) askBranch(a *comparison) {
	node := int(a.next[0])
	a.next, a.lastHeard = a.next[1:], r.now.Mono
	r.say(a.peer, frameBranch, func(w *writer) {
		w.uint(a.id)
		w.uint(uint64(node))
		w.sums(a.leaves[node*sumNodes : (node+1)*sumNodes])
	})
}

// receiveMend merges the records of the leaves in which a client differs, and asks about the next branch.
func (r *Replica) receiveMend(p *peer, f *reader) error {
	id := f.uint()
	b := f.take(f.count(entrySize) * entrySize)
	a := r.comparison
	if f.err != nil || !r.cfg.Client || a == nil || a.peer != p || a.id != id || !a.compared {
		return nil
	}
	_, err := r.mergeAll(p, b, func(rec *Record, d Dot) {
		if a.covers(d, r.cfg.Deadline(rec)) { // other records have been written since the round began
			r.stats.Repaired++
			p.compareAt = r.now.Mono // there may be more than one round can bring
		}
	})
	switch {
	case errors.Is(err, ErrDefinition):
		return err
	case len(a.next) > 0:
		r.askBranch(a)
	default:
		r.endComparison(a, false)
	}
	return nil
}
