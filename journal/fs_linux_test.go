package journal

import (
	"os"
	"path/filepath"
	"testing"
)

// SyncDir succeeds on a file system that cannot fsync a directory. /proc stands in for others, such as squashfs.
func TestSyncDirSucceedsWhereFsyncIsUnsupported(t *testing.T) {
	if err := OS().SyncDir("/proc/self"); err != nil {
		t.Errorf("SyncDir(/proc/self) = %v, want nil", err)
	}
}

// The removal of an open file is also noticed where statx is not available.
func TestOSNoticesRemovalWithoutStatx(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	f, err := openFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if ok, err := linked(f); !ok || err != nil {
		t.Errorf("linked(new file) = %v, %v, want true, nil", ok, err)
	}

	if err := os.Remove(name); err != nil {
		t.Fatal(err)
	}
	if ok, err := linked(f); ok || err != nil {
		t.Errorf("linked(removed file) = %v, %v, want false, nil", ok, err)
	}
}
