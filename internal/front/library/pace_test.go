package library

import (
	"slices"
	"testing"
	"time"
)

// The pacer tells each client how long to wait before its next poll (its pause). A few clients need not wait. Many
// clients get pauses of up to maxPause, which limit the total rate of polls but starve no client.
func TestPacerSpacesOutPolls(t *testing.T) {
	for _, c := range []struct {
		clients     int
		changeEvery time.Duration // the time between two changes
		pauseLimit  time.Duration // the longest acceptable pause
	}{
		{clients: 16, changeEvery: 10 * time.Millisecond, pauseLimit: 0},
		{clients: 128, changeEvery: time.Second, pauseLimit: 0},
		{clients: 1000, changeEvery: 10 * time.Millisecond, pauseLimit: 400 * time.Millisecond},
		{clients: 4000, changeEvery: 10 * time.Millisecond, pauseLimit: maxPause},
	} {
		// At each change, every client whose pause is over polls and gets a new pause.
		var p pacer
		var longest time.Duration
		nextPollAt, calls := make([]time.Duration, c.clients), 0
		const run = 5 * time.Second
		for now := time.Duration(0); now < run; now += c.changeEvery {
			for i := range nextPollAt {
				if nextPollAt[i] <= now {
					pause := p.reservePoll(time.Unix(1e9, 0).Add(now))
					nextPollAt[i], longest = now+pause, max(longest, pause)
					calls++
				}
			}
		}

		// The rate is at most one poll per pollSpacing, unless there are so many clients that even pauses of maxPause
		// exceed that. Allow two more polls per client for the start and the end.
		maxPolls := max(int(run/pollSpacing), c.clients*int(run/maxPause)) + 2*c.clients
		if longest > c.pauseLimit || calls > maxPolls {
			t.Errorf("reservePoll lets %d clients make %d polls with pauses of up to %s, want at most %d and %s",
				c.clients, calls, longest, maxPolls, c.pauseLimit)
		}

		// Every client was still polling near the end.
		if got, want := slices.Min(nextPollAt), run-c.changeEvery-c.pauseLimit; got < want {
			t.Errorf("%d clients: the earliest next poll is at %s, want %s or later", c.clients, got, want)
		}
	}
}
