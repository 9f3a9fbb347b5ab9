//go:build race

package redis

import "syscall"

// The race detector learns only from Write and Read of package syscall that a write comes before the read at the other
// end.

func send(fd uintptr, p []byte) int {
	n, _ := syscall.Write(int(fd), p) // the write of the rest finds an error, too
	return max(n, 0)
}

func received(fd uintptr) { _, _ = syscall.Read(int(fd), nil) }
