package process

import (
	"errors"
	"runtime"
	"syscall"
	"testing"
	"time"
)

func TestRelaxTimers(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	slack := func() time.Duration {
		n, _, _ := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_GET_TIMERSLACK, 0, 0)
		return time.Duration(n)
	}
	before := slack()
	RelaxTimers()
	if slack() != before {
		t.Errorf("with one processor the slack is %s", slack())
	}
	runtime.GOMAXPROCS(2)
	RelaxTimers()
	got, want := slack(), timerSlack
	_, _, restored := syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(before), 0)
	if errors.Is(restored, syscall.ENOTSUP) { // a build with cgo
		want = before
	}
	if got != want {
		t.Errorf("the slack is %s, want %s", got, want)
	}
}
