package revocation

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"sync"

	"github.com/revokd/revokd/internal/faults"
)

// Slot stands for the tokens that a record can concern. Programs that remember verdicts learn from slots which of them
// are void, and need neither a key nor a rule about claims. docs/api/sync.md has the protocol.
type Slot uint32

const (
	// Everything is the slot that all tokens have.
	Everything Slot = 0
	// SlotBits is the size of a slot.
	SlotBits = 18
	// MaxChanges is how many changes a table remembers.
	MaxChanges = 4096
)

// Changes lists the slots of the latest changes of a table. Its position counts all changes. It holds nothing for a
// reader, and may be used concurrently.
//
// A writer makes its change visible before it adds the slot. A reader takes the position before it checks a token.
// So a verdict has either seen a change, or the slot of the change stands behind the verdict's position.
type Changes struct {
	run    string
	secret uint64

	mu       sync.Mutex
	position uint64
	read     uint64        // the latest position that a reader was told
	grown    chan struct{} // closed at the next change; nil while nobody waits
	ring     [MaxChanges]Slot
}

// NewChanges returns an empty list that belongs to no table.
func NewChanges() *Changes {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return &Changes{run: hex.EncodeToString(b[:8]), secret: binary.BigEndian.Uint64(b[8:])}
}

// Changes returns the list of the table. The table begins to keep it with the first call.
func (t *Table) Changes() *Changes {
	if t.changes.Load() == nil {
		t.changes.CompareAndSwap(nil, NewChanges())
	}
	return t.changes.Load()
}

// Run names the list. The positions and slots of one list mean nothing in another.
func (c *Changes) Run() string { return c.run }

// slot returns the slot for the low half of a base fingerprint. A record shares that half with its parts.
func (c *Changes) slot(low uint64) Slot { return max(1, Slot(mix(low^c.secret)>>(64-SlotBits))) }

func (c *Changes) add(s Slot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// A record often follows its parts, or comes twice. One entry serves them all until a reader has passed it.
	unread := c.read < c.position || c.position > 0 && faults.Mutant("sync-joins-read")
	if unread && c.ring[(c.position-1)%MaxChanges] == s {
		return
	}
	c.ring[c.position%MaxChanges] = s
	c.position++
	if c.grown != nil {
		close(c.grown)
		c.grown = nil
	}
}

// Since returns the current position, and the slots that have changed since an earlier one, each once. The only slot is
// [Everything] if the list cannot tell: the earlier position is too old, or not one of this run.
func (c *Changes) Since(run string, position uint64) (current uint64, changed []Slot) {
	c.mu.Lock()
	current, c.read = c.position, c.position
	lost := run != c.run && !faults.Mutant("sync-any-run") || position > current ||
		current-position > MaxChanges && !faults.Mutant("sync-overrun")
	if !lost && position < current {
		changed = make([]Slot, current-position)
		for i := range changed {
			changed[i] = c.ring[(position+uint64(i))%MaxChanges]
		}
	}
	c.mu.Unlock()
	if slices.Sort(changed); lost || len(changed) > 0 && changed[0] == Everything {
		return current, []Slot{Everything}
	}
	return current, slices.Compact(changed)
}

// Next returns a channel that is closed at the next change. It returns nil if [Changes.Since] has news already.
func (c *Changes) Next(run string, position uint64) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if run != c.run || position != c.position {
		return nil
	}
	if c.grown == nil {
		c.grown = make(chan struct{})
	}
	return c.grown
}

// merged adds the slot of a record that is visible. It does so even if the table had the record: the writer that has
// stored it may not have got this far, and the caller is about to acknowledge the record.
func (c *Changes) merged(r *Record, s *shape, changed bool) {
	if r.IsMark() { // it changes no verdict
		return
	}
	if !changed && faults.Mutant("sync-changed-only") || r.IsPart() && faults.Mutant("sync-no-parts") ||
		r.Class == ClassUnblock && faults.Mutant("sync-no-unblock") {
		return
	}
	low := r.Fingerprint.Lo
	if !r.IsPart() {
		low ^= s.findClass(r.Class.group(), r.KeyNumber()&1).tweak.Lo
	}
	c.add(c.slot(low))
}

// voidAll follows a new view in which tokens have other slots or other verdicts. mu is held, so that no other writer
// can use the view and acknowledge a record before this is done.
func (t *Table) voidAll() {
	if c := t.changes.Load(); c != nil {
		c.add(Everything)
	}
}
