//go:build race

package rawsock

import "syscall"

// Only syscall.Write and syscall.Read tell the race detector that a write happens before the read at the other end of
// the connection. Builds with the detector therefore use them instead of raw system calls.

func sysRead(fd uintptr, p []byte) (int, syscall.Errno) {
	n, err := syscall.Read(int(fd), p)
	errno, _ := err.(syscall.Errno)
	return n, errno
}

func sysWrite(fd uintptr, p []byte) (int, syscall.Errno) {
	n, err := syscall.Write(int(fd), p)
	errno, _ := err.(syscall.Errno)
	return n, errno
}

// raceAcquire makes an empty read, which tells the race detector about the raw read just before it.
func raceAcquire(fd uintptr) { _, _ = syscall.Read(int(fd), nil) }
