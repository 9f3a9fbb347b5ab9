package journal_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/journal"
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

// A journal finds out by itself that a full disk has space again, since its users may not write while Err reports a
// failure. An I/O error stays.
func TestIdleJournalRecoversOnlyFromFullDisk(t *testing.T) {
	for errno, want := range map[error]error{syscall.ENOSPC: nil, syscall.EIO: journal.ErrDisk} {
		synctest.Test(t, func(t *testing.T) {
			fs := newCrashFS()
			j := startForTest(t, config("/j", fs))
			j.append(t, batch(record(1, anyDeadline)))
			time.Sleep(time.Minute) // a healthy journal must keep its segment meanwhile
			fs.failEvery("write", errno)
			if err := j.Append(t.Context(), batch(record(2, anyDeadline))); !errors.Is(err, errno) {
				t.Fatalf("Append() = %v, want %v", err, errno)
			}

			fs.setHook(nil)
			time.Sleep(time.Minute)
			if err := j.Err(); !errors.Is(err, want) {
				t.Errorf("Err() a minute after %v = %v, want %v", errno, err, want)
			}
			if err := j.Append(t.Context(), batch()); !errors.Is(err, want) {
				t.Errorf("Append a minute after %v = %v, want %v", errno, err, want)
			}
			expectDurable(t, fs, 1)
		})
	}
}

// What a start has replayed is durable, even if the killed process had not synced it and the disk is too full for a
// copy.
func TestReplayOnFullDiskMakesRecordsDurable(t *testing.T) {
	fs := newCrashFS()
	j := startForTest(t, config("/j", fs))
	var killed *crashFS
	fs.setHook(func(op, _ string) error {
		if op == "sync" && killed == nil {
			killed = fs.afterKill()
		}
		return nil
	})
	j.append(t, batch(record(1, anyDeadline)))

	killed.setHook(fullDisk)
	if err := checkReplays(killed, 1); err != nil {
		t.Fatalf("start on a full disk = %v, want nil", err)
	}
	expectDurable(t, killed, 1)
}

// A start replaces a last segment that has no commit. On a full disk it cannot, and must leave that segment in place.
func TestStartOnFullDiskKeepsLastSegment(t *testing.T) {
	fs := newCrashFS()
	j, _ := start(t, config("/j", fs))
	j.append(t, batch(record(1, anyDeadline)))

	// After one failed write, the only copy of record 1 is in the head of a new segment.
	fs.setHook(func(string, string) error {
		fs.before = nil
		return syscall.ENOSPC
	})
	if err := j.Append(t.Context(), batch(record(2, anyDeadline))); !errors.Is(err, journal.ErrFull) {
		t.Fatalf("Append() = %v, want ErrFull", err)
	}
	j.shutDown(t)

	fs.setHook(fullDisk)
	for i := range 2 {
		if err := checkReplays(fs, 1); err != nil {
			t.Errorf("start %d on a full disk = %v, want nil", i+1, err)
		}
	}
}

// A start fails if an I/O error prevents its new segment, because the journal would never accept a write.
func TestStartFailsWithoutNewSegment(t *testing.T) {
	fs := newCrashFS()
	j, _ := start(t, config("/j", fs))
	j.shutDown(t)

	fs.failEvery("write", syscall.EIO)
	if _, err := replayedNumbers(fs); !errors.Is(err, syscall.EIO) {
		t.Errorf("start = %v, want EIO", err)
	}
}

// While a commit hangs, the journal reports a failure and takes no batch. It continues when the disk answers.
func TestHangingCommitStopsWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := newCrashFS()
		j := startForTest(t, config("/j", fs))
		answer := make(chan struct{})
		fs.setHook(func(string, string) error { <-answer; return nil })
		done := make(chan error, 1)
		go func() { done <- j.Append(t.Context(), batch(record(1, anyDeadline))) }()

		<-j.Overdue()
		err := j.Append(t.Context(), batch(record(2, anyDeadline)))
		if !errors.Is(err, journal.ErrDisk) || !errors.Is(j.Err(), journal.ErrDisk) {
			t.Errorf("during the hang, Append() = %v and Err() = %v, want ErrDisk from both", err, j.Err())
		}

		close(answer)
		if err := <-done; err != nil || j.Err() != nil {
			t.Errorf("after the hang, the first Append() = %v and Err() = %v, want nil from both", err, j.Err())
		}
		expectDurable(t, fs, 1)
	})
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

// InUse tells an empty directory, an open journal and a closed one apart.
func TestInUseFollowsJournal(t *testing.T) {
	dir := t.TempDir()
	expect := func(what string, wantExists, wantUsed bool) {
		t.Helper()
		if exists, used, err := journal.InUse(dir); exists != wantExists || used != wantUsed || err != nil {
			t.Errorf("InUse(%s) = %t, %t, %v, want %t, %t, nil", what, exists, used, err, wantExists, wantUsed)
		}
	}

	expect("empty directory", false, false)
	j, _ := start(t, config(dir, unsyncedFS{journal.OS()}))
	expect("open journal", true, true)
	j.shutDown(t)
	expect("closed journal", true, false)
	expect("closed journal, again", true, false) // the first call has released the lock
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

// The removal of the active segment is also noticed if the next commit would go to a new one.
func TestRemovedFullSegmentStopsWrites(t *testing.T) {
	fs := newCrashFS()
	cfg := config("/j", fs)
	cfg.SegmentBytes = commitSize
	j := startForTest(t, cfg)
	j.append(t, batch(record(1, anyDeadline)))
	if err := fs.Remove("/j/" + oldestFile(t, fs, "wal")); err != nil {
		t.Fatal(err)
	}

	if err := j.Append(t.Context(), batch(record(2, anyDeadline))); !errors.Is(err, journal.ErrDisk) {
		t.Errorf("Append() = %v, want ErrDisk", err)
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

// A power loss could take a new directory with all its records, unless the directory above has been fsynced. Only for a
// directory that existed before may that fsync be forbidden.
func TestOpenFailsUnlessNewDirectoryIsDurable(t *testing.T) {
	for _, tc := range []struct {
		name        string
		existed     bool
		fsync, want error
	}{
		{"new, I/O error", false, syscall.EIO, syscall.EIO},
		{"new, forbidden", false, os.ErrPermission, os.ErrPermission},
		{"existing, I/O error", true, syscall.EIO, syscall.EIO},
		{"existing, forbidden", true, os.ErrPermission, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			fs := newCrashFS()
			if tc.existed {
				if err := fs.Mkdir("/j"); err != nil {
					t.Fatal(err)
				}
			}
			fs.setHook(func(op, name string) error {
				// Before /j is created, Open also fsyncs / as its own parent.
				if op == "syncdir" && name == "/" && fs.root.entries["j"] != nil {
					return tc.fsync
				}
				return nil
			})

			if _, err := replayedNumbers(fs); !errors.Is(err, tc.want) {
				t.Errorf("start = %v, want %v", err, tc.want)
			}
		})
	}
}
