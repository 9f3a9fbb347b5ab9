package journal

import "testing"

// SyncDir succeeds on a file system that cannot fsync a directory. /proc stands in for others, such as squashfs.
func TestSyncDirSucceedsWhereFsyncIsUnsupported(t *testing.T) {
	if err := OS().SyncDir("/proc/self"); err != nil {
		t.Errorf("SyncDir(/proc/self) = %v, want nil", err)
	}
}
