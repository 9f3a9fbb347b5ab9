package replication

import (
	"slices"
	"time"
)

// raise is a change of the durable vector that waits for the disk.
type raise struct {
	token  uint64
	vector []VectorEntry
	at     time.Duration // when the host got the write
}

// written handles records that this node has written.
func (r *Replica) written(e Written) {
	o := r.reg.get(e.Index)
	if o != nil && o.Fenced {
		for i := range e.Records { // they were being written when another node was found to use the same numbers
			r.addUnnamed(&e.Records[i])
		}
		return
	}
	if o == nil || o.Node != r.cfg.Name || e.First != o.applied+1 {
		panic("replication: Written does not continue an origin of this node") // a bug in the host
	}
	for i := range e.Records {
		r.log.append(o, e.First+uint64(i), e.Records[i][:])
		o.latest = max(o.latest, r.cfg.Deadline(&e.Records[i]))
	}
	o.applied += uint64(len(e.Records))
	o.durable = o.applied
	r.meter(o.Node).held += len(e.Records)
	r.advance(o)
	r.out.Acks = true
	for i := range e.Unnamed {
		r.addUnnamed(&e.Unnamed[i])
	}
	for _, p := range r.order {
		r.wake(p)
		r.takeSample(p, o)
	}
	r.await(o, o.applied, e.Wait)
}

// journaled raises the durable vector after a write to disk.
func (r *Replica) journaled(token uint64) {
	n := 0
	for n < len(r.raises) && r.raises[n].token <= token { // raises is in the order of tokens
		r.raiseDurable(r.raises[n].vector)
		n++
	}
	r.raises = append(r.raises[:0], r.raises[n:]...)
	if len(r.raises) == 0 {
		r.unsynced = 0
	}
}

func (r *Replica) raiseDurable(vector []VectorEntry) {
	for _, v := range vector {
		if o := r.reg.get(v.Index); o != nil && v.Number > o.durable {
			r.confirm(o)
			o.durable = v.Number
			r.advance(o)
			r.out.Acks = true
		}
	}
}

// keep adds records to the journal writes of this step. When these records and all earlier ones are durable, the durable vector rises to vector. The vector
// goes to disk too, because peers rely on what this replica has reported as durable. If it did not claim the same records after a crash, views that count on it
// would lack records.
func (r *Replica) keep(records []Record, dots []Dot, vector ...VectorEntry) {
	switch {
	case r.cfg.Client:
		r.out.Changed = append(r.out.Changed, records...)
		r.raiseDurable(vector)
		return
	case len(records)+len(vector) == 0:
		return
	case len(records) == 0 && len(r.raises) == 0 && r.without("vector-not-journaled"), r.without("durable-early"):
		r.raiseDurable(vector)
		if len(records) == 0 {
			return
		}
	}
	n := len(r.out.Journal)
	if n == 0 || len(r.out.Journal[n-1].Records)+len(records) > maxJournaled {
		r.token++
		r.out.Journal = append(r.out.Journal, JournalWrite{Token: r.token})
		n++
	}
	r.unsynced += len(records)
	w := &r.out.Journal[n-1]
	if w.Records == nil {
		w.Records, w.Dots = records, dots
	} else {
		w.Records, w.Dots = append(w.Records, records...), append(w.Dots, dots...)
	}
	for _, v := range vector {
		if o := r.reg.get(v.Index); o != nil && o.awaited.here > o.durable {
			r.out.Sync = true
		}
		if i := slices.IndexFunc(w.Vector, func(e VectorEntry) bool { return e.Index == v.Index }); i >= 0 && len(vector) == 1 {
			w.Vector[i].Number = max(w.Vector[i].Number, v.Number)
		} else {
			w.Vector = append(w.Vector, v)
		}
	}
}

// flush remembers the vectors of this step's journal writes until the writes are durable.
func (r *Replica) flush() {
	for i := range r.out.Journal {
		w := &r.out.Journal[i]
		if len(r.raises) < maxRaises {
			r.raises = append(r.raises, raise{w.Token, slices.Clone(w.Vector), r.now.Mono})
			continue
		}
		// The disk has accepted nothing for a long time. The latest writes share one entry.
		last := &r.raises[len(r.raises)-1]
		last.token = w.Token
		for _, v := range w.Vector {
			if i := slices.IndexFunc(last.vector, func(e VectorEntry) bool { return e.Index == v.Index }); i >= 0 {
				last.vector[i].Number = max(last.vector[i].Number, v.Number)
			} else {
				last.vector = append(last.vector, v)
			}
		}
	}
}
