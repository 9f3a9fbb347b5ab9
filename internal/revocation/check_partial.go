package revocation

// A partial table has only the records that were written after it was created. A client in Filter mode has such a
// table. A [Rest] answers for the older records, and this file has the checks that combine the two.

// Holding says whether a [Rest] has a record with a given fingerprint.
type Holding uint8

// The values of Holding.
const (
	Absent   Holding = iota // there is no record
	Present                 // there is a record, and Held has returned it
	Doubtful                // there may be a record
)

// Rest stands in for the records that a table lacks because it holds only the recent ones, as in a client in Filter
// mode. Held looks up one of the missing records. It may return [Doubtful] if all it has is a Bloom filter, and must be
// safe for concurrent use if [Table.CheckWith] is called concurrently.
type Rest interface {
	Held(f Fingerprint) (Record, Holding)
}

// CheckWith is like [Table.Check], for the records of the table and of rest together. Records with the same fingerprint
// are joined. It allocates nothing unless rest does.
//
// If the verdict depends on a Doubtful record, it is Unknown with [CauseUnanswered]. A Doubtful record never makes a
// token Revoked, but can turn Revoked into Unknown, because it may be an unblock or an exemption.
func (t *Table) CheckWith(c *Claims, now int64, rest Rest) Verdict {
	p := Pending{rest: rest}
	t.Begin(c, now, &p)
	return p.End()
}

// LiveClass says until when a shape may have live records of one class under one fingerprint key. ClassBlock includes
// unblocks.
type LiveClass struct {
	Shape Shape  // the claims that the records name
	Class Class  // their kind of rule
	Key   uint8  // the number of the fingerprint key in the [Ring]
	Until uint32 // the last Unix second in which one may be live, including [TableConfig.Slack]
	// MarkedFrom is the Unix second from which a check may rely on the wildcard index (parts_wildcards.go). By then the
	// records of earlier releases, which have no index entries, are gone. 0 means never.
	MarkedFrom uint32
}

// LiveClasses returns the shapes and classes that may have live records. If it is called after a scan of the table,
// such as [Table.Select], it covers every record that the scan has seen.
func (t *Table) LiveClasses(now int64) []LiveClass {
	sec := unixSeconds(now)
	var list []LiveClass

	v := t.snapshot.Load()
	for _, s := range v.shapes {
		for _, e := range s.classes {
			if until := e.horizon.Load(); until >= sec {
				markedFrom := uint32(0)
				if s.wildcardMask != 0 {
					markedFrom = addSaturating(e.unindexedUntil.Load(), 1)
				}
				list = append(list, LiveClass{s.Shape, e.class, v.ring.keys[e.keySlot].number, until, markedFrom})
			}
		}
	}
	return list
}

// Keeps reports whether the table may hold live exemptions ([ClassKeep]).
func (t *Table) Keeps(now int64) bool {
	sec := unixSeconds(now)
	for _, s := range t.snapshot.Load().shapes {
		for _, e := range s.classes {
			if e.class == ClassKeep && e.horizon.Load() >= sec && s.id != partShapeID {
				return true
			}
		}
	}
	return false
}

// Await makes checks look up the shape and class l although the table has no such records, because they are in a
// [Rest]. It does not block. Errors are those of [Table.Define], or match [ErrKey], or [ErrRecord] if the shape cannot
// have that class.
func (t *Table) Await(l LiveClass, now int64) error {
	if _, err := t.Define(l.Shape, min(l.Until, maxExpiresAt), now, Unbound); err != nil {
		return err
	}

	// enableLookups takes a record, so make one up. Its ExpiresAt and Flags are chosen such that the table ends up with
	// the same MarkedFrom as l.
	template := Record{Shape: l.Shape.ID(), Class: l.Class, ExpiresAt: l.Until, Flags: uint16(l.Key)}
	switch {
	case l.MarkedFrom > t.slack:
		template.ExpiresAt = l.MarkedFrom - 1 - t.slack
	case l.MarkedFrom != 0:
		template.Flags |= flagWildcardIndexed
	}
	_, err := t.enableLookups(template, l.Until, 0)
	return err
}
