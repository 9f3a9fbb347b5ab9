package process

import (
	"runtime"
	"syscall"
	"time"
)

// timerSlack is how much the kernel may delay the end of a thread's timed sleep. It does not delay wakeups by I/O.
const timerSlack = time.Millisecond

// RelaxTimers raises the timer slack of all threads. It affects the whole process, so only the agent command calls it.
//
// The Go runtime's sysmon thread wakes every 20 us while the process is busy, which takes CPU time from replication. In
// a cgo build AllThreadsSyscall is unavailable, and the slack stays unchanged.
func RelaxTimers() {
	if runtime.GOMAXPROCS(0) == 1 {
		// With one processor, no check runs while the journal blocks in fsync, until sysmon reassigns the processor. So
		// sysmon must wake on time.
		return
	}
	_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
}
