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
	"github.com/revokd/revokd/internal/faults"
	"github.com/revokd/revokd/internal/view"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

const (
	// The client fetches a new filter when more than freshAbove records have come since the last one, and more than one for each freshShare records in
	// it. It keeps a filter for at least freshEvery.
	freshAbove = 1 << 16
	freshShare = 16
	freshEvery = 30 * time.Second
	// A filter has no sums to compare. It is replaced after about this many intervals, in case it has copied a gap.
	freshLatest = 100

	recentShards  = 64      // each takes a kilobyte, and there are few recent records
	maxFilter     = 4 << 30 // bytes
	filterTimeout = 2 * time.Minute

	answerAge   = 5 * time.Second // how long the answer of a node is used, unless half of MaxStaleness is shorter
	maxAnswers  = 1 << 14
	maxAsking   = 64 // concurrent calls
	maxFlights  = 1 << 10
	pauseAsking = 500 * time.Millisecond // after no node has answered
	// askRounds limits the questions of one check. An answer can lead to another question: whether the cutoff spares this token.
	askRounds = 3
	// lookupSize is the number of fingerprints in one question. A check needs few, because the filter excludes most.
	lookupSize = 256
)

// held is what a check reads: a table, and in Filter mode the rest of the records.
type held struct {
	table *revocation.Table
	part  *part // nil if the table has all records
	blank bool  // no node has answered yet, so the table knows neither key nor policy
}

// part stands for the records that came before the table: a filter, and the answers of nodes.
type part struct {
	filter *bloom.Filter
	covers map[replication.OriginID]uint64

	mu      sync.Mutex
	answers map[revocation.Fingerprint]answer
	flights map[revocation.Fingerprint]*flight
}

// answer is the record that a node had under a fingerprint.
type answer struct {
	record  revocation.Record
	holding revocation.Holding
	asked   time.Duration // on the monotonic clock
	// At these times, on the same clock, the node held everything that a majority of the voters held, and everything that all voters held.
	quorum, all time.Duration
}

// flight is a fingerprint that a node is being asked about.
type flight struct {
	done chan struct{}
	ok   bool // whether there is an answer; like answer, it is valid once done is closed
	answer
}

func newPart(f *view.Filtered) *part {
	p := &part{
		filter: f.Filter, covers: make(map[replication.OriginID]uint64, len(f.Origins)),
		answers: make(map[revocation.Fingerprint]answer), flights: make(map[revocation.Fingerprint]*flight),
	}
	for _, o := range f.Origins {
		p.covers[o.ID] = o.Number
	}
	return p
}

// Held implements [revocation.Rest] without asking a node.
func (p *part) Held(f revocation.Fingerprint) (revocation.Record, revocation.Holding) {
	if p.filter.Has(f.Hi, f.Lo) {
		return revocation.Record{}, revocation.Doubtful
	}
	return revocation.Record{}, revocation.Absent
}

// touched forgets the answers for records that have just arrived.
func (p *part) touched(records []replication.Record) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.answers) == 0 || faults.Mutant("answer-stays") {
		return
	}
	for i := range records {
		k := records[i].Key()
		delete(p.answers, revocation.Fingerprint{Hi: k.Hi, Lo: k.Lo})
	}
}

// question collects the fingerprints that a check needs answers for. It is a [revocation.Rest].
type question struct {
	part        *part
	notBefore   time.Duration // older answers do not count
	known       map[revocation.Fingerprint]answer
	missing     []revocation.Fingerprint
	quorum, all time.Duration // the oldest view among the answers
	after       []string      // texts of writes that the answering node must hold
}

func (q *question) Held(f revocation.Fingerprint) (revocation.Record, revocation.Holding) {
	if !q.part.filter.Has(f.Hi, f.Lo) {
		return revocation.Record{}, revocation.Absent
	}
	a, ok := q.known[f]
	if !ok {
		q.part.mu.Lock()
		a, ok = q.part.answers[f]
		q.part.mu.Unlock()
		if ok = ok && a.asked >= q.notBefore; !ok {
			q.missing = append(q.missing, f)
			return revocation.Record{}, revocation.Doubtful
		}
		q.know(f, a)
	}
	return a.record, a.holding
}

func (q *question) know(f revocation.Fingerprint, a answer) {
	q.known[f] = a
	q.quorum, q.all = min(q.quorum, a.quorum), min(q.all, a.all)
}

// ask answers a check that the filter cannot answer. asOf is the time up to which the answers of nodes are complete.
func (c *Client) ask(h *held, claims *revocation.Claims, all bool, limit time.Duration, after *[]string) (v revocation.Verdict, asOf time.Duration) {
	c.doubts.Add(1)
	q := &question{
		part: h.part, notBefore: c.elapsed.Mono() - min(answerAge, limit/2), known: make(map[revocation.Fingerprint]answer),
		quorum: math.MaxInt64, all: math.MaxInt64,
	}
	if after != nil { // answers to others may lack the writes that this caller knows of
		q.after, q.notBefore = *after, math.MaxInt64
	}
	for range askRounds {
		q.missing = q.missing[:0]
		if v = h.table.CheckWith(claims, c.now.Load(), q); v.Cause != revocation.CauseUnanswered || len(q.missing) == 0 {
			break
		}
		if !c.resolve(q) {
			break
		}
	}
	if all {
		return v, q.all
	}
	return v, q.quorum
}

// resolve asks a node about the missing fingerprints. If another check is asking about one of them already, resolve waits for that answer. It reports whether
// all answers are there.
func (c *Client) resolve(q *question) bool {
	if c.cfg.clock.Mono() < time.Duration(c.askAfter.Load()) {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.cfg.AskTimeout)
	defer cancel()
	if len(q.after) > 0 {
		answers, err := c.lookup(ctx, q.missing, q.after)
		for f, a := range answers {
			q.know(f, a)
		}
		return err == nil
	}
	p := q.part
	flights := make(map[revocation.Fingerprint]*flight, len(q.missing))
	var mine []revocation.Fingerprint
	p.mu.Lock()
	for _, f := range q.missing {
		if flights[f] != nil {
			continue
		}
		if a, ok := p.answers[f]; ok && a.asked >= q.notBefore { // the answer has come meanwhile
			q.know(f, a)
			continue
		}
		if flights[f] = p.flights[f]; flights[f] == nil {
			if len(p.flights) >= maxFlights || len(mine) == lookupSize {
				p.mu.Unlock()
				c.land(p, mine, nil)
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
			c.log.Debug("no node answers questions that the filter leaves open", "error", err)
			c.askAfter.Store(int64(c.cfg.clock.Mono() + pauseAsking))
		}
		c.land(p, mine, answers)
	}
	for f, fl := range flights {
		select {
		case <-fl.done:
		case <-ctx.Done():
			return false
		}
		if !fl.ok {
			return false
		}
		q.know(f, fl.answer)
	}
	return true
}

// land ends the flights of a list and keeps their answers. With nil answers they end in failure.
func (c *Client) land(p *part, list []revocation.Fingerprint, answers map[revocation.Fingerprint]answer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range list {
		fl := p.flights[f]
		delete(p.flights, f)
		if a, ok := answers[f]; ok {
			fl.ok, fl.answer = true, a
			if len(p.answers) >= maxAnswers {
				for old := range p.answers { // any of them
					delete(p.answers, old)
					break
				}
			}
			p.answers[f] = a
		}
		close(fl.done)
	}
}

// lookup asks the nodes, beginning with the one in use. Answers of nodes that lack the writes of after do not count.
func (c *Client) lookup(ctx context.Context, list []revocation.Fingerprint, after []string) (map[revocation.Fingerprint]answer, error) {
	select {
	case c.asking <- struct{}{}:
		defer func() { <-c.asking }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	req := &revokdv1.LookupRequest{KeyId: uint64(c.ring), After: after}
	for _, f := range list {
		req.Fingerprints = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(req.Fingerprints, f.Hi), f.Lo)
	}
	o := try(ctx, c, reading, func(ctx context.Context, addr string, _ func()) (map[revocation.Fingerprint]answer, error) {
		sent := c.elapsed.Mono()
		c.asks.Add(1)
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

func answersOf(list []revocation.Fingerprint, m *revokdv1.LookupResponse, sent time.Duration) (map[revocation.Fingerprint]answer, error) {
	since := func(age *durationpb.Duration) time.Duration {
		if age == nil || age.CheckValid() != nil {
			return math.MinInt64
		}
		return sent - age.AsDuration()
	}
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

// errBehind: a node does not have a write yet that the caller of a check knows of.
var errBehind = errors.New("the node is behind")

// fetch gets a filter from the first node that has one. The filter is at most maxAge old if the node can do that. 0 accepts any age.
func (c *Client) fetch(ctx context.Context, maxAge time.Duration) (*view.Filtered, error) {
	var errs error
	for _, addr := range c.addresses(ctx) {
		f, err := c.fetchFrom(ctx, addr, maxAge)
		if err == nil && f.KeyID != uint64(c.ring) {
			return nil, ErrKeyChanged
		}
		if err == nil {
			return f, nil
		}
		errs = errors.Join(errs, fmt.Errorf("%s: %w", addr, err))
	}
	return nil, fmt.Errorf("%w: %w", ErrUnavailable, errs)
}

func (c *Client) fetchFrom(ctx context.Context, addr string, maxAge time.Duration) (*view.Filtered, error) {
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
	return view.ReadFiltered(res.Body, maxFilter)
}

// newHeld makes the table for a new filter. The table is small, so it is on the Go heap, and the garbage collector frees it after the last check that reads
// it.
func (c *Client) newHeld(f *view.Filtered) (*held, error) {
	c.mu.Lock()
	cfg := c.tableConfig
	c.mu.Unlock()
	for _, k := range f.Keys {
		if !cfg.Ring.Has(k.Number, k.ID) && !cfg.Ring.Had(k.Number) { // all records under a retired key have expired
			return nil, errKeys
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
	return &held{table: table, part: newPart(f)}, nil
}

// refresh fetches a new filter whenever many records have come since the last one, or that is old, until ctx ends.
func (c *Client) refresh(ctx context.Context) {
	every, above := c.cfg.freshEvery, c.cfg.freshAbove
	maxAge := time.Duration(0)
	for waited := 1; ; waited++ {
		pause := every + time.Duration(random()%uint64(every/4+1))
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		h := c.held.Load()
		records, _ := h.table.Size()
		if uint64(records) <= uint64(above)+h.part.filter.Meta().Count/freshShare && waited < freshLatest {
			continue
		}
		waited = 0
		f, err := c.fetch(ctx, maxAge)
		maxAge = 0
		if err == nil {
			err = c.replace(f)
		}
		if errors.Is(err, errOlder) {
			maxAge = time.Second
		}
		if err != nil && ctx.Err() == nil {
			c.log.Debug("the filter is not replaced", "error", err)
		}
	}
}

// errOlder: the new filter lacks records that the current one has.
var errOlder = errors.New("the new filter is older than the current one")

// replace puts a new filter into use, with a table of the records that it does not cover. The stream goes on meanwhile: while the present records are copied,
// arriving ones are merged into both tables.
func (c *Client) replace(f *view.Filtered) error {
	next, err := c.newHeld(f)
	if err != nil {
		return err
	}
	c.mu.Lock()
	if next.table.Ring() != c.tableConfig.Ring { // the ring has changed meanwhile
		c.mu.Unlock()
		return errKeys
	}
	old := c.held.Load()
	covered := make(map[uint32]uint64)
	for _, o := range c.core.Origins() { // records of origins that this replica has forgotten have expired
		covered[o.Index] = next.part.covers[o.ID]
		if old.part.covers[o.ID] > next.part.covers[o.ID] {
			c.mu.Unlock()
			return errOlder
		}
	}
	now := c.now.Load()
	shapes := old.table.Shapes()
	live := old.table.LiveClasses(now)
	for _, s := range shapes { // a node sends the definition of a shape once in a session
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

	var from revocation.Fingerprint
	for more := true; more && err == nil; {
		from, more = old.table.Each(from, 4096, now, func(r revocation.Record, dot uint64) {
			if d := replication.Dot(dot); dot == 0 || d.Number() > covered[d.Index()] {
				_, mergeErr := next.table.Merge(r, dot, now, false)
				err = errors.Join(err, mergeErr)
			}
		})
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	err = errors.Join(err, c.store.failed)
	c.store.next, c.store.failed = nil, nil
	if err != nil {
		return err
	}
	c.store.Store = view.Store{Table: next.table}
	c.held.Store(next)
	c.filters.Add(1)
	return nil
}

// store gives the state machine access to the table. During a replacement it writes to the next table too.
type store struct {
	view.Store
	next   *view.Store
	failed error // of next
}

// Merge merges a record into both tables.
func (s *store) Merge(rec *replication.Record, d replication.Dot, now replication.Now, direct bool) (replication.Merged, error) {
	if s.next != nil {
		if _, err := s.next.Merge(rec, d, now, direct); err != nil && s.failed == nil {
			s.failed = err
		}
	}
	return s.Store.Merge(rec, d, now, direct)
}

// Define defines a shape in both tables.
func (s *store) Define(definition []byte, now replication.Now) error {
	if s.next != nil {
		if err := s.next.Define(definition, now); err != nil && s.failed == nil {
			s.failed = err
		}
	}
	return s.Store.Define(definition, now)
}
