package stall

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestDetector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		changes := make(chan bool, 10)
		d := New(func(stalled bool) { changes <- stalled })

		// A disk that is always busy, and one that is idle, are not stalled.
		for range 10 {
			d.Do(func() { time.Sleep(4900 * time.Millisecond) })
		}
		time.Sleep(time.Hour)
		if d.Stalled() || len(changes) > 0 {
			t.Fatalf("stalled %v, %d changes", d.Stalled(), len(changes))
		}

		for range 2 {
			waiter := d.Overdue()
			d.Do(func() {
				<-waiter
				time.Sleep(time.Hour)
				if !d.Stalled() {
					t.Error("not stalled during a hang")
				}
			})
			if d.Stalled() {
				t.Error("stalled after the hang")
			}
			if got := []bool{<-changes, <-changes}; !slices.Equal(got, []bool{true, false}) || len(changes) > 0 {
				t.Errorf("changes %v, and %d more", got, len(changes))
			}
		}
	})
}

func TestLogHangsToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		thawed := make(chan struct{})
		d := New(func(bool) { <-thawed })
		go d.Do(func() { <-thawed })
		<-d.Overdue()
		synctest.Wait()
		if !d.Stalled() {
			t.Error("not stalled")
		}
		close(thawed)
	})
}
