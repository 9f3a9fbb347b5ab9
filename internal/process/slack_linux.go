package process

import (
	"runtime"
	"syscall"
	"time"
)

// timerSlack is how late the kernel may wake a thread that sleeps for a time. Data on a socket still wakes it at once.
const timerSlack = time.Millisecond

// RelaxTimers raises the timer slack of all threads. It affects the whole process, so only the agent command calls it.
//
// The Go runtime's sysmon thread wakes every 20 us while the process is busy, which takes CPU time from replication. In
// a cgo build AllThreadsSyscall is unavailable, and the slack stays unchanged.
func RelaxTimers() {
	if runtime.GOMAXPROCS(0) == 1 {
		return // sysmon must promptly hand the only P to checks while the journal blocks in fsync
	}
	_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
}
