package process

import (
	"errors"
	"runtime"
	"syscall"
	"testing"
	"time"
)

// RelaxTimers raises the timer slack, the time by which Linux may delay a thread's timed wakeup. It does nothing with
// GOMAXPROCS=1 or in a build with cgo.
func TestRelaxTimersRaisesSlackWithSeveralProcessors(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	slack := func() time.Duration {
		n, _, _ := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_GET_TIMERSLACK, 0, 0)
		return time.Duration(n)
	}

	before := slack()
	RelaxTimers()
	if slack() != before {
		t.Errorf("the slack after RelaxTimers with one processor = %s, want it to stay %s", slack(), before)
	}

	runtime.GOMAXPROCS(2)
	RelaxTimers()
	got, want := slack(), timerSlack

	// Restore the slack. RelaxTimers uses the same system call, so if that is unsupported, it has changed nothing.
	_, _, restored := syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(before), 0)
	if errors.Is(restored, syscall.ENOTSUP) { // a build with cgo
		want = before
	}
	if got != want {
		t.Errorf("the slack after RelaxTimers with two processors = %s, want %s", got, want)
	}
}
