package atomicfile

import "testing"

// Directories without fsync, as on squashfs, autofs and here, are no reason to fail.
func TestSyncDirWithoutFsync(t *testing.T) {
	if err := SyncDir("/proc/self"); err != nil {
		t.Error(err)
	}
}
