package journal_test

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
)

// If an fsync fails between renaming obsolete segments and emptying them, the next Expire empties them. Nothing else
// could free space on the full disk.
func TestExpireEmptiesTombstonesOfFailedAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := newCrashFS()
		j := startForTest(t, eagerConfig(fs))
		j.appendSegment(t, record(1, startTime+9*hour))
		j.moveToExpiryFiles(t)
		for n := range uint64(3) {
			j.appendSegment(t, record(3+n, startTime+int64(n)*hour))
		}
		j.append(t, batch(record(8, startTime+9*hour)))

		var renamed, failed, freed atomic.Bool // the committer calls the hook too
		fs.setHook(func(op, name string) error {
			switch {
			case op == "rename":
				renamed.Store(true)
			case op == "truncate" && strings.HasSuffix(name, ".expired"):
				freed.Store(true)
			case op == "syncdir" && renamed.Load() && !failed.Swap(true):
				return syscall.ENOSPC
			}
			if freed.Load() {
				return nil
			}
			return fullDisk(op, name)
		})

		if err := j.Expire(t.Context(), startTime+4*hour); err == nil || !failed.Load() {
			t.Fatalf("first Expire = %v, fsync has failed: %t; want that error", err, failed.Load())
		}
		if err := j.Expire(t.Context(), startTime+4*hour+1); err != nil || !freed.Load() {
			t.Errorf("second Expire = %v, space is freed: %t; want nil, true", err, freed.Load())
		}
	})
}
