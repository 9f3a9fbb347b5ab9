// Package view holds the code with which nodes and clients alike maintain their view: their local copy, or replica, of
// the cluster's revocations. [Store] adapts a table of revocations to the state machine of cluster/replication.
// [Freshness] tracks a replica's staleness. [After] handles the consistency tokens of the header Revokd-After, and
// waits for the writes that they name. [LateTokens] reports a fault of the issuer.
//
// A replica that is staler than the caller allows never gives an Active verdict. Only [Together] starts goroutines. A
// Store may be used only under the lock of the state machine, and its zero value is not usable. A Freshness is
// immutable, and its zero value means that the replica has never caught up.
package view

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
)

// Store implements [replication.Store] on a table of revocations.
type Store struct {
	Table *revocation.Table
	// Trusted reports whether the wall clock is reliable enough to validate the times in records. If it is nil, those
	// times are never validated.
	Trusted func() bool
	// Mends is set on a node, which follows each merge with [revocation.Table.Mend].
	Mends bool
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
		Value: int64(binary.BigEndian.Uint64(rec[16:])), ExpiresAt: binary.BigEndian.Uint32(rec[32:]),
		Class: revocation.Class(rec[36]),
		Flags: binary.BigEndian.Uint16(rec[38:]),
	}.RetainUntil()
}

// relayTolerance is how much further in the future a record's times may be if it comes from a node other than its
// writer. The relaying node accepted the record by its own clock, which may be a little ahead of this node's.
const relayTolerance = 10 * time.Minute

// Merge validates a record and merges it into the table with the version d. direct says that it comes straight from the
// node that wrote it. If the clock is trusted, Merge also rejects times too far in the future. That check only loosens
// as time passes, so a node with a correct clock never rejects a record that another node rightly accepted.
func (s *Store) Merge(
	rec *replication.Record, d replication.Dot, now replication.Now, direct bool,
) (replication.Merged, error) {
	r, err := revocation.ParseRecord(rec[:])
	if err != nil {
		return replication.Merged{}, err
	}
	if s.Trusted != nil && s.Trusted() {
		wall := now.Wall
		if !direct {
			wall += relayTolerance.Milliseconds()
		}
		if err := r.Plausible(wall); err != nil {
			return replication.Merged{}, err
		}
	}

	delta, err := s.Table.Merge(r, uint64(d), now.Guarded, false)
	if errors.Is(err, revocation.ErrUnknownShape) {
		err = fmt.Errorf("%w: %w", replication.ErrDefinition, err)
	}
	if s.Mends {
		delta = s.Table.Mend(delta, now.Guarded)
	}
	return replication.Merged{Changed: delta.Changed, Unnamed: delta.Changed && delta.Dot == 0, Loose: delta.Loose}, err
}

// Ahead prefetches the cache lines that merging records with these keys will touch.
func (s *Store) Ahead(keys []replication.Key) {
	var list [replication.MaxRun]revocation.Fingerprint
	n := min(len(keys), len(list))
	for i, k := range keys[:n] {
		list[i] = revocation.Fingerprint(k)
	}
	s.Table.Ahead(list[:n])
}

// Held returns the record that the table holds under the same key as rec, and that record's version.
func (s *Store) Held(rec *replication.Record, now replication.Now) (replication.Record, replication.Dot, bool) {
	r, err := revocation.ParseRecord(rec[:])
	if err != nil {
		return replication.Record{}, 0, false
	}
	held, dot, ok := s.Table.Held(r, now.Guarded)
	return Encode(held), replication.Dot(dot), ok
}

// Scan returns live records in key order.
func (s *Store) Scan(
	from replication.Key, budget int, now replication.Now, keep func(replication.Dot) bool,
	fn func(*replication.Record, replication.Dot) bool,
) (replication.Key, bool) {
	var rec replication.Record // reused for all records, because fn does not retain it
	next, more := s.Table.Select(revocation.Fingerprint(from), budget, now.Guarded,
		func(dot uint64) bool { return keep(replication.Dot(dot)) },
		func(r revocation.Record, dot uint64) bool {
			rec = Encode(r)
			return fn(&rec, replication.Dot(dot))
		})
	return replication.Key(next), more
}

// Each returns live records in any order.
func (s *Store) Each(
	from replication.Key, budget int, now replication.Now, fn func(*replication.Record, replication.Dot),
) (replication.Key, bool) {
	var rec replication.Record
	next, more := s.Table.Each(revocation.Fingerprint(from), budget, now.Guarded,
		func(r revocation.Record, dot uint64) {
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

// Early returns a predicate for the records that must be sent first when the table is copied to a peer, or nil if there
// are none. These records exempt one session from a logout of all sessions of a user. If the logout arrived first, the
// peer would reject that session until the exemption followed.
func (s *Store) Early(now replication.Now) func(*replication.Record) bool {
	if !s.Table.Keeps(now.Guarded) {
		return nil
	}
	return func(rec *replication.Record) bool { return revocation.Class(rec[36]) == revocation.ClassKeep }
}

// Definition returns the encoding of the shape (the claim names of a record) with this id, or nil if it is unknown.
func (s *Store) Definition(id uint64) []byte {
	shape, ok := s.Table.Shape(revocation.ShapeID(id))
	if !ok {
		return nil
	}
	b, _ := shape.AppendBinary(nil)
	return b
}

// Define registers an encoded shape (a set of claim names) from a peer. The table keeps the unused shape long enough
// for the first record that uses it to arrive.
func (s *Store) Define(definition []byte, now replication.Now) error {
	shape, err := revocation.ParseShape(definition)
	if err != nil {
		return err
	}
	_, err = s.Table.Define(shape, uint32(now.Guarded/1000), now.Guarded, revocation.Unbound)
	return err
}

// MaxHealthyStaleness is the staleness above which a node counts as lagging. It is twice the longest default interval
// at which a node probes its peers. The client libraries depend on it: they assume that a node that is not lagging has
// every write that a quorum confirmed 5 s ago.
const MaxHealthyStaleness = 4 * time.Second

// Oldest is the staleness reported for a replica that has never caught up.
const Oldest = time.Duration(math.MaxInt64)

// Freshness says how up to date a replica is, compared with the voters (the nodes that count towards a quorum).
type Freshness struct {
	// The replica has every record that a majority of the voters had at the monotonic time quorumSyncedAt, and every
	// record that any voter had at the monotonic time allSyncedAt.
	quorumSyncedAt, allSyncedAt time.Duration
	known                       bool
	soleVoter                   bool // this replica is a majority by itself

	// LeasedUntil is the end of the replica's lease. Until then it has every write that has returned.
	LeasedUntil time.Duration
}

// Leased reports whether the replica holds a lease.
func (f *Freshness) Leased(elapsed *clock.Elapsed) bool {
	return f.soleVoter || elapsed.Recent() < f.LeasedUntil
}

// NewFreshness returns the Freshness of a replica that was last in sync with a majority of the voters, and with all of
// them, at these monotonic times. They come from [replication.Replica.FreshSince].
func NewFreshness(quorum, all time.Duration) *Freshness {
	return &Freshness{quorumSyncedAt: quorum, allSyncedAt: all, known: true, soleVoter: quorum == math.MaxInt64}
}

// Age returns how long before the monotonic time now the replica was last in sync with a majority of the voters or, if
// all is set, with all of them.
func (f *Freshness) Age(now time.Duration, all bool) time.Duration {
	since := f.quorumSyncedAt
	if all {
		since = f.allSyncedAt
	}
	switch {
	case !f.known || since == math.MinInt64:
		return Oldest
	case since > now: // this replica is the only voter
		return 0
	}
	return now - since
}

// Judge sets v.Age to the replica's staleness, and turns Active into Unknown if that exceeds limit. Revoked stays. If
// all is set, staleness is measured against all voters instead of a majority. If any is set, limit is ignored. It
// returns the result of Leased, for which it reads the clock only once.
func (f *Freshness) Judge(v *revocation.Verdict, elapsed *clock.Elapsed, all, any bool, limit time.Duration) bool {
	if f.soleVoter && !all { // a single voter is never stale, so the clock need not be read
		return true
	}
	now := elapsed.Recent()
	v.Age = f.Age(now, all)
	if v.Status == revocation.Active && v.Age > limit && !any {
		v.Status, v.Cause = revocation.Unknown, revocation.CauseStale
	}
	return now < f.LeasedUntil
}

// NotReady adjusts the verdict of a replica that is still loading. It may lack revocations, so Active becomes Unknown.
// Revoked stays.
func NotReady(v *revocation.Verdict) {
	if v.Status == revocation.Active {
		*v = revocation.Verdict{Cause: revocation.CauseNotReady}
	}
}

// Left returns the time until the staleness relative to a majority of the voters exceeds limit.
func (f *Freshness) Left(now, limit time.Duration) time.Duration {
	return max(0, limit-f.Age(now, false))
}

// AfterRead adjusts a verdict that was computed, with no staleness limit, after the replica tried to catch up with a
// majority (a quorum read). If it succeeded (complete), the verdict's Age is 0. Otherwise Active becomes Unknown, while
// Revoked stays, as on any stale replica.
func AfterRead(v revocation.Verdict, complete bool) revocation.Verdict {
	switch {
	case complete:
		v.Age = 0
	case v.Status == revocation.Active:
		v.Status, v.Cause = revocation.Unknown, revocation.CauseStale
	}
	return v
}
