package journal_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/revokd/revokd/journal"
)

const oneCommit = 32 + recordSize

// reserved runs a journal whose segment has a reserve. used is where the reserve begins.
func reserved(t *testing.T) (s *specimen, j running, name string, used int) {
	s = &specimen{fs: newCrashFS(), live: map[uint64]int64{}}
	s.cfg = config("/j", s.fs)
	j, _ = start(t, s.cfg)
	name = slices.Max(s.names("/j/wal"))
	used = len(s.content(name))
	for n := range uint64(400) {
		j.append(t, batch(record(n, 1000)))
		s.batches, s.live[n] = append(s.batches, []uint64{n}), 1000
		used += oneCommit
	}
	return s, j, name, used
}

// Small commits seldom make the file longer. An orderly end leaves no reserve, which every release would take for damage.
func TestReserve(t *testing.T) {
	s, j, name, used := reserved(t)
	sizes := map[int]bool{}
	commits := sized(t, 1200, 2000) // more than one reserve holds, and fewer than two
	for n := range uint64(commits) {
		j.append(t, batch(record(400+n, 1000)))
		sizes[len(s.content(name))] = true
	}
	if len(sizes) != 2 {
		t.Errorf("the file had %d sizes", len(sizes))
	}
	j.end(t)
	if got, want := len(s.content(name)), used+commits*oneCommit+32; got != want {
		t.Errorf("%d bytes after the end, want %d", got, want)
	}
}

// After a crash the reserve is no torn tail, and hides neither a torn tail nor damage.
func TestReserveAfterCrash(t *testing.T) {
	s, j, name, used := reserved(t)
	defer j.end(t)
	for what, c := range map[string]struct {
		change func(b []byte)
		want   outcome
		cut    int64
	}{
		"nothing":                 {func([]byte) {}, whole, 0},
		"half a commit":           {func(b []byte) { copy(b[used-24:used], b[used:]) }, tornTail, 32},
		"zeros for a commit":      {func(b []byte) { clear(b[used-oneCommit : used]) }, tornTail, oneCommit},
		"a bit in the reserve":    {func(b []byte) { b[used+9] ^= 1 }, whole, 10},
		"an earlier commit, lost": {func(b []byte) { copy(b[used-2*oneCommit:used-oneCommit], b[used:]) }, refused, 0},
	} {
		b := bytes.Clone(s.content(name))
		c.change(b)
		if got, _, err := s.judge(s.with(name, b)); got != c.want {
			t.Errorf("%s: outcome %d, want %d: %v", what, got, c.want, err)
		}
		if stats, damage := readBeside(t, s.with(name, b)); stats.Cut != c.cut || (len(damage) > 0) != (c.want == refused) {
			t.Errorf("%s: %d bytes are cut, and the damage is %v", what, stats.Cut, damage)
		}
	}
}

func readBeside(t *testing.T, fs journal.FS) (journal.ReplayStats, []journal.Damage) {
	t.Helper()
	r, err := journal.OpenReading(journal.ReadConfig{Dir: "/j", FS: fs, RecordSize: recordSize})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	stats, err := r.Records(t.Context(), func([]byte) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	return stats, r.Damage()
}

// changingFS shows another content of a file to the first reader.
type changingFS struct {
	journal.FS
	name  string
	first journal.FS
}

func (o *changingFS) Open(name string, write bool) (journal.File, error) {
	fs := o.FS
	if name == o.name {
		fs, o.first = o.first, o.FS
	}
	return fs.Open(name, write)
}

// A reader beside a running journal may see the reserve in place of one commit, and then the next commit.
func TestReaderIsOvertaken(t *testing.T) {
	s, j, name, used := reserved(t)
	defer j.end(t)
	b := bytes.Clone(s.content(name))
	copy(b[used-2*oneCommit:used-oneCommit], b[used:])
	if stats, damage := readBeside(t, &changingFS{s.fs, name, s.with(name, b)}); len(damage) > 0 || stats.Records != 400 {
		t.Errorf("%d records, and the damage is %v", stats.Records, damage)
	}
}

// A damaged head does not make the reserve of the segment before it count as lost records.
func TestReserveBeforeDamage(t *testing.T) {
	s, j, name, _ := reserved(t)
	defer j.end(t)
	s.fs = s.with(name, bytes.Clone(s.content(name)))
	again, _ := start(t, config("/j", s.fs))
	again.end(t)
	next := slices.Max(s.names("/j/wal"))
	_, damage := readBeside(t, s.with(next, make([]byte, 100)))
	if len(damage) != 1 || "/j/"+damage[0].File != next {
		t.Errorf("the damage is %v", damage)
	}
}
