package journal_test

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/revokd/revokd/internal/journal"
)

// commitSize is the size of a frame with one record: a header of 32 bytes, and the record.
const commitSize = 32 + recordSize

// endFrameSize is the size of the frame that a clean shutdown appends to a segment. It has only a header.
const endFrameSize = 32

// startWithPreallocation runs a journal and commits 400 records, so that its segment ends in a reserve of preallocated
// space. It returns the segment's name, and in used the offset at which the reserve begins.
func startWithPreallocation(t *testing.T) (s *fixture, j runningJournal, name string, used int) {
	s = &fixture{fs: newCrashFS(), deadlines: map[uint64]int64{}}
	s.cfg = config("/j", s.fs)
	j, _ = start(t, s.cfg)
	name = slices.Max(s.names("/j/wal"))
	used = len(s.content(name))
	for n := range uint64(400) {
		j.append(t, batch(record(n, anyDeadline)))
		s.batches = append(s.batches, []uint64{n})
		s.deadlines[n] = anyDeadline
		used += commitSize
	}
	return s, j, name, used
}

// A segment grows in large preallocated steps, not with each commit. A clean shutdown truncates the unused rest, so
// that the file ends with the frame that marks the shutdown.
func TestSegmentIsPreallocatedUntilShutdown(t *testing.T) {
	s, j, name, used := startWithPreallocation(t)
	sizes := map[int]bool{}
	commits := sweepSize(t, 1200, 2000) // enough to use up 64 KiB of preallocated space exactly once
	for n := range uint64(commits) {
		j.append(t, batch(record(400+n, anyDeadline)))
		sizes[len(s.content(name))] = true
	}
	if len(sizes) != 2 {
		t.Errorf("the segment had the sizes %v during %d commits, want two sizes", sizes, commits)
	}

	j.shutDown(t)
	if got, want := len(s.content(name)), used+commits*commitSize+endFrameSize; got != want {
		t.Errorf("the segment has %d bytes after the shutdown, want %d, up to its end frame", got, want)
	}
}

// A power loss during a shutdown never leaves preallocated space after the end frame, where it would count as damage.
func TestPowerLossDuringShutdownIsNotDamage(t *testing.T) {
	s, j, _, _ := startWithPreallocation(t)
	rng := rand.New(rand.NewPCG(1, 2))
	s.fs.setHook(func(op, _ string) error {
		for range 16 { // each chooses anew between the old and the new size and sectors
			if got, _, err := s.tryStart(s.fs.afterCrash(crash{data: loseRandom}, rng)); got != allReplayed {
				t.Errorf("start after a power loss before a %s: %s (%v), want %s", op, got, err, allReplayed)
			}
		}
		return nil
	})
	j.shutDown(t)
}

// After a crash, a segment ends in preallocated filler bytes. Recovery does not mistake them for an interrupted write
// (a torn tail), and still detects a real torn tail or damage. used is the offset at which the filler begins.
func TestPreallocationDoesNotAffectRecovery(t *testing.T) {
	s, j, name, used := startWithPreallocation(t)
	defer j.shutDown(t)

	for what, c := range map[string]struct {
		change func(b []byte) // copying from b[used:] restores the filler, as if a write had been lost
		want   outcome
		cut    int64 // the expected length of the torn tail
	}{
		"no change": {change: func([]byte) {}, want: allReplayed},
		"only the header of the last commit was written": {
			change: func(b []byte) { copy(b[used-recordSize:used], b[used:]) },
			want:   tornTail, cut: commitSize - recordSize,
		},
		"the last commit is zeroed": {
			change: func(b []byte) { clear(b[used-commitSize : used]) },
			want:   tornTail, cut: commitSize,
		},
		"the tenth byte of the filler is changed": {
			change: func(b []byte) { b[used+9] ^= 1 },
			want:   allReplayed, cut: 10,
		},
		"the commit before the last is lost": {
			change: func(b []byte) { copy(b[used-2*commitSize:used-commitSize], b[used:]) },
			want:   damageReported,
		},
	} {
		b := bytes.Clone(s.content(name))
		c.change(b)

		if got, _, err := s.tryStart(s.withFile(name, b)); got != c.want {
			t.Errorf("%s: start: %s (%v), want %s", what, got, err, c.want)
		}
		stats, damage := readStatsAndDamage(t, s.withFile(name, b))
		hasDamage, wantDamage := len(damage) > 0, c.want == damageReported
		if stats.Cut != c.cut || hasDamage != wantDamage {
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

// Commits overwrite preallocated filler bytes. A read that races with two commits may still see filler in place of the
// first, but already see the second, which looks like damage. OpenReading then reads again, and reports no damage.
func TestReadingRetriesAfterRaceWithCommits(t *testing.T) {
	s, j, name, used := startWithPreallocation(t)
	defer j.shutDown(t)

	// Only the first read of the segment gets a copy with filler in place of the commit before the last.
	b := bytes.Clone(s.content(name))
	copy(b[used-2*commitSize:used-commitSize], b[used:])
	stats, damage := readStatsAndDamage(t, &changingFS{FS: s.fs, name: name, first: s.withFile(name, b)})
	if len(damage) > 0 || stats.Records != 400 { // all that startWithPreallocation has written
		t.Errorf("Records read %d records with damage %v, want 400 and none", stats.Records, damage)
	}
}

// A segment's first frame, its head, records the valid length of the previous segment. If the head is destroyed, the
// preallocated space at the end of the previous segment must still not be reported as damage.
func TestPreallocationBeforeDamagedHeadIsNotDamage(t *testing.T) {
	s, j, name, _ := startWithPreallocation(t)
	defer j.shutDown(t)

	// Start on a copy, as after a crash. That begins a new segment and leaves the preallocated space in the old one.
	s.fs = s.withFile(name, bytes.Clone(s.content(name)))
	again, _ := start(t, config("/j", s.fs))
	again.shutDown(t)

	// Replace the new segment by zeros.
	next := slices.Max(s.names("/j/wal"))
	_, damage := readStatsAndDamage(t, s.withFile(next, make([]byte, 100)))
	if len(damage) != 1 || "/j/"+damage[0].File != next {
		t.Errorf("Damage() = %v, want only %s", damage, next)
	}
}
