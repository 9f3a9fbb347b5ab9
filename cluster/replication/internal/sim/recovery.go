package sim

import (
	"github.com/revokd/revokd/cluster/replication"
)

// behind is a host's recovery state after its disk has failed to write records from peers. As in package node, the
// store keeps merging while the durable version vector stands still. When the disk works again, everything above that
// vector is rewritten from memory.
type behind struct {
	missed   bool
	mending  *mending
	owed     map[uint32]uint64 // version vector entries of batches queued since recovery began
	lastSent uint64            // token of the latest journal write
}

// mending is one attempt to rewrite the missed records from memory.
type mending struct {
	token  uint64
	vector []replication.VectorEntry
	from   replication.Key
	last   bool
}

// mendPiece is how many records go into one batch.
const mendPiece = 7

// keep queues a batch of records from peers for the disk, unless a later recovery will cover it.
func (h *host) keep(b *batch) {
	m := &h.behind
	m.lastSent = b.token
	if m.missed && m.mending == nil && h.w.broken != "vector-over-refused" {
		return
	}
	if m.missed && h.w.broken != "vector-over-refused" {
		// Recovery is running, so the records can be written now. Their version vector and token must wait until all
		// earlier records have been rewritten.
		for _, v := range b.vector {
			m.owed[v.Index] = max(m.owed[v.Index], v.Number)
		}
		b.token, b.vector = 0, nil
	}
	h.enqueue(b)
}

// mend starts the recovery from failed writes, once the disk works again.
func (h *host) mend() {
	m := &h.behind
	if !m.missed || m.mending != nil || h.w.now < h.refuses || len(h.queue) > 0 {
		return
	}
	m.mending, m.owed = &mending{token: m.lastSent, vector: h.core.Vector()}, make(map[uint32]uint64)
	h.piece(m.mending)
}

func (h *host) piece(m *mending) {
	b := &batch{mend: m}
	durable := h.core.DurableVector()
	next, more := h.store.Scan(m.from, 1000, h.now(), func(d replication.Dot) bool {
		return d.Index() == 0 || int(d.Index()) >= len(durable) || d.Number() > durable[d.Index()]
	}, func(r *replication.Record, d replication.Dot) bool {
		b.records, b.dots = append(b.records, *r), append(b.dots, d)
		return len(b.records) < mendPiece
	})
	m.from, m.last = next, !more
	if m.last {
		b.vector = m.vector
	}
	h.enqueue(b)
}

func (h *host) mended(m *mending) {
	if !m.last {
		h.piece(m)
		return
	}
	token, owed := h.behind.lastSent, &batch{}
	for index := range uint32(len(h.core.DurableVector())) {
		if number := h.behind.owed[index]; number > 0 {
			owed.vector = append(owed.vector, replication.VectorEntry{Index: index, Number: number})
		}
	}
	h.behind.missed, h.behind.mending, h.behind.owed = false, nil, nil
	owed.token = token
	if len(owed.vector) > 0 {
		h.enqueue(owed)
		h.flush()
	}
	h.step(replication.Journaled{Token: m.token})
}
