package sim

import (
	"maps"
	"slices"
	"strings"

	"github.com/revokd/revokd/cluster/replication"
)

// disk is a host's fsynced state, which survives a crash.
type disk struct {
	records []dottedRecord
	byKey   map[replication.Key][]replication.Record // the same records, by key
	origins map[uint32]replication.Origin
	vector  map[uint32]uint64 // version vector, by origin index
	maxSeq  map[uint32]uint64 // by origin index: the highest sequence number in records
	voters  []byte            // persisted state of the voters machine
}

func newDisk() *disk {
	return &disk{
		byKey: make(map[replication.Key][]replication.Record), origins: make(map[uint32]replication.Origin),
		vector: make(map[uint32]uint64), maxSeq: make(map[uint32]uint64),
	}
}

// apply makes a journal batch durable.
func (d *disk) apply(h *host, b *batch) {
	for _, index := range b.dropped {
		delete(d.origins, index)
		delete(d.vector, index)
		delete(d.maxSeq, index)
	}
	for _, o := range b.origins {
		o.Fenced = o.Fenced && h.w.mutant != "fence-forgotten"
		d.origins[o.Index] = o
	}

	for i := range b.records {
		r := &b.records[i]
		dot := b.dots[i]
		d.records = append(d.records, dottedRecord{*r, dot})
		d.byKey[r.Key()] = append(d.byKey[r.Key()], *r)
		d.maxSeq[dot.Index()] = max(d.maxSeq[dot.Index()], dot.Number())
		if isBlockOrUnblock(r) {
			h.w.durableBlocks[*r] = true
		}
	}
	d.storeVector(h, b.vector)
}

// covers reports whether the records on disk, merged together, include the effect of r. Records that expire before r do
// not count, because a restart might no longer find them while r is still live.
func (d *disk) covers(r *replication.Record) bool {
	list := d.byKey[r.Key()]
	all := replication.Record{}
	for i := len(list) - 1; i >= 0; i-- {
		switch {
		case deadline(&list[i]) < deadline(r):
			continue
		case all == replication.Record{}:
			all = list[i]
		default:
			all = join(&all, &list[i])
		}
		if all == *r || join(&all, r) == all {
			return true
		}
	}
	return false
}

func (d *disk) describe(r *replication.Record) string {
	var b strings.Builder
	b.WriteString(describe(r) + "; on disk are")
	for i := range d.byKey[r.Key()] {
		b.WriteString(" (" + describe(&d.byKey[r.Key()][i]) + ")")
	}
	return b.String()
}

// storeVector stores version vector entries, and verifies that the disk has the records that they claim.
func (d *disk) storeVector(h *host, vector []replication.VectorEntry) {
	for _, v := range vector {
		old := d.vector[v.Index]
		d.vector[v.Index] = v.Number
		if o, ok := d.origins[v.Index]; ok && !h.w.large && !h.hasBitRot && h.rogue == nil {
			h.checkDiskRange(o.ID, old+1, v.Number)
		}
	}
}

// isLegacyOwnOrigin reports whether the named node wrote the origin with release 0.5 or earlier. Those releases fsynced
// each record before sending it, so the highest number on disk is also the origin's entry in the version vector.
func isLegacyOwnOrigin(o replication.Origin, node string) bool {
	return o.Node == node && !o.Partial && !o.Fenced
}

// downgrade rewrites the origins of h in the format of release 0.5, so that the next start simulates an upgrade. It
// skips origins with records that were sent but are not on disk: 0.5 fsynced before sending, so it never had that
// state.
func (d *disk) downgrade(h *host) {
	for index, o := range d.origins {
		n := uint64(len(h.w.originRecords[o.ID]))
		if o.Node == h.name && o.Partial && !o.Fenced && n > 0 && d.vector[index] == n && d.maxSeq[index] == n {
			o.Partial = false
			d.origins[index] = o
			delete(d.vector, index)
			h.w.result.Upgraded++
		}
	}
}

// restore replays the disk into the host's store, as node/journal_replay.go does. It returns the origins, the version
// vector, and the latest record deadline of each origin.
func (d *disk) restore(h *host) ([]replication.Origin, []replication.VectorEntry, map[uint32]uint32) {
	now := h.now()
	last := make(map[uint32]uint64)
	latest := make(map[uint32]uint32)
	// Simulate the deletion of old journal files, either a second or an hour after their records have expired.
	gone := now.Guarded - []int64{1000, 3_600_000}[h.w.rng.IntN(2)]
	d.records = slices.DeleteFunc(d.records, func(e dottedRecord) bool { return expired(&e.record, gone) })

	for i := range d.records {
		e := &d.records[i]
		h.store.defs[definitionID(&e.record)] = true
		last[e.dot.Index()] = max(last[e.dot.Index()], e.dot.Number())
		latest[e.dot.Index()] = max(latest[e.dot.Index()], deadline(&e.record))
		dot := e.dot
		o := d.origins[dot.Index()]
		if o.Fenced || o.Partial && dot.Number() > d.vector[o.Index] && h.w.mutant != "loose-dots-kept" {
			dot = 0
		}
		_, _ = h.store.Merge(&e.record, dot, now, false)
	}

	// Work out up to which number each origin is held, and which origins have ended.
	var origins []replication.Origin
	held := maps.Clone(d.vector)
	for _, index := range slices.Sorted(maps.Keys(d.origins)) {
		o := d.origins[index]
		h.originIDs[index] = o.ID
		own := isLegacyOwnOrigin(o, h.name)
		if own {
			held[index] = max(held[index], last[index], o.Sealed)
		}
		if o.Fenced && h.w.mutant != "fenced-vector-kept" {
			held[index] = 0
		} else if o.Node == h.name { // the run that wrote it has ended
			o.Sealed = max(o.Sealed, held[index])
		}
		if last[index] == 0 && (own || o.Sealed > 0 && held[index] >= o.Sealed) {
			o.Sealed = max(1, held[index])
			o.Expires = 1
			held[index] = o.Sealed
		}
		origins = append(origins, o)
	}

	var vector []replication.VectorEntry
	for _, index := range slices.Sorted(maps.Keys(held)) {
		if held[index] > 0 {
			vector = append(vector, replication.VectorEntry{Index: index, Number: held[index]})
		}
	}
	return origins, vector, latest
}
