package revocation

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"sync"

	"github.com/revokd/revokd/internal/shared/tagfilter"
)

// Slot is a hash bucket of tokens, the unit of cache invalidation. A library that caches verdicts drops those whose
// slots have changed, and so needs neither the fingerprint key nor any rule about claims. docs/contributing/sync.md has
// the protocol.
type Slot uint32

const (
	// Everything is the slot that every token is in. A change to it invalidates all cached verdicts.
	Everything Slot = 0
	// slotBits is the number of bits in a [Slot], so tokens are spread over 1<<slotBits buckets.
	slotBits = 18
	// maxChanges is how many entries [Changes] keeps. A reader that falls further behind drops all its verdicts.
	maxChanges = 4096
)

// Changes is the invalidation log of a table: a ring buffer with the [Slot] of each recent change. Its position counts
// all changes. Its readers, the libraries that cache verdicts, each remember their own position. It may be used
// concurrently.
//
// A writer makes its change visible before it logs the slot. A reader takes the position before it checks a token. So
// either a verdict reflects a change, or the change is logged after the verdict's position.
type Changes struct {
	runID      string // random id that tells this log from those of other tables and processes
	slotSecret uint64 // mixed into every slot, so that a slot does not reveal a fingerprint
	table      *Table // nil if the log belongs to none

	mu       sync.Mutex
	position uint64           // how many changes have been logged
	lastRead uint64           // the latest position that Since has returned
	wake     chan struct{}    // closed at the next change; nil while nobody waits
	ring     [maxChanges]Slot // change number n, counted from 0, is at n%maxChanges

	// listings is a longer ring with the listing of each change from the position listedFrom on. It is nil until a
	// library asks for a filter.
	listings   *[tagfilter.MaxAdded]tagfilter.Listing
	listedFrom uint64
}

// NewChanges returns an empty log that belongs to no table.
func NewChanges() *Changes {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return &Changes{runID: hex.EncodeToString(b[:8]), slotSecret: binary.BigEndian.Uint64(b[8:])}
}

// Changes returns the table's invalidation log. The table starts logging with the first call.
func (t *Table) Changes() *Changes {
	if t.changes.Load() == nil {
		c := NewChanges()
		c.table = t
		t.changes.CompareAndSwap(nil, c)
	}
	return t.changes.Load()
}

// Run returns the random id of the log. The positions and slots of one log mean nothing in another.
func (c *Changes) Run() string { return c.runID }

// Position returns the number of changes so far.
func (c *Changes) Position() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.position
}

// slot returns the [Slot] for the low half of the hash of a match. A record and its parts derive from the same hash,
// and so share a slot.
func (c *Changes) slot(low uint64) Slot { return max(1, Slot(mix(low^c.slotSecret)>>(64-slotBits))) }

// add logs a change to s by a record with the listing l, and wakes the readers that wait for one.
func (c *Changes) add(s Slot, l tagfilter.Listing) {
	c.mu.Lock()
	defer c.mu.Unlock()

	// One write often logs the same slot several times in a row. Skip the repeat, unless a reader has already consumed
	// the last entry and would miss this change.
	unread := c.lastRead < c.position
	if unread && c.ring[(c.position-1)%maxChanges] == s && c.addToLastListing(l) {
		return
	}

	c.ring[c.position%maxChanges] = s
	if c.listings != nil {
		c.listings[c.position%tagfilter.MaxAdded] = l
	}
	c.position++
	if c.wake != nil {
		close(c.wake)
		c.wake = nil
	}
}

// addToLastListing makes the last entry stand for l too, unless it has another tag. The caller holds c.mu.
func (c *Changes) addToLastListing(l tagfilter.Listing) bool {
	if c.listings == nil || l == 0 {
		return true
	}

	last := &c.listings[(c.position-1)%tagfilter.MaxAdded]
	if *last != 0 && last.Tag() != l.Tag() {
		return false
	}
	*last = max(*last, l)
	return true
}

// Since returns the current position, and the distinct slots that have changed since an earlier one. run is the
// [Changes.Run] of the log that the earlier position came from. Since returns just [Everything] if that is another log,
// or if the position has left the ring buffer.
func (c *Changes) Since(run string, position uint64) (current uint64, changed []Slot) {
	c.mu.Lock()
	current, c.lastRead = c.position, c.position
	lost := run != c.runID || position > current || current-position > maxChanges
	if !lost && position < current {
		changed = make([]Slot, current-position)
		for i := range changed {
			changed[i] = c.ring[(position+uint64(i))%maxChanges]
		}
	}
	c.mu.Unlock()

	slices.Sort(changed)
	if lost || len(changed) > 0 && changed[0] == Everything {
		return current, []Slot{Everything}
	}
	return current, slices.Compact(changed)
}

// Next returns a channel that is closed at the next change. It returns nil if [Changes.Since] already has something to
// report.
func (c *Changes) Next(run string, position uint64) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if run != c.runID || position != c.position {
		return nil
	}
	if c.wake == nil {
		c.wake = make(chan struct{})
	}
	return c.wake
}

// logMerge logs the slot of a record that checks can now see. It does so even if the table had the record: the writer
// that stored it may not have logged it yet, and the caller is about to acknowledge the record.
func (c *Changes) logMerge(r *Record, s *shape) {
	if r.IsMark() { // the state of refresh token rotation changes no verdict
		return
	}

	// A fingerprint is the hash of the match XORed with a constant for the shape and class ([Tweak]). Undo that,
	// to get the hash. In a part, the low half is that of the hash already.
	low := r.Fingerprint.Lo
	if !r.IsPart() {
		low ^= s.findClass(r.Class.group(), r.KeyNumber()&1).tweak.Lo
	}
	c.add(c.slot(low), listingOf(r, low))
}

// invalidateAll invalidates all cached verdicts, after a new snapshot has changed the slots or verdicts of tokens. The
// caller holds t.mu, so no other writer can use the snapshot and acknowledge a record first.
func (t *Table) invalidateAll() {
	if c := t.changes.Load(); c != nil {
		c.add(Everything, 0)
	}
}
