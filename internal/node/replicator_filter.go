package node

import (
	"context"
	"sync"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

const (
	// maxFilterAge is how long a Bloom filter may be reused.
	maxFilterAge = 30 * time.Second
	// Building a filter scans the whole table. So a filter is reused for at least filterReuseFactor times as long as
	// its build took, even if callers ask for fresher ones.
	filterReuseFactor = 10
	// A filter is rebuilt early once it lacks more than filterLagRecords records plus 1/filterLagDivisor of its size.
	filterLagRecords = 1 << 16
	filterLagDivisor = 16
)

// filterCache caches the latest Bloom filter of the table. Concurrent callers share one build.
type filterCache struct {
	mu        sync.Mutex     // guards the fields below
	filter    *view.Filtered // nil if there is none
	header    *view.Filtered // of filter, or of the one that is being built or will be built next
	builtAt   time.Duration  // when the build of filter began, on the monotonic clock
	buildTime time.Duration  // how long that build took
	// buildDone is closed when the build in progress ends. It is nil if there is none.
	buildDone chan struct{}
}

// Filter returns a Bloom filter of all live records, with the version vector from which a client replica continues. The
// filter is at most maxAge old, unless rebuilding it that often would take too much CPU time. 0 means half a minute.
// With [view.Brief], the result has only the header of a large filter. Callers share the filter and must not change
// it. Errors match [ErrNotReady], or are those of ctx.
func (n *Node) Filter(ctx context.Context, maxAge time.Duration) (*view.Filtered, error) {
	headerOnly := maxAge == view.Brief && view.HasLargeFilter(n.table)
	if maxAge <= 0 || maxAge > maxFilterAge {
		maxAge = maxFilterAge
	}

	for {
		if !n.caughtUp.Load() {
			return nil, ErrNotReady
		}
		origins, vector := n.replicator.originsAndDurableVector()
		now := n.cfg.Clock.Mono()

		// The cached filter will do if it is fresh enough, or too recent to be built again.
		f := &n.filters
		f.mu.Lock()
		reuse := f.filter != nil && (now-f.builtAt < filterReuseFactor*f.buildTime ||
			now-f.builtAt < maxAge && !filterLags(f.filter, origins, vector))

		// The caller of a header asks for the filter next, and cannot use one that is older than the header.
		if !reuse && f.buildDone == nil {
			f.header = view.FilterHeader(n.table, uint64(n.cfg.Key.ID()), origins, vector, n.Now())
		}
		if headerOnly || reuse {
			filter := f.filter
			if headerOnly {
				filter = f.header
			}
			f.mu.Unlock()
			return filter, nil
		}

		// If another caller is building a filter, wait for that one.
		if building := f.buildDone; building != nil {
			f.mu.Unlock()
			select {
			case <-building: // look again: the build may have been cancelled
				continue
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}

		// Build the filter without the lock.
		f.buildDone = make(chan struct{})
		f.mu.Unlock()
		filter, err := view.Filter(ctx, n.table, uint64(n.cfg.Key.ID()), origins, vector, n.Now())

		f.mu.Lock()
		if err == nil {
			f.filter = filter
			f.builtAt = now
			f.buildTime = n.cfg.Clock.Mono() - now
		}
		close(f.buildDone)
		f.buildDone = nil
		f.mu.Unlock()
		return filter, err
	}
}

// sweep drops a filter that is too old to be returned.
func (f *filterCache) sweep(now time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now-f.builtAt >= maxFilterAge {
		f.filter = nil
	}
}

// filterLags reports whether so many records were written since f was built that it should be rebuilt.
func filterLags(f *view.Filtered, origins []replication.Origin, vector []replication.VectorEntry) bool {
	covered := make(map[replication.OriginID]uint64, len(f.Origins))
	for _, o := range f.Origins {
		covered[o.ID] = o.Number
	}
	ids := make(map[uint32]replication.OriginID, len(origins))
	for _, o := range origins {
		ids[o.Index] = o.ID
	}

	missing := uint64(0)
	for _, v := range vector {
		missing += v.Number - min(v.Number, covered[ids[v.Index]])
	}
	return missing > filterLagRecords+f.Filter.Meta().Count/filterLagDivisor
}

// originsAndDurableVector returns the known origins and the durable version vector. Records that are not durable are
// left out, because a crash can lose them, and a client refuses a filter that covers less than its last one.
func (r *replicator) originsAndDurableVector() ([]replication.Origin, []replication.VectorEntry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.core == nil {
		return nil, nil
	}
	vector, durable := r.core.Vector(), r.core.DurableVector()
	for i, v := range vector {
		vector[i].Number = durable[v.Index]
	}
	return r.core.Origins(), vector
}

// Lookup returns the records with the given fingerprints. quorum and all are the node's staleness before the lookup,
// relative to a majority of the voters and to all of them. The error matches [ErrNotReady].
func (n *Node) Lookup(
	list []revocation.Fingerprint,
) (records []revocation.Record, quorum, all time.Duration, err error) {
	if !n.caughtUp.Load() {
		return nil, 0, 0, ErrNotReady
	}

	if f := n.freshness.Load(); f != nil {
		now := n.elapsedClock.Mono()
		quorum, all = f.Age(now, false), f.Age(now, true)
	}

	now := n.Now()
	for _, f := range list {
		if r, ok := n.table.Get(f, now); ok {
			records = append(records, r)
		}
	}
	return records, quorum, all, nil
}

// KeyID returns the id of Config.Key, the first fingerprint key of the cluster. It stays the same when keys are
// rotated.
func (n *Node) KeyID() revocation.KeyID { return n.cfg.Key.ID() }
