package journal_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/revokd/revokd/journal"
)

// An I/O error or a full disk loses no acknowledged data, even if a power loss follows. The test repeats one random
// sequence of operations (a history), and each time fails another of its file system calls (a step).
func TestDiskErrorAtAnyStepLosesNothing(t *testing.T) {
	t.Parallel()
	newSim := func(seed uint64) *crashSimulation {
		e := newCrashSimulation(t, seed)
		e.crashEvery = 1 << 30 // simulate crashes only at the end of the history
		e.nestedCrashEvery = 0
		e.expectErrors = true
		return e
	}

	// Run the history without errors, to count its steps. The seed 7 is arbitrary, but the same in all runs.
	const operations = 60
	clean := newSim(7)
	clean.runHistory(operations)
	if err := clean.violation(); err != nil {
		t.Fatal(err)
	}

	// Repeat it with an error at one step, and with errors from that step on.
	runs, fails := 0, 0
	for step := 1; step <= clean.steps; step += sweepSize(t, 17, fullStride) { // by default, only every 17th step
		for _, errno := range []error{syscall.EIO, syscall.ENOSPC} {
			for _, once := range []bool{true, false} {
				e := newSim(7)
				e.failAt(step, errno, once)
				e.runHistory(operations)
				runs++
				fails += min(e.injectedErrors, 1)
				if err := e.violation(); err != nil {
					t.Fatalf("%v at step %d (only once: %t): %v, want no violation", errno, step, once, err)
				}
			}
		}
	}

	t.Logf("%d histories of %d steps, a failure in %d", runs, clean.steps, fails)
	// The test proves something only if most runs have reached their error.
	if fails < runs/2 {
		t.Errorf("an error was injected in %d of %d histories, want at least half", fails, runs)
	}
}

// After a failed write or fsync, the journal never touches that file again, and continues in a new segment.
func TestFailedSegmentIsNeverWrittenAgain(t *testing.T) {
	for _, op := range []string{"write", "sync"} {
		fs := newCrashFS()
		j, _ := start(t, config("/j", fs))
		j.append(t, batch(record(1, anyDeadline)))

		// Fail the next write or fsync, and report any later operation on the same file.
		failed := ""
		fs.mu.Lock()
		fs.before = func(step, name string) error {
			if failed == "" && step == op {
				failed = name
				return syscall.EIO
			}
			if name == failed {
				t.Errorf("got a %s of %s after its %s failed, want no further step", step, name, op)
			}
			return nil
		}
		fs.mu.Unlock()
		err := j.Append(t.Context(), batch(record(2, anyDeadline)))
		if !errors.Is(err, journal.ErrDisk) || !errors.Is(err, syscall.EIO) {
			t.Fatalf("Append with a failing %s = %v, want ErrDisk and EIO", op, err)
		}

		// The next append succeeds, and Stats shows the failure as past.
		j.append(t, batch(record(3, anyDeadline)))
		s := j.Stats()
		if s.Failures != 1 || !errors.Is(s.LastError, syscall.EIO) || s.Failed != nil || j.Err() != nil {
			t.Errorf("Stats() after a failed %s = %+v, want one past failure with EIO and no current one", op, s)
		}

		// After a power loss, exactly the acknowledged records are there.
		fs.mu.Lock()
		crashed := fs.afterCrash(crash{data: loseAll, names: loseAll}, nil)
		fs.before = nil
		fs.mu.Unlock()
		j.shutDown(t)
		_, set := start(t, config("/j", crashed))
		if !hasRecord(set, 1) || hasRecord(set, 2) || !hasRecord(set, 3) {
			t.Errorf("Replay after a failed %s and a power loss found %v, want 1 and 3", op, recordNumbers(set))
		}
	}
}

// After a failed fsync the journal switches to a new segment. If that segment's fsync fails too, the journal refuses
// writes until it is reopened, even if the disk recovers.
func TestRepeatedSyncFailureStopsWritesUntilReopen(t *testing.T) {
	fs := newCrashFS()
	j, _ := start(t, config("/j", fs))
	j.append(t, batch(record(1, anyDeadline)))

	fs.failEvery("sync", syscall.EIO)
	if err := j.Append(t.Context(), batch(record(2, anyDeadline))); !errors.Is(err, journal.ErrDisk) {
		t.Fatalf("Append while all fsyncs fail = %v, want ErrDisk", err)
	}

	fs.setHook(nil) // the disk works again
	for range 3 {
		err := j.Append(t.Context(), batch(record(3, anyDeadline)))
		if !errors.Is(err, journal.ErrDisk) || !errors.Is(j.Err(), journal.ErrDisk) {
			t.Fatalf("after the disk has recovered, Append() = %v and Err() = %v, want ErrDisk from both", err, j.Err())
		}
	}

	// After a restart, the refused record 3 is absent, and can be written.
	j.shutDown(t)
	j, set := start(t, config("/j", fs))
	if !hasRecord(set, 1) || hasRecord(set, 3) {
		t.Errorf("Replay found records %v, want 1 and not 3", recordNumbers(set))
	}
	j.append(t, batch(record(3, anyDeadline)))
	j.shutDown(t)
}

// A second Open of a directory fails, and does not disturb the journal that has it open.
func TestSecondOpenIsRefused(t *testing.T) {
	for name, cfg := range map[string]journal.Config{
		"memory": config("/j", newCrashFS()), "disk": config(t.TempDir(), nil),
	} {
		j, _ := start(t, cfg)
		if _, err := journal.Open(cfg); !errors.Is(err, journal.ErrLocked) || !strings.Contains(err.Error(), cfg.Dir) {
			t.Errorf("%s: the second Open() = %v, want ErrLocked with the directory's name", name, err)
		}

		j.append(t, batch(record(1, anyDeadline)))
		j.shutDown(t)
		j, set := start(t, cfg)
		if len(set) != 1 {
			t.Errorf("%s: Replay found records %v, want one", name, recordNumbers(set))
		}
		j.shutDown(t)
	}
}

// Open refuses a directory with another key id, another record size or a newer format, and leaves it usable.
func TestOpenRefusesIncompatibleDirectory(t *testing.T) {
	dir := t.TempDir()
	cfg := config(dir, nil)
	j, _ := start(t, cfg)
	j.shutDown(t)

	for name, test := range map[string]struct {
		change func(*journal.Config)
		format func(string) string // edits the text of the file FORMAT, which holds the format's version
		want   error
	}{
		"another key":  {change: func(c *journal.Config) { c.KeyID++ }, want: journal.ErrKeyMismatch},
		"another size": {change: func(c *journal.Config) { c.RecordSize++ }, want: journal.ErrRecordSize},
		"newer format": {
			format: func(s string) string { return strings.Replace(s, "journal 1", "journal 2", 1) },
			want:   journal.ErrNewerFormat,
		},
	} {
		cfg := cfg
		if test.change != nil {
			test.change(&cfg)
		}
		path := filepath.Join(dir, "FORMAT")
		before, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if test.format != nil {
			if err := os.WriteFile(path, []byte(test.format(string(before))), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		if _, err := journal.Open(cfg); !errors.Is(err, test.want) {
			t.Errorf("%s: Open() = %v, want %v", name, err, test.want)
		}
		if err := os.WriteFile(path, before, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	// With its original settings and FORMAT file, the journal still starts.
	j, _ = start(t, cfg)
	j.shutDown(t)
}

// If the files of a running journal are removed, it refuses writes, and does not hide the loss by creating new files.
func TestRemovedFilesStopWrites(t *testing.T) {
	for name, remove := range map[string]func(dir string) error{
		"the directory": os.RemoveAll,
		"the segments":  func(dir string) error { return os.RemoveAll(filepath.Join(dir, "wal")) },
	} {
		dir := filepath.Join(t.TempDir(), "j")
		j, _ := start(t, config(dir, nil))
		j.append(t, batch(record(1, anyDeadline)))
		if err := remove(dir); err != nil {
			t.Fatal(err)
		}

		for i := range uint64(3) {
			err := j.Append(t.Context(), batch(record(2+i, anyDeadline)))
			if !errors.Is(err, journal.ErrDisk) || !strings.Contains(err.Error(), "removed") {
				t.Errorf("without %s: Append %d = %v, want ErrDisk about a removed file", name, i+1, err)
			}
		}
		if err := j.Err(); !errors.Is(err, journal.ErrDisk) {
			t.Errorf("without %s: Err() = %v, want ErrDisk", name, err)
		}

		// Even the shutdown does not create the directory of the segments again.
		j.stop()
		if err := <-j.done; err != nil {
			t.Errorf("without %s: Run() = %v, want nil", name, err)
		}
		_ = j.Close()
		if _, err := os.Stat(filepath.Join(dir, "wal")); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("without %s: Stat(wal) = %v, want ErrNotExist", name, err)
		}
	}
}

// On a read-only file system, Open fails with the cause and the directory's name, and the data stays intact.
func TestOpenFailsOnReadOnlyFileSystem(t *testing.T) {
	fs := newCrashFS()
	j, _ := start(t, config("/j", fs))
	j.append(t, batch(record(1, anyDeadline)))
	j.shutDown(t)

	fs.before = func(string, string) error { return syscall.EROFS } // every change of the file system fails
	_, err := journal.Open(config("/j", fs))
	if !errors.Is(err, journal.ErrDisk) || !errors.Is(err, syscall.EROFS) || !strings.Contains(err.Error(), "/j") {
		t.Errorf("Open() = %v, want ErrDisk and EROFS with the directory's name", err)
	}

	// Once the file system is writable again, the record is still there.
	fs.before = nil
	j, set := start(t, config("/j", fs))
	if fmt.Sprint(recordNumbers(set)) != "[1]" {
		t.Errorf("Replay found records %v, want [1]", recordNumbers(set))
	}
	j.shutDown(t)
}
