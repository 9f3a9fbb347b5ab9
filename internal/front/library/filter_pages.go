package library

import (
	"fmt"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/tagfilter"
)

const (
	// pageBytes is small enough for a library's timeout on a link of 1 Mbit/s.
	pageBytes = 48 << 10
	// The pauses after a page and after a step of a build, so that a fleet that starts at once leaves the node time for
	// logouts.
	pageGap  = 500 * time.Microsecond
	buildGap = 2 * time.Millisecond

	// A new download gets a new filter if the last is older than maxFilterAge, so that evicted records leave it, or if
	// it has fallen far behind. But builds are at least minFilterAge apart.
	minFilterAge = time.Second
	maxFilterAge = time.Minute
	// tooLargeRetry is how long the node remembers that the filter is too large.
	tooLargeRetry = 5 * time.Minute
)

// A download takes a library and its node about as much CPU time as minCalls calls, and one more for each
// bytesPerCall. The node tells automatic filters so by the size of its last build, for up to maxSizeAge. So libraries
// that load nothing cause few builds.
const (
	minCalls     = 256
	bytesPerCall = 8 << 10
	maxSizeAge   = time.Hour
)

// page is a part of a filter.
type page struct {
	ID       uint64 `json:"id"`
	Position uint64 `json:"position"`
	Size     int    `json:"size"`
	Bloom    int    `json:"bloom"`
	ReloadMS int64  `json:"reload_ms"`
	Offset   uint64 `json:"offset"`
	Data     []byte `json:"data"`
}

// pages builds one filter for all libraries, and serves it in pages. The calls that want a page do the work in turns.
type pages struct {
	turn chan struct{} // has an element while a call holds the turn

	mu      sync.Mutex
	run     string // the table that the fields below belong to
	builder *tagfilter.Builder
	builds  uint64    // the number of finished builds, which is the id of latest
	builtAt time.Time // when the last has finished
	size    uint64    // the bytes that it has needed
	latest  *tagfilter.Filter
	former  *tagfilter.Filter // for the downloads that had begun when latest was built
	err     error             // why there is no latest
	idle    *time.Timer       // frees the filters when nobody loads them
}

// takeTurn takes the turn if it is free.
func (p *pages) takeTurn() bool {
	select {
	case p.turn <- struct{}{}:
		return true
	default:
		return false
	}
}

// endTurn lets the next call take the turn after a pause.
func (p *pages) endTurn() {
	p.mu.Lock()
	defer p.mu.Unlock()
	gap := pageGap
	if p.builder != nil {
		gap = buildGap
	}
	time.AfterFunc(gap, func() { <-p.turn })
}

// serve returns the page that q asks for, or else the first of the latest filter. If there is none yet, it does a step
// of the build. at is the position of table.
func (p *pages) serve(table tagfilter.Source, at service.Cursor, q *filterRequest) filterAnswer {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.run != at.FeedID {
		p.run, p.builder, p.latest, p.former, p.err = at.FeedID, nil, nil, nil, nil
	}
	p.freeWhenIdle()

	switch {
	case q.id != nil && *q.id == p.builds && p.latest != nil:
		return pageOf(p.latest, *q.id, *q.offset)
	case q.id != nil && *q.id == p.builds-1 && p.former != nil:
		return pageOf(p.former, *q.id, *q.offset)
	}

	age := time.Since(p.builtAt)
	automatic := q.calls != nil && q.room != nil && age < maxSizeAge
	needs := minCalls + p.size/bytesPerCall
	switch {
	case automatic && p.size > *q.room:
		return tooLarge(fmt.Sprintf("the filter needs more than the %d KiB that a library takes by itself: "+
			"raise its setting memory, and in Java the heap, or turn filter on", *q.room>>10))
	case automatic && *q.calls < needs:
		return filterAnswer{Needs: needs, More: true}
	case p.err != nil && age < tooLargeRetry:
		return tooLarge(p.err.Error())
	case p.latest != nil && age < maxFilterAge && at.Position < p.latest.Position+tagfilter.MaxAdded/2:
		return pageOf(p.latest, p.builds, 0)
	case p.latest != nil && age < minFilterAge:
		return filterAnswer{}
	}

	if p.builder == nil {
		p.builder = tagfilter.NewBuilder(table)
	}
	if filter, err := p.builder.Step(table); filter != nil || err != nil {
		p.builder, p.former, p.latest, p.err, p.builtAt = nil, p.latest, filter, err, time.Now()
		p.builds, p.size = p.builds+1, tagfilter.MaxBytes+1
		if err == nil {
			p.size = uint64(len(filter.Data))
		}
	}
	return filterAnswer{More: true}
}

func tooLarge(message string) filterAnswer {
	return filterAnswer{Unavailable: "too_large", Message: message, RetryMS: tooLargeRetry.Milliseconds()}
}

// freeWhenIdle restarts the timer. The caller holds p.mu.
func (p *pages) freeWhenIdle() {
	if p.idle != nil {
		p.idle.Reset(maxFilterAge)
		return
	}
	p.idle = time.AfterFunc(maxFilterAge, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.builder, p.latest, p.former = nil, nil, nil
	})
}

func pageOf(f *tagfilter.Filter, id, offset uint64) filterAnswer {
	offset = min(offset, uint64(len(f.Data)))
	data := f.Data[offset:]

	// Reloads cost a library about 4 KiB a second, within these bounds.
	reload := min(max(time.Duration(len(f.Data)>>12)*time.Second, 5*time.Minute), time.Hour)
	return filterAnswer{More: true, Page: &page{
		ID: id, Position: f.Position, Size: len(f.Data), Bloom: f.BloomBytes, ReloadMS: reload.Milliseconds(),
		Offset: offset, Data: data[:min(len(data), pageBytes)],
	}}
}
