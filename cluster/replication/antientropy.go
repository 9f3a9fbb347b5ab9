package replication

import (
	"errors"
	"fmt"
	"time"
)

// Anti-entropy finds differences that version vectors cannot show, such as a record lost to a damaged disk. Node a
// compares its store with that of node b like this:
//
//	a -> b  frameCompare     which records to include; both now build a Merkle tree of them
//	b -> a  frameHashes        the hashes of the top level
//
// Then, for each tree node whose hashes differ:
//
//	a -> b  frameHashes        the hashes of its leaves
//	b -> a  frameLeaf        b's records, for each leaf that differs
//	b -> a  frameCompareEnd  there are no more such leaves
//	a -> b  frameLeaf        a's records of the same leaves

// Limits of an anti-entropy comparison. Its Merkle tree splits the key space into 256 nodes of 256 leaves each.
const (
	treeFanout           = 256
	treeLeaves           = treeFanout * treeFanout
	expiryMargin         = 5 * 60           // records that expire within this many seconds are not compared
	maxLeafExchanges     = 64               // a comparison stops early once this many leaves were exchanged
	compareTotalTimeout  = 2 * time.Minute  // longest time for which a peer's comparison is served
	compareBatch         = 4096             // records examined in one step
	compareBatchInterval = time.Millisecond // pause between two batches, which limits the CPU load
	maxLeafRecords       = 100_000          // most records sent for one leaf
	compareIdleTimeout   = 10 * time.Second // a comparison is abandoned if the peer is silent for this long
)

// merkleTree is the Merkle tree of one anti-entropy comparison. Each leaf is the sum of the keyed hashes of the records
// in its key range. It includes the records that both version vectors covered when the comparison began and that do not
// expire soon.
//
// One exception covers records that follow a gap in an origin's sequence numbers. If the records of the gap are lost
// for good, no version vector ever passes the gap, and only anti-entropy can spread the later records. So the tree
// includes all records of an origin whose entry is the same in both vectors and has not changed since the last
// comparison.
type merkleTree struct {
	id            uint64
	peer          *peer
	expiryHorizon uint32   // only records that expire after this Unix second are included
	maxSeqs       []uint64 // by origin index: the last sequence number that is included
	cursor        Key      // key at which hashing continues
	done          bool     // the whole store has been hashed
	startedAt     time.Duration
	lastMessageAt time.Duration // time of the peer's last message; set only if the peer initiated the comparison

	top [treeFanout]uint64 // the hashes of the tree nodes above the leaves
	// leaves take half a MiB, so a client has none. It hashes those of a tree node again if that differs.
	leaves []uint64
}

// comparison is an anti-entropy comparison that this replica has initiated.
type comparison struct {
	*merkleTree
	peerHashes      []uint64      // the peer's hashes of the 256 tree nodes; nil until they arrive
	compared        bool          // the top levels of both trees have been compared
	differingNodes  []byte        // tree nodes whose hashes differ and whose leaves are still to be sent
	leavesExchanged int           // number of leaves received from the peer
	progressAt      time.Duration // when the comparison last made progress
}

// leafOf returns the index of the leaf whose key range contains k.
func leafOf(k Key) int { return int(k.Hi >> 48) }

// covers reports whether the tree includes a record with this dot and deadline.
func (s *merkleTree) covers(d Dot, deadline uint32) bool {
	return d.Index() != 0 && d.Number() <= entryAt(s.maxSeqs, d.Index()) && deadline > s.expiryHorizon
}

func (s *merkleTree) isBuilding() bool { return s != nil && !s.done }

// hashNextBatch hashes the next batch of the store's records into the leaves. On a node, all batches but the first wait
// for a Tick. If every received message triggered a batch, a node with many clients would fall behind its peers.
func (s *merkleTree) hashNextBatch(r *Replica) {
	if s.done || s.cursor != (Key{}) && !r.inTick && !r.cfg.Client {
		return
	}

	if s.cursor == (Key{}) {
		clear(s.top[:])
		if !r.cfg.Client {
			s.leaves = append(s.leaves[:0], make([]uint64, treeLeaves)...)
		}
	}

	next, more := s.hashFrom(r, s.cursor, func(leaf int, hash uint64) {
		// Each leaf has its own weight, so that differences in two leaves are less likely to cancel out.
		s.top[leaf/treeFanout] += hash * (2*uint64(leaf) + 1)
		if s.leaves != nil {
			s.leaves[leaf] += hash
		}
	})
	s.cursor = next
	s.done = !more
}

// hashFrom calls add for a batch of the records that the tree includes, as Store.Each does.
func (s *merkleTree) hashFrom(r *Replica, from Key, add func(leaf int, hash uint64)) (next Key, more bool) {
	return r.store.Each(from, compareBatch, r.now, func(rec *Record, d Dot) {
		if s.covers(d, r.cfg.Deadline(rec)) {
			add(leafOf(rec.Key()), r.cfg.Digest(rec))
		}
	})
}

// runComparison drives anti-entropy: it starts a comparison if one is due, and continues those in progress.
func (r *Replica) runComparison() {
	if r.cfg.Digest == nil || r.cfg.AuditEvery < 0 {
		return
	}
	if r.cfg.Client {
		r.runClientComparison()
		return
	}

	r.runClientRound()

	// Serve the comparison that a peer has started. The peer gets the top level as soon as the tree is built.
	if tree := r.servedTree; tree != nil {
		wasDone := tree.done
		tree.hashNextBatch(r)
		if !wasDone {
			tree.lastMessageAt = r.now.Mono
		}
		if tree.done && !wasDone {
			r.sendHashes(tree.peer, tree.id, 0, tree.top[:])
		}
		if r.now.Mono > tree.startedAt+compareTotalTimeout {
			r.endServedComparison()
		}
	}

	// Start or continue this replica's own comparison.
	c := r.comparison
	if c == nil {
		if r.now.Mono >= r.nextCompareAt {
			r.beginComparison()
		}
		return
	}
	if !c.done {
		c.progressAt = r.now.Mono
	}
	c.hashNextBatch(r)
	if c.done && c.peerHashes != nil && !c.compared {
		r.compareTopLevel(c)
	}
	if r.now.Mono > c.progressAt+compareIdleTimeout {
		r.comparison = nil // the peer is busy or has given up
	}
}

// expiryHorizon returns the Unix second up to which expiring records are left out of a new comparison. Otherwise a
// record that expires during the comparison would look like a difference.
func (r *Replica) expiryHorizon() uint32 { return uint32(max(0, r.now.Guarded/1000)) + expiryMargin }

// beginComparison starts anti-entropy with the peer whose last comparison is the oldest.
func (r *Replica) beginComparison() {
	r.nextCompareAt = r.now.Mono + r.cfg.AuditEvery + time.Duration(r.cfg.Random()%uint64(r.cfg.AuditEvery/4+1))

	var best *peer
	for _, p := range r.nodePeers {
		if p.gotHello &&
			(best == nil || max(p.compareAt, r.lastEqualTime(p)) < max(best.compareAt, r.lastEqualTime(best))) {
			best = p
		}
	}
	if best == nil {
		return
	}

	best.compareAt = r.now.Mono
	best.lastRequestID++
	tree := &merkleTree{id: best.lastRequestID, peer: best, expiryHorizon: r.expiryHorizon(), startedAt: r.now.Mono}

	// Include the records that both version vectors cover. If an origin's entry is equal in both and unchanged since
	// the last comparison, it may be stuck below records that are lost for good. No pull would ever fetch the records
	// after that gap, so include all records of that origin.
	tree.maxSeqs = make([]uint64, len(r.origins.byIndex))
	for i, o := range r.origins.byIndex {
		if o != nil {
			theirs := entryAt(best.applied, uint32(i))
			tree.maxSeqs[i] = min(o.applied, theirs)
			if o.applied == theirs && o.comparedSeq == theirs+1 {
				tree.maxSeqs[i] = MaxNumber
			}
			o.comparedSeq = o.applied + 1
		}
	}

	r.comparison = &comparison{merkleTree: tree, progressAt: r.now.Mono}
	r.queueFrame(best, frameCompare, func(w *writer) { r.writeTreeBounds(w, tree) })
}

// writeTreeBounds encodes which records the Merkle tree s includes: its expiry horizon, and the last sequence number of
// each origin.
func (r *Replica) writeTreeBounds(w *writer, s *merkleTree) {
	w.uint(s.id)
	w.uint(uint64(s.expiryHorizon))

	n := 0
	for _, c := range s.maxSeqs {
		n += int(boolByte(c > 0))
	}
	w.uint(uint64(n))
	for i, c := range s.maxSeqs {
		if c > 0 {
			w.fixed64(uint64(r.origins.byIndex[i].ID))
			w.uint(c)
		}
	}
}

// lastEqualTime returns when a comparison with p last found no difference.
func (r *Replica) lastEqualTime(p *peer) time.Duration {
	if at, ok := r.lastEqualAt[p.name]; ok {
		return at
	}
	return never
}

// receiveCompare starts building the Merkle tree for a peer's comparison. A node serves one comparison at a time.
func (r *Replica) receiveCompare(p *peer, f *reader) {
	id := f.uint()
	horizon := uint32(f.uintUpTo(1<<32 - 1))
	tree := r.servedTree
	switch {
	case r.cfg.Client || r.cfg.AuditEvery < 0:
		return
	case tree == nil:
		tree = r.spareTree
		if tree == nil {
			tree = new(merkleTree)
		}
	case tree.peer != p && r.now.Mono < tree.lastMessageAt+compareIdleTimeout:
		return // busy with another peer's comparison; this peer will try again
	}

	// Translate the peer's bounds to local origin indices.
	bounds := grow(tree.maxSeqs[:0], uint32(len(r.origins.byIndex)-1))
	clear(bounds)
	for range f.count(9) {
		origin := OriginID(f.fixed64())
		n := f.uintUpTo(MaxNumber)
		if o := r.origins.byID[origin]; o != nil {
			bounds[o.Index] = n
			if n < MaxNumber {
				bounds[o.Index] = min(n, o.applied)
			}
		}
	}
	if f.err != nil {
		return
	}

	tree.id = id
	tree.peer = p
	tree.expiryHorizon = horizon
	tree.maxSeqs = bounds
	tree.cursor = Key{}
	tree.done = false
	tree.startedAt = r.now.Mono
	tree.lastMessageAt = r.now.Mono
	r.servedTree = tree
	r.spareTree = nil
}

// endServedComparison ends the comparison that a peer initiated. Its tree is kept for reuse, because it takes half a
// MiB.
func (r *Replica) endServedComparison() {
	r.servedTree.peer = nil
	r.servedTree, r.spareTree = nil, r.servedTree
}

func (r *Replica) sendHashes(p *peer, id uint64, node uint64, list []uint64) {
	r.queueFrame(p, frameHashes, func(w *writer) {
		w.uint(id)
		w.uint(node)
		w.hashes(list)
	})
}

// receiveHashes handles Merkle tree hashes from a peer: the top level if this replica initiated the comparison, or the
// leaves under one tree node if the peer did.
func (r *Replica) receiveHashes(p *peer, f *reader) {
	id := f.uint()
	node := f.uintUpTo(treeFanout)
	list := f.hashes()
	if f.err != nil {
		return
	}

	// The value 0 means that list is the top level. Any other value is the index of a tree node plus 1.
	if node == 0 {
		if a := r.comparison; a != nil && a.peer == p && a.id == id {
			a.peerHashes = list
			a.progressAt = r.now.Mono
		}
		return
	}

	s := r.servedTree
	if s == nil || s.peer != p || s.id != id || !s.done {
		return
	}

	s.lastMessageAt = r.now.Mono
	first := int(node-1) * treeFanout
	sent := 0
	for i, v := range list {
		if s.leaves[first+i] != v && sent < maxLeafExchanges {
			sent++
			r.sendLeaf(p, s, first+i, true)
		}
	}
	r.queueUintFrame(p, frameCompareEnd, id)
}

// compareTopLevel finds the Merkle tree nodes whose hashes differ from the peer's, and starts to repair the first.
func (r *Replica) compareTopLevel(a *comparison) {
	a.compared = true
	for i, v := range a.top {
		if v != a.peerHashes[i] {
			a.differingNodes = append(a.differingNodes, byte(i))
		}
	}

	if len(a.differingNodes) == 0 {
		r.endComparison(a, true)
		return
	}
	r.stats.AuditDifferences++
	r.sendNextBranch(a)
}

// sendNextBranch sends the leaf hashes under the next differing tree node. The peer answers with the records of the
// leaves that differ.
func (r *Replica) sendNextBranch(a *comparison) {
	a.progressAt = r.now.Mono
	node := int(a.differingNodes[0])
	a.differingNodes = a.differingNodes[1:]
	r.sendHashes(a.peer, a.id, uint64(node)+1, a.leaves[node*treeFanout:(node+1)*treeFanout])
}

// receiveCompareEnd moves on to the next tree node that differs, or ends the comparison.
func (r *Replica) receiveCompareEnd(p *peer, f *reader) {
	a := r.comparison
	if a == nil || a.peer != p || a.id != f.uint() || !a.compared || r.cfg.Client {
		return
	}

	if len(a.differingNodes) > 0 && a.leavesExchanged < maxLeafExchanges {
		r.sendNextBranch(a)
		return
	}

	r.endComparison(a, false)
	// Compare again soon, to verify the repair and to handle the leaves that exceeded this comparison's limit.
	r.nextCompareAt = r.now.Mono + r.cfg.AuditEvery/16
}

func (r *Replica) endComparison(a *comparison, equal bool) {
	r.comparison = nil
	if equal {
		if len(r.lastEqualAt) < 4096 || r.lastEqualAt[a.peer.name] != 0 {
			r.lastEqualAt[a.peer.name] = r.now.Mono
		}
		r.stats.AuditsEqual++
	}
}

// sendLeaf sends the records of a Merkle tree leaf for the peer to merge. If answer is true, the peer replies with its
// own records of that leaf.
func (r *Replica) sendLeaf(p *peer, s *merkleTree, leaf int, answer bool) {
	b := r.encodeLeaves(p, leaf, leaf, func(int) bool { return true })
	r.queueFrame(p, frameLeaf, func(w *writer) {
		w.uint(s.id)
		w.uint(uint64(leaf))
		w.flag(answer)
		w.records(b)
	})
}

// encodeLeaves returns the encoded records and dots of the Merkle tree leaves from first to last, skipping each leaf
// for which wanted returns false. It stops early if the result would fill the peer's send queue beyond half. It also
// queues the origins and definitions that the peer needs to read these records.
func (r *Replica) encodeLeaves(p *peer, first, last int, wanted func(leaf int) bool) (b []byte) {
	n := 0
	r.store.Scan(Key{Hi: uint64(first) << 48}, maxLeafRecords, r.now, func(Dot) bool {
		return true
	}, func(rec *Record, d Dot) bool {
		leaf := leafOf(rec.Key())
		if leaf > last || n >= maxLeafRecords || len(b)+p.queuedBytes() > maxQueuedBytes/2 {
			return false
		}
		if !wanted(leaf) {
			return true
		}

		n++
		if o := r.origins.get(d.Index()); o != nil {
			r.queueOrigin(p, o)
		} else {
			d = 0
		}
		b = appendDot(append(b, rec[:]...), d)
		p.queue(func(w *writer) { r.fillDefinition(w, p, r.cfg.DefinitionID(rec)) })
		return true
	})
	return b
}

// receiveLeaf merges the peer's records of a leaf that differs. The initiator of the comparison replies with its own.
func (r *Replica) receiveLeaf(p *peer, f *reader) error {
	id := f.uint()
	leaf := f.uintUpTo(treeLeaves - 1)
	answer := f.flag()
	b := f.take(len(f.b))
	if f.err != nil || len(b)%(RecordSize+8) != 0 {
		return fmt.Errorf("%w: leaf", ErrProtocol)
	}

	initiated := r.comparison != nil && r.comparison.peer == p && r.comparison.id == id
	served := r.servedTree != nil && r.servedTree.peer == p && r.servedTree.id == id
	if !initiated && !served || r.cfg.Client {
		return nil
	}
	tree := r.servedTree
	if initiated {
		tree = r.comparison.merkleTree
	}

	if _, err := r.mergeEntries(p, b, func(rec *Record, d Dot) {
		// Count the record as repaired only if the version vector wrongly claimed that it was here. Any other new
		// record was written after the comparison began, or follows a gap in the sequence numbers.
		if o := r.origins.get(d.Index()); tree.covers(d, r.cfg.Deadline(rec)) && d.Number() <= o.applied {
			r.stats.Repaired++
			// Clients may lack the record too, and will not ask for it if their version vectors cover it. Rewriting it
			// under a new sequence number pushes it to them at once, even to those that run no anti-entropy.
			r.out.Reissue = append(r.out.Reissue, *rec)
			r.stats.Reissued++
		}
	}); errors.Is(err, ErrDefinition) {
		return err
	} else if err != nil {
		return nil // mergeEntries has counted the error, and the next comparison will retry
	}

	if initiated {
		r.comparison.progressAt = r.now.Mono
		r.comparison.leavesExchanged++
		if answer {
			r.sendLeaf(p, r.comparison.merkleTree, int(leaf), false)
		}
	}
	return nil
}
