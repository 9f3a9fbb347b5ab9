package history

import (
	"errors"
	"testing"
	"time"
)

// A failed call counts as an outage, unless the test machine stalled for a total of a second during or shortly before
// it.
func TestOnlyStallsExcuseFailedCalls(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		waits   []span // when the machine stalled; the call lasts from 20 s to 23 s
		excused bool
	}{
		"no stall":       {nil, false},
		"during it":      {[]span{{21000 * ms, 22000 * ms}}, true},
		"too short":      {[]span{{21000 * ms, 21999 * ms}}, false},
		"just before it": {[]span{{14000 * ms, 15000 * ms}}, true},
		"long before it": {[]span{{10000 * ms, 14900 * ms}}, false},
		"after it":       {[]span{{22500 * ms, 30000 * ms}}, false},
		"two":            {[]span{{21000 * ms, 21500 * ms}, {19000 * ms, 19500 * ms}}, true},
		"two at once":    {[]span{{21000 * ms, 21600 * ms}, {21100 * ms, 21700 * ms}}, false},
		"a busy machine": {[]span{{21000 * ms, 21900 * ms}, {22000 * ms, 22199 * ms}}, false},
	} {
		j := New(Config{MaxStaleness: 6 * time.Second})
		var now time.Duration
		j.now = func() time.Duration { return now }
		calls := j.Calls()

		// Record one failure and one success of each kind of call, and then the stalls.
		now = 23 * time.Second
		for _, call := range []Call{GoodCheck, Logout} {
			calls.Ended(call, "app", 20*time.Second, errors.New("no answer"))
			calls.Ended(call, "app", 20*time.Second, nil)
		}
		for _, w := range c.waits {
			now = w.to
			calls.Waited(w.from)
		}

		now = time.Minute
		got := calls.Judge()
		want := CallCounts{Checks: 2, Logouts: 2, Lasted: time.Minute, Healthy: got.Healthy}
		outages := 0
		if c.excused {
			want.Excused = 2
		} else {
			want.FailedChecks, want.FailedLogouts, want.Slowest, outages = 1, 1, 3*time.Second, 2
		}
		if got != want || j.Counts().Broken[Outage] != outages || got.Valid() != nil {
			t.Errorf("%s: Judge = %+v with the violations %v and Valid = %v; want %+v, %d outages and nil",
				name, got, j.Violations(), got.Valid(), want, outages)
		}
	}
}

// A run is invalid if the machine stalls so often that nearly every failure would be excused.
func TestCallsOnStalledMachine(t *testing.T) {
	j := New(Config{MaxStaleness: 6 * time.Second})
	var now time.Duration
	j.now = func() time.Duration { return now }
	calls := j.Calls()
	for now < time.Minute {
		now += 5 * time.Second
		calls.Waited(now - time.Second)
	}
	if err := calls.Judge().Valid(); !errors.Is(err, ErrInvalid) {
		t.Errorf("Valid with a stall every 5 s = %v, want ErrInvalid", err)
	}
}
