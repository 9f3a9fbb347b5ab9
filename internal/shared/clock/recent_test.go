package clock

import (
	"testing"
	"time"
)

// funcClock is a systemClock that gets its monotonic time from a function.
type funcClock struct{ mono func() time.Duration }

func (h *funcClock) noticeSuspends()                      {}
func (h *funcClock) readFast() (mono, skew time.Duration) { return h.mono(), 0 }
func (h *funcClock) Now() time.Time                       { return Earliest }
func (h *funcClock) Mono() time.Duration                  { return h.mono() }

// A caller that is preempted after reading the clock does not overwrite a newer cached time.
func TestPreemptedCallerDoesNotSetRecentBack(t *testing.T) {
	h := &funcClock{mono: func() time.Duration { return time.Second }}
	e := NewElapsed(h)
	expire := func() { e.cachedAtCycles.Store(cycles() - 2*maxCacheAgeCycles) }
	expire()

	// While the outer call of Recent reads 1s, an inner call reads and caches 1m.
	h.mono = func() time.Duration {
		h.mono = func() time.Duration { return time.Minute }
		e.Recent()
		return time.Second
	}
	e.Recent()
	if shown := time.Duration(e.cachedNanos.Load()); shown < time.Minute {
		t.Errorf("the cached time is %s, want at least 1m", shown)
	}
}

var _ systemClock = system{}

// suspendableClock is a systemClock whose Mono includes a suspend only after noticeSuspends, its one system call.
type suspendableClock struct {
	run         time.Duration // the Go runtime's monotonic clock, which stops during a suspend
	skew        time.Duration // how far the wall clock is ahead of run
	slept       time.Duration // total time spent suspended
	noticed     time.Duration // slept at the last call of noticeSuspends
	systemCalls int
}

func (s *suspendableClock) Now() time.Time                       { return Earliest.Add(s.run + s.skew) }
func (s *suspendableClock) Mono() time.Duration                  { return s.run + s.noticed }
func (s *suspendableClock) readFast() (mono, skew time.Duration) { return s.Mono(), s.skew }
func (s *suspendableClock) noticeSuspends()                      { s.noticed, s.systemCalls = s.slept, s.systemCalls+1 }

// The first call of Recent after the machine was suspended or paused includes the lost time, at the cost of one system
// call. Later calls make none.
func TestRecentIncludesSuspendWithOneSystemCall(t *testing.T) {
	s := &suspendableClock{skew: time.Hour}
	e := NewElapsed(s)
	recent := func() time.Duration {
		e.cachedAtCycles.Store(cycles() - 2*maxCacheAgeCycles) // expire the cached time
		return e.Recent()
	}

	for _, tt := range []struct {
		name  string
		wall  time.Duration // how far the wall clock moves
		slept time.Duration // how long the kernel says that the machine was suspended
		want  time.Duration // how far Recent must advance
	}{
		{name: "suspend", wall: time.Minute, slept: time.Minute, want: time.Minute},
		{name: "second suspend of the same length", wall: time.Minute, slept: time.Minute, want: time.Minute},
		{name: "pause of a virtual machine", wall: time.Hour, want: time.Hour},
		{name: "small step back", wall: -900 * time.Millisecond, want: 0},
		{
			name: "suspend that is shorter than that step back",
			wall: 2 * time.Millisecond, slept: 2 * time.Millisecond, want: 2 * time.Millisecond,
		},
		{name: "suspend, and the wall clock is set back", wall: -time.Hour, slept: time.Minute, want: time.Minute},
	} {
		before := recent()
		s.skew += tt.wall
		s.slept += tt.slept
		s.systemCalls = 0

		// Take 100 readings, a millisecond apart, and subtract that normal passage of time.
		for i := range time.Duration(100) {
			if got := recent() - before - i*time.Millisecond; got != tt.want || s.systemCalls != 1 {
				t.Fatalf("%s, reading %d: Recent() gained %s with %d system calls, want %s with 1",
					tt.name, i, got, s.systemCalls, tt.want)
			}
			s.run += time.Millisecond
		}
	}
}
