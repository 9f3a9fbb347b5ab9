package journal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/windows"
)

// flock takes an exclusive lock on one byte far beyond the end of the file. On Windows other programs cannot read a
// locked range, so locking the first byte would break programs that copy the directory.
func flock(f *os.File) error {
	const flags = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	err := windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, &windows.Overlapped{OffsetHigh: 1})
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return fmt.Errorf("%w: %s", ErrLocked, f.Name())
	}
	return os.NewSyscallError("LockFileEx", err)
}

// openFile opens a file that can be renamed and removed while it is open, as segments are. That takes
// FILE_SHARE_DELETE, which [os.Root.OpenFile] sets and [os.OpenFile] does not.
func openFile(name string, flag int) (*os.File, error) {
	dir, err := os.OpenRoot(filepath.Dir(name))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return dir.OpenFile(filepath.Base(name), flag, 0o600)
}

func linked(f *os.File) (bool, error) {
	var info windows.ByHandleFileInformation
	err := windows.GetFileInformationByHandle(windows.Handle(f.Fd()), &info)
	return info.NumberOfLinks > 0, os.NewSyscallError("GetFileInformationByHandle", err)
}
