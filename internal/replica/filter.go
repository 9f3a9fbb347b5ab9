package replica

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/bloom"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

const (
	answerTTL            = 5 * time.Second // how long a node's answer is cached, unless half of MaxStaleness is shorter
	maxAnswers           = 1 << 14
	maxConcurrentLookups = 64 // concurrent lookups
	maxFlights           = 1 << 14
	lookupBackoff        = 500 * time.Millisecond // pause after a lookup that no node answered
	// maxLookupRounds limits the lookups of one check. One answer can require another lookup: if it is a cutoff (which
	// revokes tokens issued before a time), the check must also look for an exemption of this token.
	maxLookupRounds = 3
	// maxHeaderRounds replaces maxLookupRounds without a filter. The tries of parts then take a round for each level.
	maxHeaderRounds = 64
	// maxLookupSize is the largest number of fingerprints in one lookup. A check usually needs few.
	maxLookupSize = 256
)

// lookups is the state of a mirror's calls about hits of its filter.
type lookups struct {
	slots    chan struct{} // a semaphore that limits concurrent lookups
	resumeAt atomic.Int64  // after a failed lookup, the monotonic time at which lookups resume

	turns  chan struct{} // a semaphore for the calls of CheckAtNode
	unsent *batch        // the one that checks can still join; guarded by mirror.mu

	hits, calls, refreshes atomic.Uint64 // for Status
}

// ask says how a check asks a node.
type ask struct {
	after []string      // consistency tokens that the node must satisfy
	until time.Duration // when lookups give up, on the monotonic clock; 0: each after AskTimeout
}

// filterState represents the records that are older than the table: a Bloom filter of their fingerprints, and a cache
// of the nodes' answers for fingerprints that hit the filter.
type filterState struct {
	bloom  *bloom.Filter                   // nil if there is only the header of a filter
	covers map[replication.OriginID]uint64 // the version vector of the records in the filter
	since  time.Duration                   // when it arrived, on mirror.elapsed

	mu      sync.Mutex
	answers map[revocation.Fingerprint]answer  // the cache; at most maxAnswers entries
	flights map[revocation.Fingerprint]*flight // the lookups in progress; at most maxFlights
}

// answer is a node's reply to the lookup of one fingerprint: the record, or that there is none.
type answer struct {
	record  revocation.Record
	holding revocation.Holding
	asked   time.Duration // when the lookup was sent, on mirror.elapsed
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

func newFilterState(f *view.Filtered, now time.Duration) *filterState {
	p := &filterState{
		bloom: f.Filter, since: now, covers: make(map[replication.OriginID]uint64, len(f.Origins)),
		answers: make(map[revocation.Fingerprint]answer), flights: make(map[revocation.Fingerprint]*flight),
	}
	for _, o := range f.Origins {
		p.covers[o.ID] = o.Number
	}
	return p
}

// Held implements [revocation.Rest] without asking a node.
func (p *filterState) Held(f revocation.Fingerprint) (revocation.Record, revocation.Holding) {
	if p.bloom == nil || p.bloom.Has(f.Hi, f.Lo) {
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
	filter      *filterState
	notBefore   time.Duration                     // cached answers older than this are ignored
	known       map[revocation.Fingerprint]answer // the answers that this check has used
	missing     []revocation.Fingerprint          // the fingerprints that still need a lookup
	quorum, all time.Duration                     // the earliest answer.quorum and answer.all in known
	ask
}

func newFilterQuery(p *filterState, a ask) *filterQuery {
	known := make(map[revocation.Fingerprint]answer)
	return &filterQuery{filter: p, known: known, quorum: math.MaxInt64, all: math.MaxInt64, ask: a}
}

// Held implements [revocation.Rest] from the cached answers. It adds a fingerprint without one to q.missing.
func (q *filterQuery) Held(f revocation.Fingerprint) (revocation.Record, revocation.Holding) {
	if _, holding := q.filter.Held(f); holding == revocation.Absent {
		return revocation.Record{}, revocation.Absent
	}

	a, ok := q.known[f]
	if !ok {
		q.filter.mu.Lock()
		a, ok = q.filter.answers[f]
		q.filter.mu.Unlock()
		ok = ok && a.asked >= q.notBefore
		if !ok {
			q.missing = append(q.missing, f)
			if q.filter.bloom == nil { // with Doubtful, the check would walk every possible branch of a trie of parts
				return revocation.Record{}, revocation.Absent
			}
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
// mirror.elapsed, as of which the answering nodes had caught up. Cached answers count up to the age maxAge.
func (m *mirror) askNode(
	d *data, claims *revocation.Claims, level view.Level, maxAge time.Duration, a ask,
) (v revocation.Verdict, asOf time.Duration) {
	m.lookups.hits.Add(1)
	q := newFilterQuery(d.filter, a)
	q.notBefore = m.elapsed.Mono() - maxAge
	if a.after != nil { // cached answers may predate the writes that the consistency tokens name
		q.notBefore = math.MaxInt64
	}

	rounds := maxLookupRounds
	if d.isHeader() {
		rounds = maxHeaderRounds
	}

	// Repeat the check until it needs no further answer.
	for range rounds {
		q.missing = q.missing[:0]
		v = d.table.CheckWith(claims, m.now.Load(), q)
		if d.isHeader() && len(q.missing) > 0 { // the verdict rests on the guess of Held
			v = revocation.Verdict{Cause: revocation.CauseUnanswered}
		}
		if v.Cause != revocation.CauseUnanswered || len(q.missing) == 0 {
			break
		}

		q.missing = q.missing[:min(len(q.missing), maxLookupSize)]
		if !m.lookUpMissing(q) {
			break
		}
	}

	if level == view.All {
		return v, q.all
	}
	return v, q.quorum
}

// lookUpMissing looks up the missing fingerprints on a node. If another check is already looking one of them up,
// lookUpMissing waits for that answer. It reports whether it got all answers.
func (m *mirror) lookUpMissing(q *filterQuery) bool {
	// After a failure, lookups pause. Without a filter a pause refuses every token, so it lasts as long as the outage.
	resume := time.Duration(m.lookups.resumeAt.Load())
	paused := m.clock.Mono() < resume
	if q.filter.bloom == nil {
		paused = resume != 0 && m.inOutage()
	}
	if paused {
		return false
	}

	timeout := m.cfg.AskTimeout
	if q.until != 0 {
		timeout = q.until - m.clock.Mono()
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	// A lookup with consistency tokens is neither shared nor cached.
	if len(q.after) > 0 {
		answers, err := m.lookUpHits(ctx, q.filter, q.missing, q.after)
		for f, a := range answers {
			q.addAnswer(f, a)
		}
		return err == nil
	}

	// Join the lookups that other checks have begun, and claim the remaining fingerprints as mine.
	p := q.filter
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
			if len(p.flights) >= maxFlights {
				p.mu.Unlock()
				p.finishFlights(mine, nil, false)
				return false
			}
			flights[f] = &flight{done: make(chan struct{})}
			p.flights[f] = flights[f]
			mine = append(mine, f)
		}
	}
	p.mu.Unlock()

	if len(mine) > 0 {
		answers, err := m.lookUpHits(ctx, p, mine, nil)
		if err != nil {
			m.log.Debug("no node answers the lookups that the Bloom filter cannot decide", "error", err)
			m.lookups.resumeAt.Store(int64(m.clock.Mono() + lookupBackoff))
		} else if q.filter.bloom == nil {
			m.lookups.resumeAt.Store(0)
		}
		p.finishFlights(mine, answers, m.mayCache(p))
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

// mayCache reports whether answers may be cached. A new filter can have a write that has not returned yet, which the
// mirror then confirms without ever seeing its record. Behind a load balancer, the node of a lookup may lack it.
func (m *mirror) mayCache(p *filterState) bool {
	return m.elapsed.Mono() >= p.since+replication.LeaseWait || !m.balanced()
}

// finishFlights ends the flights for the fingerprints in list. With nil answers they fail.
func (p *filterState) finishFlights(
	list []revocation.Fingerprint, answers map[revocation.Fingerprint]answer, cache bool,
) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range list {
		fl := p.flights[f]
		delete(p.flights, f)
		fl.answer, fl.ok = answers[f]
		if fl.ok && cache {
			if len(p.answers) >= maxAnswers {
				for old := range p.answers { // evict an arbitrary entry
					delete(p.answers, old)
					break
				}
			}
			p.answers[f] = fl.answer
		}
		close(fl.done)
	}
}

// lookUpHits looks up fingerprints that have hit the filter p. The answer of a node without a quorum serves if no other
// comes, and either that node has all that p stands for, or there is an outage.
func (m *mirror) lookUpHits(
	ctx context.Context, p *filterState, list []revocation.Fingerprint, after []string,
) (map[revocation.Fingerprint]answer, error) {
	found, err := m.lookup(ctx, m.lookupRequest(list, after))
	if err == nil || found.answers == nil {
		return found.answers, err
	}
	hasAll := found.answers[list[0]].quorum >= p.since+replication.LeaseWait
	if hasAll || m.reachOf(m.snap.Load()).unanswered {
		return found.answers, nil
	}
	return nil, err
}
