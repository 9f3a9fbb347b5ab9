package audit

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

// searchAll follows all pages of a query, and returns i for each event(i) that it finds.
func searchAll(t testing.TB, l *Log, q Query) (list []int) {
	t.Helper()
	for pages := 0; ; pages++ {
		found, err := l.Search(t.Context(), q)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range found.Entries {
			list = append(list, int(e.Time.Sub(start)/time.Second))
		}
		if found.Next.IsZero() {
			return list
		}
		q.Before, err = ParseMark(found.Next.String())
		if err != nil || pages > 1000 {
			t.Fatalf("ParseMark(Next) = %v after %d pages, want no error and at most 1000 pages", err, pages)
		}
	}
}

// countdown returns the numbers from to-1 down to from for which keep is true.
func countdown(from, to int, keep func(i int) bool) (list []int) {
	for i := to - 1; i >= from; i-- {
		if keep(i) {
			list = append(list, i)
		}
	}
	return list
}

// Search returns exactly the matching lines of all files, newest first, whatever the page size. It can continue from
// any entry that it has returned, and it can be canceled.
func TestSearchFiltersAndPages(t *testing.T) {
	clock := clocktest.New(start)
	dir := t.TempDir()
	l := openAndRun(t, Config{Dir: dir, Node: "n1", Clock: clock, FileAge: time.Minute})
	defer l.shutDown(t)

	// Event i has caller i%3, outcome i%2 and fingerprint i%5. Its comment imitates JSON members, which must not match.
	const all = 500
	for i := range all {
		e := event(i)
		e.Who = []string{"spiffe://revokd/client/shop", "token:Login/3f1c22aa", ""}[i%3]
		e.Outcome = []string{"revoked", "refused"}[i%2]
		e.Match[0] = byte(i % 5)
		e.Comment = `","outcome":"failed","who":"ann" ` + strings.Repeat("x", i%200)
		if err := l.Append(t.Context(), e); err != nil {
			t.Fatal(err)
		}
		clock.Advance(time.Second)
	}
	if n := l.Stats().Files; n < 5 {
		t.Fatalf("Stats().Files = %d, want at least 5", n)
	}

	at := func(i int) time.Time { return start.Add(time.Duration(i) * time.Second) }
	match := func(i byte) [16]byte { m := event(0).Match; m[0] = i; return m }
	// In each case, keep says whether the query must find event i. Query.Most is the page size.
	for name, c := range map[string]struct {
		Query
		keep func(i int) bool
	}{
		"everything":  {Query{}, func(int) bool { return true }},
		"small pages": {Query{Most: 7}, func(int) bool { return true }},
		"a caller":    {Query{Who: "LOGIN", Most: 50}, func(i int) bool { return i%3 == 1 }},
		"nobody":      {Query{Who: "ann"}, func(int) bool { return false }},
		"an outcome":  {Query{Outcomes: []string{"refused", "failed"}}, func(i int) bool { return i%2 == 1 }},
		"a fingerprint": {Query{Matches: [][16]byte{match(3), match(77)}, Most: 10}, func(i int) bool {
			return i%5 == 3
		}},
		"times": {Query{From: at(100), Until: at(200), Most: 30}, func(i int) bool {
			return i >= 100 && i < 200
		}},
		"until": {Query{Until: at(3)}, func(i int) bool { return i < 3 }},
		"from":  {Query{From: at(490)}, func(i int) bool { return i >= 490 }},
		"all together": {
			Query{
				From: at(50), Until: at(400), Who: "shop", Outcomes: []string{"revoked"}, Matches: [][16]byte{match(0)},
				Most: 2,
			},
			func(i int) bool { return i >= 50 && i < 400 && i%30 == 0 }, // 30 = 3*2*5: caller, outcome and hash 0
		},
	} {
		if got, want := searchAll(t, l.Log, c.Query), countdown(0, all, c.keep); !slices.Equal(got, want) {
			t.Errorf("Search(%s) = %v, want %v", name, got, want)
		}
	}

	// An entry has the line's text and position, from which a search can continue.
	found, err := l.Search(t.Context(), Query{Most: 2})
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(dir, fileName(found.Entries[0].At.File)))
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	for i, e := range found.Entries {
		if want := lines[len(lines)-1-i]; e.Line != want || !e.Time.Equal(at(all-1-i)) ||
			!strings.HasPrefix(string(text[e.At.Offset:]), want) {
			t.Errorf("entry %d = %+v, want the text, time and offset of %s", i, e, want)
		}
	}
	if again, err := l.Search(t.Context(), Query{Most: 1, Before: found.Entries[0].At}); err != nil ||
		again.Entries[0] != found.Entries[1] {
		t.Errorf("Search(before the newest entry) = %+v, %v; want %+v", again, err, found.Entries[1])
	}

	// A canceled search fails.
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := l.Search(canceled, Query{}); !errors.Is(err, context.Canceled) {
		t.Errorf("Search with a canceled context = %v, want context.Canceled", err)
	}
}

// Paging neither skips nor repeats a line while new lines are added and old files are removed.
func TestSearchPagesStayConsecutiveDuringWrites(t *testing.T) {
	clock := clocktest.New(start)
	l := openAndRun(t, Config{Dir: t.TempDir(), Clock: clock, FileAge: time.Minute, Files: 4})
	defer l.shutDown(t)
	next := 0
	write := func(n int) {
		for range n {
			l.appendEvents(t, next, next+1)
			next++
			clock.Advance(time.Second)
		}
	}

	// At one event a second, a file holds 60 events. So the search begins with three files, of at most four.
	const initialEvents = 150
	write(initialEvents)

	// Page backwards, and write more events between the pages. last is the event that was returned last.
	q, last := Query{Most: 20}, initialEvents
	for {
		found, err := l.Search(t.Context(), q)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range found.Entries {
			if i := int(e.Time.Sub(start) / time.Second); i != last-1 {
				t.Fatalf("Search returned event %d after %d, want %d", i, last, last-1)
			}
			last--
		}
		if found.Next.IsZero() {
			break
		}
		q.Before = found.Next
		write(15)
	}

	// The new events have rotated the oldest file out, so the search gets well back, but not to event 0.
	if last == 0 || last > 100 {
		t.Errorf("the search ended at event %d, want 1 to 100, because the oldest file was removed meanwhile", last)
	}
}

// Torn, empty and over-long lines at the end of a file do not hide the valid lines before them.
func TestSearchSkipsMalformedBytes(t *testing.T) {
	dir := t.TempDir()
	l := openAndRun(t, Config{Dir: dir})
	defer l.shutDown(t)
	l.appendEvents(t, 0, 3)

	for _, junk := range []string{
		`{"n":5,"event":"write","ti`, "\n", strings.Repeat("x", 3*maxLineBytes) + "\n", "\n\n",
		strings.Repeat("y", 3*searchChunkBytes),
	} {
		f, err := os.OpenFile(filepath.Join(dir, fileName(1)), os.O_APPEND|os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteString(junk); err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}

		if got := searchAll(t, l.Log, Query{}); !slices.Equal(got, []int{2, 1, 0}) {
			t.Errorf("Search after appending %.30q = %v, want [2 1 0]", junk, got)
		}
	}
}

// A Mark is a position in the audit log, written as FILE-OFFSET. ParseMark accepts that form and the empty string, and
// refuses anything else with ErrInvalid.
func TestParseMarkAcceptsOnlyFileDashOffset(t *testing.T) {
	for text, ok := range map[string]bool{
		"": true, "1-0": true, "17-4096": true, "1": false, "-1": false, "0-5": false, "1--5": false, "a-b": false,
		"1-2-3": false, "99999999999999999999-1": false,
	} {
		m, err := ParseMark(text)
		switch {
		case !ok && !errors.Is(err, ErrInvalid):
			t.Errorf("ParseMark(%q) = %v, %v; want ErrInvalid", text, m, err)
		case ok && err != nil:
			t.Errorf("ParseMark(%q) = %v, want no error", text, err)
		case ok && text != "" && m.String() != text:
			t.Errorf("ParseMark(%q).String() = %q, want the same text", text, m)
		}
	}
}

// filledLog returns a log with so many thousand events, all of one caller.
func filledLog(t testing.TB, thousands int) *runningLog {
	l := openAndRun(t, Config{Dir: t.TempDir()})
	events := make([]Event, 1000)
	for i := range events {
		events[i] = event(i)
	}
	for range thousands {
		if err := l.Append(t.Context(), events...); err != nil {
			t.Fatal(err)
		}
	}
	return l
}

// A search finds the lines that lie across the chunks in which it reads a file.
func TestSearchFindsLinesAcrossChunks(t *testing.T) {
	l := filledLog(t, 5)
	defer l.shutDown(t)
	if got := len(searchAll(t, l.Log, Query{})); got != 5000 || l.file.size < 4*searchChunkBytes {
		t.Errorf("Search() found %d lines in %d bytes, want 5000 in several chunks", got, l.file.size)
	}
}

// fruitless has queries that find nothing in a [filledLog], and so read every line.
var fruitless = map[string]Query{
	"caller":      {Who: "nobody"},
	"outcome":     {Outcomes: []string{"failed", "unconfirmed"}},
	"fingerprint": {Matches: [][16]byte{{15: 0xff}}},
}

// A search neither parses nor copies the lines that it rejects, and still knows the time of the oldest.
func TestSearchDoesNotParseRejectedLines(t *testing.T) {
	l := filledLog(t, 5)
	defer l.shutDown(t)
	oldest, err := l.Search(t.Context(), Query{Before: Mark{File: 1, Offset: 2000}})
	if err != nil || oldest.Back.IsZero() {
		t.Fatalf("Search(the first lines) = %+v, %v; want their time", oldest, err)
	}

	for name, q := range fruitless {
		allocations := testing.AllocsPerRun(1, func() {
			found, err := l.Search(t.Context(), q)
			if err != nil || len(found.Entries) > 0 || !found.Back.Equal(oldest.Back) {
				t.Errorf("Search(%s) = %+v, %v; want no entries, back to %v", name, found, err, oldest.Back)
			}
		})
		if allocations > 500 {
			t.Errorf("Search(%s) of 5000 lines makes %.0f allocations, want at most 500", name, allocations)
		}
	}
}

// BenchmarkSearch measures the worst case, a search that finds nothing.
func BenchmarkSearch(b *testing.B) {
	l := filledLog(b, 50)
	defer l.shutDown(b)
	for name, q := range fruitless {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(l.file.size)
			for b.Loop() {
				if found, err := l.Search(b.Context(), q); err != nil || len(found.Entries) > 0 {
					b.Fatalf("Search() = %+v, %v; want no entries", found, err)
				}
			}
		})
	}
}
