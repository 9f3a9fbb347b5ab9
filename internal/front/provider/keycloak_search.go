package provider

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/refusal"
)

// Without an index by user, Keycloak's database can take minutes for one search of the saved events. So searches run in
// the background. An event that needs one is put aside, and is resolved again from the start when the result is there.

// Limits of searches.
const (
	maxLookupEvents = 1000 // the most events that one search reads
	// maxQuickSearches is how many first attempts run at once, so that a user with very many events blocks no other.
	maxQuickSearches = 2
	// slowSearchTimeout replaces callTimeout in the second and last attempt. It is long because the database finishes
	// an abandoned query anyway, so that short attempts would pile up there.
	slowSearchTimeout = 3 * time.Minute
)

var (
	// errSearching means that an event must wait for the search in [realmEvent.wantedQuery].
	errSearching = errors.New("the event waits for a search")
	// errLookupFailed means that a query to Keycloak has failed. The event that needed it is retried in the next poll.
	errLookupFailed = errors.New("an event needs a lookup that Keycloak has not answered")
	// errSearchTooSlow ends the retries of an event.
	errSearchTooSlow = refusal.Bad("user", "missing", "",
		"a search of Keycloak's saved events was too slow and was given up, so only the tokens that the event names "+
			"are revoked")
)

// search is one query for user events, and the events that wait for it.
type search struct {
	query     string
	waiting   []*realmEvent
	lane      *lane
	startedAt int64 // the time of the last poll before the search began
	answered  int   // [searcher.answered] when the search began

	// The goroutine of the search sets these.
	found []realmEvent // newest first
	err   error
	slow  bool // the search took at least callTimeout
}

// searchState is what an event has asked for and got since it last left the pending queue.
type searchState struct {
	wantedQuery string
	results     map[string]*search // by query
	timeoutErr  error              // if not nil, a search has timed out, and further ones fail at once with this error
	searchedAt  int64              // [search.startedAt] of the last result
}

// search returns the latest user events that fit a query, newest first. If the query has not run yet, it requests that,
// and returns errSearching.
func (e *realmEvent) search(query string) ([]realmEvent, error) {
	switch s := e.results[query]; {
	case s != nil && s.err == nil:
		return s.found, nil
	case s != nil || e.timeoutErr != nil:
		return nil, cmp.Or(e.timeoutErr, errLookupFailed)
	}
	e.wantedQuery = cmp.Or(e.wantedQuery, query)
	return nil, errSearching
}

// lane is a queue of searches. Those of the newest events are first, because their tokens live longest.
type lane struct {
	queue   []*search
	byQuery map[string]*search // the searches in queue
	running int
}

// add queues the search that e wants. Events share a search that has not begun.
func (l *lane) add(e *realmEvent) {
	s := l.byQuery[e.wantedQuery]
	if s == nil {
		s = &search{query: e.wantedQuery, lane: l}
		at, _ := slices.BinarySearchFunc(l.queue, e.Time-1, func(other *search, at int64) int {
			return cmp.Compare(at, other.waiting[0].Time)
		})
		l.queue = slices.Insert(l.queue, at, s)
		l.byQuery[s.query] = s
	}
	s.waiting = append(s.waiting, e)
}

func (l *lane) next() *search {
	s := l.queue[0]
	l.queue[0] = nil // otherwise the queue's array would keep the result from being collected
	l.queue = l.queue[1:]
	delete(l.byQuery, s.query)
	return s
}

// searcher runs the searches of a realm. Its methods belong to the realm's goroutine.
type searcher struct {
	quick, slow lane // for first and for second attempts
	finished    chan *search
	running     sync.WaitGroup
	answered    int // counts the searches that have succeeded within callTimeout

	// stalledAt is when a search last timed out while no other succeeded. A quick success resets it to 0.
	stalledAt int64
	gaveUpAt  int64 // the time of the newest event whose search was given up
}

func newSearcher() *searcher {
	return &searcher{
		quick: lane{byQuery: map[string]*search{}}, slow: lane{byQuery: map[string]*search{}},
		finished: make(chan *search, maxQuickSearches+1),
	}
}

// add puts e aside until [searcher.finish] returns it.
func (q *searcher) add(e *realmEvent) {
	if e.timeouts == 0 {
		q.quick.add(e)
	} else {
		q.slow.add(e)
	}
}

// start begins as many queued searches as may run. Each sends itself to q.finished.
func (q *searcher) start(ctx context.Context, api *adminAPI, now int64) {
	run := func(l *lane, limit int, timeout time.Duration) {
		for ; l.running < limit && len(l.queue) > 0; l.running++ {
			s, api := l.next(), api.withTimeout(timeout)
			s.startedAt, s.answered = now, q.answered
			q.running.Go(func() {
				s.run(ctx, api)
				q.finished <- s
			})
		}
	}

	limit := maxQuickSearches
	if q.stalledAt != 0 { // spare the database
		limit = 1
	}
	run(&q.quick, limit, callTimeout)
	run(&q.slow, 1, slowSearchTimeout)
}

func (s *search) run(ctx context.Context, api *adminAPI) {
	// A proxy may end a slow search with any status, so only the duration tells it from other failures.
	overdue := time.After(callTimeout)
	s.err = api.get(ctx, fmt.Sprintf("/events?max=%d&%s", maxLookupEvents, s.query), &s.found)
	select {
	case <-overdue:
		s.slow = true
	default:
	}
}

// finish gives the result of s to its events, and returns those that can now be resolved again. outage says that polls
// fail too, in which case a timeout says nothing about the search.
func (q *searcher) finish(s *search, now int64, outage bool) []*realmEvent {
	s.lane.running--
	if s.err == nil && !s.slow {
		q.answered++
		q.stalledAt = 0
	}
	if s.err == nil || !s.slow {
		for _, e := range s.waiting {
			if e.results == nil {
				e.results = map[string]*search{}
			}
			e.results[s.query], e.searchedAt = s, s.startedAt
		}
		return s.waiting
	}

	// If no other search has succeeded meanwhile, the queued ones would time out too, one after the other.
	if s.lane == &q.quick && s.answered == q.answered {
		for len(q.quick.queue) > 0 {
			s.waiting = append(s.waiting, q.quick.next().waiting...)
		}
		if !outage {
			q.stalledAt = now
		}
	}

	for _, e := range s.waiting {
		e.timeoutErr = errLookupFailed
		if !outage {
			e.timeouts++
		}
		if e.timeouts > 1 {
			e.timeoutErr = errSearchTooSlow
			q.gaveUpAt = max(q.gaveUpAt, e.Time)
		}
	}
	return s.waiting
}

// forget drops the second attempts for events up to a time whose tokens are all invalid. Otherwise that queue would
// grow without end while events come faster than their searches.
func (q *searcher) forget(until int64) {
	matters := func(e *realmEvent) bool { return e.Time > until }
	q.slow.queue = slices.DeleteFunc(q.slow.queue, func(s *search) bool {
		if slices.ContainsFunc(s.waiting, matters) {
			return false
		}
		delete(q.slow.byQuery, s.query)
		return true
	})
}
