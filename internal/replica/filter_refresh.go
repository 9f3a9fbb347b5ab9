package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

const (
	// A new filter is fetched when the records received since the last one exceed refreshThreshold plus
	// 1/refreshDivisor of the records in the filter. A filter is kept for at least refreshInterval.
	refreshThreshold = 1 << 16
	refreshDivisor   = 16
	refreshInterval  = 30 * time.Second
	// maxRefreshIntervals is the number of refreshInterval intervals after which a filter is replaced in any case. The
	// node that built the filter may have lacked records, and anti-entropy cannot repair a filter.
	maxRefreshIntervals = 100

	maxFilterBytes = 4 << 30
	filterTimeout  = 2 * time.Minute
)

var (
	errUnknownKey  = errors.New("client: a filter has records under a fingerprint key that is not known here yet")
	errOlderFilter = errors.New("the new filter is older than the current one")
)

// firstFilter returns the data with which a mirror starts: a small filter, or the header of a large one.
func (m *mirror) firstFilter(ctx context.Context, cfg revocation.TableConfig) (*data, *view.Filtered, error) {
	f, err := m.fetchFilter(ctx, cfg.Ring.Name(), view.Brief)
	if err != nil {
		return nil, nil, err
	}
	if m.cfg.Mode == headerOnly { // a filter would refuse its hits in an outage, which Full mode does not
		f.Filter = nil
	}

	d, err := m.newFilterData(cfg, f)
	if errors.Is(err, errUnknownKey) { // the keys have just changed, or one node is ahead of another
		return nil, nil, fmt.Errorf("%w: %w", nodepool.ErrUnavailable, err)
	} else if err != nil {
		return nil, nil, errors.Join(errUnusable, err)
	}
	return d, f, nil
}

// refreshFilter replaces the filter whenever it is old or many records have arrived since it was built, until ctx ends.
// If the mirror has started with a header, it first fetches the filter for that.
func (m *mirror) refreshFilter(ctx context.Context) {
	maxAge, attempts := time.Duration(0), 0
	for waited := 1; ; waited++ {
		s := m.snap.Load()
		pause := refreshInterval + rand.N(refreshInterval/4)
		if s.isHeader() {
			pause = m.cfg.Nodes.Backoff.Delay(attempts)
			attempts++
		}
		if !sleep(ctx, pause) {
			return
		}

		records, _ := s.table.Size()
		if !s.isHeader() && waited < maxRefreshIntervals &&
			uint64(records) <= refreshThreshold+s.filter.bloom.Meta().Count/refreshDivisor {
			continue
		}
		waited = 0

		f, err := m.fetchFilter(ctx, s.cluster.ringID, maxAge)
		maxAge = 0
		if err == nil {
			err = m.replaceFilter(f)
		}
		if errors.Is(err, errOlderFilter) {
			maxAge = time.Second // ask for a newly built filter next time
		}
		if err != nil && ctx.Err() == nil {
			m.log.Debug("the filter is not replaced", "error", err)
		}
	}
}

// fetchFilter gets a filter from the first node that has one. It asks for a filter that is at most maxAge old, which
// the node grants if it can. 0 accepts any age, and [view.Brief] a header too.
func (m *mirror) fetchFilter(ctx context.Context, ring revocation.KeyID, maxAge time.Duration) (*view.Filtered, error) {
	var errs error
	for _, addr := range m.pool.Resolve(ctx) {
		f, err := m.fetchFilterFrom(ctx, m.pool.Node(addr), maxAge)
		if err == nil && f.KeyID != uint64(ring) {
			return nil, nodepool.ErrKeyChanged
		}
		if err == nil {
			return f, nil
		}
		errs = errors.Join(errs, fmt.Errorf("%s: %w", addr, err))
	}
	return nil, fmt.Errorf("%w: %w", nodepool.ErrUnavailable, errs)
}

// fetchFilterFrom downloads a filter from one node.
func (m *mirror) fetchFilterFrom(ctx context.Context, n nodepool.Node, maxAge time.Duration) (*view.Filtered, error) {
	ctx, cancel := context.WithTimeout(ctx, filterTimeout)
	defer cancel()
	query := "max_age=" + maxAge.String()
	if maxAge == view.Brief {
		query = "brief"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.URL+"/filter?"+query, nil)
	if err != nil {
		return nil, err
	}

	// Until the first filter is here, every check needs a lookup, which must not queue behind the download.
	client := n.HTTP
	if m.snap.Load().isHeader() {
		var closeAll func() error
		client, closeAll = m.pool.Separate()
		defer closeAll()
	}

	res, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		_, _ = io.CopyN(io.Discard, res.Body, 4<<10)
		return nil, fmt.Errorf("%w: %s", nodepool.ErrUnavailable, res.Status)
	}
	if maxAge == view.Brief {
		return view.ReadBrief(res.Body, maxFilterBytes)
	}
	return view.ReadFiltered(res.Body, maxFilterBytes)
}

// newFilterData pairs a new filter with an empty table for recent records. The table is small, so it is on the Go heap,
// and the garbage collector frees it after the last check that reads it.
func (m *mirror) newFilterData(cfg revocation.TableConfig, f *view.Filtered) (*data, error) {
	cfg.Store.Heap = true
	table, err := revocation.NewTable(cfg)
	if err == nil {
		err = await(table, f)
	}
	if err != nil {
		return nil, err
	}
	return &data{table: table, filter: newFilterState(f, m.elapsed.Mono())}, nil
}

// await makes the checks of a table look for the kinds of records that a filter has.
func await(table *revocation.Table, f *view.Filtered) error {
	ring := table.Ring()
	for _, k := range f.Keys {
		if !ring.Has(k.Number, k.ID) && !ring.Had(k.Number) { // all records under a retired key have expired
			return errUnknownKey
		}
	}
	for _, l := range f.Live {
		if ring.Had(l.Key) {
			continue
		}
		if err := table.Await(l, f.Guarded); err != nil {
			return fmt.Errorf("%w: %w", nodepool.ErrUnavailable, err)
		}
	}
	return nil
}

// replaceFilter switches to a new filter, with a table of the records that the filter does not cover. Replication
// continues meanwhile: while the existing records are copied, arriving ones are merged into both tables.
func (m *mirror) replaceFilter(f *view.Filtered) error {
	m.mu.Lock()
	cfg := m.tableConfig
	m.mu.Unlock()
	next, err := m.newFilterData(cfg, f)
	if err != nil {
		return err
	}

	// The new filter must cover at least what the old one does.
	m.mu.Lock()
	if next.table.Ring() != m.tableConfig.Ring { // the ring has changed meanwhile
		m.mu.Unlock()
		return errUnknownKey
	}
	old := m.snap.Load()
	covered := make(map[uint32]uint64)
	for _, o := range m.core.Origins() { // an origin that is missing here has only expired records
		covered[o.Index] = next.filter.covers[o.ID]
		if old.filter.covers[o.ID] > next.filter.covers[o.ID] {
			m.mu.Unlock()
			return errOlderFilter
		}
	}

	// Prepare the new table like the old one. A node defines each [revocation.Shape] only once per session, so the
	// definitions must be copied. From the end of this step on, arriving records go into both tables.
	now := m.now.Load()
	shapes := old.table.Shapes()
	live := old.table.LiveClasses(now)
	for _, s := range shapes {
		if _, err := next.table.Define(s, uint32(now/1000), now, revocation.Unbound); err != nil {
			m.mu.Unlock()
			return err
		}
	}
	for _, l := range live {
		if err := next.table.Await(l, now); err != nil {
			m.mu.Unlock()
			return err
		}
	}
	next.table.SetPolicy(old.table.Policy()) // the policy may have changed meanwhile
	m.store.next = &view.Store{Table: next.table}
	m.mu.Unlock()

	// Copy the records that the new filter does not cover, without the lock.
	var from revocation.Fingerprint
	for more := true; more && err == nil; {
		from, more = old.table.Each(from, 4096, now, func(r revocation.Record, dot uint64) {
			if d := replication.Dot(dot); dot == 0 || d.Number() > covered[d.Index()] {
				_, mergeErr := next.table.Merge(r, dot, now, false)
				err = errors.Join(err, mergeErr)
			}
		})
	}

	// Switch, unless a write to the new table has failed.
	m.mu.Lock()
	defer m.mu.Unlock()
	err = errors.Join(err, m.store.nextErr)
	m.store.next, m.store.nextErr = nil, nil
	if err != nil {
		return err
	}
	m.store.Store = view.Store{Table: next.table}
	m.publishLocked(func(s *snapshot) { s.data = next })
	if !old.isHeader() {
		m.lookups.refreshes.Add(1)
	}
	return nil
}

// store gives the state machine access to the table. While a filter is being replaced, store writes to the next table
// too.
type store struct {
	view.Store
	next    *view.Store
	nextErr error // the first error from a write to next
}

// tables returns the table, and the next one if there is one.
func (s *store) tables() []*revocation.Table {
	if s.next != nil {
		return []*revocation.Table{s.Table, s.next.Table}
	}
	return []*revocation.Table{s.Table}
}

// Merge merges a record into both tables.
func (s *store) Merge(
	rec *replication.Record, d replication.Dot, now replication.Now, direct bool,
) (replication.Merged, error) {
	if s.next != nil {
		if _, err := s.next.Merge(rec, d, now, direct); err != nil && s.nextErr == nil {
			s.nextErr = err
		}
	}
	return s.Store.Merge(rec, d, now, direct)
}

// Define registers a shape in both tables.
func (s *store) Define(definition []byte, now replication.Now) error {
	if s.next != nil {
		if err := s.next.Define(definition, now); err != nil && s.nextErr == nil {
			s.nextErr = err
		}
	}
	return s.Store.Define(definition, now)
}
