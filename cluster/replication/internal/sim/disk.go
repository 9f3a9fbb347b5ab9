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
	byKey   map[replication.Key][]replication.Record // index of records
	origins map[uint32]replication.Origin
	vector  map[uint32]uint64
	voters  []byte
}

func newDisk() *disk {
	return &disk{byKey: make(map[replication.Key][]replication.Record), origins: make(map[uint32]replication.Origin), vector: make(map[uint32]uint64)}
}

func (d *disk) apply(h *host, b *batch) {
	for _, index := range b.dropped {
		delete(d.origins, index)
		delete(d.vector, index)
	}
	for _, o := range b.origins {
		o.Fenced = o.Fenced && h.w.broken != "fence-forgotten"
		d.origins[o.Index] = o
	}
	for i := range b.records {
		d.records = append(d.records, dottedRecord{b.records[i], b.dots[i]})
		d.byKey[b.records[i].Key()] = append(d.byKey[b.records[i].Key()], b.records[i])
	}
	d.raise(h, b.vector)
}

// covers reports whether a restart would recover at least r for as long as r is live. Records that expire before r do
// not count, because they may be gone by then.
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

func (d *disk) raise(h *host, vector []replication.VectorEntry) {
	for _, v := range vector {
		old := d.vector[v.Index]
		d.vector[v.Index] = max(old, v.Number)
		if o, ok := d.origins[v.Index]; ok && !h.w.large && !h.rotten && h.rogue == nil {
			h.checkDisk(o.ID, old+1, v.Number)
		}
	}
}

// restore replays the disk into the host's store, as package node does at startup. It returns the origins, the version
// vector, and the latest record deadline of each origin.
func (d *disk) restore(h *host) ([]replication.Origin, []replication.VectorEntry, map[uint32]uint32) {
	now := h.now()
	last, latest := make(map[uint32]uint64), make(map[uint32]uint32)
	gone := h.w.chance(0.5) // whether the journal files of expired records have been deleted
	for i := range d.records {
		e := &d.records[i]
		h.store.defs[definition(&e.record)] = true
		if gone && expired(&e.record, now.Guarded-1000) {
			continue
		}
		last[e.dot.Index()] = max(last[e.dot.Index()], e.dot.Number())
		latest[e.dot.Index()] = max(latest[e.dot.Index()], deadline(&e.record))
		dot := e.dot
		if d.origins[dot.Index()].Fenced {
			dot = 0
		}
		_, _ = h.store.Merge(&e.record, dot, now, false)
	}
	var origins []replication.Origin
	held := maps.Clone(d.vector)
	for _, index := range slices.Sorted(maps.Keys(d.origins)) {
		o := d.origins[index]
		h.ids[index] = o.ID
		own := o.Node == h.name && !o.Fenced && !o.Partial
		if own {
			held[index] = max(held[index], last[index], o.Sealed)
		}
		if last[index] == 0 && (own || o.Sealed > 0 && held[index] >= o.Sealed) {
			o.Sealed, o.Expires = max(1, held[index]), 1
			held[index] = o.Sealed
		}
		origins = append(origins, o)
	}
	var vector []replication.VectorEntry
	for _, index := range slices.Sorted(maps.Keys(held)) {
		vector = append(vector, replication.VectorEntry{Index: index, Number: held[index]})
	}
	return origins, vector, latest
}
