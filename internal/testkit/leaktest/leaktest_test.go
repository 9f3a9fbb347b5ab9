package leaktest

import (
	"runtime"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// Find waits for a slow function of runtime.AddCleanup, which goleak alone would report as a leak.
func TestBusyCleanupIsNoLeak(t *testing.T) {
	running, release := make(chan struct{}), make(chan struct{})
	runtime.AddCleanup(new([64]byte), func(int) { close(running); <-release }, 0)
	runtime.GC()
	<-running

	if goleak.Find() == nil {
		t.Error("goleak.Find during a cleanup = nil, want an error; if goleak has changed, this package is obsolete")
	}
	if drainCleanups(1) == nil {
		t.Error("drainCleanups with a blocked cleanup = nil, want an error")
	}

	time.AfterFunc(time.Second, func() { close(release) }) // later than goleak gives up
	if err := Find(); err != nil {
		t.Errorf("Find with a cleanup that ends after a second = %v, want nil", err)
	}
}

// Find reports a goroutine that stays blocked.
func TestBlockedGoroutineIsLeak(t *testing.T) {
	release := make(chan struct{})
	defer close(release)
	go func() { <-release }()
	if Find() == nil {
		t.Error("Find with a blocked goroutine = nil, want an error")
	}
}
