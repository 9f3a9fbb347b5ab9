package atomicfile

import "testing"

// SyncDir succeeds on a file system that cannot fsync a directory, such as squashfs, autofs or procfs.
func TestSyncDirIgnoresUnsupportedFsync(t *testing.T) {
	if err := SyncDir("/proc/self"); err != nil {
		t.Errorf("SyncDir(/proc/self) = %v, want nil", err)
	}
}
