package replication

import (
	"errors"
	"fmt"
	"slices"
)

// Origin describes an origin as the host stores it on disk.
type Origin struct {
	Index uint32
	ID    OriginID
	Node  string
	// Sealed is the last number of the origin. 0: more records may follow.
	Sealed uint64
	// Expires is the latest deadline of its records in Unix seconds. It is known once the origin is sealed and all its records are held. 0: not known.
	Expires uint32
	// Partial: records of the origin were lost with this disk or an earlier one. Then only the vector tells what is held, even for an earlier run of this node.
	// A record above the vector that no other node has needs another dot.
	Partial bool
	// Fenced: the origin belongs to this node, but another node has used numbers of it. Its dots do not count here.
	Fenced bool
}

// doubtful reports whether records that this node has written may be missing here.
func (o *Origin) doubtful() bool { return o.Partial || o.Fenced }

// told is what a peer has been told about an origin.
type told struct {
	id      OriginID
	sealed  uint64
	expires uint32
}

type origin struct {
	Origin
	own      bool // the origin belongs to this run of this node
	applied  uint64
	durable  uint64
	floor    uint64 // the log has all records above it, up to applied
	chunks   []*chunk
	latest   uint32 // latest known deadline of its records
	compared uint64 // applied + 1 when the last comparison began

	behind    bool // the origin is in Replica.behind
	since     Now  // when a peer was first known to have more, or when applied last rose
	asked     PeerID
	askedAt   Now
	askedTo   uint64
	refusedAt Now
	refused   bool
	owner     PeerID // last session in which the node of the origin said that it still writes it
	doubt     doubt
	awaited   awaited
}

func (o *origin) told() told { return told{o.ID, o.Sealed, o.expires()} }

// expires returns the deadline that peers are told, or 0 while records are missing. It is not earlier than the deadline of any record here, because a peer
// accepts no records of an origin that it takes for expired.
func (o *origin) expires() uint32 {
	if o.Sealed == 0 || o.applied < o.Sealed || o.Expires == 0 {
		return 0
	}
	return max(o.Expires, o.latest)
}

// registry holds origins by index. Index 0 is not used.
type registry struct {
	list []*origin
	byID map[OriginID]*origin
	of   map[string]int // number of origins of each node
	free []uint32
}

func newRegistry() registry {
	return registry{list: make([]*origin, 1), byID: make(map[OriginID]*origin), of: make(map[string]int)}
}

func (r *registry) get(index uint32) *origin {
	if int(index) >= len(r.list) {
		return nil
	}
	return r.list[index]
}

// add registers an origin under its index, or under a free one if the index is 0. It returns nil if there are too many origins.
func (r *registry) add(o Origin) *origin {
	if len(r.byID) >= MaxOrigins {
		return nil
	}
	if o.Index == 0 {
		if n := len(r.free); n > 0 {
			o.Index, r.free = r.free[n-1], r.free[:n-1]
		} else {
			o.Index = uint32(len(r.list))
		}
	}
	for int(o.Index) >= len(r.list) {
		r.list = append(r.list, nil)
	}
	made := &origin{Origin: o}
	r.list[o.Index], r.byID[o.ID] = made, made
	r.of[o.Node]++
	return made
}

func (r *registry) drop(o *origin) {
	r.list[o.Index] = nil
	delete(r.byID, o.ID)
	if r.of[o.Node]--; r.of[o.Node] == 0 {
		delete(r.of, o.Node)
	}
	r.free = append(r.free, o.Index)
}

// grow returns s, extended if necessary to include index.
func grow[T any](s []T, index uint32) []T {
	if int(index) < len(s) {
		return s
	}
	return growTo(s, int(index)+1)
}

// growTo at least doubles the capacity. Origins become known one by one, and append would copy a long slice more often.
func growTo[T any](s []T, n int) []T {
	if n > cap(s) {
		s = slices.Grow(s, max(n, 2*len(s))-len(s))
	}
	return append(s, make([]T, n-len(s))...)
}

// atLeast raises the value at an index to at least n.
func atLeast(s []uint64, index uint32, n uint64) []uint64 {
	s = grow(s, index)
	s[index] = max(s[index], n)
	return s
}

// at returns s[index], or zero beyond the end.
func at[T any](s []T, index uint32) (v T) {
	if int(index) < len(s) {
		v = s[index]
	}
	return v
}

// NewOrigin registers an origin of this run for a lane. The host must make it durable no later than its first record. The earlier origin of the lane is sealed,
// or dropped if none of its records was written. The index of a dropped origin is not used again. A write that failed may be on disk nevertheless, and the next
// start would take its records for those of another origin.
func (r *Replica) NewOrigin(id OriginID) (index uint32, err error) {
	if _, failed := r.failed[id]; failed || r.reg.byID[id] != nil || id < lanes {
		return 0, errors.New("replication: the origin exists")
	}
	before := r.own[id.Lane()]
	if before != nil && before.applied == 0 {
		r.reg.drop(before)
		if !r.without("reuse-index") {
			r.reg.free = r.reg.free[:len(r.reg.free)-1]
		}
		if len(r.failed) < MaxOrigins { // further failures are not remembered
			r.failed[before.ID] = before.Index
		}
		before = nil
	}
	o := r.reg.add(Origin{ID: id, Node: r.cfg.Name})
	if o == nil {
		return 0, fmt.Errorf("replication: more than %d origins", MaxOrigins)
	}
	o.own = true
	if before != nil {
		before.own, before.Sealed = false, before.applied
	}
	r.own[id.Lane()] = o
	return o.Index, nil
}

// Seen reports the latest deadline of the records of an origin that are on disk. Some time after that deadline the origin is forgotten. Seen must be called
// before the first step.
func (r *Replica) Seen(index uint32, second uint32) {
	if o := r.reg.get(index); o != nil {
		o.latest = max(o.latest, second)
	}
}

func (r *Replica) receiveOrigin(p *peer, f *reader) error {
	ref := f.limited(1<<24 - 1)
	in := Origin{ID: OriginID(f.fixed()), Sealed: f.limited(MaxNumber), Expires: uint32(f.limited(1<<32 - 1))}
	node := f.take(int(f.limited(maxName)))
	live := len(f.b) > 0 && f.flag() && p.name == string(node) && in.Sealed == 0 // older versions leave out this flag
	if f.err != nil || ref == 0 || in.ID < lanes || len(node) == 0 {
		return fmt.Errorf("%w: origin", ErrProtocol)
	}
	// These are indices of the peer, so they cannot be much larger than the number of its origins.
	if ref > 4*MaxOrigins {
		return fmt.Errorf("%w: origin out of range", ErrProtocol)
	}
	p.refs = grow(p.refs, uint32(ref))
	o := r.reg.byID[in.ID]
	if p.client { // a client learns of origins only from nodes, so it names no new ones
		switch p.refs[ref] = 0; {
		case o != nil:
			p.refs[ref] = o.Index
		case len(p.unknown) < maxUnknown:
			if p.unknown == nil {
				p.unknown = make(map[uint64]OriginID)
			}
			p.unknown[ref] = in.ID // this replica may learn of the origin later
		}
		return nil
	}
	if o == nil {
		if in.Sealed > 0 && in.Expires > 0 && r.expired(in.Expires) {
			p.refs[ref] = 0 // all its records have expired
			return nil
		}
		in.Node = string(node)
		// This node has written the origin, but does not have it on disk, so an earlier disk was lost. The records come back in any order, so the last number
		// says nothing about the others.
		in.Partial = in.Node == r.cfg.Name && !r.cfg.Client && !r.without("lost-origin-whole")
		if index, failed := r.failed[in.ID]; failed {
			if in.Node != r.cfg.Name {
				return fmt.Errorf("%w: an origin of two nodes", ErrProtocol)
			}
			// Another node has written under this origin. The disk already has the origin, with other records under the same numbers.
			in.Index, in.Fenced = index, true
		}
		if in.Node == r.cfg.Name && r.leveled {
			r.stats.Impostors++ // this node would know the origin if it had written it
		}
		if r.reg.of[in.Node] >= nodeOrigins && r.metered() {
			p.refs[ref], p.overflows = 0, true
			r.meter(in.Node).refused++
			return nil
		}
		if o = r.reg.add(in); o == nil {
			return fmt.Errorf("%w: more than %d origins", ErrRefused, MaxOrigins)
		}
		delete(r.failed, in.ID)
		r.out.Origins = append(r.out.Origins, o.Origin)
	} else if o.Node != string(node) {
		return fmt.Errorf("%w: an origin of two nodes", ErrProtocol)
	}
	p.refs[ref] = o.Index
	if live {
		o.owner, o.doubt = p.id, doubt{}
		if o.Sealed > 0 && !o.Fenced { // only another node has said that the origin is sealed
			o.Sealed, o.Expires = 0, 0
			r.out.Origins = append(r.out.Origins, o.Origin)
		}
		return nil
	}
	if p.name == o.Node {
		o.owner = 0
	}
	if (in.Sealed > o.Sealed || in.Expires > o.Expires) && !o.own && r.owner(o) == nil {
		o.Sealed, o.Expires = max(o.Sealed, in.Sealed), max(o.Expires, in.Expires)
		r.out.Origins = append(r.out.Origins, o.Origin)
	}
	return nil
}

// expired reports whether an origin can be forgotten if its records expire at this second.
func (r *Replica) expired(second uint32) bool { return r.now.Guarded/1000 > int64(second)+dropAfter }

func (p *peer) origin(r *Replica, ref uint64) *origin {
	if ref >= uint64(len(p.refs)) {
		return nil
	}
	if p.refs[ref] == 0 && p.unknown[ref] != 0 {
		if o := r.reg.byID[p.unknown[ref]]; o != nil {
			p.refs[ref] = o.Index
			delete(p.unknown, ref)
		}
	}
	return r.reg.get(p.refs[ref])
}

// dropOrigins forgets origins whose records have all expired. A peer that still names such an origin also sends its deadline, so the origin is not taken for a
// new one.
func (r *Replica) dropOrigins() {
	for _, o := range r.reg.list {
		if o != nil && o.Node == r.cfg.Name && !o.own && o.Sealed == 0 && r.leveled && !o.behind && o.applied > 0 && !r.cfg.Client {
			o.Sealed = o.applied // the disk of that run was lost, and only this node can say that no records follow
			r.move(o)            // peers learn it with the vector
			r.out.Origins = append(r.out.Origins, o.Origin)
		}
		if o == nil || o.own || r.owner(o) != nil {
			continue
		}
		whole := o.Sealed > 0 && o.applied >= o.Sealed
		if !whole && (o.Node != r.cfg.Name || !o.doubtful() || !r.leveled || o.behind) { // no other node will bring what this node has lost
			continue
		}
		if o.Expires == 0 && o.latest == 0 {
			// A scan does not bring the deadlines of all records. The latest possible one is safe.
			o.latest = uint32(max(1, r.now.Guarded/1000))
		}
		if o.Expires == 0 && whole {
			o.Expires = o.latest
			r.out.Origins = append(r.out.Origins, o.Origin)
		}
		if r.expired(o.Expires) && r.expired(o.latest) {
			r.drop(o)
		}
	}
}

// drop forgets an origin. Another origin may get its index, so the index is removed wherever it is stored.
func (r *Replica) drop(o *origin) {
	is := func(v VectorEntry) bool { return v.Index == o.Index }
	for i := range r.raises {
		r.raises[i].vector = slices.DeleteFunc(r.raises[i].vector, is)
	}
	if r.scan != nil {
		for _, s := range r.scan.parts {
			s.vector = slices.DeleteFunc(s.vector, is)
		}
	}
	numbers := [][]uint64{r.changed}
	if r.comparison != nil {
		numbers = append(numbers, r.comparison.cut)
	}
	if r.rounds.sums != nil {
		numbers = append(numbers, r.rounds.sums.cut)
	}
	if r.served != nil {
		numbers = append(numbers, r.served.cut)
	}
	for _, p := range r.order {
		numbers = append(numbers, p.applied, p.durable, p.cursor, p.told, p.below, p.level, p.awaits, p.awaited)
		for i := range p.probes {
			numbers = append(numbers, p.probes[i].need)
		}
		if p.scan != nil {
			numbers = append(numbers, p.scan.has)
		}
		for ref, index := range p.refs {
			if index == o.Index {
				p.refs[ref] = 0
			}
		}
		if int(o.Index) < len(p.asked) {
			p.asked[o.Index] = false
		}
		if int(o.Index) < len(p.defined) {
			p.defined[o.Index] = told{}
		}
		p.todo = slices.DeleteFunc(p.todo, func(i uint32) bool { return i == o.Index })
		p.pulls = slices.DeleteFunc(p.pulls, func(q pull) bool { return q.index == o.Index })
	}
	for _, s := range numbers {
		if int(o.Index) < len(s) {
			s[o.Index] = 0
		}
	}
	r.log.forget(o)
	r.reg.drop(o)
	r.out.Dropped = append(r.out.Dropped, o.Index)
}
