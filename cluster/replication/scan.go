package replication

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// scan copies records that no log has any more. Its parts cover the key space. When all parts have arrived, this replica holds everything that all their
// servers held before the parts began.
type scan struct {
	parts []*part
}

// part is an interval of keys that includes both ends.
type part struct {
	from, to  Key
	peer      *peer // the peer that serves the part, if there is one
	id        uint64
	begun     bool
	vector    []VectorEntry // what the server held before the scan
	done      bool
	askedAt   time.Duration
	notBefore time.Duration
}

// release takes a part away from its server. The records that have arrived become a part of their own, and another peer sends the rest.
func (r *Replica) release(s *part) {
	s.peer.part, s.peer = nil, nil
	if s.begun && r.scan != nil {
		r.scan.parts = append(r.scan.parts, &part{done: true, vector: s.vector})
	}
	s.begun, s.vector = false, nil
}

// startScan begins a scan. If much is missing, several peers send parts of it at the same time.
func (r *Replica) startScan() {
	r.scan = &scan{}
	n := uint64(1)
	if !r.copied && r.lacksMost() {
		n = bootstrapPart
	}
	step := (1<<63)/n*2 - 1
	for i := range n {
		s := &part{from: Key{Hi: i * (step + 1)}, to: Key{i*(step+1) + step, ^uint64(0)}}
		r.scan.parts = append(r.scan.parts, s)
	}
	r.scan.parts[n-1].to = lastKey
	r.stats.Scans++
}

// lacksMost reports whether there are several peers to copy from, and this replica holds less than an eighth of what the best of them holds. The limit is above
// zero because the logs have already brought the newest records when a scan begins.
func (r *Replica) lacksMost() bool {
	var held, best uint64
	for _, o := range r.reg.list {
		if o != nil && !o.own {
			held += o.applied
		}
	}
	servers := 0
	for _, p := range r.order {
		if !p.hello || p.client {
			continue
		}
		servers++
		var holds uint64
		for i, n := range p.applied {
			if o := r.reg.get(uint32(i)); o != nil && !o.own {
				holds += n
			}
		}
		best = max(best, holds)
	}
	return servers > 1 && 8*held < best
}

// runScan gives parts to peers that can serve them. It ends the scan when all parts have arrived. It also looks after
// the scans that this replica serves.
func (r *Replica) runScan() {
	r.tendServed()
	if r.scan == nil {
		return
	}
	done := true
	for _, s := range r.scan.parts {
		if s.done {
			continue
		}
		done = false
		if s.peer != nil && !s.begun && r.now.Mono > s.askedAt+scanTimeout {
			s.peer.busyUntil = r.now.Mono + scanTimeout
			r.release(s)
		}
		if s.peer != nil || r.now.Mono < s.notBefore {
			continue
		}
		if p := r.scanServer(); p != nil {
			p.probeID++ // any number that this session has not used
			s.peer, s.id, s.begun, s.askedAt = p, p.probeID, false, r.now.Mono
			p.part, p.scanAt = s, r.now.Mono
			p.due = true // the server filters by our vector, and sends twice what it does not know to be here
			r.say(p, frameScan, func(w *writer) {
				w.uint(s.id)
				w.key(s.from)
				w.key(s.to)
			})
		}
	}
	if done {
		r.endScan()
	} else if !slices.ContainsFunc(r.order, r.knowsMore) {
		for _, s := range r.scan.parts { // the peers that had more are gone, or the logs had the records after all
			if s.peer != nil {
				s.peer.part = nil
			}
		}
		r.scan = nil
	}
}

// scanServer returns a peer that can serve a part, or nil if there is none. It prefers the peer that was asked the longest time ago. A peer may claim records
// that it does not have, and another peer may have them.
func (r *Replica) scanServer() (server *peer) {
	for _, p := range r.order {
		if !p.hello || p.client || p.part != nil || r.now.Mono < p.busyUntil || p.waiting() >= maxOut || !r.knowsMore(p) {
			continue
		}
		if server == nil || p.scanAt < server.scanAt {
			server = p
		}
	}
	return server
}

// knowsMore reports whether a peer holds records that this replica lacks.
func (r *Replica) knowsMore(p *peer) bool {
	if p.client {
		return false
	}
	for i, n := range p.applied {
		if o := r.reg.get(uint32(i)); o != nil && n > o.applied {
			return true
		}
	}
	return false
}

// endScan raises the vector to what the servers of all parts held.
func (r *Replica) endScan() {
	held := make(map[uint32]uint64)
	for _, v := range r.scan.parts[0].vector {
		held[v.Index] = v.Number
	}
	for _, s := range r.scan.parts[1:] {
		next := make(map[uint32]uint64)
		for _, v := range s.vector {
			if n := min(held[v.Index], v.Number); n > 0 {
				next[v.Index] = n
			}
			if r.without("scan-max") {
				next[v.Index] = max(held[v.Index], v.Number)
			}
		}
		held = next
	}
	r.scan, r.copied = nil, true
	var raised []VectorEntry
	for index := range uint32(len(r.reg.list)) {
		o := r.reg.get(index)
		if o == nil || o.own {
			continue
		}
		if owner := r.owner(o); owner != nil && !r.silent(o, owner) { // no peer can hold what the node has not written
			held[index] = min(held[index], at(owner.applied, index))
		}
		if held[index] <= o.applied {
			continue
		}
		o.applied = held[index]
		o.since = r.now
		if !r.without("floor-kept") {
			r.log.forget(o)
		}
		r.move(o)
		raised = append(raised, VectorEntry{index, o.applied})
	}
	r.wakeClients()
	r.keep(nil, nil, raised...)
}

func (r *Replica) receiveScanBegin(p *peer, f *reader) {
	id, accepted := f.uint(), f.flag()
	vector := []VectorEntry{}
	// The vector leaves out what both replicas hold already.
	listed := make(map[uint32]bool)
	for range f.count(2) {
		o := p.origin(r, f.uint())
		n := f.limited(MaxNumber)
		if o != nil && !listed[o.Index] {
			vector = append(vector, VectorEntry{o.Index, n})
			listed[o.Index] = true
		}
	}
	s := p.part
	if f.err != nil {
		return
	}
	if accepted {
		p.gotScan, p.saidScan = 0, 0
	}
	if s == nil || s.id != id {
		return // this replica has given up the scan
	}
	if !accepted {
		r.release(s)
		s.notBefore = r.now.Mono + pullTimeout
		p.busyUntil = r.now.Mono + 2*pullTimeout
		return
	}
	for _, o := range r.reg.list {
		if o != nil && !listed[o.Index] && o.applied > 0 {
			vector = append(vector, VectorEntry{o.Index, o.applied})
		}
	}
	s.begun, s.vector = true, vector
	if r.without("raise-at-begin") {
		for _, v := range vector {
			if o := r.reg.get(v.Index); v.Number > o.applied {
				o.applied = v.Number
				r.move(o)
				r.keep(nil, nil, v)
			}
		}
	}
}

// receiveScanned merges records of a scan. The vector does not rise yet. Early records are out of order, so the start of the part does not move past them.
func (r *Replica) receiveScanned(p *peer, f *reader, early bool) error {
	id := f.uint()
	b := f.scanned(r.scratch[:0])
	r.scratch = b
	if f.err != nil {
		return fmt.Errorf("%w: scanned records", ErrProtocol)
	}
	p.gotScan += uint64(len(b) / entrySize)
	if p.gotScan >= p.saidScan+scanWindow/4 { // also after the scan was given up, so that it ends sooner
		p.saidScan = p.gotScan
		r.tell(p, frameWindow, p.gotScan)
	}
	s := p.part
	if s == nil || s.id != id || !s.begun {
		return nil
	}
	last, err := r.mergeAll(p, b, nil)
	if err != nil {
		// The scan cannot end without the record. The part is released, and tried again later.
		r.release(s)
		s.notBefore = r.now.Mono + refusedRetry
		if errors.Is(err, ErrQuota) {
			p.busyUntil = r.now.Mono + scanTimeout // another peer may not have the refused records
		}
		if errors.Is(err, ErrDefinition) {
			return err
		}
		return nil
	}
	if last != nil && !early {
		if next, ok := last.Key().next(); ok {
			s.from = next
		}
	}
	return nil
}

// mergeAll merges records with dots and returns the last one. It calls changed, if it is not nil, for each record that changed something.
func (r *Replica) mergeAll(p *peer, b []byte, changed func(*Record, Dot)) (last *Record, err error) {
	var records []Record
	var dots []Dot
	if !r.cfg.Client {
		records, dots = make([]Record, 0, len(b)/entrySize), make([]Dot, 0, len(b)/entrySize)
	}
	var meter *meter // of the node of the last record
	var metered string
	for i := 0; len(b) > 0; i, b = i+1, b[entrySize:] {
		if i%MaxRun == 0 {
			r.ahead(b, entrySize)
		}
		rec := (*Record)(b)
		theirs := dotOf(b[RecordSize:])
		var d Dot // stays 0 if the origin has been forgotten, but the content still counts
		if o := p.origin(r, uint64(theirs.Index())); o != nil && theirs.Index() != 0 {
			d = MakeDot(o.Index, theirs.Number())
			o.latest = max(o.latest, r.cfg.Deadline(rec))
		}
		node := p.name // the peer answers for content without a dot
		if d != 0 {
			node = r.reg.get(d.Index()).Node
		}
		if meter == nil || node != metered {
			meter, metered = r.meter(node), node
		}
		var m Merged
		refused := r.room(meter, node, p.name == node)
		if refused == nil {
			m, refused = r.store.Merge(rec, d, r.now, false)
		}
		if refused != nil {
			r.stats.Refused++
			r.stats.LastRefused = refused
			if err = refused; errors.Is(err, ErrQuota) {
				continue // the other records do not have to wait
			}
			break
		}
		switch {
		case !r.journals(m):
		case r.cfg.Client: // only a journal needs slices of its own
			r.out.Changed = append(r.out.Changed, *rec)
		default:
			records, dots = append(records, *rec), append(dots, d)
		}
		if m.Changed {
			meter.held++
			r.stats.ScannedNew++
			if changed != nil {
				changed(rec, d)
			}
		}
		if m.Unnamed || m.Changed && r.nameless(d) {
			r.addUnnamed(rec)
		}
		last = rec
		r.stats.Scanned++
	}
	r.keep(records, dots)
	return last, err
}

func (r *Replica) receiveScanEnd(p *peer, f *reader) {
	if s := p.part; s != nil && s.id == f.uint() && s.begun {
		s.done, s.peer, p.part = true, nil, nil
		if r.without("scan-vector-late") {
			s.vector = nil
			for i, n := range p.applied {
				s.vector = append(s.vector, VectorEntry{uint32(i), n})
			}
		}
	}
}
