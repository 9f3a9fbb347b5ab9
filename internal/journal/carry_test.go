package journal_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/journal"
)

// A failed write or fsync may destroy the whole disk block in which the write began. Acknowledged records in that block
// survive, because the journal copies them to the next segment.
func TestRecordsSurviveLossOfFailedBlock(t *testing.T) {
	for _, op := range []string{"write", "sync"} {
		// Vary the number of earlier records, so that the failure hits the segment's first block and later ones.
		for before := range 200 {
			fs := newCrashFS()
			j, _ := start(t, config("/j", fs))
			for n := range uint64(before) {
				j.append(t, batch(record(n, anyDeadline)))
			}

			// Fail the next write or fsync, and note the name and size of its file. Appending record 1000 then fails,
			// and appending record 1001 succeeds.
			failed, size := "", 0
			fs.mu.Lock()
			fs.before = func(step, name string) error {
				if failed != "" || step != op {
					return nil
				}
				failed = strings.TrimSuffix(name, ".tmp") // an open segment keeps the name it was created with
				n, err := fs.find(failed)
				if err != nil {
					t.Error(err)
					return nil
				}
				size = len(n.(*inode).data)
				return syscall.EIO
			}
			fs.mu.Unlock()
			if err := j.Append(t.Context(), batch(record(1000, anyDeadline))); !errors.Is(err, syscall.EIO) {
				t.Fatalf("Append with a failing %s = %v, want EIO", op, err)
			}
			j.append(t, batch(record(1001, anyDeadline)))

			// Copy the disk, and zero the file from the block of the failed write on.
			fs.mu.Lock()
			fs.before = nil
			crashed := fs.afterCrash(crash{data: loseNothing, names: loseNothing}, nil)
			fs.mu.Unlock()
			j.shutDown(t)
			if op == "sync" {
				size -= commitSize // size already includes the frame whose fsync failed
			}
			if n, err := crashed.find(failed); err == nil {
				data := n.(*inode).data
				clear(data[min(size/4096*4096, len(data)):]) // a disk block has 4096 bytes
			}

			// A start on that copy finds exactly the acknowledged records.
			j, set := start(t, config("/j", crashed))
			j.shutDown(t)
			if len(set) != before+1 || hasRecord(set, 1000) || !hasRecord(set, 1001) {
				t.Fatalf("failed %s: Replay found %v, want the first %d records and 1001",
					op, recordNumbers(set), before)
			}
		}
	}
}

// Expire moves records from the log into expiry files, grouped by deadline. After a failed fsync of such a file, the
// next Expire replaces it and loses no record.
func TestExpiryFileIsReplacedAfterFailedSync(t *testing.T) {
	fs := newCrashFS()
	cfg := config("/j", fs)
	cfg.SegmentBytes = 200        // a segment holds only a few commits
	cfg.SealAge = time.Nanosecond // Expire moves closed segments at once
	j, _ := start(t, cfg)
	const now, deadline = 1_000_000, 1_002_000

	// Create one expiry file.
	for range 5 {
		j.append(t, batch(record(0, deadline)))
	}
	j.expire(t, now)
	before, _ := fs.ReadDir("/j/exp")
	if len(before) != 1 {
		t.Fatalf("expiry files after Expire = %v, want one", before)
	}

	// Make Expire append to it, and fail that fsync.
	fs.mu.Lock()
	fs.before = func(op, name string) error {
		if op == "sync" && strings.HasSuffix(name, before[0]) {
			fs.before = nil
			return syscall.EIO
		}
		return nil
	}
	fs.mu.Unlock()
	for range 5 {
		j.append(t, batch(record(2, deadline)))
	}
	if err := j.Expire(t.Context(), now+1000); !errors.Is(err, syscall.EIO) {
		t.Fatalf("Expire with a failing fsync = %v, want EIO", err)
	}

	// The retry writes a new file.
	j.expire(t, now+1000)
	if after, _ := fs.ReadDir("/j/exp"); len(after) != 1 || after[0] == before[0] {
		t.Errorf("expiry files after the next Expire = %v, want one other than %v", after, before)
	}

	// The records from before and after the failure survive a restart.
	j.shutDown(t)
	j, set := start(t, cfg)
	j.shutDown(t)
	if !hasRecord(set, 0) || !hasRecord(set, 2) {
		t.Errorf("Replay found records %v, want 0 and 2", recordNumbers(set))
	}
}

// If a new segment cannot be created for lack of file descriptors or memory, writes resume when the shortage ends.
func TestWritesResumeAfterTransientError(t *testing.T) {
	for _, errno := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM} {
		fs := newCrashFS()
		cfg := config("/j", fs)
		cfg.SegmentBytes = 100 // so small that a new segment is soon needed
		j, _ := start(t, cfg)

		// Append until a new segment is needed and cannot be created.
		fs.failEvery("create", errno)
		var err error
		written := uint64(0)
		for ; written < 10 && err == nil; written++ {
			err = j.Append(t.Context(), batch(record(written, anyDeadline)))
		}
		if !errors.Is(err, errno) || !errors.Is(j.Err(), errno) {
			t.Fatalf("Append() = %v and Err() = %v, want %v from both", err, j.Err(), errno)
		}

		// End the shortage. The journal retries only every 100 ms, so the first appends may still fail.
		fs.setHook(nil)
		for err = errno; errors.Is(err, errno); {
			err = j.Append(t.Context(), batch(record(100, anyDeadline)))
			// Latched would mean that the journal refuses writes until it is reopened.
			if j.Stats().Latched {
				t.Fatalf("Stats().Latched = true after %v, want false; Append() = %v", errno, err)
			}
		}
		if err != nil {
			t.Fatalf("Append after %v has ended = %v, want nil", errno, err)
		}

		// All acknowledged records survive a restart.
		j.shutDown(t)
		j, set := start(t, cfg)
		j.shutDown(t)
		if len(set) != int(written) || !hasRecord(set, 100) { // written counts the refused record, but not record 100
			t.Errorf("%v: Replay found %v, want %d records including 100", errno, recordNumbers(set), written)
		}
	}
}

// Once its lock file is gone, a journal refuses writes, and does not harm a second journal that has opened the same
// directory.
func TestLostLockFileStopsWrites(t *testing.T) {
	for name, remove := range map[string]func(path string) error{
		"removed":  os.Remove,
		"renamed":  func(path string) error { return os.Rename(path, path+".old") },
		"replaced": func(path string) error { return errors.Join(os.Remove(path), os.WriteFile(path, nil, 0o600)) },
	} {
		dir := t.TempDir()
		j, _ := start(t, config(dir, nil))
		j.append(t, batch(record(1, anyDeadline)))
		if err := remove(filepath.Join(dir, "LOCK")); err != nil {
			t.Fatal(err)
		}

		// A second journal can now open the directory. The first one refuses record 3, also on a retry.
		second, _ := start(t, config(dir, nil))
		second.append(t, batch(record(2, anyDeadline)))
		for attempt := range 2 {
			err := j.Append(t.Context(), batch(record(3, anyDeadline)))
			if !errors.Is(err, journal.ErrDisk) || !strings.Contains(err.Error(), "lock file") {
				t.Errorf("%s: Append %d to the first journal = %v, want ErrDisk about the lock", name, attempt+1, err)
			}
		}
		j.shutDown(t)
		second.append(t, batch(record(4, anyDeadline)))
		second.shutDown(t)

		// A restart finds exactly the acknowledged records of both journals.
		j, set := start(t, config(dir, nil))
		j.shutDown(t)
		if !hasRecord(set, 1) || !hasRecord(set, 2) || hasRecord(set, 3) || !hasRecord(set, 4) {
			t.Errorf("%s: Replay found records %v, want 1, 2 and 4", name, recordNumbers(set))
		}
	}
}

// A journal that loses its lock file while the disk is full begins no segment later. That would end the log, and hide
// what the directory's next owner has written.
func TestLostLockFilePreventsNewSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := newCrashFS()
		j := startForTest(t, config("/j", fs))
		fs.setHook(fullDisk)
		if err := j.Append(t.Context(), batch(record(1, anyDeadline))); !errors.Is(err, journal.ErrFull) {
			t.Fatalf("Append() = %v, want ErrFull", err)
		}
		if err := fs.Remove("/j/LOCK"); err != nil {
			t.Fatal(err)
		}

		fs.setHook(func(op, name string) error {
			t.Errorf("got a %s of %s without the lock, want no further step", op, name)
			return nil
		})
		time.Sleep(time.Minute)
		if err := j.Err(); !errors.Is(err, journal.ErrDisk) {
			t.Errorf("Err() = %v, want ErrDisk", err)
		}
	})
}

// A FORMAT file that cannot be opened is reported as an I/O error, not as damage that calls for a repair.
func TestUnopenableFormatFileIsNotDamage(t *testing.T) {
	dir := t.TempDir()
	j, _ := start(t, config(dir, nil))
	j.shutDown(t)

	// A symbolic link to itself fails with ELOOP. Unlike missing permissions, that also stops root.
	path := filepath.Join(dir, "FORMAT")
	if err := errors.Join(os.Remove(path), os.Symlink("FORMAT", path)); err != nil {
		t.Fatal(err)
	}

	_, err := journal.Open(config(dir, nil))
	var damage *journal.DamageError
	if !errors.Is(err, journal.ErrDisk) || errors.As(err, &damage) {
		t.Errorf("Open() = %v, want ErrDisk and no DamageError", err)
	}
	_, err = journal.OpenReading(journal.ReadConfig{Dir: dir, RecordSize: recordSize})
	if !errors.Is(err, syscall.ELOOP) {
		t.Errorf("OpenReading() = %v, want ELOOP", err)
	}
}
