package journal_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/journal"
)

// Times in seconds. An expiry file for one hour begins at startTime.
const (
	hour      = 3600
	startTime = 300 * hour
	farFuture = 1 << 40 // all deadlines this late share one file
)

// eagerConfig configures a journal in /j whose closed segments are moved to expiry files by the next Expire.
func eagerConfig(fs journal.FS) journal.Config {
	cfg := config("/j", fs)
	cfg.SealAge = time.Nanosecond
	return cfg
}

// appendSegment writes the records and closes their segment.
func (r runningJournal) appendSegment(t testing.TB, records ...[]byte) {
	t.Helper()
	r.append(t, batch(records...))
	if err := r.CloseSegment(); err != nil {
		t.Fatalf("CloseSegment() = %v, want nil", err)
	}
}

// moveToExpiryFiles moves all records out of the segments. Unlike Expire, it leaves no rotation under way.
func (r runningJournal) moveToExpiryFiles(t testing.TB) {
	t.Helper()
	r.squeeze(t, startTime)
}

// A record survives in the very second of its deadline, wherever it is stored, and however far away that is.
func TestRecordIsKeptThroughItsDeadline(t *testing.T) {
	for _, deadline := range []int64{
		startTime, startTime + hour - 1, 100*secondsPerDay - 1, 1024*secondsPerDay - 1, farFuture,
	} {
		t.Run(fmt.Sprint(deadline), func(t *testing.T) {
			fs := newCrashFS()
			j := startForTest(t, eagerConfig(fs))
			j.appendSegment(t, record(1, deadline))
			j.moveToExpiryFiles(t)
			j.appendSegment(t, record(2, deadline))

			j.expire(t, deadline)
			expectDurable(t, fs, 1, 2)
			j.squeeze(t, deadline)
			expectDurable(t, fs, 1, 2)
			j.squeeze(t, deadline+1)
			expectDurable(t, fs)
		})
	}
}

// Without Config.Deadline, records never expire.
func TestRecordWithoutDeadlineIsKept(t *testing.T) {
	fs := newCrashFS()
	cfg := eagerConfig(fs)
	cfg.Deadline = nil
	j := startForTest(t, cfg)
	j.appendSegment(t, record(1, anyDeadline))

	j.expire(t, startTime, farFuture)
	expectDurable(t, fs, 1)
}

// Once most records of an expiry file have expired, Expire rewrites it with all others, and leaves other files alone.
func TestExpireRewritesMostlyExpiredFile(t *testing.T) {
	const live, all = 3000, 7000 // the live records fill more than one frame
	fs := newCrashFS()
	j := startForTest(t, eagerConfig(fs))
	j.appendSegment(t, record(0, startTime+2*hour),
		recordRange(1, live, startTime+hour/2), recordRange(live, all, startTime+hour/4))

	j.expire(t, startTime, startTime+hour/4)
	if got := j.Stats().Compacted; got != 0 {
		t.Errorf("Stats().Compacted = %d before any record has expired, want 0", got)
	}
	j.expire(t, startTime+hour/2)
	expectDurable(t, fs, numbersBelow(live)...)
}

// Expire reports a rewrite that it cannot commit, and keeps the old file.
func TestExpireReportsFailedRewrite(t *testing.T) {
	const all = 3000 // enough to make the file worth a rewrite
	fs := newCrashFS()
	j := startForTest(t, config("/j", fs))
	j.appendSegment(t, record(0, startTime+hour/2), recordRange(1, all, startTime))
	j.moveToExpiryFiles(t)

	fs.failEvery("syncdir", syscall.EIO)
	if err := j.Expire(t.Context(), startTime+hour/2); !errors.Is(err, syscall.EIO) {
		t.Errorf("Expire() = %v, want EIO", err)
	}
	expectDurable(t, fs, numbersBelow(all)...)
}

// However many records are moved at once, a flipped bit in their expiry file costs at most 64 KiB of them.
func TestDamageInExpiryFileIsContained(t *testing.T) {
	const all = 6000
	fs := newCrashFS()
	j := startForTest(t, eagerConfig(fs))
	j.appendSegment(t, recordRange(0, all, startTime))
	j.moveToExpiryFiles(t)
	flipBit(t, fs, "/j/"+oldestFile(t, fs, "exp"), all*recordSize/2)

	stats, damage := readStatsAndDamage(t, fs)
	if want := int64(all - 64<<10/recordSize); stats.Records < want || len(damage) != 1 {
		t.Errorf("Records read %d records with damage %v, want at least %d and one place", stats.Records, damage, want)
	}
}

// A single damaged frame stops the copying of a file. Removing the file afterwards would hide the loss.
func TestExpiryReportsDamagedFrame(t *testing.T) {
	for name, test := range map[string]struct {
		dir  string
		call func(*journal.Journal, context.Context, int64) error
	}{
		"Expire of a segment":       {"wal", (*journal.Journal).Expire},
		"Expire of an expiry file":  {"exp", (*journal.Journal).Expire},
		"Squeeze of a segment":      {"wal", (*journal.Journal).Squeeze},
		"Squeeze of an expiry file": {"exp", (*journal.Journal).Squeeze},
	} {
		t.Run(name, func(t *testing.T) {
			fs := newCrashFS()
			j := startForTest(t, eagerConfig(fs))
			// Enough records expire to make their file worth a rewrite.
			j.appendSegment(t, recordRange(1, 3000, startTime), record(0, startTime+hour/2))
			if test.dir == "exp" {
				j.moveToExpiryFiles(t)
			}
			file := oldestFile(t, fs, test.dir)
			flipBit(t, fs, "/j/"+file, 1)

			expectDamage(t, name, test.call(j.Journal, t.Context(), startTime+hour/2), file)
			_, err := replayedNumbers(fs.afterPowerLoss())
			expectDamage(t, "the next start", err, file)
		})
	}
}

// Expire does not take a segment that has vanished for an empty one.
func TestExpireReportsMissingSegment(t *testing.T) {
	fs := newCrashFS()
	j := startForTest(t, eagerConfig(fs))
	j.appendSegment(t, record(1, startTime))
	file := oldestFile(t, fs, "wal")
	if err := fs.Remove("/j/" + file); err != nil {
		t.Fatal(err)
	}

	expectDamage(t, "Expire()", j.Expire(t.Context(), startTime), file)
}

// unopenableFS has no file descriptor left for the file name.
type unopenableFS struct {
	journal.FS
	name string
}

func (f *unopenableFS) Open(name string, write bool) (journal.File, error) {
	if name == f.name {
		return nil, syscall.EMFILE
	}
	return f.FS.Open(name, write)
}

// A file that cannot be opened for the moment is not skipped by anything that reads records.
func TestUnopenableFileIsNotSkipped(t *testing.T) {
	fs := newCrashFS()
	limited := &unopenableFS{FS: fs}
	j := startForTest(t, eagerConfig(limited))
	j.appendSegment(t, record(1, startTime))
	j.moveToExpiryFiles(t)
	limited.name = "/j/" + oldestFile(t, fs, "exp")
	rc := repairConfig("/j")
	rc.FS = &unopenableFS{fs.afterPowerLoss(), limited.name}

	results := map[string]error{"Squeeze": j.Squeeze(t.Context(), startTime)}
	_, results["Backup"] = j.Backup(t.Context(), io.Discard)
	_, results["Replay"] = replayedNumbers(rc.FS)
	_, results["Repair"] = journal.Repair(t.Context(), rc)
	for call, err := range results {
		if !errors.Is(err, syscall.EMFILE) {
			t.Errorf("%s() = %v, want EMFILE", call, err)
		}
	}
	expectDurable(t, fs, 1)
}

// After a failed write or fsync of an expiry file, further records go to another file.
func TestFailedExpiryFileIsNeverWrittenAgain(t *testing.T) {
	for _, op := range []string{"write", "sync"} {
		for _, errno := range []error{syscall.EIO, syscall.ENOSPC} {
			t.Run(fmt.Sprint(op, " ", errno), func(t *testing.T) {
				fs := newCrashFS()
				j := startForTest(t, eagerConfig(fs))
				j.appendSegment(t, record(1, startTime))
				j.moveToExpiryFiles(t)
				file := "/j/" + oldestFile(t, fs, "exp")
				j.appendSegment(t, record(2, startTime))

				failed := false
				fs.setHook(func(step, name string) error {
					if name == file && !failed && step == op {
						failed = true
						return errno
					}
					if name == file && failed && step == "write" {
						t.Errorf("Expire wrote to %s after its failure, want another file", name)
					}
					return nil
				})
				if err := j.Expire(t.Context(), startTime); !errors.Is(err, errno) {
					t.Fatalf("Expire() = %v, want %v", err, errno)
				}

				j.expire(t, startTime)
				expectDurable(t, fs, 1, 2)
			})
		}
	}
}

// startWithSupersededRecords runs a journal with the records 0 to 5, of which Config.Live rejects the odd ones. Two are
// in an expiry file, two in a closed segment, and two in the active one.
func startWithSupersededRecords(t *testing.T) (*crashFS, runningJournal) {
	t.Helper()
	fs := newCrashFS()
	cfg := eagerConfig(fs)
	superseded := false
	cfg.Live = func(record []byte) bool {
		n, _ := numberOf(record)
		return !superseded || n%2 == 0
	}

	j := startForTest(t, cfg)
	j.appendSegment(t, recordRange(0, 2, startTime))
	j.moveToExpiryFiles(t)
	j.appendSegment(t, recordRange(2, 4, startTime))
	j.append(t, batch(recordRange(4, 6, startTime+hour)))
	superseded = true
	return fs, j
}

// Squeeze drops exactly the superseded records, and a crash at any of its steps loses no other.
func TestSqueezeIsCrashSafe(t *testing.T) {
	fs, j := startWithSupersededRecords(t)

	checkEveryCrash(t, fs,
		func() error { return j.Squeeze(t.Context(), startTime) },
		func(crashed *crashFS, _ string) error { return checkReplays(crashed, 0, 2, 4) })
	expectDurable(t, fs, 0, 2, 4)
}

// If the disk fails once or for good at any step of Squeeze, no record is lost, whether or not the failed write has
// reached the disk.
func TestDiskErrorDuringSqueezeLosesNothing(t *testing.T) {
	for _, errno := range []error{syscall.EIO, syscall.ENOSPC} {
		for _, once := range []bool{true, false} {
			for at, reached := 1, true; reached; at++ {
				fs, j := startWithSupersededRecords(t)
				steps := 0
				fs.setHook(func(op, _ string) error {
					steps++
					// Removals go on working, so that a wrong cleanup does its harm.
					if steps == at || steps > at && !once && op != "remove" && op != "truncate" {
						return errno
					}
					return nil
				})
				if err := j.Squeeze(t.Context(), startTime); err != nil && !errors.Is(err, errno) {
					t.Fatalf("Squeeze with an error at step %d = %v, want nil or %v", at, err, errno)
				}

				fs.mu.Lock()
				killed := fs.afterKill()
				reached = steps >= at
				fs.mu.Unlock()
				err := errors.Join(checkReplays(killed, 0, 2, 4), checkReplays(fs.afterPowerLoss(), 0, 2, 4))
				if err != nil {
					t.Fatalf("start after %v at step %d (only once: %t) = %v, want nil", errno, at, once, err)
				}
			}
		}
	}
}

// fullDisk is a hook for a crashFS that has no space left.
func fullDisk(op, _ string) error {
	if op == "create" || op == "write" {
		return syscall.ENOSPC
	}
	return nil
}

// On a disk that is too full for any commit, Expire still frees the space of expired files, and writes resume. A crash
// at any step loses no live record, and the emptied files are not taken for damage.
func TestExpireFreesFullDisk(t *testing.T) {
	for _, dir := range []string{"wal", "exp"} {
		t.Run(dir, func(t *testing.T) {
			fs := newCrashFS()
			j := startForTest(t, eagerConfig(fs))
			j.appendSegment(t, record(1, startTime+hour))
			j.moveToExpiryFiles(t)
			j.appendSegment(t, record(2, startTime))
			j.appendSegment(t, record(3, startTime)) // the newest segment is never emptied
			if dir == "exp" {
				j.moveToExpiryFiles(t)
			}

			freed := false
			fs.setHook(func(op, name string) error {
				freed = freed || op == "truncate" && strings.HasPrefix(name, "/j/"+dir)
				if freed {
					return nil
				}
				return fullDisk(op, name)
			})
			checkEveryCrash(t, fs,
				func() error { return j.Expire(t.Context(), startTime+hour) },
				func(crashed *crashFS, _ string) error {
					// The first start removes the emptied files, and the second must not miss them.
					return errors.Join(checkReplays(crashed, 1), checkReplays(crashed, 1))
				})

			j.append(t, batch(record(4, startTime+hour)))
			expectDurable(t, fs, 1, 4)
		})
	}
}

// If the copies of live records take the last space, so that they cannot be committed, their segments are not emptied.
func TestExpireOnFullDiskKeepsLiveSegments(t *testing.T) {
	fs := newCrashFS()
	j := startForTest(t, eagerConfig(fs))
	j.appendSegment(t, record(1, startTime))
	j.appendSegment(t, record(2, startTime))
	fs.setHook(func(op, name string) error {
		if strings.HasPrefix(name, "/j/exp") {
			return nil
		}
		return fullDisk(op, name)
	})

	if err := j.Expire(t.Context(), startTime); !errors.Is(err, journal.ErrFull) {
		t.Errorf("Expire() = %v, want ErrFull", err)
	}
	expectDurable(t, fs, 1, 2)
}

// While no segment can be begun, Expire spares the newest one even if its records have expired: it has the metadata.
func TestExpireOnFullDiskKeepsNewestSegment(t *testing.T) {
	fs := newCrashFS()
	j := startForTest(t, eagerConfig(fs))
	j.appendSegment(t, record(1, startTime))
	j.append(t, &journal.Batch{Meta: []journal.Meta{{Key: "key", Value: []byte("value")}}})
	fs.setHook(fullDisk)
	if err := j.CloseSegment(); !errors.Is(err, journal.ErrFull) {
		t.Fatalf("CloseSegment() = %v, want ErrFull", err)
	}

	if err := j.Expire(t.Context(), startTime+1); !errors.Is(err, journal.ErrFull) {
		t.Fatalf("Expire() = %v, want ErrFull", err)
	}
	expectDurable(t, fs)
	if got, _ := startForTest(t, config("/j", fs.afterPowerLoss())).Get("key"); string(got) != "value" {
		t.Errorf("Get(key) after a power loss = %q, want value", got)
	}
}

// A full disk may refuse even the renames and fsyncs by which Expire frees space. The segments that it has renamed
// until then are not missed later: by Backup, by the next Expire or by a start.
func TestExpireRecoversFromFailureToFreeSpace(t *testing.T) {
	for _, op := range []string{"rename", "syncdir"} {
		t.Run(op, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fs := newCrashFS()
				j := startForTest(t, eagerConfig(fs))
				j.appendSegment(t, record(1, startTime+hour), record(2, startTime+1))
				j.moveToExpiryFiles(t)
				for n := range uint64(3) {
					j.appendSegment(t, record(3+n, startTime))
				}

				renamed := false
				fs.setHook(func(step, name string) error {
					if renamed && step == op {
						return syscall.ENOSPC
					}
					renamed = renamed || step == "rename"
					return fullDisk(step, name)
				})
				if err := j.Expire(t.Context(), startTime+1); !errors.Is(err, journal.ErrFull) {
					t.Fatalf("Expire on a full disk = %v, want ErrFull", err)
				}

				fs.setHook(nil)
				if _, err := j.Backup(t.Context(), io.Discard); err != nil {
					t.Errorf("Backup() = %v, want nil", err)
				}
				// Dropping the file of record 2 also removes the renamed files.
				if err := j.Expire(t.Context(), startTime+hour); err != nil {
					t.Errorf("Expire after space has returned = %v, want nil", err)
				}
				if err := j.Close(); err != nil {
					t.Fatal(err)
				}
				if got, err := replayedNumbers(fs); err != nil || !slices.Equal(got, []uint64{1}) {
					t.Errorf("the next start = %v, %v, want only record 1", got, err)
				}
			})
		})
	}
}
