package democmd

import (
	"syscall"
	"time"
	"unsafe"
)

// stopwatch returns a function that tells the time since this call. It reads the performance counter, because package
// time advances in steps of up to 16 ms on Windows, and would measure 0 ns for a lookup.
func stopwatch() func() time.Duration {
	kernel := syscall.NewLazyDLL("kernel32.dll")
	counter := kernel.NewProc("QueryPerformanceCounter")
	perSecond, began := query(kernel.NewProc("QueryPerformanceFrequency")), query(counter)
	return func() time.Duration { return time.Duration(float64(query(counter)-began) * 1e9 / float64(perSecond)) }
}

func query(p *syscall.LazyProc) (n int64) {
	_, _, _ = syscall.SyscallN(p.Addr(), uintptr(unsafe.Pointer(&n))) // neither function can fail
	return n
}
