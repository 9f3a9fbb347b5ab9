package stall

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// A Detector reports the start and the end of each hang of five seconds or more. The sleeps are in virtual time.
func TestDetectorReportsOnlyOverdueOperations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		changes := make(chan bool, 10)
		d := New(func(stalled bool) { changes <- stalled })

		// A disk that is always busy, and one that is idle, are not stalled.
		for range 10 {
			d.Do(func() { time.Sleep(4900 * time.Millisecond) })
		}
		time.Sleep(time.Hour)
		if d.Stalled() || len(changes) > 0 {
			t.Fatalf("Stalled() = %t with %d reports, want false with 0", d.Stalled(), len(changes))
		}

		// Each of two hangs is reported.
		for range 2 {
			waiter := d.Overdue()
			d.Do(func() {
				<-waiter
				time.Sleep(time.Hour)
				if !d.Stalled() {
					t.Error("Stalled() = false during a hang, want true")
				}
			})
			if d.Stalled() {
				t.Error("Stalled() = true after the hang, want false")
			}
			if got := []bool{<-changes, <-changes}; !slices.Equal(got, []bool{true, false}) || len(changes) > 0 {
				t.Errorf("the callback got %v and %d more, want only [true false]", got, len(changes))
			}
		}
	})
}

// The callback may hang too, if it logs to the same disk. That must not block Stalled.
func TestStalledWorksWhileCallbackHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		thawed := make(chan struct{})
		d := New(func(bool) { <-thawed })
		go d.Do(func() { <-thawed })
		<-d.Overdue()
		synctest.Wait()
		if !d.Stalled() {
			t.Error("Stalled() = false during a hang, want true")
		}
		close(thawed)
	})
}
