package app

import (
	"runtime"
	"syscall"
	"time"
)

// timerSlack is how late the kernel may wake a thread that sleeps for a time. Data on a socket still wakes it at once.
const timerSlack = time.Millisecond

// RelaxTimers sets the timer slack of all threads of the process. It is only for the program that owns the process.
//
// The monitor thread of the Go runtime sleeps for 20 us at a time while a node works, and so takes the cores from
// replication. A build with cgo cannot reach that thread, and keeps its slack.
func RelaxTimers() {
	if runtime.GOMAXPROCS(0) == 1 {
		return // only the monitor frees the one processor for checks while the journal syncs
	}
	_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
}
