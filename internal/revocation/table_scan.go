package revocation

import (
	"cmp"
	"slices"

	"github.com/revokd/revokd/ttlstore"
)

// Select calls fn with each record that is live at now and for whose dot (replication id) keep returns true, in the
// order of their fingerprints, beginning with from. It returns after about budget records, or when fn returns false.
// next is where to continue, and more is false at the end. Records written meanwhile may be missed. keep must be fast
// and must not call the table.
func (t *Table) Select(
	from Fingerprint, budget int, now int64, keep func(dot uint64) bool, fn func(Record, uint64) bool,
) (next Fingerprint, more bool) {
	sec := unixSeconds(now)
	k, more := t.store.Select(ttlstore.Key{Hi: from.Hi, Lo: from.Lo}, budget, func(it *ttlstore.Item) bool {
		return it.Deadline >= sec && keep(it.Data[1])
	}, func(it ttlstore.Item) bool {
		s, ok := t.snapshot.Load().byIndex[uint32(it.Data[2]>>32)]
		return !ok || fn(t.unpack(&it, s), it.Data[1])
	})
	return Fingerprint{k.Hi, k.Lo}, more
}

// Each calls fn with each record that is live at now and its dot (replication id), in any order. It works in batches,
// and returns after about budget records. Pass a zero from at first, and then the next of the previous call, until more
// is false. fn must be fast and must not call the table.
func (t *Table) Each(from Fingerprint, budget int, now int64, fn func(Record, uint64)) (next Fingerprint, more bool) {
	sec := unixSeconds(now)
	v := t.snapshot.Load()
	k, more := t.store.Each(ttlstore.Key{Hi: from.Hi, Lo: from.Lo}, budget, func(it *ttlstore.Item) {
		s, ok := v.byIndex[uint32(it.Data[2]>>32)]
		if !ok { // the shape was defined after Each began
			v = t.snapshot.Load()
			s, ok = v.byIndex[uint32(it.Data[2]>>32)]
		}
		if ok && it.Deadline >= sec {
			fn(t.unpack(it, s), it.Data[1])
		}
	})
	return Fingerprint{k.Hi, k.Lo}, more
}

// Census is the result of counting all records.
type Census struct {
	Kinds []KindCount // by shape and class, the most frequent first
	Keys  []KeyCount  // by fingerprint key, in the order of their numbers; only keys that have records
	// BlocksEnding counts the bans that need renewal: a release up to 0.9 has given them an end, which is no later
	// than the argument until of [Table.Census].
	BlocksEnding int
	// FilterWrong is the false positive rate of the table's Bloom filter, from 0 to 1.
	FilterWrong float64
}

// KindCount counts the live records of one shape and class.
type KindCount struct {
	Shape   Shape  // the claims that the records name
	Class   Class  // their kind of rule
	Records int    // how many are live
	Until   uint32 // the latest ExpiresAt, Unix seconds
}

// KeyCount counts the live records that were made under one fingerprint key.
type KeyCount struct {
	Number  uint8 // the key's number in the [Ring]
	Records int   // how many live records it has
	Endless int   // how many of them are [Endless] revocations, other than [Standing] rules
}

// recordsPerScanBatch is about how many records a full scan reads in one call of [Table.Each].
const recordsPerScanBatch = 4096

// isFormerBan reports whether r is a block for which a release up to 0.9 has chosen the end, 400 days or more ahead.
func (r *Record) isFormerBan() bool {
	return r.Class == ClassBlock && r.Flags&roundMask == 0 &&
		int64(r.ExpiresAt)*1000-r.Value >= (MaxCeiling-MaxAheadAbsolute).Milliseconds()
}

// isLogout reports whether a record of this shape and class revokes tokens that exist already, and no later ones.
func isLogout(s *Shape, c Class) bool {
	return c == ClassIssuedBefore || c == ClassDeny && !withdrawable(s, c)
}

// Census counts the records that are live at now, and the blocks that end by until. Both are jump-filtered times in
// Unix milliseconds. It takes about 50 ns for each record, so call Census from a timer and not in a request.
func (t *Table) Census(now, until int64) Census {
	type kind struct {
		shape ShapeID
		class Class
	}
	type count struct {
		records int
		until   uint32
	}

	sec := unixSeconds(now)
	untilSec := unixSeconds(until)
	var c Census
	counts := map[kind]count{}
	keys := [maxKeyNumber + 1]KeyCount{}
	v := t.snapshot.Load()
	from, more := Fingerprint{}, true
	for more {
		from, more = t.Each(from, recordsPerScanBatch, now, func(r Record, _ uint64) {
			k := kind{r.Shape, r.Class}
			counts[k] = count{counts[k].records + 1, max(counts[k].until, r.ExpiresAt)}
			keys[r.KeyNumber()].Records++
			if s := v.byID[r.Shape]; Endless(r.ExpiresAt, now) && s != nil && isLogout(&s.Shape, r.Class) {
				keys[r.KeyNumber()].Endless++
			}
			if r.isFormerBan() && r.ExpiresAt >= sec && r.ExpiresAt <= untilSec {
				c.BlocksEnding++
			}
		})
	}

	// Turn the counts into sorted lists.
	for k, n := range counts {
		if s, ok := t.Shape(k.shape); ok {
			c.Kinds = append(c.Kinds, KindCount{s, k.class, n.records, n.until})
		}
	}
	for number, n := range keys {
		if n.Records > 0 {
			c.Keys = append(c.Keys, KeyCount{uint8(number), n.Records, n.Endless})
		}
	}
	slices.SortFunc(c.Kinds, func(a, b KindCount) int {
		return cmp.Or(
			b.Records-a.Records,
			slices.Compare(a.Shape.Names, b.Shape.Names),
			cmp.Compare(a.Shape.Compared, b.Shape.Compared),
			int(a.Class)-int(b.Class),
		)
	})

	c.FilterWrong = t.store.FilterWrong()
	return c
}
