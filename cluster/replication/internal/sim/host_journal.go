package sim

import (
	"maps"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// batch is one write to the journal.
type batch struct {
	own     bool
	renames bool
	lane    replication.Lane
	write   *write
	records []replication.Record
	dots    []replication.Dot
	token   uint64
	vector  []replication.VectorEntry
	mend    *mending // set if the batch rewrites records after a failed disk write

	taken   bool // the batch is part of the fsync in progress
	origins []replication.Origin
	dropped []uint32
}

// enqueue adds a batch. Records of peers wait for the next sync.
func (h *host) enqueue(b *batch) {
	h.queue = append(h.queue, b)
	if b.own || b.mend != nil {
		h.flush()
	}
}

func (h *host) flush() {
	h.due = len(h.queue) > 0 && !h.queue[len(h.queue)-1].taken
	h.sync()
}

// sync starts a group commit of all queued batches. Sequence numbers are assigned in the order in which batches reach
// the disk.
func (h *host) sync() {
	if h.syncing || !h.due || len(h.queue) == 0 {
		return
	}
	h.syncing, h.due = true, false
	n := len(h.queue)
	for _, b := range h.queue {
		h.assign(b)
	}
	// The batches of one group commit fail together.
	failed, reached := !h.w.calm && h.w.chance(0.005) || h.fails, h.w.chance(0.5) || h.fails
	h.fails = false
	d := h.w.between(h.w.syncs[0], h.w.syncs[1]) + h.slow
	if !h.w.calm && h.w.chance(0.02) {
		d *= 30
	}
	h.later(d, func() {
		list := h.queue[:n:n]
		h.queue = slices.Clone(h.queue[n:])
		h.syncing = false
		if h.w.now < h.refuses {
			failed, reached = true, false
		}
		missed := h.behind.missed
		for _, b := range list {
			if failed {
				h.failed(b, reached, missed)
			} else {
				h.committed(b)
			}
		}
		h.sync()
	})
}

func (h *host) assign(b *batch) {
	b.taken = true
	if b.own {
		h.number(b)
	}
	b.dropped = slices.Sorted(maps.Keys(h.dropped))
	for _, index := range slices.Sorted(maps.Keys(h.origins)) {
		b.origins = append(b.origins, h.origins[index])
	}
	clear(h.origins)
	clear(h.dropped)
}

// number assigns dots to the records of b, and starts a new origin if necessary.
func (h *host) number(b *batch) {
	if h.fenced {
		h.fenced, h.own = false, [2]ownOrigin{}
	}
	o := &h.own[b.lane]
	if o.id == 0 {
		id := replication.MakeOrigin(h.rng.Uint64(), b.lane)
		if h.same[b.lane] != 0 {
			id, h.same[b.lane] = h.same[b.lane], 0
		} else if h.w.broken == "reuse-epoch" {
			id = replication.MakeOrigin(mix(99, h.id), b.lane)
		}
		index, err := h.core.NewOrigin(id)
		if err != nil && h.w.broken == "reuse-epoch" {
			id = replication.MakeOrigin(h.rng.Uint64(), b.lane)
			index, err = h.core.NewOrigin(id)
		}
		if err != nil {
			h.w.failf("%s: %v", h.name, err)
			return
		}
		*o = ownOrigin{index: index, id: id}
		h.ids[index] = id
		h.origins[index] = replication.Origin{Index: index, ID: id, Node: h.name}
	}
	for i := range b.records {
		o.next++
		b.dots = append(b.dots, replication.MakeDot(o.index, o.next))
		h.w.newContent(o.id, o.next, &b.records[i])
	}
}

// failed handles a batch whose commit reported an error. Its sequence numbers are never reused. reached is true if the
// batch is on disk anyway, and missed if an earlier batch is not.
func (h *host) failed(b *batch, reached, missed bool) {
	if reached {
		if missed && b.mend == nil {
			b.vector = nil
		}
		h.disk.apply(h, b)
	} else {
		for _, o := range b.origins {
			if _, ok := h.origins[o.Index]; !ok && h.ids[o.Index] == o.ID {
				h.origins[o.Index] = o
			}
		}
		for _, index := range b.dropped {
			h.dropped[index] = true
		}
	}
	if !b.own {
		h.behind.missed, h.behind.mending = true, nil // recovery must start over
		h.w.result.Refusals++
		return
	}
	h.own[b.lane] = ownOrigin{}
	if b.write != nil {
		h.forget(b.write)
	}
}

// apply writes a batch to the disk. After a failed write it omits the version vector, which would make a restart claim
// the records of the failed batch.
func (h *host) apply(b *batch) {
	if h.behind.missed && b.mend == nil && h.w.broken != "vector-over-refused" {
		b.vector = nil
	}
	h.disk.apply(h, b)
}

// committed is called when a batch is durable.
func (h *host) committed(b *batch) {
	h.apply(b)
	switch {
	case b.mend != nil:
		if b.mend == h.behind.mending {
			h.mended(b.mend)
		}
		return
	case !b.own:
		if (len(b.records) > 0 || len(b.vector) > 0) && (!h.behind.missed || h.w.broken == "vector-over-refused") {
			h.step(replication.Journaled{Token: b.token})
		}
		return
	}
	if len(b.records) == 0 {
		return
	}
	e := replication.Written{Index: b.dots[0].Index(), First: b.dots[0].Number(), Records: b.records}
	now := h.now()
	full := h.store.full
	h.store.full = false // a real node checks for room before it commits
	defer func() { h.store.full = full }()
	for i := range b.records {
		h.store.defs[definition(&b.records[i])] = true
		if m, err := h.store.Merge(&b.records[i], b.dots[i], now, true); err == nil && m.Unnamed {
			e.Unnamed = append(e.Unnamed, b.records[i])
		}
		if b.renames {
			h.store.rename(&b.records[i], b.dots[i])
		}
	}
	if wr := b.write; wr != nil {
		wr.needs = append(wr.needs, b.dots[len(b.dots)-1])
		h.written(wr)
		e.Wait = wr.wait
	}
	h.step(e)
}

// housekeep periodically journals changed origins and retries failed disk writes.
func (h *host) housekeep(run int) {
	h.later(h.w.between(200*time.Millisecond, 400*time.Millisecond), func() {
		if h.run == run {
			if len(h.origins)+len(h.dropped) > 0 {
				h.enqueue(&batch{own: true})
			}
			h.mend()
			h.housekeep(run)
		}
	})
}
