package replication

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// scan copies records from peers' stores when their replication logs no longer have them. Its parts are key ranges that
// cover the key space. Once all have arrived, this replica has every record that all those peers held at the start.
type scan struct {
	parts []*scanPart
}

// scanPart is an inclusive key range of a scan, served by one peer at a time.
type scanPart struct {
	from, to  Key           // from advances as records arrive, so an interrupted part can resume
	peer      *peer         // the peer that serves the part, if there is one
	id        uint64        // id of the request to that peer
	accepted  bool          // the peer has accepted the request
	vector    []VectorEntry // version vector of the serving peer when it accepted the request
	done      bool
	askedAt   time.Duration
	notBefore time.Duration // earliest time of the next request, after a failure
}

// unassignScanPart takes the key range s away from the peer serving it, so that the rest can be requested again. The
// records that have already arrived are only as current as that peer's version vector. So the vector is kept in an
// extra, finished part, which limits how far endScan raises this replica's vector.
func (r *Replica) unassignScanPart(s *scanPart) {
	s.peer.scanPart = nil
	s.peer = nil
	if s.accepted && r.scan != nil {
		r.scan.parts = append(r.scan.parts, &scanPart{done: true, vector: s.vector})
	}
	s.accepted = false
	s.vector = nil
}

// startScan begins a scan. If much is missing, several peers send parts of it at the same time.
func (r *Replica) startScan() {
	r.scan = &scan{}
	n := uint64(1)
	if !r.firstScanDone && r.wantsParallelScan() {
		n = parallelScanParts
	}

	step := (1<<63)/n*2 - 1
	for i := range n {
		s := &scanPart{from: Key{Hi: i * (step + 1)}, to: Key{i*(step+1) + step, ^uint64(0)}}
		r.scan.parts = append(r.scan.parts, s)
	}
	r.scan.parts[n-1].to = lastKey
	r.stats.Scans++
}

// wantsParallelScan reports whether to split a scan among peers. That pays off if there are several peers, and this
// replica is nearly empty: it holds less than an eighth of what the fullest peer holds. Even a new replica is rarely
// quite empty, because peers push their newest records before the scan begins.
func (r *Replica) wantsParallelScan() bool {
	var held, best uint64
	for _, o := range r.origins.byIndex {
		if o != nil && !o.own {
			held += o.applied
		}
	}

	servers := 0
	for _, p := range r.nodePeers {
		if !p.gotHello {
			continue
		}
		servers++
		var holds uint64
		for i, n := range p.applied {
			if o := r.origins.get(uint32(i)); o != nil && !o.own {
				holds += n
			}
		}
		best = max(best, holds)
	}
	return servers > 1 && 8*held < best
}

// runScan assigns the scan's key ranges to peers, and ends the scan when all have arrived. It also schedules the scans
// that this replica serves.
func (r *Replica) runScan() {
	r.scheduleServedScans()
	if r.scan == nil {
		return
	}

	done := true
	for _, part := range r.scan.parts {
		if part.done {
			continue
		}
		done = false
		if part.peer != nil && !part.accepted && r.now.Mono > part.askedAt+scanAcceptTimeout {
			// The peer has not answered, so try another.
			part.peer.busyUntil = r.now.Mono + scanAcceptTimeout
			r.unassignScanPart(part)
		}
		if part.peer != nil || r.now.Mono < part.notBefore {
			continue
		}

		if p := r.pickScanServer(); p != nil {
			p.lastRequestID++ // scans take their ids from the same counter as probes
			part.peer = p
			part.id = p.lastRequestID
			part.accepted = false
			part.askedAt = r.now.Mono
			p.scanPart = part
			p.scanRequestedAt = r.now.Mono
			p.vectorDue = true // send our version vector first, so that the server skips the records that we have
			r.queueFrame(p, frameScan, func(w *writer) {
				w.uint(part.id)
				w.key(part.from)
				w.key(part.to)
			})
		}
	}

	// A client that is reconnecting has no peer that is ahead of it. It must keep the scan anyway, to resume it in the
	// next session.
	betweenNodes := r.cfg.Client && !slices.ContainsFunc(r.nodePeers, func(p *peer) bool { return p.gotVector })
	if done {
		r.endScan()
	} else if !betweenNodes && !slices.ContainsFunc(r.nodePeers, r.peerIsAhead) {
		for _, part := range r.scan.parts { // abandon the scan: no peer has anything that this replica lacks
			if part.peer != nil {
				part.peer.scanPart = nil
			}
		}
		r.scan = nil
	}
}

// pickScanServer returns a peer that can serve a key range, or nil. It prefers the least recently asked peer, so that
// one that claims records it does not have cannot starve the others.
func (r *Replica) pickScanServer() (server *peer) {
	for _, p := range r.nodePeers {
		if !p.gotHello || p.scanPart != nil || r.now.Mono < p.busyUntil ||
			p.queuedBytes() >= maxQueuedBytes || !r.peerIsAhead(p) {
			continue
		}
		if server == nil || p.scanRequestedAt < server.scanRequestedAt {
			server = p
		}
	}
	return server
}

// peerIsAhead reports whether a peer holds records that this replica lacks.
func (r *Replica) peerIsAhead(p *peer) bool {
	for i, n := range p.applied {
		if o := r.origins.get(uint32(i)); o != nil && n > o.applied {
			return true
		}
	}
	return false
}

// endScan raises the version vector to the element-wise minimum of the vectors of the scan's servers.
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
		}
		held = next
	}

	r.scan = nil
	r.firstScanDone = true
	var raised []VectorEntry
	for index := range uint32(len(r.origins.byIndex)) {
		o := r.origins.get(index)
		if o == nil || o.own {
			continue
		}
		// Do not believe a number beyond what the origin's writer itself has reported.
		if owner := r.writerSession(o); owner != nil && !r.writerTimedOut(o, owner) {
			held[index] = min(held[index], entryAt(owner.applied, index))
		}
		if held[index] <= o.applied {
			continue
		}

		o.applied = held[index]
		o.progressAt = r.now
		r.log.forget(o)
		r.markChangedNow(o)
		raised = append(raised, VectorEntry{index, o.applied})
	}

	r.wakeClients()
	r.journal(nil, nil, raised...)
}

// receiveScanBegin handles a peer's reply to a scan request. If the peer accepts, the reply has the version vector that
// this replica may adopt when the scan is complete.
func (r *Replica) receiveScanBegin(p *peer, f *reader) {
	id := f.uint()
	accepted := f.flag()
	vector := []VectorEntry{}
	listed := make(map[uint32]bool)
	for range f.count(2) {
		o := p.origin(r, f.uint())
		n := f.uintUpTo(MaxNumber)
		if o != nil && !listed[o.Index] {
			vector = append(vector, VectorEntry{o.Index, n})
			listed[o.Index] = true
		}
	}

	s := p.scanPart
	if f.err != nil {
		return
	}
	if accepted {
		p.scanReceived = 0
		p.scanAckSent = 0
	}
	if s == nil || s.id != id {
		return // this replica has given up the scan
	}

	if !accepted {
		r.unassignScanPart(s)
		s.notBefore = r.now.Mono + pullTimeout
		p.busyUntil = r.now.Mono + 2*pullTimeout
		return
	}

	// The reply lists only the origins in which the peer is ahead. Use this replica's own entries for the others.
	for _, o := range r.origins.byIndex {
		if o != nil && !listed[o.Index] && o.applied > 0 {
			vector = append(vector, VectorEntry{o.Index, o.applied})
		}
	}
	s.accepted = true
	s.vector = vector
}

// receiveScanned merges records of a scan, without raising the version vector yet. If early is set, they were sent
// ahead of key order (see [Store.Early]), so they do not advance the key at which an interrupted scan would resume.
func (r *Replica) receiveScanned(p *peer, f *reader, early bool) error {
	id := f.uint()
	b := f.scannedRecords(r.entryBuf[:0])
	r.entryBuf = b
	if f.err != nil {
		return fmt.Errorf("%w: scanned records", ErrProtocol)
	}

	p.scanReceived += uint64(len(b) / entrySize)
	if p.scanReceived >= p.scanAckSent+scanWindow/4 { // acknowledge even an abandoned scan, so that its sender finishes
		p.scanAckSent = p.scanReceived
		r.queueUintFrame(p, frameWindow, p.scanReceived)
	}

	s := p.scanPart
	if s == nil || s.id != id || !s.accepted {
		return nil
	}
	last, err := r.mergeEntries(p, b, nil)
	if err != nil {
		// The scan cannot end without the record. The part is unassigned, and tried again later.
		r.unassignScanPart(s)
		s.notBefore = r.now.Mono + refusalBackoff
		if errors.Is(err, ErrQuota) {
			p.busyUntil = r.now.Mono + scanAcceptTimeout // another peer may not have the refused records
		}
		if errors.Is(err, ErrDefinition) {
			return err
		}
		return nil
	}

	// If the part is interrupted, it resumes after the last record merged.
	if last != nil && !early {
		if next, ok := last.Key().next(); ok {
			s.from = next
		}
	}
	return nil
}

// mergeEntries merges the records in b, each followed by its dot, and returns the last one merged. It calls changed, if
// not nil, for each record that changed the store.
func (r *Replica) mergeEntries(p *peer, b []byte, changed func(*Record, Dot)) (last *Record, err error) {
	var records []Record
	var dots []Dot
	if !r.cfg.Client {
		records = make([]Record, 0, len(b)/entrySize)
		dots = make([]Dot, 0, len(b)/entrySize)
	}
	var usage *quotaUsage // quota of the node that wrote the previous record
	var usageNode string
	for i := 0; len(b) > 0; i, b = i+1, b[entrySize:] {
		if i%MaxRun == 0 {
			r.prefetch(b, entrySize)
		}

		// Translate the dot from the peer's origin index to ours.
		rec := (*Record)(b)
		peerDot := decodeDot(b[RecordSize:])
		var d Dot // stays 0 if the origin has been forgotten; the record is merged anyway
		if o := p.origin(r, uint64(peerDot.Index())); o != nil && peerDot.Index() != 0 {
			d = MakeDot(o.Index, peerDot.Number())
			o.maxDeadline = max(o.maxDeadline, r.cfg.Deadline(rec))
		}

		node := p.name // a record without a dot is charged to the sender's quota
		if d != 0 {
			node = r.origins.get(d.Index()).Node
		}
		if usage == nil || node != usageNode {
			usage = r.usageOf(node)
			usageNode = node
		}
		var m Merged
		refused := r.checkQuota(usage, node, p.name == node)
		if refused == nil {
			m, refused = r.store.Merge(rec, d, r.now, false)
		}
		if refused != nil {
			r.stats.Refused++
			r.stats.LastRefused = refused
			err = refused
			if errors.Is(err, ErrQuota) {
				continue // records of other nodes may still fit their quotas
			}
			break
		}

		switch {
		case !r.mustJournal(m):
		case r.cfg.Client: // a client has no journal
			r.out.Changed = append(r.out.Changed, *rec)
		default:
			records = append(records, *rec)
			dots = append(dots, d)
		}
		if m.Changed {
			usage.records++
			r.stats.ScannedNew++
			if changed != nil {
				changed(rec, d)
			}
		}
		if m.Unnamed || m.Changed && r.needsReissue(d) {
			r.queueReissue(rec)
		}
		last = rec
		r.stats.Scanned++
	}

	r.journal(records, dots)
	return last, err
}

// receiveScanEnd marks the key range that the peer was sending as complete.
func (r *Replica) receiveScanEnd(p *peer, f *reader) {
	if s := p.scanPart; s != nil && s.id == f.uint() && s.accepted {
		s.done = true
		s.peer = nil
		p.scanPart = nil
	}
}
