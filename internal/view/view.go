// Package view has the code that a node and a client replica share. [Store] gives the state machine of cluster/replication access to a table of revocations.
// [Freshness] says how old a view is. [After] reads the header Revokd-After, and waits for the writes that it names.
//
// An Active verdict never comes from a view that is older than the caller allows. The package starts no goroutine. A Store may be used only while the lock of
// the state machine is held. A Freshness is immutable. The zero Store is not usable. The zero Freshness means that there is
// no view.
package view

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/clock"
	"github.com/revokd/revokd/internal/faults"
	"github.com/revokd/revokd/revocation"
)

// Store gives the state machine access to a table of revocations.
type Store struct {
	Table *revocation.Table
	// Trusted reports whether the wall clock may be used to judge records. Nil: never.
	Trusted func() bool
}

var _ replication.Store = (*Store)(nil)

// Encode returns a record in its encoded form.
func Encode(r revocation.Record) (out replication.Record) {
	_, _ = r.AppendBinary(out[:0])
	return out
}

// RetainUntil returns [revocation.Record.RetainUntil] of an encoded record.
func RetainUntil(rec *replication.Record) uint32 {
	return revocation.Record{
		Value: int64(binary.BigEndian.Uint64(rec[16:])), ExpiresAt: binary.BigEndian.Uint32(rec[32:]), Class: revocation.Class(rec[36]),
	}.RetainUntil()
}

// relayed is the additional tolerance for the times of a record that comes from another node than its own. That node has accepted the record by its own
// clock, perhaps a little earlier than this node would have.
const relayed = 10 * time.Minute

// Merge checks the structure of a record and merges it. It also checks the limits that bind every writer, unless this clock is not trusted. A record becomes
// more plausible as time passes. So a node with the right time does not refuse a record that another one has rightly accepted.
func (s *Store) Merge(rec *replication.Record, d replication.Dot, now replication.Now, direct bool) (replication.Merged, error) {
	r, err := revocation.ParseRecord(rec[:])
	if err != nil {
		return replication.Merged{}, err
	}
	if faults.Mutant("local-ttl") {
		r.ExpiresAt++
	}
	if s.Trusted != nil && s.Trusted() && !faults.Mutant("accept-future") {
		wall := now.Wall
		if !direct {
			wall += relayed.Milliseconds()
		}
		if err := r.Plausible(wall); err != nil {
			return replication.Merged{}, err
		}
	}
	delta, err := s.Table.Merge(r, uint64(d), now.Guarded, false)
	if errors.Is(err, revocation.ErrUnknownShape) {
		err = fmt.Errorf("%w: %w", replication.ErrDefinition, err)
	}
	return replication.Merged{Changed: delta.Changed, Unnamed: delta.Changed && delta.Dot == 0, Loose: delta.Loose}, err
}

// Ahead requests the memory that merging records with these keys needs.
func (s *Store) Ahead(keys []replication.Key) {
	var list [replication.MaxRun]revocation.Fingerprint
	n := min(len(keys), len(list))
	for i, k := range keys[:n] {
		list[i] = revocation.Fingerprint(k)
	}
	s.Table.Ahead(list[:n])
}

// Held returns the record that the table holds under the key of a record.
func (s *Store) Held(rec *replication.Record, now replication.Now) (replication.Record, replication.Dot, bool) {
	r, err := revocation.ParseRecord(rec[:])
	if err != nil {
		return replication.Record{}, 0, false
	}
	held, dot, ok := s.Table.Held(r, now.Guarded)
	return Encode(held), replication.Dot(dot), ok
}

// Scan returns live records in key order.
func (s *Store) Scan(from replication.Key, budget int, now replication.Now, keep func(replication.Dot) bool, fn func(*replication.Record, replication.Dot) bool) (replication.Key, bool) {
	var rec replication.Record // one for all records, because fn does not keep it
	next, more := s.Table.Select(revocation.Fingerprint(from), budget, now.Guarded,
		func(dot uint64) bool { return keep(replication.Dot(dot)) },
		func(r revocation.Record, dot uint64) bool {
			rec = Encode(r)
			return fn(&rec, replication.Dot(dot))
		})
	return replication.Key(next), more
}

// Each returns live records in any order.
func (s *Store) Each(from replication.Key, budget int, now replication.Now, fn func(*replication.Record, replication.Dot)) (replication.Key, bool) {
	var rec replication.Record
	next, more := s.Table.Each(revocation.Fingerprint(from), budget, now.Guarded, func(r revocation.Record, dot uint64) {
		rec = Encode(r)
		fn(&rec, replication.Dot(dot))
	})
	return replication.Key(next), more
}

// Size returns the number of records in the table.
func (s *Store) Size() int {
	records, _ := s.Table.Size()
	return records
}

// Early selects keeps, which must arrive before their cutoffs. Otherwise a spared session would be revoked during a scan.
func (s *Store) Early(now replication.Now) func(*replication.Record) bool {
	if !s.Table.Keeps(now.Guarded) {
		return nil
	}
	return func(rec *replication.Record) bool { return revocation.Class(rec[36]) == revocation.ClassKeep }
}

// Definition returns the encoded definition of a shape.
func (s *Store) Definition(id uint64) []byte {
	shape, ok := s.Table.Shape(revocation.ShapeID(id))
	if !ok {
		return nil
	}
	b, _ := shape.AppendBinary(nil)
	return b
}

// Define stores a shape for the time until its first record can arrive.
func (s *Store) Define(definition []byte, now replication.Now) error {
	shape, err := revocation.ParseShape(definition)
	if err != nil {
		return err
	}
	_, err = s.Table.Define(shape, uint32(now.Guarded/1000), now.Guarded, revocation.Unbound)
	return err
}

// Oldest is the age that is reported if there is no view.
const Oldest = time.Duration(math.MaxInt64)

// Freshness says up to which time, on the monotonic clock, a view has everything that the voters had.
type Freshness struct {
	quorum, all time.Duration
	known       bool
	alone       bool // this replica is a majority by itself
}

// NewFreshness converts the result of [replication.Replica.FreshSince].
func NewFreshness(quorum, all time.Duration) *Freshness {
	return &Freshness{quorum: quorum, all: all, known: true, alone: quorum == math.MaxInt64}
}

// Age returns the age of the view that a majority of the voters shares, or all of them.
func (f *Freshness) Age(now time.Duration, all bool) time.Duration {
	since := f.quorum
	if all {
		since = f.all
	}
	switch {
	case !f.known || since == math.MinInt64:
		return Oldest
	case since > now: // this replica itself
		return 0
	}
	return now - since
}

// Judge replaces Active by Unknown if the view is older than limit. Revoked does not depend on the age. If any is set, the age does not matter.
func (f *Freshness) Judge(v *revocation.Verdict, elapsed *clock.Elapsed, all, any bool, limit time.Duration) {
	if f.alone && !all { // no other node needs to be asked, and no clock
		return
	}
	v.Age = f.Age(elapsed.Recent(), all)
	if v.Status == revocation.Active && v.Age > limit && !any && !faults.Mutant("active-stale") {
		v.Status, v.Cause = revocation.Unknown, revocation.CauseStale
	}
}
