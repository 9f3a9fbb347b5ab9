//go:build long

package journal_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// mountTmpfs mounts a tmpfs of the given size, such as "1m", and returns its directory.
func mountTmpfs(t *testing.T, size string) string {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("mounting a small file system needs root")
	}
	dir := t.TempDir()
	if err := syscall.Mount("journal-test", dir, "tmpfs", 0, "size="+size); err != nil {
		t.Skipf("a file system cannot be mounted here: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// fill appends batches until the disk is full and returns the number of the next record.
func fill(t *testing.T, j runningJournal, next uint64, deadline int64, acked map[uint64]int64) uint64 {
	t.Helper()
	for range 10_000 {
		b := &journal.Batch{}
		first := next
		for range 100 {
			b.Records = append(b.Records, record(next, deadline)...)
			next++
		}
		err := j.Append(t.Context(), b)
		if err == nil {
			for n := first; n < next; n++ {
				acked[n] = deadline
			}
			continue
		}
		if !errors.Is(err, journal.ErrFull) || !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("Append on a full disk = %v, want ErrFull and ENOSPC", err)
		}
		return next
	}
	t.Fatal("Append accepted 10000 batches, want ErrFull")
	return 0
}

// On a real full disk, writes fail with ErrFull and nothing acknowledged is lost. Writes resume without a restart when
// another file is removed, or when Expire frees space.
func TestDiskFull(t *testing.T) {
	mount := mountTmpfs(t, "1m")
	ballast := filepath.Join(mount, "ballast")
	if err := os.WriteFile(ballast, make([]byte, 200<<10), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg := config(filepath.Join(mount, "j"), nil)
	cfg.SegmentBytes = 64 << 10
	acked := map[uint64]int64{}
	j, _ := start(t, cfg)

	next := fill(t, j, 0, 1000, acked)
	if !errors.Is(j.Err(), journal.ErrFull) {
		t.Errorf("Err() on a full disk = %v, want ErrFull", j.Err())
	}
	full := len(acked)

	// Removing another file lets writes resume.
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	const farDeadline = 1e9
	awaitAppend := func() {
		t.Helper()
		wait.ForSuccess(t, 20*time.Second, "Append succeeds again", func() error {
			err := j.Append(t.Context(), batch(record(next, farDeadline)))
			next++
			if err != nil && !errors.Is(err, journal.ErrFull) {
				t.Fatalf("Append() = %v, want nil or ErrFull", err)
			}
			return err
		})
		acked[next-1] = farDeadline
	}
	awaitAppend()
	if j.Err() != nil {
		t.Errorf("Err() after space has returned = %v, want nil", j.Err())
	}
	next = fill(t, j, next, 1000, acked)
	j.shutDown(t)

	// A start on a full disk replays everything, and refuses writes until there is space.
	j, set := start(t, cfg)
	for n := range acked {
		if set[n] == 0 {
			t.Fatalf("Replay on a full disk did not find record %d, want all acknowledged ones", n)
		}
	}
	next = fill(t, j, next, 1000, acked)

	// Expire frees space even on a full disk. Only the records with farDeadline must stay.
	for now := int64(1001); now < 10_000 && errors.Is(j.Err(), journal.ErrFull); now += 1000 {
		if err := j.Expire(context.Background(), now); err != nil && !errors.Is(err, journal.ErrFull) {
			t.Fatalf("Expire(%d) = %v, want nil or ErrFull", now, err)
		}
	}
	awaitAppend()
	t.Logf("%d records until the disk was full, %d in all; %+v", full, len(acked), j.Stats())

	j.shutDown(t)
	j, set = start(t, cfg)
	defer j.shutDown(t)
	for n, deadline := range acked {
		if set[n] == 0 && deadline == farDeadline {
			t.Fatalf("Replay after Expire did not find record %d, want all unexpired ones", n)
		}
	}
}

// Open fails with the cause on a file system that is really mounted read-only.
func TestReadOnlyMount(t *testing.T) {
	mount := mountTmpfs(t, "1m")
	cfg := config(filepath.Join(mount, "j"), nil)
	j, _ := start(t, cfg)
	j.append(t, batch(record(1, 1000)))
	j.shutDown(t)

	if err := syscall.Mount("journal-test", mount, "tmpfs", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""); err != nil {
		t.Fatal(err)
	}
	if _, err := journal.Open(cfg); !errors.Is(err, journal.ErrDisk) || !errors.Is(err, syscall.EROFS) {
		t.Errorf("Open() = %v, want ErrDisk and EROFS", err)
	}
}
