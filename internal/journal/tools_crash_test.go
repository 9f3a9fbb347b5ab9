package journal_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/journal"
)

// Values for the last argument of createJournalInMemory.
const onlySegments, withExpiryFiles = true, false

// createJournalInMemory creates a closed journal with 40 records in /a/j of a new crashFS, and returns their deadlines
// by number. Unless segmentsOnly is set, some of the records are in expiry files.
func createJournalInMemory(t testing.TB, segmentsOnly bool) (*crashFS, journal.Config, map[uint64]int64) {
	t.Helper()
	f := newCrashFS()
	cfg := config("/a/j", f)
	cfg.SegmentBytes = 600
	cfg.SealAge = time.Minute
	j, _ := start(t, cfg)
	want := map[uint64]int64{}
	for i := range uint64(40) {
		b := batch(record(i, 5_000_000+int64(i)*3600))
		b.Meta = []journal.Meta{{Key: fmt.Sprint("key/", i%3), Value: fmt.Append(nil, i)}}
		j.append(t, b)
		want[i] = 5_000_000 + int64(i)*3600
		if i == 20 && !segmentsOnly {
			j.expire(t, 1_000_000, 1_001_000)
		}
	}
	j.shutDown(t)
	return f, cfg, want
}

// sortedNames returns the sorted names in a directory.
func sortedNames(t testing.TB, f *crashFS, dir string) []string {
	t.Helper()
	list, err := f.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(list)
	return list
}

// oldestFile returns the first file in wal or exp of the journal in /j, relative to that directory.
func oldestFile(t testing.TB, f *crashFS, dir string) string {
	t.Helper()
	return dir + "/" + sortedNames(t, f, "/j/"+dir)[0]
}

// flipBit durably flips one bit of a file, fromEnd bytes before its end.
func flipBit(t testing.TB, f *crashFS, name string, fromEnd int64) {
	t.Helper()
	h, err := f.Open(name, true)
	if err != nil {
		t.Fatal(err)
	}
	size, err := h.Size()
	b := make([]byte, 1)
	if err == nil {
		_, err = h.ReadAt(b, size-fromEnd)
	}
	if err == nil {
		_, err = h.WriteAt([]byte{b[0] ^ 1}, size-fromEnd)
	}
	if err = errors.Join(err, h.Sync(), h.Close()); err != nil {
		t.Fatal(err)
	}
}

// checkEveryCrash runs do. Before each of its file system steps, and "at the end", it calls check with every state that
// a crash could leave. The test fails if check returns an error. A hook that f already has stays in effect.
func checkEveryCrash(t *testing.T, f *crashFS, do func() error, check func(f *crashFS, where string) error) {
	t.Helper()
	rng := rand.New(rand.NewPCG(1, 2))
	crashes := 0
	var found error
	try := func(where string) {
		for _, c := range f.possibleCrashes() {
			crashes++
			if err := check(f.afterCrash(c, rng), where); err != nil && found == nil {
				found = fmt.Errorf("%s, %s: %w", where, c, err)
			}
		}
		crashes++
		if err := check(f.afterKill(), where); err != nil && found == nil {
			found = fmt.Errorf("%s, killed: %w", where, err)
		}
	}

	fault := f.before
	f.setHook(func(op, name string) error {
		try(fmt.Sprintf("before %s %s", op, name))
		if fault != nil {
			return fault(op, name)
		}
		return nil
	})
	err := do()
	f.setHook(fault)
	if err != nil {
		t.Fatal(err)
	}
	f.mu.Lock()
	try("at the end")
	f.mu.Unlock()

	if found != nil {
		t.Errorf("check after a crash = %v, want nil", found)
	}
	if crashes < 20 {
		t.Errorf("simulated %d crashes, want at least 20", crashes)
	}
	t.Logf("%d crashes", crashes)
}

// A crash during Repair leaves a journal that is either fully repaired, or still damaged and repairable. It never looks
// intact while it lacks readable records.
func TestRepairIsCrashSafe(t *testing.T) {
	for _, dir := range []string{"wal", "exp"} {
		t.Run(dir, func(t *testing.T) {
			// Damage the second file of dir, and note which records are still readable.
			f, cfg, want := createJournalInMemory(t, withExpiryFiles)
			flipBit(t, f, "/a/j/"+dir+"/"+sortedNames(t, f, "/a/j/"+dir)[1], 100)
			old, set, damage := readJournalInMemory(t, f)
			if len(damage) == 0 || len(set) == len(want) || len(set) == 0 {
				t.Fatalf("Records read %d of %d records with damage %v, want a partial loss",
					len(set), len(want), damage)
			}

			repair := func(f *crashFS) error {
				_, err := journal.Repair(context.Background(),
					journal.RepairConfig{Dir: cfg.Dir, FS: f, RecordSize: recordSize}.WithSegments(300))
				return err
			}
			// open replays the journal, and checks that it has a new incarnation and all metadata.
			open := func(f *crashFS) (map[uint64]int64, error) {
				cfg := cfg
				cfg.FS = f
				j, err := journal.Open(cfg)
				if err != nil {
					return nil, err
				}
				defer j.Close()
				set, _, err := replayAll(j)
				if err == nil && j.Incarnation() == old {
					err = errors.New("Incarnation() is unchanged, want a new one")
				}
				if err == nil && len(j.Keys("key/")) != 3 { // createJournalInMemory sets three keys
					err = fmt.Errorf("Keys() = %q, want 3 keys", j.Keys(""))
				}
				return set, err
			}

			// After each crash, repeat the repair if it was interrupted. All readable records must then be there.
			checkEveryCrash(t, f, func() error { return repair(f) }, func(f *crashFS, where string) error {
				got, err := open(f)
				var damaged *journal.DamageError
				if errors.As(err, &damaged) && where != "at the end" {
					if err := repair(f); err != nil {
						return fmt.Errorf("the next repair: %w", err)
					}
					got, err = open(f)
				}
				if err == nil && !maps.Equal(got, set) {
					err = fmt.Errorf("replay found %d records, want %d", len(got), len(set))
				}
				return err
			})
		})
	}
}

// readJournalInMemory reads the journal in /a/j with OpenReading, and returns its incarnation, records and damage.
func readJournalInMemory(t testing.TB, f *crashFS) (journal.Incarnation, map[uint64]int64, []journal.Damage) {
	t.Helper()
	r, err := journal.OpenReading(journal.ReadConfig{Dir: "/a/j", FS: f, RecordSize: recordSize})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	set := map[uint64]int64{}
	_, err = r.Records(context.Background(), func(records []byte) error {
		for ; len(records) > 0; records = records[recordSize:] {
			n, _ := numberOf(records)
			set[n] = deadlineOf(records)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return r.Incarnation(), set, r.Damage()
}

// A crash during RestoreBackup never leaves a partial journal that opens: the directory is refused, empty or complete.
func TestRestoreIsCrashSafe(t *testing.T) {
	_, cfg, want := createJournalInMemory(t, onlySegments)
	j, _ := start(t, cfg)
	archive := backup(t, j.Journal)
	j.shutDown(t)

	f := newCrashFS()
	cfg.Dir = "/b/c/j"
	restore := func() error {
		_, err := journal.RestoreBackup(context.Background(), journal.RestoreConfig{
			Dir: cfg.Dir, FS: f,
			RecordSize: recordSize, KeyID: 7,
		}.WithSegments(300), bytes.NewReader(archive))
		return err
	}

	// Restore into an empty file system. Once the restore has finished ("at the end"), only a complete journal will do.
	checkEveryCrash(t, f, restore, func(f *crashFS, where string) error {
		cfg := cfg
		cfg.FS = f
		j, err := journal.Open(cfg)
		var damaged *journal.DamageError
		switch {
		case errors.As(err, &damaged) && where != "at the end":
			return nil
		case err != nil:
			return err
		}
		defer j.Close()
		set, _, err := replayAll(j)
		stillEmpty := len(set) == 0 && where != "at the end"
		if err == nil && !maps.Equal(set, want) && !stillEmpty {
			err = fmt.Errorf("replay found %d records, want %d or none", len(set), len(want))
		}
		return err
	})
}

// If the disk fails at any step of RestoreBackup, the error names the cause, and a retry on a working disk succeeds.
func TestRestoreCanBeRetriedAfterDiskError(t *testing.T) {
	broken := errors.New("broken")
	_, cfg, want := createJournalInMemory(t, onlySegments)
	if len(want) == 0 {
		t.Fatal("the journal to back up has no records, want some")
	}
	j, _ := start(t, cfg)
	archive := backup(t, j.Journal)
	j.shutDown(t)

	// Let the disk fail after n steps, until n is large enough for a whole restore. Cleaning up still works.
	for n := 0; ; n++ {
		f := newCrashFS()
		fail := true
		steps := 0
		f.before = func(op, name string) error {
			steps++
			if fail && steps > n && !strings.HasPrefix(op, "remove") {
				return broken
			}
			return nil
		}
		restore := func() error {
			_, err := journal.RestoreBackup(context.Background(), journal.RestoreConfig{
				Dir: "/a/j", FS: f,
				RecordSize: recordSize, KeyID: 7,
			}.WithSegments(300), bytes.NewReader(archive))
			return err
		}

		err := restore()
		if err == nil {
			if n < 5 { // so few steps would mean that the hook misses most of the restore
				t.Errorf("RestoreBackup took %d steps, want at least 5", n)
			}
			break
		}
		if !errors.Is(err, journal.ErrDisk) || !errors.Is(err, broken) {
			t.Fatalf("RestoreBackup with a failure after %d steps = %v, want ErrDisk and the cause", n, err)
		}

		fail = false
		if err := restore(); err != nil {
			t.Fatalf("retry of RestoreBackup after a failure at step %d = %v, want nil", n, err)
		}
	}
}

// If the disk fails at any step of Repair, a retry on a working disk still keeps all readable records.
func TestRepairCanBeRetriedAfterDiskError(t *testing.T) {
	broken := errors.New("broken")

	// Let the disk fail after n steps, until n is large enough for a whole repair.
	for n := 0; ; n++ {
		// Damage the second segment, and note which records are still readable.
		f, _, _ := createJournalInMemory(t, withExpiryFiles)
		flipBit(t, f, "/a/j/wal/"+sortedNames(t, f, "/a/j/wal")[1], 100)
		_, set, _ := readJournalInMemory(t, f)
		fail := true
		steps := 0
		f.before = func(op, name string) error {
			steps++
			if fail && steps > n {
				return broken
			}
			return nil
		}
		repair := func() error {
			_, err := journal.Repair(context.Background(),
				journal.RepairConfig{Dir: "/a/j", FS: f, RecordSize: recordSize}.WithSegments(300))
			return err
		}

		err := repair()
		if err != nil && (!errors.Is(err, journal.ErrDisk) || !errors.Is(err, broken)) {
			t.Fatalf("Repair with a failure after %d steps = %v, want nil, or ErrDisk and the cause", n, err)
		}

		fail = false
		if err := repair(); err != nil {
			t.Fatalf("retry of Repair after a failure at step %d = %v, want nil", n, err)
		}
		if _, got, damage := readJournalInMemory(t, f); !maps.Equal(got, set) || len(damage) > 0 {
			t.Fatalf("step %d: Records read %d records with damage %v, want %d and none", n, len(got), damage, len(set))
		}
		if err == nil {
			if n < 5 { // so few steps would mean that the hook misses most of the repair
				t.Errorf("Repair took %d steps, want at least 5", n)
			}
			break
		}
	}
}

// While the disk refuses writes, a backup still holds every acknowledged record, even after a restart that could not
// begin a new segment.
func TestBackupWorksWhileDiskRefusesWrites(t *testing.T) {
	for _, cause := range []error{syscall.ENOSPC, syscall.EIO} {
		for _, restarts := range []int{0, 1, 2} {
			f := newCrashFS()
			cfg := config("/a/j", f)
			// A full disk fails only creations and writes. A disk with I/O errors fails every change.
			refuse := func(op, _ string) error {
				if op == "create" || op == "write" || errors.Is(cause, syscall.EIO) {
					return cause
				}
				return nil
			}
			j, _ := start(t, cfg)
			for i := range uint64(10) {
				j.append(t, batch(record(i, 5_000_000)))
			}

			// Kill and restart the journal on a full disk, where it cannot copy its last commit to a new segment.
			for range restarts {
				if errors.Is(cause, syscall.EIO) {
					continue // Open fails on a disk with I/O errors
				}
				f.mu.Lock()
				killed := f.afterKill()
				f.mu.Unlock()
				f = killed
				old := j
				cfg.FS, f.before = f, refuse
				j, _ = start(t, cfg)
				old.shutDown(t)
			}

			// Writes now fail, but a backup has the ten earlier records.
			f.setHook(refuse)
			if err := j.Append(context.Background(), batch(record(11, 5_000_000))); err == nil {
				t.Fatalf("Append() = nil, want %v", cause)
			}

			found := backedUpRecords(t, j.Journal)
			for i := range uint64(10) {
				if !found[i] {
					t.Errorf("%v, %d restarts: the backup lacks record %d, want 0 to 9", cause, restarts, i)
				}
			}
			f.setHook(nil)
			j.shutDown(t)
		}
	}
}

// setHook sets f.before under the lock, so it may be called while a journal runs.
func (f *crashFS) setHook(before func(op, name string) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.before = before
}

// After random damage, OpenReading, a start and Repair agree: on whether the journal is damaged, and on which records
// are readable.
func TestReadingReplayAndRepairAgreeOnRandomDamage(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	damaged := 0
	rounds := sweepSize(t, 80, 400)
	for round := range rounds {
		// Damage up to three files. Every fourth journal has only segments, and no expiry files.
		f, cfg, want := createJournalInMemory(t, round%4 == 0)
		what := ""
		for range 1 + rng.IntN(3) {
			var files []string
			for _, dir := range []string{"/a/j/wal/", "/a/j/exp/"} {
				for _, name := range sortedNames(t, f, dir) {
					files = append(files, dir+name)
				}
			}
			if rng.IntN(10) == 0 && slices.Contains(sortedNames(t, f, "/a/j"), "FORMAT") {
				files = []string{"/a/j/FORMAT"}
			}
			if len(files) == 0 {
				break
			}
			what += " " + breakFile(t, f, files[rng.IntN(len(files))], rng)
		}

		// Find out with OpenReading which records are readable.
		r, err := journal.OpenReading(journal.ReadConfig{Dir: cfg.Dir, FS: f, RecordSize: recordSize})
		if errors.Is(err, journal.ErrNotJournal) || errors.Is(err, journal.ErrNewerFormat) {
			continue // no file is left, or the damage has raised the version in FORMAT
		}
		if err != nil {
			t.Fatalf("%s: OpenReading() = %v, want nil", what, err)
		}
		set := map[uint64]int64{}
		_, err = r.Records(context.Background(), func(records []byte) error {
			for ; len(records) > 0; records = records[recordSize:] {
				n, ok := numberOf(records)
				if _, was := want[n]; !ok || !was {
					return errors.New("a record that was never written")
				}
				set[n] = deadlineOf(records)
			}
			return nil
		})
		intact := len(r.Damage()) == 0
		r.Close()
		if err != nil {
			t.Fatalf("%s: Records() = %v, want nil", what, err)
		}

		// A start must come to the same result.
		open := func() (map[uint64]int64, error) {
			j, err := journal.Open(cfg)
			if err != nil {
				return nil, err
			}
			defer j.Close()
			set, _, err := replayAll(j)
			return set, err
		}
		got, err := open()
		var damage *journal.DamageError
		agrees := err == nil
		if !intact {
			agrees = errors.As(err, &damage)
		}
		if !agrees {
			t.Fatalf("%s: Open and Replay = %v, want a DamageError: %t", what, err, !intact)
		}
		if intact {
			if !maps.Equal(got, set) {
				t.Fatalf("%s: Replay found %v, want the readable records %v", what, got, set)
			}
			continue
		}

		// Repair must keep exactly the readable records.
		damaged++
		_, err = journal.Repair(context.Background(), journal.RepairConfig{Dir: cfg.Dir, FS: f, RecordSize: recordSize})
		if errors.As(err, &damage) {
			continue // no copy of the key id is left, so a repair is impossible
		}
		if err != nil {
			t.Fatalf("%s: Repair() = %v, want nil", what, err)
		}
		if got, err := open(); err != nil || !maps.Equal(got, set) {
			t.Fatalf("%s: Replay after Repair = %d records, %v, want %d, nil", what, len(got), err, len(set))
		}
	}

	if damaged < rounds/4 {
		t.Errorf("%d of %d journals were damaged, want at least a quarter", damaged, rounds)
	}
	t.Logf("%d damaged", damaged)
}

// breakFile damages a file in a random way, and returns a description of the damage.
func breakFile(t testing.TB, f *crashFS, name string, rng *rand.Rand) string {
	t.Helper()
	if rng.IntN(6) == 0 {
		if err := f.Remove(name); err != nil {
			t.Fatal(err)
		}
		return "remove " + name
	}

	h, err := f.Open(name, true)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	size, err := h.Size()
	if err != nil || size == 0 {
		return "nothing"
	}

	at := rng.Int64N(size)
	switch rng.IntN(4) {
	case 0:
		err = h.Truncate(at)
		name = fmt.Sprintf("truncate %s to %d", name, at)
	case 1:
		n := min(size-at, 1+rng.Int64N(100))
		_, err = h.WriteAt(make([]byte, n), at)
		name = fmt.Sprintf("zero %d at %d of %s", n, at, name)
	case 2:
		_, err = h.WriteAt([]byte("garbage that nobody wrote"), size)
		name = "garbage behind " + name
	default:
		b := make([]byte, 1)
		_, err = h.ReadAt(b, at)
		if err == nil {
			_, err = h.WriteAt([]byte{b[0] ^ 1<<rng.IntN(8)}, at)
		}
		name = fmt.Sprintf("flip at %d of %s", at, name)
	}
	if err = errors.Join(err, h.Sync()); err != nil {
		t.Fatal(err)
	}
	return name
}
