package replication

import (
	"cmp"
	"slices"
	"time"
)

// permitTimeout is how long an idle scan may keep its permit to read the store. There are only Config.Scans permits,
// and a stalled peer must not starve the others.
const permitTimeout = time.Second

// servedScan is a scan that this replica sends to a peer.
type servedScan struct {
	id uint64
	scanIterator
	shared      *sharedScan   // batches shared with other clients; if nil, the scan reads the store
	nextBatch   int           // number of the next batch to take from shared
	sentAt      time.Duration // when the last batch was sent, the scan began, or it got its permit
	hasPermit   bool          // the scan holds one of the Config.Scans permits to read the store
	needsPermit bool          // the peer is ready for a batch, but the scan has no permit
}

// scanIterator is an iterator over a key range of the store.
type scanIterator struct {
	scanCursor
	to         Key      // last key of the range, inclusive
	begin      Key      // start of the range, to which the scan returns after the Store.Early records
	peerVector []uint64 // the peer's version vector when it asked; covered records are skipped
}

// scanCursor is the place at which a scan of the store continues.
type scanCursor struct {
	from    Key
	isEarly func(*Record) bool // selects the records that go first; nil once they have been sent
	ended   bool
}

// scanBatch describes one batch of a scan: the records that go into one message.
type scanBatch struct {
	frame         frameType
	records       int
	origins       []*origin // origins that the records' dots refer to, sorted by index
	definitionIDs []uint64  // ids of the definitions that the records need, sorted
	next          scanCursor
}

// receiveScan accepts or refuses a peer's request for a scan. fillScan sends the records.
func (r *Replica) receiveScan(p *peer, f *reader) {
	id := f.uint()
	from := f.key()
	to := f.key()
	if f.err != nil || r.cfg.Client {
		return
	}

	s := p.servedScan
	if s != nil { // the peer has given up the earlier scan
		r.endServedScan(p)
	} else {
		s = new(servedScan)
	}
	*s = servedScan{id: id, scanIterator: scanIterator{scanCursor: scanCursor{from: from}, to: to}, sentAt: r.now.Mono}

	// The reply must describe each origin in it that the peer does not know yet. If these are too many, refuse the scan
	// and send the version vector, which describes them over several messages.
	undefined := 0
	for _, o := range r.origins.byIndex {
		if o != nil && o.applied > entryAt(p.applied, o.Index) && entryAt(p.sentOrigins, o.Index).id != o.ID {
			undefined++
		}
	}
	if undefined > maxScanNewOrigins {
		p.vectorDue = true
	}

	p.queue(func(w *writer) {
		var vector []VectorEntry
		accepted := undefined <= maxScanNewOrigins && r.admitScan(p, s)
		if accepted {
			vector = r.beginServedScan(p, s)
		}

		w.beginFrame(frameScanBegin)
		w.uint(s.id)
		w.flag(accepted)
		w.uint(uint64(len(vector)))
		for _, v := range vector {
			w.uint(uint64(v.Index))
			w.uint(v.Number)
		}
		w.endFrame()
	})
	r.wake(p)
}

// admitScan finds a source of records for the new scan s: a [sharedScan], or else one of the Config.Scans permits to
// read the store. It returns false if neither is available.
func (r *Replica) admitScan(p *peer, s *servedScan) bool {
	s.shared = r.sharedScanFor(p, s)
	s.hasPermit = s.shared == nil && r.freePermits() > 0
	return s.shared != nil || s.hasPermit
}

// beginServedScan starts serving s, and returns the version vector entries that the peer will gain by the scan.
func (r *Replica) beginServedScan(p *peer, s *servedScan) (vector []VectorEntry) {
	r.scanningPeers = insertSorted(r.scanningPeers, p, comparePeers)
	p.servedScan = s
	p.scanSent = 0
	p.scanAcked = 0
	s.peerVector = slices.Clone(p.applied)
	s.begin = s.from
	s.isEarly = r.store.Early(r.now)

	for _, o := range r.origins.byIndex {
		if o == nil {
			continue
		}
		held := o.applied
		if s.shared != nil {
			held = s.shared.vector[o] // a shared scan may lack records written after it began
		}
		if held > entryAt(s.peerVector, o.Index) {
			r.queueOrigin(p, o)
			vector = append(vector, VectorEntry{o.Index, held})
		}
	}
	return vector
}

func (r *Replica) endServedScan(p *peer) {
	if p.servedScan.hasPermit {
		r.scheduleScansAt = 0
	}
	p.servedScan = nil
	r.scanningPeers = deleteSorted(r.scanningPeers, p)
}

// freePermits returns the number of further scans that may read the store.
func (r *Replica) freePermits() int {
	free := r.cfg.Scans
	for _, p := range r.scanningPeers {
		if p.servedScan.hasPermit {
			free--
		}
	}
	return free
}

// scheduleServedScans redistributes the permits to read the store: stalled scans lose theirs, and waiting scans get the
// free ones. It also detaches long-stalled scans from their [sharedScan], so that its cache can be freed.
func (r *Replica) scheduleServedScans() {
	if r.now.Mono < r.scheduleScansAt {
		return
	}

	free := r.cfg.Scans
	r.scheduleScansAt = r.now.Mono + permitTimeout
	for _, p := range r.scanningPeers {
		s := p.servedScan
		switch {
		case s.hasPermit && r.now.Mono < s.sentAt+permitTimeout:
			free--
			r.scheduleScansAt = min(r.scheduleScansAt, s.sentAt+permitTimeout)
		case s.hasPermit:
			s.hasPermit = false
		case r.now.Mono >= s.sentAt+sharedStallTimeout:
			s.shared = nil
		}
	}

	for _, p := range r.scanningPeers {
		if s := p.servedScan; s.needsPermit && free > 0 {
			free--
			s.hasPermit = true
			s.needsPermit = false
			s.sentAt = r.now.Mono
			r.wake(p)
		}
	}
}

// fillScan writes the next batch of the scan that this replica serves to the peer. Even an empty batch is sent, so that
// the host calls Fill again and the scan continues.
func (r *Replica) fillScan(w *writer, p *peer) {
	s := p.servedScan
	if s == nil || s.needsPermit || p.scanSent >= p.scanAcked+scanWindow {
		return
	}

	// Take the batch from the shared scan if there is one. Reading the store needs a permit.
	var sent scanBatch
	cached := r.nextSharedBatch(s)
	if cached == nil && !s.hasPermit {
		s.hasPermit = r.freePermits() > 0
	}
	switch {
	case cached != nil:
		sent = cached.scanBatch
		r.fillDependencies(w, p, sent)
		cached.write(w, s.id)
	case s.hasPermit:
		var entries []byte
		sent, entries = r.readBatch(&s.scanIterator)
		r.fillDependencies(w, p, sent)
		w.scanBatch(sent.frame, s.id, entries)
	default:
		s.needsPermit = true
		return
	}

	s.scanCursor = sent.next
	s.sentAt = r.now.Mono
	p.scanSent += uint64(sent.records)
	r.stats.ScanSent += uint64(sent.records)
	if s.ended {
		w.beginFrame(frameScanEnd)
		w.uint(s.id)
		w.endFrame()
		r.endServedScan(p)
	}
}

// readBatch reads the next batch of a scan from the store. entries has its records with their dots, and is valid until
// r.entryBuf is used again.
func (r *Replica) readBatch(it *scanIterator) (batch scanBatch, entries []byte) {
	entries = r.entryBuf[:0]
	next, more := r.store.Scan(it.from, scanBudget, r.now, func(d Dot) bool {
		o := r.origins.get(d.Index())
		return o == nil || d.Number() > entryAt(it.peerVector, d.Index())
	}, func(rec *Record, d Dot) bool {
		if it.to.less(rec.Key()) {
			return false
		}
		if it.isEarly != nil && !it.isEarly(rec) {
			return true
		}

		if o := r.origins.get(d.Index()); o != nil {
			batch.origins = insertSorted(batch.origins, o, func(a, b *origin) int {
				return cmp.Compare(a.Index, b.Index)
			})
		} else {
			d = 0
		}
		batch.definitionIDs = insertSorted(batch.definitionIDs, r.cfg.DefinitionID(rec), cmp.Compare)
		entries = appendDot(append(entries, rec[:]...), d)
		batch.records++
		return batch.records < r.cfg.ScanPiece
	})
	r.entryBuf = entries

	// If some records must be sent first (see [Store.Early]), the range is read twice: once for those, and then from
	// the start for all records.
	batch.frame = frameScanned
	batch.next = scanCursor{from: next, isEarly: it.isEarly, ended: !more || it.to.less(next)}
	if it.isEarly != nil {
		batch.frame = frameEarly
		if batch.next.ended {
			batch.next = scanCursor{from: it.begin}
		}
	}
	return batch, entries
}

// insertSorted inserts v into the sorted list, unless it is already there.
func insertSorted[T any](list []T, v T, compare func(a, b T) int) []T {
	i, found := slices.BinarySearchFunc(list, v, compare)
	if found {
		return list
	}
	return slices.Insert(list, i, v)
}

// fillDependencies writes the origins and definitions that the records of c refer to, unless the peer already has them.
func (r *Replica) fillDependencies(w *writer, p *peer, c scanBatch) {
	for _, o := range c.origins {
		r.fillOrigin(w, p, o)
	}
	for _, id := range c.definitionIDs {
		r.fillDefinition(w, p, id)
	}
}

// scanBatch writes one batch of a scan as frames of up to scanFrameRecords records. An empty batch still gets a frame.
func (w *writer) scanBatch(t frameType, id uint64, entries []byte) {
	for len(entries) > scanFrameRecords*entrySize {
		w.scannedRecords(t, id, entries[:scanFrameRecords*entrySize])
		entries = entries[scanFrameRecords*entrySize:]
	}
	w.scannedRecords(t, id, entries)
}
