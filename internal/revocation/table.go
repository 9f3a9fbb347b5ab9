package revocation

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/ttlstore"
)

// DefaultSlack is the default of [TableConfig.Slack].
const DefaultSlack = 10 * time.Minute

// TableConfig configures a [Table]. Zero fields mean the defaults.
type TableConfig struct {
	Key  Key  // the fingerprint key, for a cluster that has only ever had one
	Ring Ring // all fingerprint keys; if it is zero, Key is the only one
	// Slack is the grace period for which a record is kept after its ExpiresAt. It is needed because verifiers accept a
	// token for up to five minutes after its exp, and because clocks differ. The slack is the same in the whole
	// cluster, and is not stored in records. It is rounded up to seconds, and may be at most 24 hours. The default is
	// [DefaultSlack].
	Slack  time.Duration
	Store  ttlstore.Config // how many records the table may hold, and how it allocates their memory
	Policy Policy          // the settings of issuers, until [Table.SetPolicy] replaces them
	// Wall returns the wall clock in Unix milliseconds. It is used to decide whether the exp of a token without iat is
	// too far ahead, because the jump-filtered time of a check may lag. If Wall is nil, the time of the check is used.
	Wall func() int64
}

// Table holds the live records of a replica and answers checks. Create it with [NewTable].
type Table struct {
	slack    uint32                   // [TableConfig.Slack], in seconds
	wall     func() int64             // [TableConfig.Wall]; may be nil
	store    *ttlstore.Store          // the records, as encoded by [Table.pack]
	snapshot atomic.Pointer[snapshot] // the current shapes, keys and policy; never nil

	changes atomic.Pointer[Changes] // the log that invalidates cached verdicts; nil until [Table.Changes] is called

	// hasReopenedRecords is set once a record with flagReopened has been merged. Until then, writes need not look for
	// withdrawals of denies and cutoffs.
	hasReopenedRecords atomic.Bool
	// finiteUntil is, for each key slot, the last second in which a record that is not [Endless] can have an effect.
	finiteUntil [2]atomic.Uint32
	// provisionalMerges counts the merges of records that are or were provisional (attachment_provisional.go).
	provisionalMerges atomic.Uint64

	// An [Attachment] value that many denies have in common is stored only once. sharedCandidates picks these values,
	// and lastShared caches the last write of one, so that the next can skip its lookups.
	sharedCandidates sharedCandidates
	lastShared       atomic.Pointer[lastShared]

	// mu is held exclusively to replace the [snapshot]. It is held shared to raise a horizon, the time until which a
	// shape or class may have records, so that Sweep cannot drop a shape that a writer has just extended. Checks do not
	// take it. It also guards the fields below.
	mu sync.RWMutex
	// lastShapeIndex is the shape.storeIndex of the newest shape. An index is never reused, so a store item that
	// outlives its shape cannot be mistaken for one of another shape.
	lastShapeIndex uint32
	// spareHorizons has preallocated counters for [Table.newHorizon]. They are adjacent in memory, because every check
	// reads all those in use.
	spareHorizons []atomic.Uint32
}

// NewTable returns an empty table. It fails if the slack or the policy is invalid, or if [ttlstore.New] fails.
func NewTable(cfg TableConfig) (*Table, error) {
	if cfg.Slack == 0 {
		cfg.Slack = DefaultSlack
	}
	if cfg.Slack < 0 || cfg.Slack > maxSlack {
		return nil, &FieldError{Field: "slack", Kind: "out_of_range", ValueKind: "duration", Limit: "0 to 24 h"}
	}
	if err := cfg.Policy.Validate(); err != nil {
		return nil, err
	}

	store, err := ttlstore.New(cfg.Store)
	if err != nil {
		return nil, err
	}

	if cfg.Ring == (Ring{}) {
		cfg.Ring = NewRing(cfg.Key)
	}
	t := &Table{slack: uint32((cfg.Slack + time.Second - 1) / time.Second), store: store, wall: cfg.Wall}
	t.snapshot.Store((&snapshot{policy: &cfg.Policy}).successor(cfg.Ring, nil))
	return t, nil
}

// Close frees the table's memory. The table must not be used afterwards.
func (t *Table) Close() error { return t.store.Close() }

// Policy returns the policy in force. It must not be changed.
func (t *Table) Policy() *Policy { return t.snapshot.Load().policy }

// SetPolicy puts p in force. p must have been validated, and must not be changed afterwards. Call [Policy.Succeed] on
// it first, or a raised token lifetime may let revoked tokens pass.
func (t *Table) SetPolicy(p *Policy) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.snapshot.Store(t.snapshot.Load().withPolicy(p))
	t.invalidateAll()
}

// Capacity returns how many records fit into the table's store ([ttlstore.Store.Capacity]).
func (t *Table) Capacity() int { return t.store.Capacity() }

// Expect makes room in advance for about this many records ([ttlstore.Store.Expect]).
func (t *Table) Expect(records int) { t.store.Expect(records) }

// shapeRetentionSeconds is how long a shape is remembered after its last record has expired. The definition is then
// still there if a record arrives late, or if the clock steps back a little.
const shapeRetentionSeconds = 2 * 60 * 60

// Sweep frees the records that have expired before now, which is jump-filtered time in milliseconds. It also forgets
// the shapes that have had no live record for two hours. Other methods may run meanwhile.
func (t *Table) Sweep(now int64) ttlstore.SweepStats {
	sec := unixSeconds(now)
	stats := t.store.Sweep(sec)

	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.snapshot.Load()
	remaining := slices.DeleteFunc(slices.Clone(old.shapes), func(s *shape) bool {
		return addSaturating(s.horizon.Load(), shapeRetentionSeconds) < sec
	})
	if len(remaining) < len(old.shapes) {
		t.snapshot.Store(old.successor(old.ring, remaining))
	}
	return stats
}

// TableStats has the size and the counters of a table.
type TableStats struct {
	ttlstore.Stats
	Shapes     int // defined shapes, live or not
	LiveShapes int // shapes that may have live records
}

// Stats returns the table's counters as of now, in Unix milliseconds.
func (t *Table) Stats(now int64) TableStats {
	return TableStats{
		Stats:      t.store.Stats(),
		Shapes:     len(t.snapshot.Load().shapes),
		LiveShapes: t.countLiveShapes(unixSeconds(now)),
	}
}

// Size returns the number of records, including expired ones that were not swept yet, and their memory in bytes. It is
// fast.
func (t *Table) Size() (records int, bytes int64) { return t.store.Size() }

// FilterWrong estimates the false positive rate of the Bloom filter, from 0 to 1.
func (t *Table) FilterWrong() float64 { return t.store.FilterWrong() }

// deadline returns until plus the slack: the last Unix second in which a check finds a record that is retained until
// then.
func (t *Table) deadline(until uint32) uint32 {
	return addSaturating(until, t.slack)
}

// addSaturating returns a + b, or the largest uint32 if that would overflow.
func addSaturating(a, b uint32) uint32 {
	if a+b < a {
		return ^uint32(0)
	}
	return a + b
}

// unixSeconds converts Unix milliseconds to seconds, clamped to the range of a uint32. It rounds down, so that a record
// is live through its whole last second.
func unixSeconds(ms int64) uint32 {
	if s := uint64(ms) / 1000; s <= math.MaxUint32 {
		return uint32(s)
	}
	if ms < 0 {
		return 0
	}
	return math.MaxUint32
}
