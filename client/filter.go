package client

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/bloom"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/view"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

const (
	// The client fetches a new filter when the records received since the last one exceed refreshThreshold plus
	// 1/refreshDivisor of the records in the filter. It keeps a filter for at least refreshInterval.
	refreshThreshold = 1 << 16
	refreshDivisor   = 16
	refreshInterval  = 30 * time.Second
	// maxRefreshIntervals is the number of refreshInterval intervals after which a filter is replaced in any case. The
	// node that built the filter may have lacked records, and anti-entropy cannot repair a filter.
	maxRefreshIntervals = 100

	recentShards   = 64      // shards of the table of recent records; each takes a kilobyte
	maxFilterBytes = 4 << 30 // bytes
	filterTimeout  = 2 * time.Minute

	answerTTL            = 5 * time.Second // how long a node's answer is cached, unless half of MaxStaleness is shorter
	maxAnswers           = 1 << 14
	maxConcurrentLookups = 64 // concurrent lookups
	maxFlights           = 1 << 10
	lookupBackoff        = 500 * time.Millisecond // pause after a lookup that no node answered
	// maxLookupRounds limits the lookups of one check. One answer can require another lookup: if it is a cutoff (which
	// revokes tokens issued before a time), the check must also look for an exemption of this token.
	maxLookupRounds = 3
	// maxLookupSize is the largest number of fingerprints in one lookup. A check needs few, because the filter excludes
	// most.
	maxLookupSize = 256
)

// replicaData is the data that a check reads: a table, and in Filter mode the filter for the older records.
type replicaData struct {
	table       *revocation.Table
	filtered    *filterState // nil in Full mode, where the table has all records
	placeholder bool         // no node has answered yet, so the table has neither key nor policy
}

// filterState represents the records that are older than the table: a Bloom filter of their fingerprints, and a cache
// of the nodes' answers for fingerprints that hit the filter.
type filterState struct {
	filter *bloom.Filter
	covers map[replication.OriginID]uint64 // the version vector of the records in the filter

	mu      sync.Mutex
	answers map[revocation.Fingerprint]answer  // the cache; at most maxAnswers entries
	flights map[revocation.Fingerprint]*flight // the lookups in progress; at most maxFlights
}

// answer is a node's reply to the lookup of one fingerprint: the record, or that there is none.
type answer struct {
	record  revocation.Record
	holding revocation.Holding
	asked   time.Duration // when the lookup was sent, on Client.elapsed
	// quorum and all are the times, on the same clock, as of which the node had caught up with a majority of the voters
	// and with all voters.
	quorum, all time.Duration
}

// flight is a lookup of one fingerprint in progress. Concurrent checks share it, as with singleflight.
type flight struct {
	done chan struct{}
	ok   bool // whether there is an answer; like answer, it is valid once done is closed
	answer
}

func newFilterState(f *view.Filtered) *filterState {
	p := &filterState{
		filter: f.Filter, covers: make(map[replication.OriginID]uint64, len(f.Origins)),
		answers: make(map[revocation.Fingerprint]answer), flights: make(map[revocation.Fingerprint]*flight),
	}
	for _, o := range f.Origins {
		p.covers[o.ID] = o.Number
	}
	return p
}

// Held implements [revocation.Rest] without asking a node.
func (p *filterState) Held(f revocation.Fingerprint) (revocation.Record, revocation.Holding) {
	if p.filter.Has(f.Hi, f.Lo) {
		return revocation.Record{}, revocation.Doubtful
	}
	return revocation.Record{}, revocation.Absent
}

// invalidate drops the cached answers for records that have just arrived.
func (p *filterState) invalidate(records []replication.Record) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.answers) == 0 {
		return
	}
	for i := range records {
		k := records[i].Key()
		delete(p.answers, revocation.Fingerprint{Hi: k.Hi, Lo: k.Lo})
	}
}

// filterQuery collects the fingerprints that one check has to look up on a node, and their answers. It implements
// [revocation.Rest].
type filterQuery struct {
	filtered    *filterState
	notBefore   time.Duration                     // cached answers older than this are ignored
	known       map[revocation.Fingerprint]answer // the answers that this check has used
	missing     []revocation.Fingerprint          // the fingerprints that still need a lookup
	quorum, all time.Duration                     // the earliest answer.quorum and answer.all in known
	after       []string                          // consistency tokens that the answering node must satisfy
}

// Held implements [revocation.Rest] from the cached answers. It adds a fingerprint without one to q.missing.
func (q *filterQuery) Held(f revocation.Fingerprint) (revocation.Record, revocation.Holding) {
	if !q.filtered.filter.Has(f.Hi, f.Lo) {
		return revocation.Record{}, revocation.Absent
	}

	a, ok := q.known[f]
	if !ok {
		q.filtered.mu.Lock()
		a, ok = q.filtered.answers[f]
		q.filtered.mu.Unlock()
		ok = ok && a.asked >= q.notBefore
		if !ok {
			q.missing = append(q.missing, f)
			return revocation.Record{}, revocation.Doubtful
		}
		q.addAnswer(f, a)
	}
	return a.record, a.holding
}

func (q *filterQuery) addAnswer(f revocation.Fingerprint, a answer) {
	q.known[f] = a
	q.quorum, q.all = min(q.quorum, a.quorum), min(q.all, a.all)
}

// askNode completes a check that hit the filter, from cached answers or by asking a node. asOf is the time, on
// Client.elapsed, as of which the answering nodes had caught up.
func (c *Client) askNode(
	h *replicaData, claims *revocation.Claims, all bool, limit time.Duration, after *[]string,
) (v revocation.Verdict, asOf time.Duration) {
	c.filterHits.Add(1)
	q := &filterQuery{
		filtered: h.filtered, notBefore: c.elapsed.Mono() - min(answerTTL, limit/2),
		known:  make(map[revocation.Fingerprint]answer),
		quorum: math.MaxInt64, all: math.MaxInt64,
	}
	if after != nil { // cached answers may predate the writes that the consistency tokens name
		q.after, q.notBefore = *after, math.MaxInt64
	}

	// Repeat the check until it needs no further answer.
	for range maxLookupRounds {
		q.missing = q.missing[:0]
		v = h.table.CheckWith(claims, c.now.Load(), q)
		if v.Cause != revocation.CauseUnanswered || len(q.missing) == 0 {
			break
		}
		if !c.lookUpMissing(q) {
			break
		}
	}

	if all {
		return v, q.all
	}
	return v, q.quorum
}

// lookUpMissing looks up the missing fingerprints on a node. If another check is already looking one of them up,
// lookUpMissing waits for that answer. It reports whether it got all answers.
func (c *Client) lookUpMissing(q *filterQuery) bool {
	if c.cfg.clock.Mono() < time.Duration(c.noLookupBefore.Load()) {
		return false
	}

	ctx, cancel := context.WithTimeout(context.Background(), c.cfg.AskTimeout)
	defer cancel()

	// A lookup with consistency tokens is neither shared nor cached.
	if len(q.after) > 0 {
		answers, err := c.lookup(ctx, q.missing, q.after)
		for f, a := range answers {
			q.addAnswer(f, a)
		}
		return err == nil
	}

	// Join the lookups that other checks have begun, and claim the remaining fingerprints as mine.
	p := q.filtered
	flights := make(map[revocation.Fingerprint]*flight, len(q.missing))
	var mine []revocation.Fingerprint
	p.mu.Lock()
	for _, f := range q.missing {
		if flights[f] != nil {
			continue
		}
		if a, ok := p.answers[f]; ok && a.asked >= q.notBefore { // another check has cached the answer meanwhile
			q.addAnswer(f, a)
			continue
		}
		flights[f] = p.flights[f]
		if flights[f] == nil {
			if len(p.flights) >= maxFlights || len(mine) == maxLookupSize {
				p.mu.Unlock()
				c.finishFlights(p, mine, nil)
				return false
			}
			flights[f] = &flight{done: make(chan struct{})}
			p.flights[f] = flights[f]
			mine = append(mine, f)
		}
	}
	p.mu.Unlock()

	if len(mine) > 0 {
		answers, err := c.lookup(ctx, mine, nil)
		if err != nil {
			c.log.Debug("no node answers the lookups that the Bloom filter cannot decide", "error", err)
			c.noLookupBefore.Store(int64(c.cfg.clock.Mono() + lookupBackoff))
		}
		c.finishFlights(p, mine, answers)
	}

	// Wait for all answers, both the own and the shared ones.
	for f, fl := range flights {
		select {
		case <-fl.done:
		case <-ctx.Done():
			return false
		}
		if !fl.ok {
			return false
		}
		q.addAnswer(f, fl.answer)
	}
	return true
}

// finishFlights ends the flights for the fingerprints in list and caches their answers. With nil answers they fail.
func (c *Client) finishFlights(
	p *filterState, list []revocation.Fingerprint, answers map[revocation.Fingerprint]answer,
) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range list {
		fl := p.flights[f]
		delete(p.flights, f)
		if a, ok := answers[f]; ok {
			fl.ok, fl.answer = true, a
			if len(p.answers) >= maxAnswers {
				for old := range p.answers { // evict an arbitrary entry
					delete(p.answers, old)
					break
				}
			}
			p.answers[f] = a
		}
		close(fl.done)
	}
}

// lookup asks the nodes for the records with these fingerprints, starting with the current node. It skips nodes that
// lack the writes named by the consistency tokens in after.
func (c *Client) lookup(
	ctx context.Context, list []revocation.Fingerprint, after []string,
) (map[revocation.Fingerprint]answer, error) {
	select {
	case c.lookupSlots <- struct{}{}:
		defer func() { <-c.lookupSlots }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	req := &revokdv1.LookupRequest{KeyId: uint64(c.ringID), After: after}
	for _, f := range list {
		req.Fingerprints = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(req.Fingerprints, f.Hi), f.Lo)
	}

	o := callNodes(ctx, c, readRetries, func(
		ctx context.Context, addr string, _ func(),
	) (map[revocation.Fingerprint]answer, error) {
		sent := c.elapsed.Mono()
		c.lookups.Add(1)
		res, err := c.replication(addr).Lookup(ctx, connect.NewRequest(req))
		if err != nil {
			return nil, err
		}
		if len(after) > 0 && !res.Msg.GetHolds() {
			return nil, errBehind
		}
		return answersOf(list, res.Msg, sent)
	})
	return o.value, o.err
}

// answersOf returns an answer for each fingerprint in list from a node's response. sent is when the lookup was sent, on
// Client.elapsed.
func answersOf(
	list []revocation.Fingerprint, m *revokdv1.LookupResponse, sent time.Duration,
) (map[revocation.Fingerprint]answer, error) {
	since := func(age *durationpb.Duration) time.Duration {
		if age == nil || age.CheckValid() != nil {
			return math.MinInt64
		}
		return sent - age.AsDuration()
	}

	// The response lists only the records that exist. The other fingerprints are absent.
	out := make(map[revocation.Fingerprint]answer, len(list))
	for _, f := range list {
		out[f] = answer{asked: sent, quorum: since(m.GetQuorumAge()), all: since(m.GetAllAge())}
	}
	for b := m.GetRecords(); len(b) > 0; b = b[revocation.RecordSize:] {
		r, err := revocation.ParseRecord(b)
		if err != nil {
			return nil, err
		}
		if a, ok := out[r.Fingerprint]; ok {
			a.record, a.holding = r, revocation.Present
			out[r.Fingerprint] = a
		}
	}
	return out, nil
}

// errBehind means that a node does not yet have a write that the caller's consistency token names.
var errBehind = errors.New("the node is behind")

// fetchFilter gets a filter from the first node that has one. It asks for a filter that is at most maxAge old, which
// the node grants if it can. 0 accepts any age.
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
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.url(addr)+"/filter?max_age="+maxAge.String(), nil)
	if err != nil {
		return nil, err
	}

	res, err := c.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		_, _ = io.CopyN(io.Discard, res.Body, 4<<10)
		return nil, fmt.Errorf("%w: %s", ErrUnavailable, res.Status)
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

// refreshFilter replaces the filter whenever it is old or many records have arrived since it was built, until ctx ends.
func (c *Client) refreshFilter(ctx context.Context) {
	every, above := c.cfg.refreshInterval, c.cfg.refreshThreshold
	maxAge := time.Duration(0)
	for waited := 1; ; waited++ {
		pause := every + time.Duration(random()%uint64(every/4+1))
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}

		h := c.data.Load()
		records, _ := h.table.Size()
		if uint64(records) <= uint64(above)+h.filtered.filter.Meta().Count/refreshDivisor &&
			waited < maxRefreshIntervals {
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
	c.filterRefreshes.Add(1)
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
