//go:build !race

package redis

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// send returns how many bytes a socket takes at once.
func send(fd uintptr, p []byte) int {
	n, _, errno := syscall.RawSyscall6(unix.SYS_SENDTO, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)), unix.MSG_NOSIGNAL, 0, 0)
	if errno != 0 {
		return 0
	}
	return int(n)
}

func received(uintptr) {}
