package journal_test

import (
	"strings"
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

		var renamed, failed, freed bool
		fs.setHook(func(op, name string) error {
			renamed = renamed || op == "rename"
			freed = freed || op == "truncate" && strings.HasSuffix(name, ".expired")
			switch {
			case renamed && op == "syncdir" && !failed:
				failed = true
				return syscall.ENOSPC
			case freed:
				return nil
			}
			return fullDisk(op, name)
		})

		if err := j.Expire(t.Context(), startTime+4*hour); err == nil || !failed {
			t.Fatalf("first Expire = %v, fsync has failed: %t; want that error", err, failed)
		}
		if err := j.Expire(t.Context(), startTime+4*hour+1); err != nil || !freed {
			t.Errorf("second Expire = %v, space is freed: %t; want nil, true", err, freed)
		}
	})
}
