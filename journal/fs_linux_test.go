package journal

import "testing"

// SyncDir succeeds on file systems that cannot fsync a directory, such as squashfs, autofs and /proc.
func TestSyncDirSucceedsWhereFsyncIsUnsupported(t *testing.T) {
	if err := OS().SyncDir("/proc/self"); err != nil {
		t.Errorf("SyncDir(/proc/self) = %v, want nil", err)
	}
}
