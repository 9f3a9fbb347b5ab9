package clock_test

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

// Elapsed counts a forward jump of the wall clock as time that has passed, because that is how a resumed virtual
// machine sees the time for which it was stopped. It ignores a jump back. In the cases, Advance moves both clocks, and
// Jump and Set only the wall clock.
func TestElapsedCountsOnlyForwardJumps(t *testing.T) {
	for name, c := range map[string]struct {
		do   func(f *clocktest.Fake)
		want time.Duration
	}{
		"both clocks advance": {func(f *clocktest.Fake) { f.Advance(time.Hour) }, time.Hour},
		"the machine was stopped": {func(f *clocktest.Fake) {
			f.Jump(time.Hour)
			f.Advance(time.Second)
		}, time.Hour + time.Second},
		"the wall clock was put back": {func(f *clocktest.Fake) {
			f.Jump(-time.Hour)
			f.Advance(time.Second)
		}, time.Second},
		"the wall clock was never set": {func(f *clocktest.Fake) {
			f.Set(time.Time{})
			f.Advance(time.Second)
		}, time.Second},
		"a little back and forth": {func(f *clocktest.Fake) {
			f.Jump(-time.Second)
			f.Advance(time.Second)
			f.Jump(time.Second)
			f.Advance(time.Second)
		}, 2 * time.Second},
		"stopped, after it was put forward": {func(f *clocktest.Fake) {
			f.Jump(time.Hour)
			f.Advance(time.Second)
			f.Jump(time.Hour)
		}, 2*time.Hour + time.Second},
	} {
		f := clocktest.New(noon)
		e := clock.NewElapsed(f)
		before := e.Mono()

		// A second passes before and after the case, so that Elapsed compares the clocks again.
		f.Advance(time.Second)
		e.Mono()
		c.do(f)
		f.Advance(time.Second)
		if got := e.Mono() - before - 2*time.Second; got != c.want {
			t.Errorf("%s: Mono() advanced by %s, want %s", name, got, c.want)
		}
	}
}

// Elapsed neither goes back nor overflows if the wall clock swings between the years 1 and 9999.
func TestElapsedSurvivesAbsurdWallClock(t *testing.T) {
	f := clocktest.New(noon)
	e := clock.NewElapsed(f)
	last := e.Mono()
	for ; f.Mono() < 2*time.Hour; f.Advance(5 * time.Minute) {
		for _, year := range []int{9999, 1} {
			f.Set(time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC))
			f.Advance(time.Second)
			now := e.Mono()
			if now < last || now > 101*365*day { // Elapsed counts at most 100 years of wall clock jumps
				t.Fatalf("Mono() = %s, want between the previous %s and 101 years", now, last)
			}
			last = now
		}
	}
}

// Elapsed counts the minute for which a virtual machine was paused, even if the wall clock was set back by an hour
// before.
func TestElapsedCountsPauseAfterJumpBack(t *testing.T) {
	f := clocktest.New(noon)
	e := clock.NewElapsed(f)
	before := e.Mono()
	f.Jump(-time.Hour)
	f.Advance(time.Second)
	e.Mono() // lets Elapsed notice the jump back

	// When a virtual machine is paused, only its wall clock advances.
	f.Jump(time.Minute)
	f.Advance(time.Second)
	if got := e.Mono() - before; got != time.Minute+2*time.Second {
		t.Errorf("Mono() advanced by %s, want 1m2s", got)
	}
}

// Whatever the wall clock does, Elapsed advances at least as much as the monotonic clock, and at most a second less
// than the wall clock.
func TestElapsedAdvancesAtLeastAsMuchAsEitherClock(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := clocktest.New(noon)
		e := clock.NewElapsed(f)
		type instant struct {
			elapsed, mono time.Duration
			wall          time.Time
		}
		read := func() instant { return instant{e.Mono(), f.Mono(), f.Now()} }

		last := read()
		for range 50 {
			f.Advance(rapid.SampledFrom([]time.Duration{time.Millisecond, time.Second, time.Hour}).Draw(t, "passes"))
			f.Jump(rapid.SampledFrom([]time.Duration{
				0, 0, time.Millisecond, -time.Millisecond, time.Minute, -time.Minute, day, -day,
			}).Draw(t, "jump"))

			now := read()
			passed := now.elapsed - last.elapsed
			if passed < now.mono-last.mono {
				t.Fatalf("Mono() advanced by %s, want at least the monotonic clock's %s", passed, now.mono-last.mono)
			}
			if byWall := now.wall.Sub(last.wall); passed < byWall-time.Second {
				t.Fatalf("Mono() advanced by %s, want at most 1s less than the wall clock's %s", passed, byWall)
			}
			last = now
		}
	})
}

// On the system clock, Elapsed does not gain time from being read often, and does not allocate.
func TestElapsedFollowsSystemClock(t *testing.T) {
	c := clock.System()
	e := clock.NewElapsed(c)
	before, mono := e.Mono(), c.Mono()
	for range 10_000 {
		e.Mono()
	}
	if extra := (e.Mono() - before) - (c.Mono() - mono); extra > time.Second {
		t.Errorf("Mono() gained %s on the monotonic clock, want at most 1s", extra)
	}
	if n := testing.AllocsPerRun(100, func() { e.Mono() }); n != 0 {
		t.Errorf("Mono() allocates %v times, want 0", n)
	}
}

// Recent is a cached form of Mono. It is never ahead of Mono, advances within 5 ms, and does not allocate.
func TestRecentLagsOnlyBriefly(t *testing.T) {
	e := clock.NewElapsed(clock.System())
	for range 20 {
		before := e.Recent()
		if now := e.Mono(); before > now {
			t.Fatalf("Recent() = %s, want at most Mono() = %s", before, now)
		}

		// Spin instead of sleeping, because the CPU's counter may stall while the process does not run.
		for until := e.Mono() + 5*time.Millisecond; e.Mono() < until; {
		}
		if after := e.Recent(); after <= before {
			t.Fatalf("Recent() = %s after 5 ms, want more than %s", after, before)
		}
	}
	if n := testing.AllocsPerRun(100, func() { e.Recent() }); n != 0 {
		t.Errorf("Recent() allocates %v times, want 0", n)
	}
}

// Recent caches only the system clock, because other clocks do not advance with the CPU's counter.
func TestRecentDoesNotCacheFakeClock(t *testing.T) {
	f := clocktest.New(noon)
	e := clock.NewElapsed(f)
	before := e.Recent()
	f.Advance(time.Hour)
	if got := e.Recent() - before; got != time.Hour {
		t.Errorf("Recent() advanced by %s, want 1h", got)
	}
}
