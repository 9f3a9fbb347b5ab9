package revocation

// Record is [Ring.Record] for the ring in force. It is faster if the table knows the shape.
func (t *Table) Record(r Revocation) Record {
	rec := t.record(r)
	rec.Flags |= t.flags()
	return rec
}

func (t *Table) record(r Revocation) Record {
	if r.stored != nil {
		return r.stored.record(&r)
	}
	v := t.snapshot.Load()
	if r.Class == classData {
		return partRecord(&r, parent{}, v.ring.primary)
	}
	if r.IsPart() {
		return partRecord(&r, v.parents(&r)[v.ring.primary&1], v.ring.primary)
	}
	s := v.find(r.Shape)
	if s == nil {
		return v.ring.Record(r)
	}
	e := s.findClass(r.Class.group(), v.ring.primary&1)
	if e == nil {
		return v.ring.Record(r)
	}
	return s.record(r, e, v.ring.primary)
}

func (s *shape) record(r Revocation, e *shapeClass, number uint8) Record {
	return Record{
		Fingerprint: s.starts[e.slot].hash(r.Match.values()).xor(e.tweak),
		Value:       r.Value, Shape: s.id, ExpiresAt: r.ExpiresAt, Class: r.Class, Reason: r.Reason, Flags: r.flags() | uint16(number),
	}
}

// Record returns the record of a revocation under the primary key.
func (r *Ring) Record(v Revocation) Record {
	rec := r.keys[r.primary&1].key.Record(v)
	rec.Flags |= uint16(r.primary)
	return rec
}

// Twin returns the record of r under the non-primary fingerprint key. ok is false if the table can hold no such record.
// For revokd's own packages only.
func (t *Table) Twin(r Revocation, now int64) (twin Record, ok bool) {
	v := t.snapshot.Load()
	other := 1 - v.ring.primary&1
	// A part (auxiliary record) exists only under the key of the record that it belongs to.
	if v.ring.keys[other].key == (Key{}) || r.IsPart() || r.stored != nil {
		return Record{}, false
	}
	s := v.find(r.Shape)
	if s == nil {
		return Record{}, false
	}
	e := s.otherLive(r.Class.group(), 1-other, unixSeconds(now))
	if e == nil {
		return Record{}, false
	}
	return s.record(r, e, v.ring.keys[other].number), true
}

// Long reports whether the table may hold records that last longer than [MaxCeiling], which releases before 0.5 refuse.
// For revokd's own packages only.
func (t *Table) Long() bool { return t.long.Load() || t.Policy().Ceiling > MaxCeiling }

// flags returns the flags that all new records of the table have.
func (t *Table) flags() uint16 {
	if t.Long() {
		return flagLong
	}
	return 0
}
