package journal

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

func fdatasync(f *os.File) error {
	for {
		err := syscall.Fdatasync(int(f.Fd()))
		if !errors.Is(err, syscall.EINTR) {
			return os.NewSyscallError("fdatasync", err)
		}
	}
}

// linkCount returns the number of hard links to f. ok is false if statx cannot provide it. It avoids a full stat, which
// would slow down commits: once a file's timestamps have been read, Linux 6.13 and later update them on the next write,
// and fdatasync may then have to write the inode too.
func linkCount(f *os.File) (n uint32, ok bool) {
	var st unix.Statx_t
	err := unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_NLINK, &st)
	return st.Nlink, err == nil && st.Mask&unix.STATX_NLINK != 0
}
