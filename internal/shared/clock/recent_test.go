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
	if shown := time.Duration(e.cached.Load()); shown < time.Minute {
		t.Errorf("the cached time is %s, want at least 1m", shown)
	}
}

var _ systemClock = system{}

// suspendableClock is a systemClock whose Mono includes a suspend only after noticeSuspends, its one system call.
type suspendableClock struct {
	run, skew, slept, noticed time.Duration
	systemCalls               int
}

func (s *suspendableClock) Now() time.Time                       { return Earliest.Add(s.run + s.skew) }
func (s *suspendableClock) Mono() time.Duration                  { return s.run + s.noticed }
func (s *suspendableClock) readFast() (mono, skew time.Duration) { return s.Mono(), s.skew }
func (s *suspendableClock) noticeSuspends()                      { s.noticed, s.systemCalls = s.slept, s.systemCalls+1 }

// The first reading after a suspend or a pause includes it, and the others make no system call.
func TestRecentAfterSuspend(t *testing.T) {
	s := &suspendableClock{skew: time.Hour}
	e := NewElapsed(s)
	recent := func() time.Duration {
		e.cachedAtCycles.Store(cycles() - 2*maxCacheAgeCycles) // expire the cached time
		return e.Recent()
	}

	for _, tt := range []struct {
		name              string
		wall, slept, want time.Duration
	}{
		{"suspend", time.Minute, time.Minute, time.Minute},
		{"another of the same length", time.Minute, time.Minute, time.Minute},
		{"pause of a virtual machine", time.Hour, 0, time.Hour},
		{"small step back", -900 * time.Millisecond, 0, 0},
		{"suspend that is shorter than the step", 2 * time.Millisecond, 2 * time.Millisecond, 2 * time.Millisecond},
		{"suspend, and the wall clock is set back", -time.Hour, time.Minute, time.Minute},
	} {
		before := recent()
		s.skew += tt.wall
		s.slept += tt.slept
		s.systemCalls = 0

		for i := range time.Duration(100) {
			if got := recent() - before - i*time.Millisecond; got != tt.want || s.systemCalls != 1 {
				t.Fatalf("%s, reading %d: Recent() gained %s with %d system calls, want %s with 1",
					tt.name, i, got, s.systemCalls, tt.want)
			}
			s.run += time.Millisecond
		}
	}
}
