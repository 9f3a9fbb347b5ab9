package journal

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/faults"
)

type osFS struct{}

// OS returns the file system of the operating system.
func OS() FS { return osFS{} }

func (osFS) Create(name string) (File, error) {
	return openOS(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
}

func (osFS) Open(name string, write bool) (File, error) {
	if write {
		return openOS(name, os.O_RDWR)
	}
	return openOS(name, os.O_RDONLY)
}

func openOS(name string, flag int) (File, error) {
	f, err := openFile(name, flag)
	if err != nil {
		return nil, err
	}
	if flag&os.O_EXCL != 0 {
		atomicfile.Inherit(f)
	}
	return osFile{f}, nil
}

func (osFS) ReadDir(name string) ([]string, error) {
	d, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	return d.Readdirnames(-1)
}

func (osFS) Mkdir(name string) error      { return atomicfile.Mkdir(name) }
func (osFS) Rename(from, to string) error { return os.Rename(from, to) }
func (osFS) Remove(name string) error     { return os.Remove(name) }

func (osFS) SyncDir(name string) error {
	if err := syncFault(name); err != nil {
		return err
	}
	return atomicfile.SyncDir(name)
}

func (osFS) Lock(name string, create bool) (Lock, error) {
	flag := os.O_RDONLY
	if create {
		// Only a newly created lock file gets its owner from atomicfile.Inherit; an existing one keeps its owner.
		// Opening with O_EXCL shows whether this call has created the file.
		flag = os.O_RDWR | os.O_CREATE | os.O_EXCL
	}
	f, err := os.OpenFile(name, flag, 0o600)
	if errors.Is(err, fs.ErrExist) {
		f, err = os.OpenFile(name, os.O_RDWR, 0)
	} else if err == nil && create {
		atomicfile.Inherit(f)
	}
	if err != nil {
		return nil, err
	}

	if err := flock(f); err != nil {
		f.Close()
		return nil, err
	}
	return osLock{f}, nil
}

type osLock struct{ *os.File }

func (l osLock) Linked() (bool, error) {
	mine, err := l.Stat()
	if err != nil {
		return false, err
	}
	named, err := os.Stat(l.Name())
	if notExist(err) {
		return false, nil
	}
	return err == nil && os.SameFile(mine, named), err
}

type osFile struct{ *os.File }

func (f osFile) WriteAt(b []byte, off int64) (int, error) {
	f.hangIfInjected("hang-write")
	switch faults.Value("disk") {
	case "ENOSPC":
		return 0, &os.PathError{Op: "write", Path: f.Name(), Err: syscall.ENOSPC}
	case "EIO-write":
		return 0, &os.PathError{Op: "write", Path: f.Name(), Err: syscall.EIO}
	}
	return f.File.WriteAt(b, off)
}

func (f osFile) Sync() error {
	f.hangIfInjected("hang-fsync")
	if err := syncFault(f.Name()); err != nil {
		return err
	}
	return fdatasync(f.File)
}

// hangIfInjected simulates a hanging disk for tests: it blocks while package faults injects the given fault. The node's
// audit log uses this file system too, so only segment files hang. Otherwise a test could not tell which of the two a
// request waits for.
func (f osFile) hangIfInjected(fault string) {
	for faults.Value("disk") == fault && filepath.Base(filepath.Dir(f.Name())) == walDir {
		time.Sleep(time.Millisecond)
	}
}

// syncFault returns the error that package faults injects into fsync.
func syncFault(name string) error {
	if faults.Value("disk") == "EIO-fsync" {
		return &os.PathError{Op: "fsync", Path: name, Err: syscall.EIO}
	}
	return nil
}

func (f osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (f osFile) Linked() (bool, error) {
	if n, ok := linkCount(f.File); ok {
		return n > 0, nil
	}
	return linked(f.File)
}

// LockFile takes the exclusive lock of a file without waiting, and creates the file if necessary. The error matches
// [ErrLocked] if another process has the lock. Close releases it.
func LockFile(name string) (io.Closer, error) { return osFS{}.Lock(name, true) }

// InUse reports whether a directory holds a journal, and whether a process has it open.
func InUse(dir string) (exists, used bool, err error) {
	if _, err := os.Stat(filepath.Join(dir, formatName)); err != nil {
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
			err = nil
		}
		return false, false, err
	}

	lock, err := LockFile(filepath.Join(dir, lockName))
	if errors.Is(err, ErrLocked) {
		return true, true, nil
	}
	if err != nil {
		return true, false, err
	}
	return true, false, lock.Close()
}
