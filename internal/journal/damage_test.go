package journal_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/testkit/alloctest"
)

// fixture is a journal in memory with known content, of which the tests damage copies.
type fixture struct {
	fs        *crashFS
	cfg       journal.Config
	batches   [][]uint64       // the record numbers of each batch, in commit order
	deadlines map[uint64]int64 // the deadline of each record by its number
	newest    int              // batches from this one on are in the segment that was open at the end
}

// newFixture returns a journal of about size bytes in several files, as a crash leaves it: without an end frame.
func newFixture(t testing.TB, size int) *fixture {
	t.Helper()
	s := &fixture{fs: newCrashFS(), deadlines: map[uint64]int64{}}
	s.cfg = config("/j", s.fs)
	s.cfg.SegmentBytes = int64(size / 8)
	j, _ := start(t, s.cfg)

	rng := rand.New(rand.NewPCG(3, 4))
	const now = 1_000_000
	next := uint64(0)
	for s.bytes() < size-200 {
		var b journal.Batch
		var numbers []uint64
		for range 1 + rng.IntN(3) {
			deadline := now + rng.Int64N(2*3600)
			b.Records = append(b.Records, record(next, deadline)...)
			s.deadlines[next] = deadline
			numbers = append(numbers, next)
			next++
		}
		if rng.IntN(8) == 0 {
			b.Meta = []journal.Meta{{Key: "key", Value: []byte("value")}}
		}

		open := s.files()
		j.append(t, &b)
		if now := s.files(); now[len(now)-1] != open[len(open)-1] {
			s.newest = len(s.batches)
		}
		s.batches = append(s.batches, numbers)
		if len(s.batches) == size/256 { // call Expire once, early on
			j.expire(t, now)
		}
	}

	// Copy the files before the shutdown writes an end frame.
	s.fs.mu.Lock()
	image := s.fs.afterCrash(crash{data: loseNothing, names: loseNothing}, rng)
	s.fs.mu.Unlock()
	j.shutDown(t)
	s.fs = image
	return s
}

func (s *fixture) names(dir string) []string {
	names, _ := s.fs.ReadDir(dir)
	slices.Sort(names)
	for i := range names {
		names[i] = dir + "/" + names[i]
	}
	return names
}

// files returns the paths of the files that a start reads. The newest segment is last.
func (s *fixture) files() []string {
	files := slices.Concat([]string{"/j/FORMAT"}, s.names("/j/exp"), s.names("/j/wal"))
	return slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, ".tmp") })
}

func (s *fixture) bytes() (n int) {
	s.fs.mu.Lock()
	defer s.fs.mu.Unlock()
	for _, name := range []string{"wal", "exp"} {
		d, err := s.fs.find("/j/" + name)
		if err != nil {
			return 0
		}
		for _, f := range d.(*dir).entries {
			n += len(f.(*inode).data)
		}
	}
	return n
}

// withFile returns a copy of the file system in which one file has the given content.
func (s *fixture) withFile(name string, content []byte) *crashFS {
	f := s.fs.afterCrash(crash{data: loseNothing, names: loseNothing}, nil)
	n, err := f.find(name)
	if err != nil {
		panic(err)
	}
	n.(*inode).data, n.(*inode).durable = content, content
	return f
}

func (s *fixture) content(name string) []byte {
	n, err := s.fs.find(name)
	if err != nil {
		panic(err)
	}
	return n.(*inode).data
}

// outcome is the result of starting a journal on damaged files.
type outcome string

const (
	allReplayed    outcome = "all records replayed"
	damageReported outcome = "damage reported"
	tornTail       outcome = "torn tail cut" // only the last batches of the log are missing
	wrongResult    outcome = "wrong result"  // wrong data, a silent loss, or an error that does not locate the damage
)

// tryStart replays the journal in f and classifies the result. For a torn tail it also returns the number of lost
// records.
func (s *fixture) tryStart(f *crashFS) (outcome, int, error) {
	cfg := s.cfg
	cfg.FS = f
	j, err := journal.Open(cfg)
	var set map[uint64]int64
	var stats journal.ReplayStats
	if err == nil {
		set, stats, err = replayAll(j)
		_ = j.Close()
	}

	for n, deadline := range set {
		if s.deadlines[n] != deadline {
			return wrongResult, 0, fmt.Errorf("record %d with deadline %d was never written", n, deadline)
		}
	}

	var damage *journal.DamageError
	switch {
	case errors.As(err, &damage):
		if d := damage.Damage[0]; d.File == "" || d.Reason == "" {
			return wrongResult, 0, fmt.Errorf("damage without a place or a reason: %v", err)
		}
		return damageReported, len(set), err
	case errors.Is(err, journal.ErrNewerFormat), errors.Is(err, journal.ErrKeyMismatch),
		errors.Is(err, journal.ErrRecordSize):
		return damageReported, 0, err
	case err != nil:
		return wrongResult, 0, fmt.Errorf("an error that does not name the damage: %v", err)
	}

	// The start has succeeded, so records may be missing only at the end of the last segment.
	missing := 0
	for i, numbers := range s.batches {
		for _, n := range numbers {
			_, ok := set[n]
			switch {
			case ok && missing > 0:
				return wrongResult, 0,
					fmt.Errorf("record %d of batch %d is there, and one before it is lost in silence", n, i)
			case !ok:
				missing++
			}
		}
	}
	if missing == 0 {
		return allReplayed, 0, nil
	}
	if first := len(set); first < recordsBefore(s.batches, s.newest) {
		return wrongResult, 0, fmt.Errorf("%d records are lost in silence, more than the last segment had", missing)
	}
	if stats.Cut == 0 {
		return tornTail, missing, errors.New("nothing was cut")
	}
	return tornTail, missing, nil
}

// recordsBefore returns the number of records in the batches before batch i.
func recordsBefore(batches [][]uint64, i int) (n int) {
	for _, b := range batches[:i] {
		n += len(b)
	}
	return n
}

// expectDamage checks that err, the result of call, reports damage in one place of file.
func expectDamage(t testing.TB, call string, err error, file string) {
	t.Helper()
	if d, ok := errors.AsType[*journal.DamageError](err); !ok || len(d.Damage) != 1 || d.Damage[0].File != file {
		t.Errorf("%s = %v, want damage in one place of %s", call, err, file)
	}
}

// Truncating a file at any length is reported as damage. The exception is the last segment, where a truncation may look
// like a write that a crash has interrupted (a torn tail). All records before the cut are then replayed.
func TestTruncationIsDetected(t *testing.T) {
	t.Parallel()
	s := newFixture(t, 64<<10)
	files := s.files()
	last := files[len(files)-1]

	tried := 0
	count := map[outcome]int{}
	every := stride(t) // only one length in this many is tried
	for _, name := range files {
		b := s.content(name)
		for n := range len(b) {
			tried++
			if tried%every != 0 {
				continue
			}
			got, _, err := s.tryStart(s.withFile(name, b[:n:n]))
			count[got]++
			tornLastSegment := got == tornTail && name == last
			if got != damageReported && !tornLastSegment {
				t.Fatalf("start with %s cut to %d of %d bytes: %s (%v), want damage, or a torn tail in %s",
					name, n, len(b), got, err, last)
			}
		}
	}

	t.Logf("%d truncations of %d bytes in %d files: %d refused, %d torn tails",
		tried, s.bytes(), len(files), count[damageReported], count[tornTail])
	// Guard against a fixture that proves little: its 64 KiB should give about 65000 lengths.
	if tried < 60_000 || count[damageReported] == 0 || count[tornTail] == 0 {
		t.Errorf("%d truncations had the outcomes %v, want at least 60000 with both damage and torn tails",
			tried, count)
	}
}

// A flipped bit in any file is reported as damage. The exception is the last commit, which is discarded as an
// interrupted write (a torn tail), because a crash can leave the same bytes.
func TestBitFlipIsDetected(t *testing.T) {
	t.Parallel()
	s := newFixture(t, 8<<10*max(1, min(crashFactor(t)/2, 8))) // 8 KiB, or up to 64 KiB with REVOKD_CRASH_FACTOR
	files := s.files()
	last := files[len(files)-1]
	largest := 0 // the most records that one commit has
	for _, b := range s.batches {
		largest = max(largest, len(b))
	}

	tried := 0
	count := map[outcome]int{}
	every := stride(t) // only one bit in this many is tried
	for _, name := range files {
		original := s.content(name)
		for bit := range 8 * len(original) {
			tried++
			if tried%every != 0 {
				continue
			}
			b := slices.Clone(original)
			b[bit/8] ^= 1 << (bit % 8)
			got, missing, err := s.tryStart(s.withFile(name, b))
			count[got]++
			lostLastCommit := got == tornTail && name == last && missing <= largest && err == nil
			if got != damageReported && !lostLastCommit {
				t.Fatalf("start with bit %d of %s flipped: %s, %d lost (%v), want damage or a torn last commit",
					bit, name, got, missing, err)
			}
		}
	}

	t.Logf("%d flips in %d files: %d refused, %d torn tails", tried, len(files), count[damageReported], count[tornTail])
	// Guard against a fixture that proves little: 8 KiB have about 65000 bits.
	if tried < 60_000 || count[damageReported] == 0 || count[tornTail] == 0 {
		t.Errorf("%d flips had the outcomes %v, want at least 60000 with both damage and torn tails", tried, count)
	}
}

// After a clean shutdown, a flipped bit is reported as damage even in the last commit. The shutdown appends an end
// frame, which proves that no crash has interrupted that commit.
func TestBitFlipAfterCleanShutdownIsDamage(t *testing.T) {
	s := &fixture{fs: newCrashFS(), deadlines: map[uint64]int64{}}
	s.cfg = config("/j", s.fs)
	j, _ := start(t, s.cfg)
	for n := range uint64(8) {
		j.append(t, batch(record(n, anyDeadline)))
		s.batches = append(s.batches, []uint64{n})
		s.deadlines[n] = anyDeadline
	}
	j.shutDown(t)

	// Flip each bit of the newest segment in turn, and start a journal on the result.
	files := s.files()
	name := files[len(files)-1]
	original := s.content(name)
	refusals := 0
	for bit := range 8 * len(original) {
		b := slices.Clone(original)
		b[bit/8] ^= 1 << (bit % 8)
		got, missing, err := s.tryStart(s.withFile(name, b))
		inEndFrame := bit/8 >= len(original)-endFrameSize
		switch {
		case got == damageReported:
			refusals++
		case got == allReplayed && inEndFrame: // a damaged end frame is cut like a torn write, which loses no record
		default:
			t.Fatalf("start with bit %d flipped: %s, %d lost (%v), want %s", bit, got, missing, err, damageReported)
		}
	}
	if want := 8 * (len(original) - endFrameSize); refusals < want {
		t.Errorf("%d flips were reported as damage, want at least %d", refusals, want)
	}
}

const blockSize = 4096

// badBlockFS fails every read that touches the disk block at offset, in any file.
type badBlockFS struct {
	journal.FS
	offset int64
}

func (f badBlockFS) Open(name string, write bool) (journal.File, error) {
	file, err := f.FS.Open(name, write)
	return badBlockFile{file, f.offset}, err
}

type badBlockFile struct {
	journal.File
	offset int64
}

func (f badBlockFile) ReadAt(b []byte, off int64) (int, error) {
	if off < f.offset+blockSize && off+int64(len(b)) > f.offset {
		return 0, syscall.EIO
	}
	return f.File.ReadAt(b, off)
}

// An unreadable disk block is damage, even at the end of the log, where wrong bytes would pass as a torn tail. Repair
// keeps every commit outside of that block.
func TestUnreadableBlockIsDamage(t *testing.T) {
	tests := map[string]struct {
		first   uint64 // records in the first commit
		block   int64  // the bad block, counted from the one in which the first commit ends
		reserve int64  // 0 is the default
	}{
		"middle": {first: 1, block: 1},
		"end":    {first: 1, block: 2},
		// From there on, a file is read from offsets within a block. The reserve is small because crashFS copies the
		// file for each write to preallocated space.
		"after the first megabyte": {first: 1 << 20 / recordSize, block: 1, reserve: 1},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			fs := newCrashFS()
			j := startForTest(t, config("/j", fs).WithReserve(tt.reserve))
			j.append(t, batch(recordRange(0, tt.first, anyDeadline)))
			bad := (j.Stats().Bytes/blockSize + tt.block) * blockSize
			readable := numbersBelow(tt.first)
			for n := tt.first; n < tt.first+200; n++ { // the last commit is two or three blocks further
				j.append(t, batch(record(n, anyDeadline)))
				if end := j.Stats().Bytes; end <= bad || end-commitSize >= bad+blockSize {
					readable = append(readable, n)
				}
			}
			crashed := fs.afterPowerLoss()
			rc := repairConfig("/j")
			rc.FS = badBlockFS{crashed, bad}

			_, err := replayedNumbers(rc.FS)
			expectDamage(t, "start", err, oldestFile(t, fs, "wal"))
			if _, err := journal.Repair(t.Context(), rc); err != nil {
				t.Fatalf("Repair() = %v, want nil", err)
			}
			expectDurable(t, crashed, readable...)
		})
	}
}

// A journal that has lost its FORMAT file is not mistaken for a new directory and started empty.
func TestDataWithoutFormatFileIsDamage(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T, *crashFS){
		"one segment": func(t *testing.T, fs *crashFS) {
			j, _ := start(t, config("/j", fs))
			j.append(t, batch(record(1, anyDeadline)))
			j.shutDown(t)
		},
		"a restored segment, numbered like that of a new journal": func(t *testing.T, fs *crashFS) {
			cfg := restoreConfig("/j")
			cfg.FS = fs
			if _, err := journal.RestoreBackup(t.Context(), cfg, bytes.NewReader(smallBackup(t))); err != nil {
				t.Fatal(err)
			}
		},
		"only an expiry file": func(t *testing.T, fs *crashFS) {
			j, _ := start(t, config("/j", fs))
			j.append(t, batch(record(1, startTime)))
			j.moveToExpiryFiles(t)
			j.shutDown(t)
			if err := fs.Remove("/j/" + oldestFile(t, fs, "wal")); err != nil {
				t.Fatal(err)
			}
		},
		"only a tombstone": func(t *testing.T, fs *crashFS) {
			j, _ := start(t, config("/j", fs))
			j.shutDown(t)
			segment := "/j/" + oldestFile(t, fs, "wal")
			if err := fs.Rename(segment, segment+".expired"); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			fs := newCrashFS()
			prepare(t, fs)
			if err := fs.Remove("/j/FORMAT"); err != nil {
				t.Fatal(err)
			}

			_, err := replayedNumbers(fs)
			expectDamage(t, "start", err, "FORMAT")
		})
	}
}

// A segment with another key id is refused, because its records would never match.
func TestSegmentOfAnotherKeyIsDamage(t *testing.T) {
	ours, theirs := &fixture{fs: newCrashFS()}, &fixture{fs: newCrashFS()}
	for i, s := range []*fixture{ours, theirs} {
		cfg := config("/j", s.fs)
		cfg.KeyID += uint64(i)
		j, _ := start(t, cfg)
		j.append(t, batch(record(1, anyDeadline)))
		j.shutDown(t)
	}

	file := oldestFile(t, ours.fs, "wal")
	_, err := replayedNumbers(ours.withFile("/j/"+file, theirs.content("/j/"+file)))
	expectDamage(t, "start", err, file)
}

// A journal with one truncated or overwritten file never passes as intact, and never yields wrong records. If the
// checksums are recomputed after the change, a start must merely not panic and use bounded memory.
//
//fuzz:executions 10000
func FuzzDamage(f *testing.F) {
	s := newFixture(f, 8<<10)
	files := s.files()
	for i := range files {
		f.Add(byte(i), uint16(40), uint16(0), []byte("damage"), false)
		f.Add(byte(i), uint16(8), uint16(0), []byte{1}, true) // the length of a frame
		f.Add(byte(i), uint16(0), uint16(20*i+1), []byte(nil), false)
	}

	f.Fuzz(func(t *testing.T, file byte, at, length uint16, patch []byte, fixChecksums bool) {
		name := files[int(file)%len(files)]
		original := s.content(name)
		b := slices.Clone(original)
		if length > 0 {
			b = b[:int(length-1)%(len(b)+1)]
		}
		copy(b[min(int(at), len(b)):], patch)
		if fixChecksums {
			journal.FixChecksums(b, recordSize)
		}

		var got outcome
		var err error
		alloctest.AtMost(t, 4<<20, func() { got, _, err = s.tryStart(s.withFile(name, b)) })
		switch {
		case fixChecksums || bytes.Equal(b, original):
		case got == allReplayed, got == wrongResult, got == tornTail && name != files[len(files)-1]:
			t.Fatalf("start with %s changed: %s (%v), want damage, or a torn tail in the last segment", name, got, err)
		}
	})
}
