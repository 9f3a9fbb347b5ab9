package embedded

import (
	"syscall"
	"testing"
	"time"
)

// timerSlack returns the timer slack of the calling thread; an agent changes that of all threads. It does not read
// /proc/self/timerslack_ns, because any thread but the main one needs CAP_SYS_NICE for that.
func timerSlack(t *testing.T) time.Duration {
	t.Helper()
	slack, _, errno := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_GET_TIMERSLACK, 0, 0)
	if errno != 0 {
		t.Fatalf("PR_GET_TIMERSLACK: %v", errno)
	}
	return time.Duration(slack)
}
