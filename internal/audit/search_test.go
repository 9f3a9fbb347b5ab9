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

// searched returns the numbers of events that a query finds, page after page.
func searched(t testing.TB, l *Log, q Query) (list []int) {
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
			t.Fatal(pages, err)
		}
	}
}

// countdown returns the numbers from below to, the greatest first, that keep accepts.
func countdown(from, to int, keep func(i int) bool) (list []int) {
	for i := to - 1; i >= from; i-- {
		if keep(i) {
			list = append(list, i)
		}
	}
	return list
}

func TestSearch(t *testing.T) {
	clock := clocktest.New(start)
	dir := t.TempDir()
	l := run(t, Config{Dir: dir, Node: "n1", Clock: clock, FileAge: time.Minute})
	defer l.end(t)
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
		t.Fatalf("%d files", n)
	}
	at := func(i int) time.Time { return start.Add(time.Duration(i) * time.Second) }
	match := func(i byte) [16]byte { m := event(0).Match; m[0] = i; return m }
	for name, c := range map[string]struct {
		Query
		keep func(i int) bool
	}{
		"everything":    {Query{}, func(int) bool { return true }},
		"small pages":   {Query{Most: 7}, func(int) bool { return true }},
		"a caller":      {Query{Who: "LOGIN", Most: 50}, func(i int) bool { return i%3 == 1 }},
		"nobody":        {Query{Who: "ann"}, func(int) bool { return false }},
		"an outcome":    {Query{Outcomes: []string{"refused", "failed"}}, func(i int) bool { return i%2 == 1 }},
		"a fingerprint": {Query{Matches: [][16]byte{match(3), match(77)}, Most: 10}, func(i int) bool { return i%5 == 3 }},
		"times":         {Query{From: at(100), Until: at(200), Most: 30}, func(i int) bool { return i >= 100 && i < 200 }},
		"until":         {Query{Until: at(3)}, func(i int) bool { return i < 3 }},
		"from":          {Query{From: at(490)}, func(i int) bool { return i >= 490 }},
		"all together": {
			Query{From: at(50), Until: at(400), Who: "shop", Outcomes: []string{"revoked"}, Matches: [][16]byte{match(0)}, Most: 2},
			func(i int) bool { return i >= 50 && i < 400 && i%30 == 0 },
		},
	} {
		if got, want := searched(t, l.Log, c.Query), countdown(0, all, c.keep); !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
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
		if want := lines[len(lines)-1-i]; e.Line != want || !e.Time.Equal(at(all-1-i)) || !strings.HasPrefix(string(text[e.At.Offset:]), want) {
			t.Errorf("%+v, want %s", e, want)
		}
	}
	if again, err := l.Search(t.Context(), Query{Most: 1, Before: found.Entries[0].At}); err != nil || again.Entries[0] != found.Entries[1] {
		t.Errorf("%+v, %v", again, err)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := l.Search(canceled, Query{}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// A search goes on where it was while lines are added, and files are removed.
func TestSearchWhileWritten(t *testing.T) {
	clock := clocktest.New(start)
	l := run(t, Config{Dir: t.TempDir(), Clock: clock, FileAge: time.Minute, Files: 4})
	defer l.end(t)
	next := 0
	write := func(n int) {
		for range n {
			l.lines(t, next, next+1)
			next++
			clock.Advance(time.Second)
		}
	}
	write(150)
	q, last := Query{Most: 20}, 150
	for {
		found, err := l.Search(t.Context(), q)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range found.Entries {
			if i := int(e.Time.Sub(start) / time.Second); i != last-1 {
				t.Fatalf("%d after %d", i, last)
			}
			last--
		}
		if found.Next.IsZero() {
			break
		}
		q.Before = found.Next
		write(15)
	}
	if last == 0 || last > 100 {
		t.Errorf("the search ended at %d: no file was removed, or too early", last)
	}
}

// What is not a line does not hide the lines around it.
func TestSearchBesideDamage(t *testing.T) {
	dir := t.TempDir()
	l := run(t, Config{Dir: dir})
	defer l.end(t)
	l.lines(t, 0, 3)
	for _, junk := range []string{`{"n":5,"event":"write","ti`, "\n", strings.Repeat("x", 3*maxLine) + "\n", "\n\n", strings.Repeat("y", 3*searchChunkBytes)} {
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
		if got := searched(t, l.Log, Query{}); !slices.Equal(got, []int{2, 1, 0}) {
			t.Errorf("%.30q: %v", junk, got)
		}
	}
}

func TestParseMark(t *testing.T) {
	for text, ok := range map[string]bool{"": true, "1-0": true, "17-4096": true, "1": false, "-1": false, "0-5": false, "1--5": false, "a-b": false, "1-2-3": false, "99999999999999999999-1": false} {
		if m, err := ParseMark(text); (err == nil) != ok || err != nil && !errors.Is(err, ErrInvalid) || ok && text != "" && m.String() != text {
			t.Errorf("%q: %v, %v", text, m, err)
		}
	}
}

// A search that finds nothing reads the most.
func BenchmarkSearch(b *testing.B) {
	l := run(b, Config{Dir: b.TempDir()})
	defer l.end(b)
	events := make([]Event, 1000)
	for i := range events {
		events[i] = event(i)
	}
	for range 50 {
		if err := l.Append(b.Context(), events...); err != nil {
			b.Fatal(err)
		}
	}
	b.SetBytes(l.file.size)
	for b.Loop() {
		if found, err := l.Search(b.Context(), Query{Who: "nobody"}); err != nil || len(found.Entries) > 0 {
			b.Fatal(found, err)
		}
	}
}
