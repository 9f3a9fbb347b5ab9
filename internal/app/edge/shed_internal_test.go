package edge

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// shedTimes returns when shedWhileLagging sheds in a run of the given length.
func shedTimes(t *testing.T, length, busyFor time.Duration, lags func(time.Duration) bool) (rounds []time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), length)
		defer cancel()
		began := time.Now()
		lagging := func() bool { return lags(time.Since(began)) }
		busy := func() bool { return time.Since(began) < busyFor }
		shedWhileLagging(ctx, lagging, busy, func() { rounds = append(rounds, time.Since(began)) })
	})
	return rounds
}

// Clients that are asked to move open new connections, so a node that has too many of those already waits. It does not
// wait for ever, because it may be partitioned.
func TestShedWaitsWhileBusy(t *testing.T) {
	for busyFor, want := range map[time.Duration]time.Duration{
		5 * time.Second: 5*time.Second + settleTime,
		time.Hour:       maxShedDelay,
	} {
		rounds := shedTimes(t, time.Minute, busyFor, func(time.Duration) bool { return true })
		if len(rounds) == 0 || (rounds[0]-want).Abs() > lagPollInterval {
			t.Errorf("a node that is busy for %v sheds at %v, want it to begin at %v", busyFor, rounds, want)
		}
	}
}

// A node asks its clients to reconnect (sheds them) only while it is behind its cluster: at once, then every second,
// and finally every 30 s. A lag that comes and goes causes at most one round a second.
func TestShedBacksOff(t *testing.T) {
	if rounds := shedTimes(t, time.Minute, 0, func(time.Duration) bool { return false }); rounds != nil {
		t.Errorf("a healthy node sheds at %v, want never", rounds)
	}

	rounds := shedTimes(t, 10*time.Minute, 0, func(time.Duration) bool { return true })
	countBefore := func(d time.Duration) int {
		n, _ := slices.BinarySearch(rounds, d)
		return n
	}
	if rounds[0] != lagPollInterval {
		t.Errorf("a lagging node first sheds after %v, want %v (the first poll)", rounds[0], lagPollInterval)
	}
	if n := countBefore(5 * time.Second); n != 5 {
		t.Errorf("a lagging node sheds %d times in the first 5 s, want 5: %v", n, rounds)
	}
	if n := countBefore(time.Minute); n > 11 {
		t.Errorf("a lagging node sheds %d times in the first minute, want at most 11: %v", n, rounds)
	}
	if n := len(rounds) - countBefore(5*time.Minute); n != 10 {
		t.Errorf("a lagging node sheds %d times in the last 5 min, want 10 (every 30 s): %v", n, rounds)
	}

	// This node lags at every other poll.
	flapping := shedTimes(t, time.Minute, 0, func(at time.Duration) bool { return at/lagPollInterval%2 == 0 })
	if len(flapping) > 60 {
		t.Errorf("a node that flaps sheds %d times a minute, want at most 60", len(flapping))
	}
}
