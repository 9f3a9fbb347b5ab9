package main

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// An id has arrived only when every follower has it, and the wait for one that is missing ends.
func TestArrivalsNeedEveryFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newArrivals([]string{"both", "one"}, 2)
		for _, id := range []string{"both", "one", "unexpected"} {
			a.saw(id)
		}
		beforeLast := monotonicNow()
		a.saw("both")

		if got := a.await(); got[0] < beforeLast || got[0] == never || got[1] != never {
			t.Errorf("await() = %v, want a time from %v on, and never", got, beforeLast)
		}
		a.saw("one") // ends the goroutine of await
	})
}

// The writer keeps its rate through slow and failed calls, and counts those that are under way when it stops.
func TestSteadyWritesGoOnAfterFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var made atomic.Int64
		stop := steadyWrites(10, func(string) error {
			time.Sleep(time.Second) // a slow node
			if made.Add(1)%2 == 0 {
				return errors.New("on purpose")
			}
			return nil
		})
		time.Sleep(950 * time.Millisecond) // ten calls are due

		if got := stop(); len(got.latencies) != 10 || got.failed != 5 || got.latencies[9] != time.Second {
			t.Errorf("stop() = %v, want 10 calls of 1 s, of which 5 have failed", got)
		}
	})
}
