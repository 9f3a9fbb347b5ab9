package edge

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// shedTimes returns when shedWhileLagging sheds in a run of the given length.
func shedTimes(t *testing.T, length time.Duration, lags func(time.Duration) bool) (rounds []time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), length)
		defer cancel()
		began := time.Now()
		shedWhileLagging(ctx, func() bool { return lags(time.Since(began)) }, func() {
			rounds = append(rounds, time.Since(began))
		})
	})
	return rounds
}

// A node asks its clients to reconnect (sheds them) only while it is behind its cluster: at once, then every second,
// and finally every 30 s. A lag that comes and goes causes at most one round a second.
func TestShedBacksOff(t *testing.T) {
	if rounds := shedTimes(t, time.Minute, func(time.Duration) bool { return false }); rounds != nil {
		t.Errorf("a healthy node sheds at %v, want never", rounds)
	}

	rounds := shedTimes(t, 10*time.Minute, func(time.Duration) bool { return true })
	countBefore := func(d time.Duration) int {
		n, _ := slices.BinarySearch(rounds, d)
		return n
	}
	if rounds[0] != lagPollInterval || countBefore(5*time.Second) != 5 || countBefore(time.Minute) > 11 ||
		len(rounds)-countBefore(5*time.Minute) != 10 {
		t.Errorf("a lagging node sheds at %v, want at once, 5 times in 5 s, "+
			"at most 11 in 1 min, and 10 in the last 5 min", rounds)
	}

	flapping := shedTimes(t, time.Minute, func(at time.Duration) bool { return at/lagPollInterval%2 == 0 })
	if len(flapping) > 60 {
		t.Errorf("a node that flaps sheds %d times a minute, want at most 60", len(flapping))
	}
}
