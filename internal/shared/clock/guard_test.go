package clock_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

const day = 24 * time.Hour

var noon = time.Date(2026, 11, 24, 12, 0, 0, 0, time.UTC)

// simulation is a Guard on a fake clock, together with the true time, which jumps of the wall clock do not affect.
type simulation struct {
	*clocktest.Fake
	guard    *clock.Guard
	trueTime time.Time
}

func newSimulation(cfg clock.GuardConfig) *simulation {
	f := clocktest.New(noon)
	return &simulation{Fake: f, guard: clock.NewGuard(f, cfg), trueTime: noon}
}

// runFor advances time by d in steps, and calls check with a reading after each step.
func (sim *simulation) runFor(d, step time.Duration, check func(clock.Reading)) {
	for ; d > 0; d -= step {
		sim.Advance(min(d, step))
		sim.trueTime = sim.trueTime.Add(min(d, step))
		check(sim.guard.Read())
	}
}

func wantFilteredTime(t *testing.T, r clock.Reading, want time.Time) {
	t.Helper()
	if !r.Guarded.Equal(want) {
		t.Fatalf("Read().Guarded = %s, want %s; clock: %s", r.Guarded, want, r)
	}
}

func wantOK(t *testing.T, r clock.Reading) {
	t.Helper()
	if r.String() != "ok" || !r.Trusted || r.Unconfirmed || r.Offset != 0 {
		t.Fatalf("Read() = %#v (%s), want a trusted, confirmed clock without an offset", r, r)
	}
}

// If the wall clock never jumps, the Guard's time equals it, and the Guard reports the clock as ok.
func TestGuardFollowsSteadyClock(t *testing.T) {
	sim := newSimulation(clock.GuardConfig{})
	wantOK(t, sim.guard.Read())
	sim.runFor(2*day, time.Second, func(r clock.Reading) {
		wantFilteredTime(t, r, sim.trueTime)
		wantOK(t, r)
	})
}

// A long time between two readings is no jump if both clocks have advanced, as on a suspended machine.
func TestSuspendIsNoJump(t *testing.T) {
	sim := newSimulation(clock.GuardConfig{})
	sim.runFor(100*day, 10*day, func(r clock.Reading) {
		wantFilteredTime(t, r, sim.trueTime)
		wantOK(t, r)
	})
}

// When the wall clock jumps by more than 60 s and later returns, the Guard's time, by which records expire, is never
// ahead of the true time. The Guard reports the size and direction of the jump, and distrusts the wall clock for a
// minute after the jump and after the return.
func TestWallClockJumpNeverExpiresRecordsEarly(t *testing.T) {
	for _, by := range []time.Duration{
		2 * time.Hour, time.Hour, -time.Hour, 30 * day, -30 * day, 61 * time.Second, -61 * time.Second,
	} {
		t.Run(by.String(), func(t *testing.T) {
			sim := newSimulation(clock.GuardConfig{})
			sim.runFor(time.Hour, time.Second, func(clock.Reading) {})

			// The wall clock jumps, and stays wrong for three hours.
			sim.Jump(by)
			jumped := sim.trueTime
			sim.runFor(3*time.Hour, time.Second, func(r clock.Reading) {
				want := sim.trueTime // a jump forward is not followed
				if by < 0 {
					want = r.Wall // a jump back is followed
				}
				wantFilteredTime(t, r, want)
				if r.Offset != by || r.Unconfirmed {
					t.Fatalf("Read() has Offset %s and Unconfirmed %t, want %s and false", r.Offset, r.Unconfirmed, by)
				}
				word := "jumped back"
				if by > 0 {
					word = "jumped forward"
				}
				if !strings.HasPrefix(r.String(), word) {
					t.Fatalf("Read().String() = %q, want the prefix %q", r, word)
				}
				// The minute of distrust begins at the first reading, a second after the jump.
				if since := sim.trueTime.Sub(jumped) - time.Second; r.Trusted != (since >= time.Minute) {
					t.Fatalf("Read().Trusted = %t at %s after the jump, want true only from 1m on", r.Trusted, since)
				}
			})

			// The wall clock is corrected, which is another jump.
			sim.Jump(-by)
			r := sim.guard.Read()
			wantFilteredTime(t, r, sim.trueTime)
			if r.Trusted {
				t.Error("Read().Trusted = true right after the return, want false")
			}
			sim.runFor(time.Minute, time.Second, func(got clock.Reading) { r = got })
			wantFilteredTime(t, r, sim.trueTime)
			wantOK(t, r)
		})
	}
}

// A forward step of 6 s is too large to follow (the limit is 5 s), but too small to distrust the wall clock (the limit
// is 60 s).
func TestSmallJumpIsFilteredButTrusted(t *testing.T) {
	sim := newSimulation(clock.GuardConfig{})
	sim.Jump(6 * time.Second)
	sim.runFor(day, time.Minute, func(r clock.Reading) {
		wantFilteredTime(t, r, sim.trueTime)
		if !r.Trusted || r.Offset != 6*time.Second {
			t.Fatalf("Read() has Trusted %t and Offset %s, want true and 6s", r.Trusted, r.Offset)
		}
	})
}

// After a jump the wall clock is distrusted for exactly a minute, even if a small step follows.
func TestSmallStepDoesNotEndDistrust(t *testing.T) {
	sim := newSimulation(clock.GuardConfig{})
	sim.Jump(2 * time.Hour)
	sim.guard.Read() // lets the Guard notice the jump
	sim.runFor(10*time.Second, time.Second, func(clock.Reading) {})

	// The small step comes 10 s into the minute. 49 s later, one second of distrust is left.
	sim.Jump(6 * time.Second)
	sim.runFor(49*time.Second, time.Second, func(r clock.Reading) {
		if r.Trusted {
			t.Fatalf("Read().Trusted = true at %s after the jump, want false", sim.trueTime.Sub(noon))
		}
	})
	sim.runFor(time.Second, time.Second, func(r clock.Reading) {
		if !r.Trusted {
			t.Error("Read().Trusted = false a minute after the jump, want true")
		}
	})
}

// The wall clock is distrusted once several steps add up to more than Jump, which is 60 s.
func TestStepsAddUpToAJump(t *testing.T) {
	for _, by := range []time.Duration{20 * time.Second, -20 * time.Second} {
		sim := newSimulation(clock.GuardConfig{})
		for i := range 4 {
			sim.Jump(by)
			sim.runFor(time.Second, 100*time.Millisecond, func(r clock.Reading) {
				if want := i < 3; r.Trusted != want { // three steps are exactly 60 s, and the fourth exceeds that
					t.Fatalf("Read().Trusted = %t after %d steps of %s, want %t", r.Trusted, i+1, by, want)
				}
			})
		}
	}
}

// The Guard's time follows a wall clock that drifts by less than GuardConfig.Drift, which defaults to 5 s an hour.
func TestDriftIsFollowed(t *testing.T) {
	for _, perHour := range []time.Duration{4 * time.Second, time.Second, -4 * time.Second} {
		sim := newSimulation(clock.GuardConfig{})
		sim.runFor(10*day, time.Minute, func(r clock.Reading) {
			wantFilteredTime(t, r, r.Wall)
			wantOK(t, r)
			sim.Jump(perHour / 60) // one minute's share of the drift
		})
	}
}

// If other machines report that a drifting wall clock is ahead, the jump-filtered clock gains only about 5 s
// (GuardConfig.Step) on the true time, however long the drift lasts.
func TestDriftIsBoundedByPeerClocks(t *testing.T) {
	sim := newSimulation(clock.GuardConfig{})
	sim.runFor(10*day, time.Minute, func(r clock.Reading) {
		if gain := r.Guarded.Sub(sim.trueTime); gain > 6*time.Second {
			t.Fatalf("Read().Guarded is %s ahead after %s, want at most 6s", gain, sim.trueTime.Sub(noon))
		}
		sim.Jump(4 * time.Second / 60) // a drift of 4 s an hour, which the Guard would follow on its own
		sim.guard.Ahead(r.Wall.Sub(sim.trueTime))
	})

	// Once the wall clock is corrected, the Guard shows the true time again.
	sim.guard.Ahead(0)
	sim.Jump(sim.trueTime.Sub(sim.Now()))
	sim.runFor(time.Minute, time.Second, func(r clock.Reading) { wantFilteredTime(t, r, sim.trueTime) })
}

// The Guard follows a wall clock that jumps back by an hour. When it then jumps forward by three hours, the Guard
// follows only as far as the true time.
func TestForwardJumpAfterJumpBackStopsAtTrueTime(t *testing.T) {
	sim := newSimulation(clock.GuardConfig{})
	sim.Jump(-time.Hour)
	sim.runFor(time.Hour, time.Second, func(r clock.Reading) { wantFilteredTime(t, r, r.Wall) })
	sim.Jump(3 * time.Hour)
	sim.runFor(time.Hour, time.Second, func(r clock.Reading) { wantFilteredTime(t, r, sim.trueTime) })
}

// If the wall clock makes a small forward step in every minute, the Guard gains at most 5 s on the true time (the
// default of GuardConfig.Step), plus 5 s an hour (that of GuardConfig.Drift).
func TestSmallStepsGainOnlyTheBudget(t *testing.T) {
	for _, by := range []time.Duration{4 * time.Second, 100 * time.Millisecond, time.Second} {
		sim := newSimulation(clock.GuardConfig{})
		for range 48 * 60 { // each minute of 48 hours
			sim.Jump(by)
			sim.runFor(time.Minute, time.Second, func(r clock.Reading) {
				hours := sim.trueTime.Sub(noon).Hours()
				allowed := time.Duration((5 + 5*hours) * float64(time.Second))
				if gain := r.Guarded.Sub(sim.trueTime); gain > allowed {
					t.Fatalf("with steps of %s, Read().Guarded gained %s in %.2f h, want at most %s",
						by, gain, hours, allowed)
				}
			})
		}
	}
}

// A wall clock that keeps stepping back and forth by 3 s is followed every time. The Guard follows forward steps of
// only 5 s an hour, but each step back is credited against that allowance.
func TestJitterUsesNoBudget(t *testing.T) {
	sim := newSimulation(clock.GuardConfig{})
	for range 10000 {
		sim.Jump(-3 * time.Second)
		sim.runFor(10*time.Microsecond, 10*time.Microsecond, func(r clock.Reading) { wantFilteredTime(t, r, r.Wall) })
		sim.Jump(3 * time.Second)
		sim.runFor(10*time.Microsecond, 10*time.Microsecond, func(r clock.Reading) {
			wantFilteredTime(t, r, sim.trueTime)
			wantOK(t, r)
		})
	}
}

// HighWater is the last time that the previous run has saved on disk. If the wall clock differs from it at startup, the
// Guard continues from the earlier of the two, and reports the clock as unconfirmed. It accepts the wall clock after a
// grace period of ten minutes.
func TestRestartContinuesFromHighWater(t *testing.T) {
	for _, test := range []struct {
		name   string
		disk   time.Duration // how far HighWater is before the true time
		wall   time.Duration // how far the wall clock is ahead of the true time
		behind bool          // the wall clock is before HighWater
	}{
		{name: "after an hour", disk: time.Hour},
		{name: "after half a year", disk: 180 * day},
		{name: "clock ahead", disk: time.Minute, wall: 30 * day},
		{name: "clock behind", disk: time.Minute, wall: -30 * day, behind: true},
		{name: "high water ahead", disk: -time.Hour, behind: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			f := clocktest.New(noon.Add(test.wall))
			high := noon.Add(-test.disk)
			cfg := clock.GuardConfig{HighWater: high}
			sim := &simulation{Fake: f, guard: clock.NewGuard(f, cfg), trueTime: noon}

			var last clock.Reading
			sim.runFor(10*time.Minute-time.Second, time.Second, func(r clock.Reading) {
				want := high.Add(sim.trueTime.Sub(noon))
				if test.behind {
					want = r.Wall
				}
				wantFilteredTime(t, r, want)
				if !r.Unconfirmed || !strings.HasPrefix(r.String(), "unconfirmed") || (r.Offset < 0) != test.behind {
					t.Fatalf("Read() = %q with Offset %s, want unconfirmed, and behind: %t", r, r.Offset, test.behind)
				}
				if !r.Trusted {
					t.Fatal("Read().Trusted = false without a jump, want true")
				}
				last = r
			})

			// The grace period ends.
			sim.runFor(time.Second, time.Second, func(r clock.Reading) { last = r })
			wantFilteredTime(t, last, last.Wall)
			wantOK(t, last)
		})
	}
}

// At startup, a wall clock within 5 s of the last time saved on disk (HighWater) is accepted at once.
func TestRestartWithCorrectClockNeedsNoGracePeriod(t *testing.T) {
	for _, gap := range []time.Duration{0, 3 * time.Second, -3 * time.Second} {
		sim := newSimulation(clock.GuardConfig{HighWater: noon.Add(gap)})
		r := sim.guard.Read()
		wantFilteredTime(t, r, sim.trueTime)
		wantOK(t, r)
	}
}

// The Guard neither trusts nor accepts a wall clock that shows 1970, whether or not there is a saved time on disk
// (HighWater). Once the clock is set, the Guard accepts it after a grace period of ten minutes.
func TestUnsetClockIsNeverAccepted(t *testing.T) {
	for _, high := range []time.Time{{}, noon.Add(-time.Hour)} {
		f := clocktest.New(time.Unix(40, 0))
		sim := &simulation{Fake: f, guard: clock.NewGuard(f, clock.GuardConfig{HighWater: high}), trueTime: noon}
		sim.runFor(20*time.Minute, time.Second, func(r clock.Reading) {
			wantFilteredTime(t, r, r.Wall)
			if r.Trusted || !r.Unconfirmed || !strings.HasPrefix(r.String(), "not set: shows 1970-01-01T00:") {
				t.Fatalf("Read() = %#v (%s), want an untrusted, unconfirmed clock that is not set", r, r)
			}
		})

		// NTP sets the clock.
		f.Set(sim.trueTime)
		set := sim.guard.Read()
		sim.runFor(10*time.Minute-time.Second, time.Second, func(r clock.Reading) {
			if !r.Unconfirmed || r.Guarded.After(sim.trueTime.Add(-time.Hour)) {
				t.Fatalf("Read() = %#v at %s after the clock was set, want it still unconfirmed",
					r, sim.trueTime.Sub(set.Wall))
			}
		})
		sim.runFor(time.Second, time.Second, func(r clock.Reading) {
			wantFilteredTime(t, r, sim.trueTime)
			wantOK(t, r)
		})
	}
}

// If the wall clock disagrees with the time on disk at startup, here by an hour, it is accepted only after ten minutes
// without a jump. A jump starts those ten minutes again.
func TestJumpRestartsGracePeriod(t *testing.T) {
	sim := newSimulation(clock.GuardConfig{HighWater: noon.Add(-time.Hour)})
	sim.runFor(9*time.Minute, time.Second, func(clock.Reading) {})
	sim.Jump(30 * day)
	sim.guard.Read() // lets the Guard notice the jump
	sim.runFor(10*time.Minute-time.Second, time.Second, func(r clock.Reading) {
		wantFilteredTime(t, r, sim.trueTime.Add(-time.Hour))
		if !r.Unconfirmed {
			t.Fatal("Read().Unconfirmed = false within ten minutes of the jump, want true")
		}
	})
}

// Whatever the wall clock does, the Guard's time is never ahead of it, and gains at most GuardConfig.Step, plus
// GuardConfig.Drift per hour, on the true time. Without a saved time on disk, the clock is never reported as
// unconfirmed.
func TestGuardKeepsItsUpperBound(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		step := time.Duration(rapid.Int64Range(1, int64(20*time.Second)).Draw(t, "step"))
		drift := time.Duration(rapid.Int64Range(1, int64(20*time.Second)).Draw(t, "drift"))
		f := clocktest.New(noon)
		g := clock.NewGuard(f, clock.GuardConfig{Step: step, Drift: drift})

		var passed time.Duration
		small := rapid.Int64Range(-2*int64(step), 2*int64(step))
		large := rapid.Int64Range(-int64(40*day), int64(40*day))
		for range rapid.IntRange(1, 100).Draw(t, "readings") {
			f.Jump(time.Duration(rapid.OneOf(small, small, rapid.Just(int64(0)), large).Draw(t, "jump")))
			d := time.Duration(rapid.OneOf(rapid.Int64Range(0, int64(time.Second)),
				rapid.Int64Range(0, int64(2*time.Hour))).Draw(t, "pass"))
			f.Advance(d)
			passed += d

			r := g.Read()
			bound := noon.Add(passed + step + time.Duration(float64(drift)*passed.Hours()) + time.Microsecond) // for rounding
			if r.Guarded.After(bound) {
				t.Fatalf("Read().Guarded = %s after %s, want at most %s; clock: %s", r.Guarded, passed, bound, r)
			}
			if r.Guarded.After(r.Wall) {
				t.Fatalf("Read().Guarded = %s, want at most the wall clock's %s", r.Guarded, r.Wall)
			}
			if r.Unconfirmed {
				t.Fatal("Read().Unconfirmed = true without HighWater, want false")
			}
		}
	})
}

// If the wall clock at startup is more than 5 s from the time saved on disk (HighWater), it stays unconfirmed for at
// least ten minutes, however it jumps. Meanwhile the Guard's time is at most HighWater plus the time since the start.
func TestGuardKeepsItsUpperBoundAfterRestart(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		high := noon.Add(-time.Duration(rapid.Int64Range(-int64(40*day), int64(40*day)).Draw(t, "high water")))
		f := clocktest.New(noon)
		g := clock.NewGuard(f, clock.GuardConfig{HighWater: high})
		var passed time.Duration
		for range rapid.IntRange(1, 100).Draw(t, "readings") {
			f.Jump(time.Duration(rapid.Int64Range(-int64(2*day), int64(2*day)).Draw(t, "jump")))
			d := time.Duration(rapid.Int64Range(0, int64(3*time.Minute)).Draw(t, "pass"))
			f.Advance(d)
			passed += d

			r := g.Read()
			if bound := high.Add(passed); r.Unconfirmed && r.Guarded.After(bound) {
				t.Fatalf("Read().Guarded = %s after %s, want at most %s; clock: %s", r.Guarded, passed, bound, r)
			}
			differedAtStart := noon.Sub(high).Abs() > 5*time.Second
			if differedAtStart && passed < 10*time.Minute && !r.Unconfirmed {
				t.Fatalf("Read().Unconfirmed = false after %s, want true for ten minutes", passed)
			}
		}
	})
}

// Concurrent readings of an advancing clock neither gain nor lose time.
func TestConcurrentReadsKeepGuardAccurate(t *testing.T) {
	f := clocktest.New(noon)
	g := clock.NewGuard(f, clock.GuardConfig{})
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 2000 {
				if r := g.Read(); r.Guarded.After(r.Wall) {
					t.Errorf("Read().Guarded = %s, want at most the wall clock's %s", r.Guarded, r.Wall)
				}
			}
		})
	}

	for range 2000 {
		f.Advance(time.Millisecond)
	}
	wg.Wait()
	wantFilteredTime(t, g.Read(), noon.Add(2*time.Second)) // 2000 steps of 1 ms
}

// After a long downtime, the Guard doubts the wall clock and continues from the time saved on disk (HighWater).
// Confirm, which says that other machines agree with the wall clock, makes it accept that clock at once. Confirm cannot
// make it follow a later jump.
func TestConfirmEndsGracePeriodButAcceptsNoJump(t *testing.T) {
	day := 24 * time.Hour
	start := clock.Earliest.Add(100 * day)
	clk := clocktest.New(start.Add(10 * day)) // switched off for ten days
	g := clock.NewGuard(clk, clock.GuardConfig{HighWater: start})
	if r := g.Read(); !r.Unconfirmed || r.Guarded.Sub(start) > time.Minute {
		t.Fatalf("Read() after the start = %#v, want unconfirmed at %s", r, start)
	}

	g.Confirm()
	if r := g.Read(); r.Unconfirmed || !r.Guarded.Equal(clk.Now()) {
		t.Fatalf("Read() after Confirm = %#v, want confirmed at %s", r, clk.Now())
	}

	clk.Jump(2 * time.Hour)
	g.Read() // lets the Guard notice the jump
	g.Confirm()
	if r := g.Read(); r.Guarded.After(clk.Now().Add(-2*time.Hour + time.Minute)) {
		t.Fatalf("Read().Guarded after a jump and Confirm = %s, want 2h before %s", r.Guarded, r.Wall)
	}
}

// Reading.String says "ok" if the wall clock at startup is less than maxUsualDowntime (15 minutes) after the time saved
// on disk. It does not if the clock is an hour before or after that time.
func TestShortDowntimeIsReportedAsOK(t *testing.T) {
	for gap, want := range map[time.Duration]bool{
		0: true, 8 * time.Second: true, 10 * time.Minute: true, time.Hour: false, -time.Hour: false,
	} {
		c := clocktest.New(noon)
		r := clock.NewGuard(c, clock.GuardConfig{HighWater: noon.Add(-gap)}).Read()
		if text := r.String(); (text == "ok") != want {
			t.Errorf("Read().String() at %s after the time on disk = %q, want ok: %t", gap, text, want)
		}
	}
}
