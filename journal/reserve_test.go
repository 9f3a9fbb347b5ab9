package journal_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/revokd/revokd/journal"
)

// commitSize is the size of a frame with one record: a header of 32 bytes, and the record.
const commitSize = 32 + recordSize

// startWithReserve runs a journal and commits 400 records, so that its segment ends in a reserve of preallocated space.
// It returns the segment's name, and in used the offset at which the reserve begins.
func startWithReserve(t *testing.T) (s *fixture, j runningJournal, name string, used int) {
	s = &fixture{fs: newCrashFS(), deadlines: map[uint64]int64{}}
	s.cfg = config("/j", s.fs)
	j, _ = start(t, s.cfg)
	name = slices.Max(s.names("/j/wal"))
	used = len(s.content(name))
	for n := range uint64(400) {
		j.append(t, batch(record(n, 1000)))
		s.batches = append(s.batches, []uint64{n})
		s.deadlines[n] = 1000
		used += commitSize
	}
	return s, j, name, used
}

// A segment grows in large preallocated steps, and a clean shutdown truncates the unused rest. Bytes after the end
// frame would count as damage.
func TestSegmentIsPreallocatedUntilShutdown(t *testing.T) {
	s, j, name, used := startWithReserve(t)
	sizes := map[int]bool{}
	commits := sweepSize(t, 1200, 2000) // more than one reserve holds, and fewer than two
	for n := range uint64(commits) {
		j.append(t, batch(record(400+n, 1000)))
		sizes[len(s.content(name))] = true
	}
	if len(sizes) != 2 {
		t.Errorf("the segment had %d different sizes during %d commits, want 2", len(sizes), commits)
	}

	j.shutDown(t)
	if got, want := len(s.content(name)), used+commits*commitSize+32; got != want {
		t.Errorf("the segment has %d bytes after the shutdown, want %d, up to its end frame", got, want)
	}
}

// After a crash, preallocated space is not reported as a torn tail, and hides neither a real torn tail nor damage.
func TestPreallocationDoesNotAffectRecovery(t *testing.T) {
	s, j, name, used := startWithReserve(t)
	defer j.shutDown(t)

	for what, c := range map[string]struct {
		change func(b []byte) // copying from b[used:] restores the filler, as if a write had been lost
		want   outcome
		cut    int64 // the expected length of the torn tail
	}{
		"nothing":              {func([]byte) {}, allReplayed, 0},
		"half a commit":        {func(b []byte) { copy(b[used-24:used], b[used:]) }, tornTail, 32},
		"zeros for a commit":   {func(b []byte) { clear(b[used-commitSize : used]) }, tornTail, commitSize},
		"a bit in the reserve": {func(b []byte) { b[used+9] ^= 1 }, allReplayed, 10},
		"an earlier commit, lost": {
			func(b []byte) { copy(b[used-2*commitSize:used-commitSize], b[used:]) }, damageReported, 0,
		},
	} {
		b := bytes.Clone(s.content(name))
		c.change(b)

		if got, _, err := s.tryStart(s.withFile(name, b)); got != c.want {
			t.Errorf("%s: start: %s (%v), want %s", what, got, err, c.want)
		}
		stats, damage := readStatsAndDamage(t, s.withFile(name, b))
		if stats.Cut != c.cut || (len(damage) > 0) != (c.want == damageReported) {
			t.Errorf("%s: Records cut %d bytes with damage %v, want %d bytes and %s",
				what, stats.Cut, damage, c.cut, c.want)
		}
	}
}

func readStatsAndDamage(t *testing.T, fs journal.FS) (journal.ReplayStats, []journal.Damage) {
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

// changingFS serves the first Open of the file name from first, and everything else from FS.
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

// A read that races with two commits may see filler in place of the first, followed by the second. OpenReading then
// reads again, and reports no damage.
func TestReadingRetriesAfterRaceWithCommits(t *testing.T) {
	s, j, name, used := startWithReserve(t)
	defer j.shutDown(t)
	b := bytes.Clone(s.content(name))
	copy(b[used-2*commitSize:used-commitSize], b[used:])
	stats, damage := readStatsAndDamage(t, &changingFS{s.fs, name, s.withFile(name, b)})
	if len(damage) > 0 || stats.Records != 400 {
		t.Errorf("Records read %d records with damage %v, want 400 and none", stats.Records, damage)
	}
}

// If a segment's head is destroyed, the valid length of the previous segment is unknown. The preallocated space at its
// end must still not be reported as damage.
func TestPreallocationBeforeDamagedHeadIsNotDamage(t *testing.T) {
	s, j, name, _ := startWithReserve(t)
	defer j.shutDown(t)

	// Start on a copy, as after a crash. That begins a new segment and leaves the reserve in the old one.
	s.fs = s.withFile(name, bytes.Clone(s.content(name)))
	again, _ := start(t, config("/j", s.fs))
	again.shutDown(t)

	next := slices.Max(s.names("/j/wal"))
	_, damage := readStatsAndDamage(t, s.withFile(next, make([]byte, 100)))
	if len(damage) != 1 || "/j/"+damage[0].File != next {
		t.Errorf("Damage() = %v, want only %s", damage, next)
	}
}
