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

// linkCount returns the link count of a file, if statx can fetch it alone. A full stat also reads the timestamps; Linux
// 6.13 and later then give the next write a fine-grained timestamp, and its fdatasync may have to write the inode.
func linkCount(f *os.File) (n uint32, ok bool) {
	var st unix.Statx_t
	err := unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_NLINK, &st)
	return st.Nlink, err == nil && st.Mask&unix.STATX_NLINK != 0
}
