package library

import (
	"slices"
	"testing"
	"time"
)

// A few clients poll without pauses. Many clients get pauses that limit the total rate of polls, up to maxPause.
func TestPacerSpacesOutPolls(t *testing.T) {
	for _, c := range []struct {
		followers int
		every     time.Duration // the time between two changes
		pause     time.Duration // the longest acceptable pause
	}{
		{16, 10 * time.Millisecond, 0},
		{128, time.Second, 0},
		{1000, 10 * time.Millisecond, 400 * time.Millisecond},
		{4000, 10 * time.Millisecond, maxPause},
	} {
		// At each change, every client whose pause is over polls and gets a new pause.
		var p pacer
		var longest time.Duration
		back, calls := make([]time.Duration, c.followers), 0
		const run = 5 * time.Second
		for now := time.Duration(0); now < run; now += c.every {
			for i := range back {
				if back[i] <= now {
					pause := p.reservePoll(time.Unix(1e9, 0).Add(now))
					back[i], longest = now+pause, max(longest, pause)
					calls++
				}
			}
		}

		most := max(int(run/pollSpacing), c.followers*int(run/maxPause)) + 2*c.followers
		if longest > c.pause || calls > most || slices.Min(back) < run-c.every-c.pause {
			t.Errorf("%d clients make %d polls with pauses of up to %s, want at most %d and %s, and none starved",
				c.followers, calls, longest, most, c.pause)
		}
	}
}
