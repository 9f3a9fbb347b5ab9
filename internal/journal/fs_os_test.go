package journal

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// These tests check file system behavior that the journal needs everywhere, and that Windows lacks by default.

// An open file can be renamed and removed, and stays usable.
func TestOSRenamesAndRemovesOpenFile(t *testing.T) {
	d := newDirectory(nil, filepath.Join(t.TempDir(), "missing", "parents"))
	if err := d.create(); err != nil {
		t.Fatal(err)
	}
	f, err := d.fs.Create(d.path("old"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	if err := d.fs.Rename(d.path("old"), d.path("new")); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Truncate(1), f.Sync(), d.fs.SyncDir(d.root)); err != nil {
		t.Fatal(err)
	}
	// Linked reports whether the file still has a name.
	if ok, err := f.Linked(); !ok || err != nil {
		t.Errorf("Linked after a rename = %v, %v, want true, nil", ok, err)
	}

	if err := d.fs.Remove(d.path("new")); err != nil {
		t.Fatal(err)
	}
	if _, err := f.ReadAt(make([]byte, 1), 0); err != nil {
		t.Errorf("ReadAt after the removal = %v, want nil", err)
	}
}

// A lock excludes a second lock until it is closed, but lets backup tools read the lock file.
func TestOSLockIsExclusiveButAllowsReading(t *testing.T) {
	name := filepath.Join(t.TempDir(), lockName)
	// The first round creates the lock file. The second locks it again, which shows that Close has released it.
	for _, create := range []bool{true, false} {
		lock, err := OS().Lock(name, create)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := LockFile(name); !errors.Is(err, ErrLocked) {
			t.Errorf("LockFile(locked file) = %v, want ErrLocked", err)
		}
		// Linked reports whether the path still refers to the locked file.
		if ok, err := lock.Linked(); !ok || err != nil {
			t.Errorf("Linked() = %v, %v, want true, nil", ok, err)
		}
		if _, err := os.ReadFile(name); err != nil {
			t.Errorf("ReadFile(locked file) = %v, want nil", err)
		}
		if err := lock.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
