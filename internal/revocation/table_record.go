package revocation

// Record returns the record of a revocation under the table's primary key, like [Ring.Record]. It is faster if the
// table knows the shape.
func (t *Table) Record(r Revocation) Record {
	rec := t.primaryRecord(r)
	if !rec.Stamped() { // for a block or unblock, flagLong also says how long it is kept
		rec.Flags |= t.newRecordFlags()
	}
	return rec
}

// primaryRecord is [Table.Record] without [Table.newRecordFlags]. If r names a stored record by its fingerprint, the
// result stays under that record's key, which may not be the primary one.
func (t *Table) primaryRecord(r Revocation) Record {
	if r.stored != nil {
		return r.stored.record(&r)
	}

	v := t.snapshot.Load()
	if r.Class == classAttachment { // stores an [Attachment]
		return partRecord(&r, parent{}, v.ring.primary)
	}
	if r.IsPart() {
		return partRecord(&r, v.parents(&r)[v.ring.primary&1], v.ring.primary)
	}

	// If the table knows this shape and class, it has hashed the claim names already. Otherwise the ring hashes it all.
	s := v.findShape(r.Shape)
	if s == nil {
		return v.ring.Record(r)
	}
	e := s.findClass(r.Class.group(), v.ring.primary&1)
	if e == nil {
		return v.ring.Record(r)
	}
	return s.record(r, e, v.ring.primary)
}

// record returns the record of r under the key with this number. e is the state of its class under that key.
func (s *shape) record(r Revocation, e *shapeClass, number uint8) Record {
	return Record{
		Fingerprint: s.statesAfterNames[e.keySlot].hash(r.Match.values()).Xor(e.tweak),
		Value:       r.Value,
		Shape:       s.id,
		ExpiresAt:   r.ExpiresAt,
		Class:       r.Class,
		Reason:      r.Reason,
		Flags:       r.flags() | uint16(number),
	}
}

// Record returns the record of a revocation under the primary key.
func (r *Ring) Record(v Revocation) Record {
	rec := r.keys[r.primary&1].key.Record(v)
	rec.Flags |= uint16(r.primary)
	return rec
}

// twin returns the record that r would have under the non-primary fingerprint key, which the ring has during a key
// rotation. ok is false if the table cannot have such a record now.
func (t *Table) twin(r Revocation, now int64) (twin Record, ok bool) {
	v := t.snapshot.Load()
	otherSlot := 1 - v.ring.primary&1
	// There is no twin without a second key. Nor has a part ([Record.IsPart]) one, because it exists only under the key
	// of the record that it belongs to. A revocation that names a stored record has no claim values to hash.
	if v.ring.keys[otherSlot].key == (Key{}) || r.IsPart() || r.stored != nil {
		return Record{}, false
	}

	s := v.findShape(r.Shape)
	if s == nil {
		return Record{}, false
	}
	e := s.liveUnderOtherKey(r.Class.group(), 1-otherSlot, unixSeconds(now))
	if e == nil {
		return Record{}, false
	}
	return s.record(r, e, v.ring.keys[otherSlot].number), true
}

// newRecordFlags returns flagLong if the lifetime of some tokens exceeds [MaxCeiling].
func (t *Table) newRecordFlags() uint16 {
	if t.Policy().Ceiling > MaxCeiling {
		return flagLong
	}
	return 0
}
