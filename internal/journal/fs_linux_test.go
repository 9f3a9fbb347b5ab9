package journal

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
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

// Sync and SyncDir reach the kernel. Short of a power loss, only its errors can show that.
func TestOSSyncsReachKernel(t *testing.T) {
	f, err := OS().Open(os.DevNull, true)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	if err := f.Sync(); !errors.Is(err, syscall.EINVAL) {
		t.Errorf("Sync(%s) = %v, want EINVAL", os.DevNull, err)
	}
	if err := OS().SyncDir(filepath.Join(t.TempDir(), "missing")); !notExist(err) {
		t.Errorf("SyncDir(missing directory) = %v, want ErrNotExist", err)
	}
}
