package provider

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Without an index by user, Keycloak's database can take minutes for one search of the saved events. So searches run in
// the background. An event that needs one is put aside, and is resolved again from the start when the result is there.
// Those of the newest events go first. Timeouts do not count while polls fail too.

// Limits of searches.
const (
	maxLookupEvents = 1000 // the most events that one search reads
	// firstSearchTimeout is how long an event waits before it is applied without its search. That cannot be taken
	// back, so there is time to repeat a lost request.
	firstSearchTimeout = 2 * callTimeout
	// A retry may take as long as its search has been failing, up to maxRetryTimeout. So a request that was lost in a
	// short fault is soon repeated, and yet slow queries, which the database finishes anyway, do not pile up.
	maxRetryTimeout = 5 * time.Minute
	// Once a search has failed for retryPeriod, the retries of its kind are given up, except for one in each such
	// period. That one notices when the index has been created.
	retryPeriod = 10 * time.Minute
	// Searches count as slow once an event has waited for maxSearchWait, even if each of them is in time.
	maxSearchWait = time.Minute
	// A lane pauses after so many searches in a row have failed at once. Fewer may only concern their own users.
	failuresBeforePause = 10
)

// searchKind separates searches that may differ in speed, so that they do not wait for each other.
type searchKind int

const (
	searchSessions searchKind = iota // a user's sessions, after the user's cutoff is written
	searchUser                       // a user's events, before anything is revoked
	searchRealm                      // events by type or client, which need no index by user
	searchKinds
)

var (
	// errSearching means that an event must wait for the search in [searchState.wantedQuery].
	errSearching = errors.New("the event waits for a search")
	// errLookupFailed means that a query to Keycloak has failed. Its event is retried after the next poll.
	errLookupFailed = errors.New("an event needs a lookup that Keycloak has not answered")
)

// search is one query for user events, and the events that wait for it.
type search struct {
	query     string
	kind      searchKind
	waiting   []*realmEvent
	lane      *lane
	startedAt int64 // the time of the last poll before the search began

	// The goroutine of the search sets these.
	found []realmEvent // newest first
	err   error
	slow  bool // the search took at least callTimeout, other than by repeating a lost request
}

// searchState is what an event has asked for and got since it last left the pending queue.
type searchState struct {
	wantedQuery string
	wantedKind  searchKind
	results     map[string]*search // by query
	searchedAt  int64              // [search.startedAt] of the last result
	timedOut    bool               // a search has timed out, so further ones fail at once
}

// search returns the latest user events that fit a query, newest first. If the query has not run yet, it requests that,
// and returns errSearching.
func (e *realmEvent) search(kind searchKind, query string) ([]realmEvent, error) {
	switch s := e.results[query]; {
	case s != nil && s.err == nil:
		return s.found, nil
	case s != nil || e.timedOut:
		return nil, errLookupFailed
	case e.wantedQuery == "":
		e.wantedQuery, e.wantedKind = query, kind
	}
	return nil, errSearching
}

// lane is a queue of searches that run one at a time, because a slow database only gets slower with more. Those of the
// newest events are first, since their tokens live longest.
type lane struct {
	queue   []*search
	byQuery map[string]*search // the searches in queue
	busy    bool
	// reserved is how many searches at the head of queue no newer one may overtake. Without that, a steady flow of
	// sign-ups would hold up a password reset, of which nothing is revoked before its search. And a search that always
	// fails would be the only one to be repeated.
	reserved  int
	restUntil int64 // no search begins before this time
	failures  int   // the searches that have failed at once since the last success
}

// add queues the search that e wants. Events share a search that has not begun.
func (l *lane) add(e *realmEvent) {
	s := l.byQuery[e.wantedQuery]
	if s == nil {
		s = &search{query: e.wantedQuery, kind: e.wantedKind, lane: l}
		at, _ := slices.BinarySearchFunc(l.queue[l.reserved:], e.Time-1, func(other *search, at int64) int {
			return cmp.Compare(at, other.waiting[0].Time)
		})
		l.queue = slices.Insert(l.queue, l.reserved+at, s)
		l.byQuery[s.query] = s
	}
	s.waiting = append(s.waiting, e)
}

// next removes the first search from the queue, and returns it.
func (l *lane) next() *search {
	s := l.queue[0]
	if l.reserved == 0 && (s.kind != searchSessions || s.waiting[0].failedAtOnce) {
		l.reserved = min(len(l.queue), maxEventsPerRound)
	}
	l.reserved = max(l.reserved-1, 0)
	l.queue[0] = nil // otherwise the queue's array would keep the result from being collected
	l.queue = l.queue[1:]
	delete(l.byQuery, s.query)
	return s
}

// removeUpTo removes the searches that only events up to this time wait for, and returns those events.
func (l *lane) removeUpTo(until int64) (events []*realmEvent) {
	l.queue = slices.DeleteFunc(l.queue, func(s *search) bool {
		if slices.ContainsFunc(s.waiting, func(e *realmEvent) bool { return e.Time > until }) {
			return false
		}
		events = append(events, s.waiting...)
		delete(l.byQuery, s.query)
		return true
	})
	l.reserved = min(l.reserved, len(l.queue))
	return events
}

// searcher runs the searches of a realm. Its methods belong to the realm's goroutine.
type searcher struct {
	// An event's searches are in repeats once one has failed at once, and in retries once one has timed out. Only
	// these lanes rest, so a failure delays no new event.
	first, repeats, retries [searchKinds]lane

	slowAt   [searchKinds]int64 // when the last search ended, if it was slow
	finished chan *search
	running  sync.WaitGroup
}

func newSearcher() *searcher {
	q := &searcher{finished: make(chan *search, 3*searchKinds)}
	for kind := range searchKinds {
		q.first[kind].byQuery = map[string]*search{}
		q.repeats[kind].byQuery = map[string]*search{}
		q.retries[kind].byQuery = map[string]*search{}
	}
	return q
}

// add puts e aside until [searcher.finish] returns it.
func (q *searcher) add(e *realmEvent, now int64) {
	e.waitingSince = cmp.Or(e.waitingSince, now)
	switch {
	case e.slowSince != 0:
		q.retries[e.wantedKind].add(e)
	case e.failedAtOnce:
		q.repeats[e.wantedKind].add(e)
	default:
		q.first[e.wantedKind].add(e)
	}
}

// start begins the next search of each idle lane. It sends itself to q.finished when it ends.
func (q *searcher) start(ctx context.Context, api *adminAPI, now int64) {
	run := func(l *lane, callLimit time.Duration) {
		if l.busy || len(l.queue) == 0 || now < l.restUntil {
			return
		}
		s, api := l.next(), api.withTimeout(callLimit)
		l.busy, s.startedAt = true, now
		failingFor := time.Duration(now-cmp.Or(s.waiting[0].slowSince, now)) * time.Millisecond
		timeout := min(max(failingFor, firstSearchTimeout), maxRetryTimeout)
		q.running.Go(func() {
			s.run(ctx, api, timeout)
			q.finished <- s
		})
	}

	for kind := range searchKinds {
		run(&q.first[kind], callTimeout)
		run(&q.repeats[kind], callTimeout)
		run(&q.retries[kind], maxRetryTimeout)
	}
}

func (s *search) run(ctx context.Context, api *adminAPI, timeout time.Duration) {
	// A proxy may end a slow search with any status, so only the duration tells it from other failures.
	overdue := time.After(callTimeout)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	s.err = api.get(ctx, fmt.Sprintf("/events?max=%d&%s", maxLookupEvents, s.query), &s.found)
	select {
	case <-overdue:
		s.slow = s.err != nil || api.client.Timeout > callTimeout
	default:
	}
}

// finish gives the result of s to its events, and returns the events that can now be resolved again. outage says that
// polls fail too, in which case a timeout says nothing about the search.
func (q *searcher) finish(s *search, now int64, outage bool) []*realmEvent {
	s.lane.busy = false
	retries := &q.retries[s.kind]
	if s.slow && !outage {
		q.slowAt[s.kind] = now
	} else if s.err == nil {
		q.slowAt[s.kind], retries.restUntil, s.lane.failures = 0, 0, 0
	} else if !s.slow && s.lane != &q.first[s.kind] {
		// Without a pause, Keycloak would get the failing searches of all events again after each poll. A longer one
		// would hold up the searches that would succeed.
		s.lane.failures++
		if s.lane.failures%failuresBeforePause == 0 {
			s.lane.restUntil = now + pollInterval.Milliseconds()
		}
	}

	if s.err == nil || !s.slow {
		for _, e := range s.waiting {
			if e.results == nil {
				e.results = map[string]*search{}
			}
			e.results[s.query], e.searchedAt = s, s.startedAt
			if s.err == nil {
				e.waitingSince = 0
			}
		}
		return s.waiting
	}

	if !outage {
		for _, e := range s.waiting {
			e.slowSince = cmp.Or(e.slowSince, now)
		}
		// Only the start counts, because a request that was lost says nothing about the time after it.
		if s.startedAt-s.waiting[0].slowSince >= retryPeriod.Milliseconds() {
			retries.restUntil = s.startedAt + retryPeriod.Milliseconds()
		}
	}

	// The searches behind s would probably time out too, one after the other. So apply their events without them for
	// now. They keep their first attempt.
	failed := s.waiting
	if s.lane != retries {
		failed = append(failed, s.lane.removeUpTo(s.waiting[0].Time)...)
	}
	for _, e := range failed {
		e.timedOut = true
	}
	return failed
}

// forget drops the searches of events up to this time, whose tokens have expired. Otherwise the queues would grow
// without end while events come faster than their searches.
func (q *searcher) forget(until int64) {
	for kind := range searchKinds {
		q.first[kind].removeUpTo(until)
		q.repeats[kind].removeUpTo(until)
		q.retries[kind].removeUpTo(until)
	}
}

// hasBacklog reports whether a first attempt waits for its turn.
func (q *searcher) hasBacklog() bool {
	return slices.ContainsFunc(q.first[:], func(l lane) bool { return len(l.queue) > 0 })
}

// isSlow reports whether the last search of some kind was slow and ended after since, or a retry is outstanding.
func (q *searcher) isSlow(since int64) bool {
	return slices.Max(q.slowAt[:]) > since ||
		slices.ContainsFunc(q.retries[:], func(l lane) bool { return l.busy || len(l.queue) > 0 })
}

// isBehind reports whether an event that happened after since has waited for maxSearchWait. The event's own age would
// not do, because a node that starts reads old events.
func (q *searcher) isBehind(since, now int64) bool {
	overdue := func(e *realmEvent) bool { return e.Time > since && now-e.waitingSince >= maxSearchWait.Milliseconds() }
	return slices.ContainsFunc(slices.Concat(q.first[:], q.repeats[:]), func(l lane) bool {
		return slices.ContainsFunc(l.queue, func(s *search) bool { return slices.ContainsFunc(s.waiting, overdue) })
	})
}
