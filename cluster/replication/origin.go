package replication

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// Origin is the persistent description of a writer that numbers its records consecutively. A node starts a new origin
// in each run (process lifetime), one per [Lane].
type Origin struct {
	Index uint32   // stands for the origin in a [Dot]; other replicas use other indices
	ID    OriginID // identifies the origin on all replicas
	Node  string   // name of the node that writes it
	// Sealed is the origin's final sequence number, or 0 if more records may follow.
	Sealed uint64
	// Expires is when the origin's last record expires, in Unix seconds. It is 0 until the origin has ended (see
	// Sealed) and some replica holds all of its records.
	Expires uint32
	// Partial is true if this node wrote the origin but may have lost some of its records, either with a disk or by a
	// crash between sending and fsync. Only the version vector then tells up to where the records are complete. Peers
	// never request a record that lies above all version vectors, so this node rewrites such records under a new
	// origin. Up to release 0.5, an origin became Partial only by the loss of a disk.
	Partial bool
	// Fenced is true if the origin is this node's, but a clone (a copy of this node) has used its sequence numbers too.
	// A number may then stand for two different records, so this replica does not trust them.
	Fenced bool
}

// mayLackRecords reports whether records that this node has written may be missing here.
func (o *Origin) mayLackRecords() bool { return o.Partial || o.Fenced }

// originSummary is the state of an origin as last sent to a peer.
type originSummary struct {
	id      OriginID
	sealed  uint64
	expires uint32
}

// origin is an Origin with its replication state.
type origin struct {
	Origin
	own bool // this run of this node is writing the origin

	// applied is the origin's entry in the version vector: all records up to this sequence number have been merged into
	// the store. It never falls, except that it is reset to 0 when the origin becomes Fenced.
	applied uint64
	// durable is the origin's entry in the durable version vector: all records up to this number are on disk.
	//
	// Invariant: durable <= applied.
	durable uint64
	// logFloor is the sequence number just before the origin's oldest record in the in-memory log. chunks holds the
	// records from logFloor+1 to applied.
	//
	// Invariant: logFloor <= applied.
	logFloor uint64
	chunks   []*logChunk

	maxDeadline uint32 // latest known expiry time of its records, in Unix seconds
	// comparedSeq is 1 plus the value of applied when this node last began anti-entropy, or 0 if it never has.
	comparedSeq uint64

	lagging       bool   // the origin is in Replica.laggingOrigins
	progressAt    Now    // when this replica fell behind, or when applied last rose
	pullPeer      PeerID // the peer that we have asked for the missing records; 0: none
	pullActiveAt  Now    // when that pull was sent, or last delivered records
	pullEnd       uint64 // the pull is complete when applied reaches this number
	refusedAt     Now
	refused       bool   // the store or a quota has refused a record, which must be pulled again
	writerSession PeerID // session in which the origin's node last said that it is still writing it
	claim         pendingClaim
	awaited       awaitedSeqs

	confirms  [tiers]confirmations
	approval  approvals
	awaitedAt time.Duration // when a confirmation was last wanted, by Replica.steady
}

func (o *origin) summary() originSummary { return originSummary{o.ID, o.Sealed, o.expires()} }

// expires returns the origin's expiry as sent to peers, in Unix seconds, or 0 while records are missing. It is never
// earlier than the deadline of a record held here, because peers ignore the records of an expired origin.
func (o *origin) expires() uint32 {
	if o.Sealed == 0 || o.applied < o.Sealed || o.Expires == 0 {
		return 0
	}
	return max(o.Expires, o.maxDeadline)
}

// originRegistry holds origins by index. Index 0 is not used.
type originRegistry struct {
	byIndex     []*origin // by index; nil where an index is unused
	byID        map[OriginID]*origin
	countByNode map[string]int // number of origins of each node
	free        []uint32       // unused indices of byIndex
}

func newRegistry() originRegistry {
	return originRegistry{
		byIndex:     make([]*origin, 1),
		byID:        make(map[OriginID]*origin),
		countByNode: make(map[string]int),
	}
}

func (r *originRegistry) get(index uint32) *origin {
	if int(index) >= len(r.byIndex) {
		return nil
	}
	return r.byIndex[index]
}

// add registers o under o.Index, or under a free index if that is 0. It returns nil if the registry is full.
func (r *originRegistry) add(o Origin) *origin {
	if len(r.byID) >= MaxOrigins {
		return nil
	}

	if o.Index == 0 {
		if n := len(r.free); n > 0 {
			o.Index = r.free[n-1]
			r.free = r.free[:n-1]
		} else {
			o.Index = uint32(len(r.byIndex))
		}
	}
	for int(o.Index) >= len(r.byIndex) {
		r.byIndex = append(r.byIndex, nil)
	}

	made := &origin{Origin: o}
	r.byIndex[o.Index] = made
	r.byID[o.ID] = made
	r.countByNode[o.Node]++
	return made
}

func (r *originRegistry) drop(o *origin) {
	r.byIndex[o.Index] = nil
	delete(r.byID, o.ID)
	r.countByNode[o.Node]--
	if r.countByNode[o.Node] == 0 {
		delete(r.countByNode, o.Node)
	}
	r.free = append(r.free, o.Index)
}

// grow extends s with zero values, if necessary, so that s[index] exists.
func grow[T any](s []T, index uint32) []T {
	if int(index) < len(s) {
		return s
	}
	return growTo(s, int(index)+1)
}

// growTo extends s to length n. If it has to reallocate, it reserves at least twice the old length, because append
// grows long slices in smaller steps and would copy them more often.
func growTo[T any](s []T, n int) []T {
	if n > cap(s) {
		s = slices.Grow(s, max(n, 2*len(s))-len(s))
	}
	return append(s, make([]T, n-len(s))...)
}

// raiseEntry raises s[index] to at least n, growing s if necessary.
func raiseEntry(s []uint64, index uint32, n uint64) []uint64 {
	s = grow(s, index)
	s[index] = max(s[index], n)
	return s
}

// entryAt returns s[index], or the zero value if s is too short.
func entryAt[T any](s []T, index uint32) (v T) {
	if int(index) < len(s) {
		v = s[index]
	}
	return v
}

// NewOrigin starts a new origin with this id for the node's own writes, and returns its index. The previous origin of
// the same lane ends. The new origin appears in [Outputs.Origins] only when its first record is written. The host must
// respect [Replica.WritePause].
func (r *Replica) NewOrigin(id OriginID) (index uint32, err error) {
	if r.origins.byID[id] != nil || id < lanes {
		return 0, errors.New("replication: the origin exists")
	}
	o := r.origins.add(Origin{ID: id, Node: r.cfg.Name, Partial: true})
	if o == nil {
		return 0, fmt.Errorf("replication: more than %d origins", MaxOrigins)
	}

	if before := r.ownOrigins[id.Lane()]; before != nil {
		before.own = false
		before.Sealed = before.applied
	}
	o.own = true
	r.ownOrigins[id.Lane()] = o
	return o.Index, nil
}

// Seen tells the replica the latest deadline, in Unix seconds, of an origin's records on disk. The origin is forgotten
// [ForgetAfter] later. Seen must be called before the first step.
func (r *Replica) Seen(index uint32, second uint32) {
	if o := r.origins.get(index); o != nil {
		o.maxDeadline = max(o.maxDeadline, second)
	}
}

// receiveOrigin handles a peer's description of an origin. It maps the peer's index for the origin to ours, registers
// the origin if it is new, and notes its final sequence number if it has ended.
func (r *Replica) receiveOrigin(p *peer, f *reader) error {
	ref := f.uintUpTo(1<<24 - 1)
	in := Origin{ID: OriginID(f.fixed64()), Sealed: f.uintUpTo(MaxNumber), Expires: uint32(f.uintUpTo(1<<32 - 1))}
	node := f.take(int(f.uintUpTo(maxNameBytes)))
	live := f.flag() && p.name == string(node) && in.Sealed == 0
	if f.err != nil || ref == 0 || in.ID < lanes || len(node) == 0 {
		return fmt.Errorf("%w: origin", ErrProtocol)
	}

	// ref is the peer's index for the origin. p.localIndex grows to that size, so a huge ref would exhaust memory. An
	// honest peer stays well below this limit.
	if ref > 4*MaxOrigins {
		return fmt.Errorf("%w: origin out of range", ErrProtocol)
	}
	p.localIndex = grow(p.localIndex, uint32(ref))

	o := r.origins.byID[in.ID]
	if p.client { // a client cannot introduce an origin, only refer to one that a node has told it of
		p.localIndex[ref] = 0
		switch {
		case o != nil:
			p.localIndex[ref] = o.Index
		case len(p.unknownOrigins) < maxUnknownOrigins:
			if p.unknownOrigins == nil {
				p.unknownOrigins = make(map[uint64]OriginID)
			}
			p.unknownOrigins[ref] = in.ID // this replica may learn of the origin later
		}
		return nil
	}

	if o == nil {
		if in.Sealed > 0 && in.Expires > 0 && r.canForget(in.Expires) {
			p.localIndex[ref] = 0 // all its records have expired
			return nil
		}
		in.Node = string(node)
		var err error
		o, err = r.admitOrigin(in)
		if o == nil {
			p.localIndex[ref] = 0
			p.tooManyOrigins = true
			return err
		}
	} else if o.Node != string(node) {
		return fmt.Errorf("%w: an origin of two nodes", ErrProtocol)
	}
	p.localIndex[ref] = o.Index

	// If the writer itself says that it is still writing the origin, that overrides what any other node says.
	if live {
		o.writerSession = p.id
		o.claim = pendingClaim{}
		if o.Sealed > 0 && !o.Fenced { // another node said that the origin had ended, but its writer says not
			o.Sealed = 0
			o.Expires = 0
			r.out.Origins = append(r.out.Origins, o.Origin)
		}
		return nil
	}

	// Believe that the origin has ended, and when it expires, unless its writer is connected and says that it is still
	// writing.
	if p.name == o.Node {
		o.writerSession = 0
	}
	if (in.Sealed > o.Sealed || in.Expires > o.Expires) && !o.own && r.writerSession(o) == nil {
		o.Sealed = max(o.Sealed, in.Sealed)
		o.Expires = max(o.Expires, in.Expires)
		r.out.Origins = append(r.out.Origins, o.Origin)
	}
	return nil
}

// admitOrigin registers an origin that a peer has named. It returns nil and no error if the origin's node has used up
// its quota of origins.
func (r *Replica) admitOrigin(in Origin) (*origin, error) {
	// An unknown origin with this node's own name was lost in a crash or with a disk. Its records come back from peers
	// in any order and may have gaps, so it is Partial.
	in.Partial = in.Node == r.cfg.Name && !r.cfg.Client
	if in.Node == r.cfg.Name && r.caughtUp {
		// The origin is probably forged. This node has already caught up with a peer, which would most likely have told
		// it of a real one.
		r.stats.Impostors++
	}

	if r.origins.countByNode[in.Node] >= maxNodeOrigins && r.enforcesQuotas() {
		r.usageOf(in.Node).refusals++
		return nil, nil
	}

	o := r.origins.add(in)
	if o == nil {
		return nil, fmt.Errorf("%w: more than %d origins", ErrRefused, MaxOrigins)
	}
	r.out.Origins = append(r.out.Origins, o.Origin)
	return o, nil
}

// canForget reports whether an origin whose last record expires at the Unix time second can be forgotten by now.
func (r *Replica) canForget(second uint32) bool {
	return r.now.Guarded/1000 > int64(second)+forgetAfterSeconds
}

// origin returns the origin that the peer refers to by the index ref, or nil if it is unknown here.
func (p *peer) origin(r *Replica, ref uint64) *origin {
	if ref >= uint64(len(p.localIndex)) {
		return nil
	}
	if p.localIndex[ref] == 0 && p.unknownOrigins[ref] != 0 {
		if o := r.origins.byID[p.unknownOrigins[ref]]; o != nil {
			p.localIndex[ref] = o.Index
			delete(p.unknownOrigins, ref)
		}
	}
	return r.origins.get(p.localIndex[ref])
}

// dropExpiredOrigins forgets origins whose records have all expired. A peer that still mentions such an origin also
// sends its expiry, so the origin is not mistaken for a new one.
func (r *Replica) dropExpiredOrigins() {
	for _, o := range r.origins.byIndex {
		if o != nil && o.Node == r.cfg.Name && !o.own && o.Sealed == 0 && r.caughtUp && !o.lagging &&
			o.applied > 0 && !r.cfg.Client {
			// The origin is from an earlier run of this node, and no peer has more of it, so this is its final sequence
			// number.
			o.Sealed = o.applied
			r.markChangedNow(o) // the version vector carries the new Sealed to the peers
			r.out.Origins = append(r.out.Origins, o.Origin)
			continue // keep the origin for now, so that the peers learn that it has ended
		}

		if o == nil || o.own || r.writerSession(o) != nil {
			continue
		}
		whole := o.Sealed > 0 && o.applied >= o.Sealed
		// An origin with missing records is kept, unless this node has lost them and they will never come.
		if !whole &&
			(o.Node != r.cfg.Name || !o.mayLackRecords() || !r.caughtUp && len(r.voters.Names) != 1 || o.lagging) {
			continue
		}

		if o.Expires == 0 && o.maxDeadline == 0 {
			// No record of the origin has arrived, because scans skip expired and superseded records. So none is live
			// here, and the origin can count as expiring now.
			o.maxDeadline = uint32(max(1, r.now.Guarded/1000))
		}
		if o.Expires == 0 && whole {
			o.Expires = o.maxDeadline
			r.out.Origins = append(r.out.Origins, o.Origin)
		}

		if r.canForget(o.Expires) && r.canForget(o.maxDeadline) {
			r.dropOrigin(o)
		}
	}
}

// dropOrigin forgets an origin. Another origin may get its index, so the index is removed wherever it is stored.
func (r *Replica) dropOrigin(o *origin) {
	isOrigin := func(v VectorEntry) bool { return v.Index == o.Index }
	r.dropPendingEntries(o)
	if r.scan != nil {
		for _, s := range r.scan.parts {
			s.vector = slices.DeleteFunc(s.vector, isOrigin)
		}
	}

	// Collect all slices of sequence numbers that are indexed by origin, to zero the origin's entry below.
	numbers := [][]uint64{r.entryVersions}
	if r.comparison != nil {
		numbers = append(numbers, r.comparison.maxSeqs)
	}
	if r.clientRounds.tree != nil {
		numbers = append(numbers, r.clientRounds.tree.maxSeqs)
	}
	if r.servedTree != nil {
		numbers = append(numbers, r.servedTree.maxSeqs)
	}

	for _, p := range r.allPeers() {
		numbers = append(numbers,
			p.applied, p.durable, p.pushedUpTo, p.sentLogStart, p.logStart, p.catchUpTo, p.acksOwed, p.acksRequested)
		for i := range p.probes {
			numbers = append(numbers, p.probes[i].vector)
		}
		if p.servedScan != nil {
			numbers = append(numbers, p.servedScan.peerVector)
		}
		for ref, index := range p.localIndex {
			if index == o.Index {
				p.localIndex[ref] = 0
			}
		}
		if int(o.Index) < len(p.pulled) {
			p.pulled[o.Index] = false
		}
		if int(o.Index) < len(p.sentOrigins) {
			p.sentOrigins[o.Index] = originSummary{}
		}
		delete(p.progress, o)
		p.pushQueue = slices.DeleteFunc(p.pushQueue, func(i uint32) bool { return i == o.Index })
		p.pulls = slices.DeleteFunc(p.pulls, func(q pullRequest) bool { return q.index == o.Index })
	}

	for _, s := range numbers {
		if int(o.Index) < len(s) {
			s[o.Index] = 0
		}
	}

	r.log.forget(o)
	r.origins.drop(o)
	r.out.Dropped = append(r.out.Dropped, o.Index)
}
