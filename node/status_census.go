package node

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/revocation"
)

// Records are counted every censusEvery, and earlier if their number has doubled. Blocks that expire within endingSoon
// are logged once per endingWarn.
const (
	censusEvery  = 10 * time.Minute
	recountEvery = time.Second // the shortest interval between two counts
	endingSoon   = 7 * 24 * time.Hour
	endingWarn   = 24 * time.Hour
)

// census caches the statistics from the last scan of the whole table.
type census struct {
	last atomic.Pointer[revocation.Census] // nil before the first count

	mu              sync.Mutex    // guards the fields below; held during a count
	counted, warned time.Duration // on the monotonic clock; 0: never
	records         int           // number of records at the last count
}

// count scans the table if the census is out of date, and warns of blocks that expire soon. The sweeper calls it.
func (n *Node) count() {
	e := &n.census
	e.mu.Lock()
	defer e.mu.Unlock()
	every := censusEvery
	if records, _ := n.table.Size(); records > 2*e.records {
		every = 0
	}
	c := n.countLocked(every)
	if mono := n.cfg.Clock.Mono(); c.BlocksEnding > 0 && (e.warned == 0 || mono-e.warned >= endingWarn) {
		e.warned = max(mono, 1)
		n.log.Warn("blocks expire soon, and their tokens will be accepted again; renew those that should continue", "blocks", c.BlocksEnding, "within", endingSoon.String())
	}
}

// Recount refreshes the record counts that [Node.Keys] and [Node.Status] return. It scans the table, at about ten
// million records per second, and does so at most once a second. For revokd's own packages only.
func (n *Node) Recount() {
	n.census.mu.Lock()
	defer n.census.mu.Unlock()
	n.countLocked(recountEvery)
}

// countLocked scans the table unless the last census is younger than every. n.census.mu must be held.
func (n *Node) countLocked(every time.Duration) *revocation.Census {
	e, mono := &n.census, n.cfg.Clock.Mono()
	if last := e.last.Load(); last != nil && mono-e.counted < every {
		return last
	}
	now := n.Now()
	c := n.table.Census(now, now+endingSoon.Milliseconds())
	e.counted = mono
	e.records, _ = n.table.Size()
	e.last.Store(&c)
	return &c
}
