package revocation

// Record returns the record of a revocation under this key.
func (k Key) Record(r Revocation) Record {
	if r.IsPart() {
		of := parent{
			k.stateAfterNames(r.part.parentShape.Names).hash(r.Match.values()),
			tweak(r.part.parentShape, r.part.parentClass).Hi,
		}
		return partRecord(&r, of, 0)
	}
	return Record{
		Fingerprint: k.fingerprint(r.Match, r.Shape, r.Class),
		Value:       r.Value,
		Shape:       r.Shape.ID(),
		ExpiresAt:   r.ExpiresAt,
		Class:       r.Class,
		Reason:      r.Reason,
		Flags:       r.flags(),
	}
}

// flags returns the flags of r's record, without the number of the fingerprint key.
func (r *Revocation) flags() uint16 {
	flags := writtenFlags | r.extraFlags
	if r.hasIndexEntries {
		flags |= flagWildcardIndexed
	}
	if r.tagged {
		flags |= flagTagged
	}
	if r.Class == ClassBlock && r.ExpiresAt > unblockExpiry(r.Value) {
		flags |= flagLong
	}
	return flags
}
