package sim

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
)

// store is a map-based model of revocation.Table that implements replication.Store.
type store struct {
	records      map[replication.Key]*dottedRecord
	keys         []replication.Key // the keys of all stored records, sorted for scans
	defs         map[uint64]bool
	mutant       mutantName
	full         bool        // if true, records with new keys are refused
	clockTrusted func() bool // if it is set and returns true, Merge rejects records with implausible times
	onNewKey     func(replication.Key)
	onChange     func(*replication.Record) // sees each record that has changed the store; may be nil
	onMerge      func(*replication.Record) // sees each record that is about to be merged; may be nil
}

type dottedRecord struct {
	record replication.Record
	dot    replication.Dot
}

func newStore(broken mutantName) *store {
	return &store{records: make(map[replication.Key]*dottedRecord), defs: make(map[uint64]bool), mutant: broken}
}

// Without is what the switches ask that the known bug replication-rules plants in package replication.
func (s *store) Without(rule string) bool { return rule == string(s.mutant) }

func compareKeys(a, b replication.Key) int {
	switch {
	case a.Hi < b.Hi || a.Hi == b.Hi && a.Lo < b.Lo:
		return -1
	case a == b:
		return 0
	}
	return 1
}

func deadline(r *replication.Record) uint32        { return parseRecord(r).RetainUntil() }
func definitionID(r *replication.Record) uint64    { return binary.BigEndian.Uint64(r[24:]) }
func expired(r *replication.Record, ms int64) bool { return int64(deadline(r)) < ms/1000 }

func parseRecord(r *replication.Record) revocation.Record {
	p, _ := revocation.ParseRecord(r[:]) // the simulator makes only valid ones
	return p
}

func encodeRecord(r revocation.Record) (out replication.Record) {
	_, _ = r.AppendBinary(out[:0])
	return out
}

// join returns the correct merge of two records with the same key. Unlike store.join, no planted bug affects it.
func join(a, b *replication.Record) replication.Record {
	return encodeRecord(revocation.Join(parseRecord(a), parseRecord(b)))
}

func (s *store) join(a, b *replication.Record) replication.Record {
	j := join(a, b)
	if s.mutant == "min-for-max" {
		x, y := parseRecord(a), parseRecord(b)
		r := parseRecord(&j)
		r.Value = min(x.Value, y.Value)
		return encodeRecord(r)
	}
	return j
}

// covers reports whether the stored record subsumes r, so that merging r would change nothing.
func (s *store) covers(r *replication.Record) bool {
	e := s.records[r.Key()]
	return e != nil && (e.record == *r || join(&e.record, r) == e.record)
}

func (*store) Ahead([]replication.Key) {}

func (s *store) Merge(
	r *replication.Record, d replication.Dot, now replication.Now, _ bool,
) (replication.Merged, error) {
	if !s.defs[definitionID(r)] {
		return replication.Merged{}, replication.ErrDefinition
	}
	p, err := revocation.ParseRecord(r[:])
	if err != nil {
		return replication.Merged{}, err
	}
	if s.clockTrusted != nil && s.clockTrusted() && s.mutant != "no-bounds" {
		if err := p.Plausible(now.Wall); err != nil {
			return replication.Merged{}, err
		}
	}

	if expired(r, now.Guarded) {
		return replication.Merged{}, nil
	}
	if s.full && s.records[r.Key()] == nil {
		return replication.Merged{}, errFull
	}
	if s.onMerge != nil {
		s.onMerge(r)
	}
	m := s.merge(r, d, now.Guarded)
	if m.Changed && s.onChange != nil {
		s.onChange(r)
	}
	return m, nil
}

var errFull = errors.New("full")

// merge joins r with the stored record without validating it. A result that equals neither of the two has no dot.
func (s *store) merge(r *replication.Record, d replication.Dot, guarded int64) replication.Merged {
	key := r.Key()
	e := s.records[key]
	if e != nil && expired(&e.record, guarded) {
		*e = dottedRecord{*r, d}
		return replication.Merged{Changed: true, Unnamed: d == 0}
	}
	if e == nil {
		s.records[key] = &dottedRecord{*r, d}
		i, _ := slices.BinarySearchFunc(s.keys, key, compareKeys)
		s.keys = slices.Insert(s.keys, i, key)
		if s.onNewKey != nil {
			s.onNewKey(key)
		}
		return replication.Merged{Changed: true, Unnamed: d == 0}
	}

	switch joined := s.join(&e.record, r); joined {
	case e.record:
		if e.dot != 0 || *r != e.record || d == 0 {
			return replication.Merged{Loose: e.dot == 0}
		}
		e.dot = d
		return replication.Merged{Changed: true}
	case *r:
		*e = dottedRecord{*r, d}
	default:
		*e = dottedRecord{joined, 0}
		if s.mutant == "one-of-two-dots" {
			e.dot = d
		}
	}
	return replication.Merged{Changed: true, Unnamed: e.dot == 0}
}

// setDot gives the stored record the dot d, if it equals r.
func (s *store) setDot(r *replication.Record, d replication.Dot) {
	if e := s.records[r.Key()]; e != nil && e.record == *r {
		e.dot = d
	}
}

func (s *store) Held(r *replication.Record, now replication.Now) (replication.Record, replication.Dot, bool) {
	e := s.records[r.Key()]
	if e == nil || expired(&e.record, now.Guarded) {
		return replication.Record{}, 0, false
	}
	return e.record, e.dot, true
}

func (s *store) Scan(
	from replication.Key, budget int, now replication.Now, keep func(replication.Dot) bool,
	fn func(*replication.Record, replication.Dot) bool,
) (replication.Key, bool) {
	i, _ := slices.BinarySearchFunc(s.keys, from, compareKeys)
	for ; i < len(s.keys); i++ {
		budget--
		if budget < 0 {
			return s.keys[i], true
		}
		e := s.records[s.keys[i]]
		if expired(&e.record, now.Guarded) || !keep(e.dot) {
			continue
		}
		r := e.record
		if !fn(&r, e.dot) {
			if i+1 == len(s.keys) {
				return replication.Key{}, false
			}
			return s.keys[i+1], true
		}
	}
	return replication.Key{}, false
}

func (s *store) Each(
	from replication.Key, budget int, now replication.Now, fn func(*replication.Record, replication.Dot),
) (replication.Key, bool) {
	return s.Scan(from, budget, now, func(replication.Dot) bool {
		return true
	}, func(r *replication.Record, d replication.Dot) bool {
		fn(r, d)
		return true
	})
}

func (s *store) Size() int { return len(s.records) }

// Early selects a pseudo-random half of the records, in place of the exemptions that production sends first.
func (s *store) Early(replication.Now) func(*replication.Record) bool {
	return func(r *replication.Record) bool { return digest(r)&1 == 0 }
}

func (s *store) Definition(id uint64) []byte {
	if !s.defs[id] {
		return nil
	}
	return binary.BigEndian.AppendUint64(nil, id)
}

func (s *store) Define(b []byte, _ replication.Now) error {
	if len(b) != 8 {
		return replication.ErrProtocol
	}
	s.defs[binary.BigEndian.Uint64(b)] = true
	return nil
}

// digest is a cheap stand-in for the keyed hash of anti-entropy.
func digest(r *replication.Record) uint64 {
	h := uint64(0x9e3779b97f4a7c15)
	for i := 0; i < len(r); i += 8 {
		h = mix(h, binary.BigEndian.Uint64(r[i:]))
	}
	return h
}

func mix(h, v uint64) uint64 {
	h ^= v
	h *= 0xff51afd7ed558ccd
	h ^= h >> 32
	h *= 0xc4ceb9fe1a85ec53
	return h ^ h>>29
}
