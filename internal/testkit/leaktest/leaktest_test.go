package leaktest

import (
	"runtime"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestBusyCleanupIsNoLeak(t *testing.T) {
	running, release := make(chan struct{}), make(chan struct{})
	runtime.AddCleanup(new([64]byte), func(int) { close(running); <-release }, 0)
	runtime.GC()
	<-running
	if goleak.Find() == nil {
		t.Error("goleak ignores the cleanup goroutine by itself, so this package can go")
	}
	if drainCleanups(1) == nil {
		t.Error("a blocked cleanup goes unnoticed")
	}
	time.AfterFunc(time.Second, func() { close(release) }) // later than goleak gives up
	if err := Find(); err != nil {
		t.Error(err)
	}
}

func TestLeak(t *testing.T) {
	release := make(chan struct{})
	defer close(release)
	go func() { <-release }()
	if Find() == nil {
		t.Error("a blocked goroutine goes unnoticed")
	}
}
