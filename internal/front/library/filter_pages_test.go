package library

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/tagfilter"
)

// fakeTable has a number of cutoffs, which take 8 bytes each.
type fakeTable struct {
	tagfilter.Source
	cutoffs, position uint64
	builds            int
}

func (f *fakeTable) Begin() uint64 {
	f.builds++
	return f.position
}

func (f *fakeTable) Scan(from uint64, budget int, fn func(tagfilter.Listing)) (uint64, bool) {
	to := min(from+uint64(budget), f.cutoffs)
	for i := from; i < to; i++ {
		fn(tagfilter.List(uint32(i*0x9e3779b1), 1))
	}
	return to, to < f.cutoffs
}

// firstPage asks for the first page until the node has no more work to do for it.
func (f *fakeTable) firstPage(p *pages, run string) filterAnswer {
	for {
		a := p.serve(f, service.Cursor{FeedID: run, Position: f.position}, &filterRequest{offset: new(uint64)})
		if a.Page != nil || !a.More {
			return a
		}
	}
}

// A library with an automatic filter gets a page only if its calls have paid for the download and it has the room.
// Those that get none cause one build an hour.
func TestPagesAdviseAutomaticFilters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pages
		table := &fakeTable{cutoffs: 1 << 17} // 1 MiB and the empty Bloom filter
		ask := func(calls, room uint64) (a filterAnswer) {
			for a.More = true; a.More && a.Page == nil && a.Needs == 0; {
				q := &filterRequest{offset: new(uint64), calls: &calls, room: &room}
				a = p.serve(table, service.Cursor{FeedID: "run"}, q)
			}
			return a
		}

		for range 11 {
			if a := ask(383, 32<<20); a.Needs != 384 || a.Page != nil {
				t.Fatalf("383 calls get %+v, want no page before 384", a)
			}
			if a := ask(5000, 1<<20); a.Unavailable != "too_large" || a.Page != nil {
				t.Fatalf("a room of 1 MiB gets %+v, want too_large", a)
			}
			time.Sleep(tooLargeRetry) // until the library asks again
		}
		if table.builds != 1 {
			t.Errorf("libraries that load nothing have caused %d builds in 55 minutes, want 1", table.builds)
		}

		table.cutoffs /= 2
		time.Sleep(tooLargeRetry) // which ends the hour
		if a := ask(320, 1<<20); a.Page == nil {
			t.Errorf("after evictions, 320 calls and a room of 1 MiB get %+v, want a page", a)
		}

		table.cutoffs *= 4
		time.Sleep(maxFilterAge) // so that the next download gets a new filter
		if a := ask(320, 1<<20); a.Unavailable != "too_large" {
			t.Errorf("after the table has grown, they get %+v, want too_large", a)
		}
	})
}

// Downloads share one filter. A later one is built anew, and is smaller after evictions, while a download of the
// former goes on.
func TestPagesShareAndRenewTheFilter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pages
		table := &fakeTable{cutoffs: 100_000}
		want := func(when, run string, builds, cutoffs int) *page {
			t.Helper()
			got := table.firstPage(&p, run).Page
			if got == nil || table.builds != builds || got.Size != got.Bloom+8*cutoffs {
				t.Fatalf("%s: build %d gives a page: %v; want build %d with %d cutoffs", when, table.builds, got != nil,
					builds, cutoffs)
			}
			return got
		}

		first := want("at first", "a", 1, 100_000)
		table.cutoffs = 10
		time.Sleep(maxFilterAge / 2)
		want("soon after", "a", 1, 100_000)
		time.Sleep(maxFilterAge / 2)
		want("after a minute", "a", 2, 10)

		second := &filterRequest{id: &first.ID, offset: new(uint64(pageBytes))}
		next := p.serve(table, service.Cursor{FeedID: "a"}, second)
		if got := next.Page; got.ID != first.ID || got.Offset != pageBytes || len(got.Data) != pageBytes {
			t.Errorf("the former download gets page %d at %d, want %d at %d", got.ID, got.Offset, first.ID, pageBytes)
		}

		table.position = tagfilter.MaxAdded
		if a := table.firstPage(&p, "a"); a.Page != nil || table.builds != 2 {
			t.Errorf("right after a build, a burst gives a page or build %d, want neither", table.builds)
		}
		time.Sleep(minFilterAge)
		want("after a burst", "a", 3, 10)
		want("with another table", "b", 4, 10)

		time.Sleep(maxFilterAge)
		synctest.Wait()
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.latest != nil || p.former != nil {
			t.Error("a filter that nobody loads stays in memory")
		}
	})
}

// Above its limit there is no filter, and the node does not scan its table for each caller to find that out.
func TestPagesRefuseLargeFilter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pages
		table := &fakeTable{cutoffs: tagfilter.MaxBytes / 8}
		for range 2 {
			a := table.firstPage(&p, "a")
			if a.Unavailable != "too_large" || !strings.Contains(a.Message, "64 MiB") || table.builds != 1 {
				t.Fatalf("build %d gives %+v, want too_large from the first", table.builds, a)
			}
			time.Sleep(tooLargeRetry / 2)
		}

		table.cutoffs = 10
		if a := table.firstPage(&p, "a"); a.Page == nil {
			t.Errorf("after evictions the answer is %+v, want a page", a)
		}
		time.Sleep(maxFilterAge) // lets the idle timer fire within the bubble
	})
}

// bubbleReplica has a log of its own, because a channel of a synctest bubble must not reach other tests.
type bubbleReplica struct {
	idleReplica
	changes *revocation.Changes
}

type bubbleFeed struct {
	service.NoFeed
	changes *revocation.Changes
}

func (r bubbleReplica) Feed() service.Feed        { return bubbleFeed{changes: r.changes} }
func (f bubbleFeed) Changes() *revocation.Changes { return f.changes }

// The long polls of a fleet that loads its filters take turns, and need not wait until they time out.
func TestPagesArePaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := hclog.NewNullLogger()
		s, err := server.New(server.Config{Guard: access.NewGuard(access.Config{Now: time.Now}), Logger: log})
		if err != nil {
			t.Fatal(err)
		}
		f := New(s, service.NewChecker(bubbleReplica{changes: revocation.NewChanges()}, nil, log))
		if err := s.Mount(f); err != nil {
			t.Fatal(err)
		}

		const fleet = 32
		run := f.checker.Sync(t.Context(), nil, service.Cursor{}, nil, nil).FeedID
		body := fmt.Sprintf(`{"run":%q,"wait_ms":1000}`, run)
		began, ended := time.Now(), make(chan time.Duration, fleet)
		for range fleet {
			go func() {
				r := httptest.NewRequest(http.MethodPost, "http://localhost"+Path, strings.NewReader(body))
				r.Header.Set(headerFilter, "offset=0")
				s.ServeHTTP(httptest.NewRecorder(), r)
				ended <- time.Since(began)
			}()
		}
		for i := range time.Duration(fleet) {
			if got := <-ended; got != i*pageGap {
				t.Errorf("poll %d ends after %v, want %v", i, got, i*pageGap)
			}
		}
		time.Sleep(pageGap) // lets the last turn end within the bubble
	})
}
