package revocation

// errStampTooFarAhead returns the error for a write that would need a timestamp more than [MaxAheadAbsolute] ahead of
// the wall clock to win over a stored one.
func errStampTooFarAhead() error {
	return &FieldError{
		Field: "stamp", Kind: "out_of_range", ValueKind: "time",
		Limit: "at most 60 s ahead: the clock of this node is behind",
	}
}

// StampPlan gives all records of a block or unblock one timestamp and returns it. The timestamp is larger than the
// argument above, and than the stored timestamps under both fingerprint keys, so that the later call wins despite clock
// skew. One that is more than [MaxAheadAbsolute] ahead of wall (Unix milliseconds) is refused with a *FieldError.
// records[i] must be the encoding of p.Revocations[i]. For other plans StampPlan changes nothing and returns 0.
func (t *Table) StampPlan(p Plan, records []Record, above, now, wall int64) (int64, error) {
	main := &records[len(records)-1]
	if !main.Stamped() {
		return 0, nil
	}
	if p.keepsStamps && above == 0 {
		return main.Value, nil
	}

	// Find the latest timestamp that this write must exceed.
	latest := above
	for i, r := range records {
		if !r.Stamped() { // skip the parts that accompany the block or unblock
			continue
		}
		twin, _ := t.twin(p.Revocations[i], now)
		for _, r := range [2]Record{r, twin} {
			if r.Class != 0 {
				existing, _, _ := t.Held(r, now)
				latest = max(latest, existing.Value)
			}
		}
	}

	// The records have the wall clock as their timestamp. Raise it if that is not late enough.
	if latest >= main.Value {
		latest++
		if latest > wall+MaxAheadAbsolute.Milliseconds() {
			return 0, errStampTooFarAhead()
		}
		for i := range records {
			r := &records[i]
			if !r.Stamped() {
				continue
			}
			r.Value = latest
			if r.Class == ClassUnblock {
				r.ExpiresAt = max(r.ExpiresAt, unblockExpiry(latest))
			}
		}
	}
	return main.Value, nil
}

// Superseded reports whether the block or unblock in p, written at stamp, has lost to an opposite write that is no
// older, under either fingerprint key.
func (t *Table) Superseded(p Plan, stamp, now int64) bool {
	for _, rev := range p.Revocations {
		twin, _ := t.twin(rev, now)
		for _, r := range [2]Record{t.Record(rev), twin} {
			if !r.Stamped() {
				continue
			}
			if existing, _, ok := t.Held(r, now); ok && existing.Class != rev.Class && existing.Value >= stamp {
				return true
			}
		}
	}
	return false
}

// Covering finds out whether the table has a revocation already. r is the encoding of rev. It returns the stored
// record, and the dot by which replication identifies it. covers reports that writing r would change nothing; only then
// may existing be the record under the other fingerprint key.
func (t *Table) Covering(rev Revocation, r Record, now int64) (existing Record, dot uint64, covers bool) {
	existing, dot, _ = t.Held(r, now)
	if dot != 0 && Covers(existing, r) {
		return existing, dot, true
	}

	// During a key rotation, the record may be stored under the other key.
	if twin, ok := t.twin(rev, now); ok {
		r.Fingerprint, r.Flags = twin.Fingerprint, twin.Flags
		if other, otherDot, ok := t.Held(r, now); ok && otherDot != 0 && Covers(other, r) {
			return other, otherDot, true
		}
	}
	return existing, dot, false
}
