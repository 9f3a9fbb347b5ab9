package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/shared/view"
)

// refreshFilter replaces the filter whenever it is old or many records have arrived since it was built, until ctx ends.
// If the client has started with an outline, it first fetches the filter for that.
func (c *Client) refreshFilter(ctx context.Context) {
	every, above := c.cfg.refreshInterval, c.cfg.refreshThreshold
	maxAge, attempts := time.Duration(0), 0
	for waited := 1; ; waited++ {
		h := c.data.Load()
		pause := every + time.Duration(random()%uint64(every/4+1))
		if h.filtered.isOutline() {
			pause = c.backoff(attempts)
			attempts++
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}

		h = c.data.Load()
		records, _ := h.table.Size()
		if !h.filtered.isOutline() && waited < maxRefreshIntervals &&
			uint64(records) <= uint64(above)+h.filtered.filter.Meta().Count/refreshDivisor {
			continue
		}
		waited = 0

		f, err := c.fetchFilter(ctx, maxAge)
		maxAge = 0
		if err == nil {
			err = c.replaceFilter(f)
		}
		if errors.Is(err, errOlderFilter) {
			maxAge = time.Second // ask for a newly built filter next time
		}
		if err != nil && ctx.Err() == nil {
			c.log.Debug("the filter is not replaced", "error", err)
		}
	}
}

// fetchFilter gets a filter from the first node that has one. It asks for a filter that is at most maxAge old, which
// the node grants if it can. 0 accepts any age, and [view.Brief] an outline too.
func (c *Client) fetchFilter(ctx context.Context, maxAge time.Duration) (*view.Filtered, error) {
	var errs error
	for _, addr := range c.resolveAddresses(ctx) {
		f, err := c.fetchFilterFrom(ctx, addr, maxAge)
		if err == nil && f.KeyID != uint64(c.ringID) {
			return nil, ErrKeyChanged
		}
		if err == nil {
			return f, nil
		}
		errs = errors.Join(errs, fmt.Errorf("%s: %w", addr, err))
	}
	return nil, fmt.Errorf("%w: %w", ErrUnavailable, errs)
}

// fetchFilterFrom downloads a filter from the node at addr.
func (c *Client) fetchFilterFrom(ctx context.Context, addr string, maxAge time.Duration) (*view.Filtered, error) {
	ctx, cancel := context.WithTimeout(ctx, filterTimeout)
	defer cancel()
	query := "max_age=" + maxAge.String()
	if maxAge == view.Brief {
		query = "brief"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.url(addr)+"/filter?"+query, nil)
	if err != nil {
		return nil, err
	}

	// Until the first filter is here, every check needs a lookup, which must not queue behind the download.
	client := c.http
	if p := c.data.Load().filtered; p != nil && p.isOutline() {
		own := transport.New(c.cfg.TLS, c.cfg.Dial)
		defer own.Close()
		client = &http.Client{Transport: c.cfg.withToken(own)}
	}

	res, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		_, _ = io.CopyN(io.Discard, res.Body, 4<<10)
		return nil, fmt.Errorf("%w: %s", ErrUnavailable, res.Status)
	}
	if maxAge == view.Brief {
		return view.ReadBrief(res.Body, maxFilterBytes)
	}
	return view.ReadFiltered(res.Body, maxFilterBytes)
}

// newFilterData pairs a new filter with an empty table for recent records. The table is small, so it is on the Go heap,
// and the garbage collector frees it after the last check that reads it.
func (c *Client) newFilterData(f *view.Filtered) (*replicaData, error) {
	c.mu.Lock()
	cfg := c.tableConfig
	c.mu.Unlock()
	for _, k := range f.Keys {
		if !cfg.Ring.Has(k.Number, k.ID) && !cfg.Ring.Had(k.Number) { // all records under a retired key have expired
			return nil, errUnknownKey
		}
	}

	cfg.Store.Heap = true
	if cfg.Store.Shards == 0 {
		cfg.Store.Shards = recentShards
	}
	table, err := revocation.NewTable(cfg)
	if err != nil {
		return nil, err
	}

	for _, l := range f.Live {
		if cfg.Ring.Had(l.Key) {
			continue
		}
		if err := table.Await(l, f.Guarded); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
	}
	return &replicaData{table: table, filtered: newFilterState(f)}, nil
}

// errOlderFilter means that a new filter lacks records that the current one has.
var errOlderFilter = errors.New("the new filter is older than the current one")

// replaceFilter switches to a new filter, with a table of the records that the filter does not cover. Replication
// continues meanwhile: while the existing records are copied, arriving ones are merged into both tables.
func (c *Client) replaceFilter(f *view.Filtered) error {
	next, err := c.newFilterData(f)
	if err != nil {
		return err
	}

	// The new filter must cover at least what the old one does.
	c.mu.Lock()
	if next.table.Ring() != c.tableConfig.Ring { // the ring has changed meanwhile
		c.mu.Unlock()
		return errUnknownKey
	}
	old := c.data.Load()
	covered := make(map[uint32]uint64)
	for _, o := range c.core.Origins() { // an origin that is missing here has only expired records
		covered[o.Index] = next.filtered.covers[o.ID]
		if old.filtered.covers[o.ID] > next.filtered.covers[o.ID] {
			c.mu.Unlock()
			return errOlderFilter
		}
	}

	// Prepare the new table like the old one. A node defines each [revocation.Shape] only once per session, so the
	// definitions must be copied. From the end of this step on, arriving records go into both tables.
	now := c.now.Load()
	shapes := old.table.Shapes()
	live := old.table.LiveClasses(now)
	for _, s := range shapes {
		if _, err := next.table.Define(s, uint32(now/1000), now, revocation.Unbound); err != nil {
			c.mu.Unlock()
			return err
		}
	}
	for _, l := range live {
		if err := next.table.Await(l, now); err != nil {
			c.mu.Unlock()
			return err
		}
	}
	next.table.SetPolicy(old.table.Policy()) // the policy may have changed meanwhile
	c.store.next = &view.Store{Table: next.table}
	c.mu.Unlock()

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
	c.mu.Lock()
	defer c.mu.Unlock()
	err = errors.Join(err, c.store.nextErr)
	c.store.next, c.store.nextErr = nil, nil
	if err != nil {
		return err
	}
	c.store.Store = view.Store{Table: next.table}
	c.data.Store(next)
	c.stateChanged.Broadcast()
	if !old.filtered.isOutline() {
		c.filterRefreshes.Add(1)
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
