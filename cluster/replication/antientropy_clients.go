package replication

import (
	"errors"
	"slices"
	"time"
)

// Clients run anti-entropy against their node too. A node may have thousands of clients, so it works in rounds: in each
// round it builds one Merkle tree, with which many clients compare theirs. Repairs flow only from the node to the
// client.
const (
	roundIntervalFactor = 10 // periodic rounds run every roundIntervalFactor × Config.AuditEvery
	roundPauseFactor    = 10 // after a round, a node pauses for roundPauseFactor × the round's duration
	// maxBranches limits how many Merkle subtrees a client may have repaired per round. For each, the node reads 1/256
	// of its store. The limit matters because a client with records that its node lacks differs in every round.
	maxBranches = 32
)

// clientRounds is the state of a node's anti-entropy with its clients. A client uses only the field tree.
type clientRounds struct {
	tree         *merkleTree   // Merkle tree of the last round; nil before the first
	count        uint64        // number of rounds so far, and id of the latest
	requested    bool          // a client has asked for a round
	notBefore    time.Duration // earliest start of the next round: see roundPauseFactor
	nextPeriodic time.Duration // time of the next round for all clients
}

// resetTree resets the Merkle tree for a new round and returns it. It reuses the memory of the leaves.
func (rs *clientRounds) resetTree(id uint64, horizon uint32, now time.Duration) *merkleTree {
	if rs.tree == nil {
		rs.tree = new(merkleTree)
	}

	s := rs.tree
	s.id = id
	s.expiryHorizon = horizon
	s.maxSeqs = nil
	s.cursor = Key{}
	s.done = false
	s.startedAt = now
	return s
}

// roundState is one client's participation in anti-entropy rounds.
type roundState struct {
	subscribed bool   // the client has asked for a round in this session
	waiting    bool   // the client waits for the next round
	id         uint64 // id of the last round that the client is part of
	branches   int    // subtrees for which the client has requested repairs in this round
}

func (r *Replica) receiveRoundRequest(p *peer) {
	if p.client && !r.cfg.Client {
		p.round.subscribed = true
		p.round.waiting = true
		r.clientRounds.requested = true
	}
}

// runClientRound drives a node's anti-entropy with its clients. It continues the round in progress, or begins one if
// due.
func (r *Replica) runClientRound() {
	rs := &r.clientRounds

	// Continue the round in progress. Once the tree is built, send its top-level hashes to the round's clients.
	if s := rs.tree; s.isBuilding() {
		s.hashNextBatch(r)
		if !s.done {
			return
		}

		for _, p := range r.clientPeers.visit() {
			if p.round.id == s.id {
				r.sendHashes(p, s.id, 0, s.top[:])
			}
		}
		// The wait between two rounds also gives the clients time to request the leaves that differ.
		rs.notBefore = r.now.Mono + max(r.cfg.AuditEvery/12, roundPauseFactor*(r.now.Mono-s.startedAt))
		return
	}

	// A periodic round is for all clients that run anti-entropy. Any other round is only for those that have asked.
	all := rs.tree != nil && r.now.Mono >= rs.nextPeriodic
	if r.now.Mono < rs.notBefore || !rs.requested && !all {
		return
	}
	if all || rs.tree == nil {
		rs.nextPeriodic = r.now.Mono + roundIntervalFactor*r.cfg.AuditEvery
	}
	rs.requested = false
	joins := func(p *peer) bool { return p.round.waiting || all && p.round.subscribed }
	if !slices.ContainsFunc(r.clientPeers.visit(), joins) {
		return
	}

	rs.count++
	s := rs.resetTree(rs.count, r.expiryHorizon(), r.now.Mono)
	for _, v := range r.Vector() {
		s.maxSeqs = raiseEntry(s.maxSeqs, v.Index, v.Number)
	}

	var w writer
	r.writeTreeBounds(&w, s)
	for _, p := range r.clientPeers.visit() {
		if joins(p) {
			p.round = roundState{subscribed: true, id: s.id}
			p.vectorDue = true // the version vector goes first and introduces the origins that this frame names
			r.queueFrame(p, frameRound, func(out *writer) { out.records(w.b) })
		}
	}
}

// receiveRepairRequest compares a client's leaf hashes under one Merkle tree node, and sends it the records of the
// leaves that differ.
func (r *Replica) receiveRepairRequest(p *peer, f *reader) {
	id := f.uint()
	node := int(f.uintUpTo(treeFanout - 1))
	theirs := f.hashes()
	s := r.clientRounds.tree
	if f.err != nil || s == nil || !s.done || s.id != id || p.round.id != id || p.round.branches == maxBranches {
		return
	}

	p.round.branches++
	first := node * treeFanout
	b := r.encodeLeaves(p, first, first+treeFanout-1, func(leaf int) bool {
		return s.leaves[leaf] != theirs[leaf-first]
	})
	r.queueFrame(p, frameRepair, func(w *writer) {
		w.uint(id)
		w.uint(uint64(len(b) / entrySize))
		w.records(b)
	})
}

// runClientComparison drives anti-entropy on a client: it requests a round, builds its Merkle tree, and fetches what
// differs.
func (r *Replica) runClientComparison() {
	c := r.comparison
	if c == nil {
		for _, p := range r.nodePeers {
			if p.lastAnswerID > 0 && r.scan == nil && r.caughtUp && r.now.Mono >= p.compareAt {
				// The node starts rounds periodically, so the client asks again only if none comes.
				p.compareAt = r.now.Mono + 2*roundIntervalFactor*r.cfg.AuditEvery
				r.queueUintFrame(p, frameWantRound)
			}
		}
		return
	}

	// Build the tree only when all records that the node has hashed have arrived, or they would show as differences.
	if !c.done && r.coversVector(c.maxSeqs) {
		c.hashNextBatch(r)
		c.progressAt = r.now.Mono
	}

	switch {
	case c.done && c.peerHashes != nil && !c.compared:
		c.compared = true
		// Start at a random subtree. Only maxBranches are repaired per round, and with a fixed start, subtrees that
		// always differ could crowd out all others.
		start := byte(r.cfg.Random())
		for i := range treeFanout {
			if node := start + byte(i); c.top[node] != c.peerHashes[node] && len(c.differingNodes) < maxBranches {
				c.differingNodes = append(c.differingNodes, node)
			}
		}

		if len(c.differingNodes) == 0 {
			r.endComparison(c, true)
			return
		}
		r.stats.AuditDifferences++
		r.requestRepair(c)
	case r.now.Mono > c.progressAt+compareIdleTimeout && (c.compared || r.now.Mono > c.startedAt+compareTotalTimeout):
		r.comparison = nil // the node has begun another round, or this replica is far behind
		c.peer.compareAt = r.now.Mono + r.cfg.AuditEvery
	}
}

// receiveRound makes a client start building its Merkle tree for the round that its node announces.
func (r *Replica) receiveRound(p *peer, f *reader) {
	if !r.cfg.Client || r.cfg.Digest == nil || r.cfg.AuditEvery < 0 {
		return
	}

	r.comparison = nil
	s := r.clientRounds.resetTree(f.uint(), uint32(f.uintUpTo(1<<32-1)), r.now.Mono)
	s.peer = p
	for range f.count(9) {
		origin := OriginID(f.fixed64())
		n := f.uintUpTo(MaxNumber)
		if o := r.origins.byID[origin]; o != nil {
			s.maxSeqs = raiseEntry(s.maxSeqs, o.Index, n)
		}
	}

	if f.err == nil {
		r.comparison = &comparison{merkleTree: s, progressAt: r.now.Mono}
		p.compareAt = r.now.Mono + 2*roundIntervalFactor*r.cfg.AuditEvery
	}
}

// requestRepair runs on a client. It sends the leaf hashes of the next differing subtree to the server, which replies
// with its records of the leaves that differ.
func (r *Replica) requestRepair(a *comparison) {
	node := int(a.differingNodes[0])
	a.differingNodes = a.differingNodes[1:]
	a.progressAt = r.now.Mono

	var leaves [treeFanout]uint64
	for from, more := (Key{Hi: uint64(node) << 56}), true; more && leafOf(from)/treeFanout == node; {
		from, more = a.hashFrom(r, from, func(leaf int, hash uint64) {
			if leaf/treeFanout == node {
				leaves[leaf%treeFanout] += hash
			}
		})
	}
	r.queueFrame(a.peer, frameBranch, func(w *writer) {
		w.uint(a.id)
		w.uint(uint64(node))
		w.hashes(leaves[:])
	})
}

// receiveRepair runs on a client. It merges the records that answer requestRepair, and then asks for the next differing
// subtree or ends the comparison.
func (r *Replica) receiveRepair(p *peer, f *reader) error {
	id := f.uint()
	b := f.take(f.count(entrySize) * entrySize)
	a := r.comparison
	if f.err != nil || !r.cfg.Client || a == nil || a.peer != p || a.id != id || !a.compared {
		return nil
	}

	_, err := r.mergeEntries(p, b, func(rec *Record, d Dot) {
		if a.covers(d, r.cfg.Deadline(rec)) { // a record outside the tree is just new, not a repair
			r.stats.Repaired++
			p.compareAt = r.now.Mono // ask for another round at once: more records may be missing
		}
	})

	switch {
	case errors.Is(err, ErrDefinition):
		return err
	case len(a.differingNodes) > 0:
		r.requestRepair(a)
	default:
		r.endComparison(a, false)
	}
	return nil
}
