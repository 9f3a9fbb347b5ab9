package node

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

const (
	censusInterval           = 10 * time.Minute   // between two counts, unless the number of records has doubled
	minRecountInterval       = time.Second        // the shortest interval between two counts by Recount
	blockExpiryWarningWindow = 7 * 24 * time.Hour // a block that expires within this time causes a warning
)

// census caches the statistics from the last scan of the whole table.
type census struct {
	last       atomic.Pointer[revocation.Census] // nil before the first count
	liveShapes atomic.Int32                      // as of the last sweep

	mu                 sync.Mutex    // guards the fields below; held during a count
	countedAt          time.Duration // the last count, on the monotonic clock; 0: never
	recordsAtLastCount int           // number of records at the last count
}

// refreshCensus scans the table if the census is out of date. The sweeper calls it.
func (n *Node) refreshCensus() {
	cache := &n.census
	cache.mu.Lock()
	defer cache.mu.Unlock()

	maxAge := censusInterval
	if records, _ := n.table.Size(); records > 2*cache.recordsAtLastCount {
		maxAge = 0
	}
	n.censusLocked(maxAge)
	cache.liveShapes.Store(int32(n.table.Stats(n.Now()).LiveShapes))
}

// Recount refreshes the record counts that [Node.Keys] and [Node.Status] return. It scans the table, at about ten
// million records per second, and does so at most once a second.
func (n *Node) Recount() {
	n.census.mu.Lock()
	defer n.census.mu.Unlock()
	n.censusLocked(minRecountInterval)
}

// censusLocked scans the table, unless the last census is younger than maxAge.
func (n *Node) censusLocked(maxAge time.Duration) {
	cache := &n.census
	mono := n.cfg.Clock.Mono()
	if last := cache.last.Load(); last != nil && mono-cache.countedAt < maxAge {
		return
	}

	now := n.Now()
	c := n.table.Census(now, now+blockExpiryWarningWindow.Milliseconds())
	cache.countedAt = mono
	cache.recordsAtLastCount, _ = n.table.Size()
	cache.last.Store(&c)
}
