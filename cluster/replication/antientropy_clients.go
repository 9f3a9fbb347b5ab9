package replication

import (
	"errors"
	"slices"
	"time"
)

// Clients run anti-entropy against their node too. A node may have thousands of clients, so it builds one Merkle tree
// for all of them, in a round. Repairs flow only from the node to the client.
const (
	roundEvery = 10 // periodic rounds run every roundEvery × Config.AuditEvery
	roundRest  = 10 // after a round, a node pauses for roundRest × the round's duration
	// maxBranches limits the Merkle subtrees whose leaves a client may compare per round. Each costs the server a scan
	// of 1/256 of its store, and a client with records that its server lacks would ask again in every round.
	maxBranches = 32
)

// rounds is the state of a node's anti-entropy with its clients. A client uses only the field sums.
type rounds struct {
	sums      *sums         // Merkle tree of the last round; nil before the first
	count     uint64        // number of rounds so far, and id of the latest
	wanted    bool          // a client has asked for a round
	notBefore time.Duration // end of the pause after the last round
	next      time.Duration // time of the next round for all clients
}

// renew resets the Merkle tree for a new round and returns it. The tree is reused, because it takes half a MiB.
func (rs *rounds) renew(id uint64, horizon uint32, now time.Duration) *sums {
	used := rs.sums != nil
	if !used {
		rs.sums = new(sums)
	}

	s := rs.sums
	s.id, s.horizon, s.cut, s.at, s.done, s.dirty, s.began = id, horizon, nil, Key{}, false, used, now
	return s
}

// roundState is one client's participation in anti-entropy rounds.
type roundState struct {
	compares bool   // the client has asked for a round in this session
	waits    bool   // the client waits for the next round
	round    uint64 // id of the last round that the client is part of
	branches int    // tree nodes that the client has descended into in this round
}

func (r *Replica) receiveWantRound(p *peer) {
	if p.client && !r.cfg.Client {
		p.member.compares, p.member.waits, r.rounds.wanted = true, true, true
	}
}

// runRound begins a round if one is due, and continues the one in progress.
func (r *Replica) runRound() {
	rs := &r.rounds

	// Continue the round in progress. Once the tree is built, its clients get the top level.
	if s := rs.sums; s.running() {
		s.add(r)
		if !s.done {
			return
		}

		top := s.top()
		for _, p := range r.order {
			if p.member.round == s.id {
				r.sendSums(p, s.id, 0, top)
			}
		}
		// The pause also gives the clients time to request the leaves that differ.
		rs.notBefore = r.now.Mono + max(r.cfg.AuditEvery/12, roundRest*(r.now.Mono-s.began))
		return
	}

	// A periodic round is for all clients that run anti-entropy. Any other round is only for those that have asked.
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
			p.member = roundState{compares: true, round: s.id}
			p.due = true // the version vector goes first and introduces the origins that this frame names
			r.queueFrame(p, frameRound, func(out *writer) { out.records(w.b) })
		}
	}
}

// receiveBranch compares a client's leaf hashes under one Merkle tree node, and sends it the records of the leaves that
// differ.
func (r *Replica) receiveBranch(p *peer, f *reader) {
	id, node, theirs := f.uint(), int(f.limited(sumNodes-1)), f.sums()
	s := r.rounds.sums
	if f.err != nil || s == nil || !s.done || s.id != id || p.member.round != id || p.member.branches == maxBranches {
		return
	}

	p.member.branches++
	first := node * sumNodes
	b := r.gather(p, first, first+sumNodes-1, func(leaf int) bool { return s.leaves[leaf] != theirs[leaf-first] })
	r.queueFrame(p, frameRepair, func(w *writer) {
		w.uint(id)
		w.uint(uint64(len(b) / entrySize))
		w.records(b)
	})
}

// followRounds drives anti-entropy on a client: it requests a round, builds its Merkle tree, and fetches what differs.
func (r *Replica) followRounds() {
	a := r.comparison
	if a == nil {
		for _, p := range r.order {
			if p.answered > 0 && r.scan == nil && r.caughtUp && r.now.Mono >= p.compareAt {
				// The node starts rounds periodically, so the client asks again only if none comes.
				p.compareAt = r.now.Mono + 2*roundEvery*r.cfg.AuditEvery
				r.queueNumbers(p, frameWantRound)
			}
		}
		return
	}

	// Build the tree only when all records that the node has hashed have arrived, or they would show as differences.
	if !a.done && r.holds(a.cut) {
		a.add(r)
		a.lastHeard = r.now.Mono
	}

	switch {
	case a.done && a.theirs != nil && !a.compared:
		a.compared = true
		start := byte(r.cfg.Random()) // random, so that subtrees that always differ cannot use up maxBranches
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

// receiveRound makes a client start building its Merkle tree for the round that its node announces.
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

// askBranch sends the node a client's leaf hashes under the next tree node that differs.
func (r *Replica) askBranch(a *comparison) {
	node := int(a.next[0])
	a.next, a.lastHeard = a.next[1:], r.now.Mono
	r.queueFrame(a.peer, frameBranch, func(w *writer) {
		w.uint(a.id)
		w.uint(uint64(node))
		w.sums(a.leaves[node*sumNodes : (node+1)*sumNodes])
	})
}

// receiveRepair merges the records that the node sent for a client's differing leaves, and requests the next differing
// tree node.
func (r *Replica) receiveRepair(p *peer, f *reader) error {
	id := f.uint()
	b := f.take(f.count(entrySize) * entrySize)
	a := r.comparison
	if f.err != nil || !r.cfg.Client || a == nil || a.peer != p || a.id != id || !a.compared {
		return nil
	}

	_, err := r.mergeAll(p, b, func(rec *Record, d Dot) {
		if a.covers(d, r.cfg.Deadline(rec)) { // a record outside the tree is just new, not a repair
			r.stats.Repaired++
			p.compareAt = r.now.Mono // ask for another round at once: more records may be missing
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
