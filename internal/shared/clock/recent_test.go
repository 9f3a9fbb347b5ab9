package clock

import (
	"testing"
	"time"
)

// hooked is a clock of the system whose monotonic hand is a function.
type hooked struct{ mono func() time.Duration }

func (h *hooked) noticeSuspends()                      {}
func (h *hooked) readFast() (mono, skew time.Duration) { return h.mono(), 0 }
func (h *hooked) Now() time.Time                       { return Earliest }
func (h *hooked) Mono() time.Duration                  { return h.mono() }

// Somebody who is stopped while he reads the clock does not put back what others are shown.
func TestRecentOfStopped(t *testing.T) {
	h := &hooked{mono: func() time.Duration { return time.Second }}
	e := NewElapsed(h)
	expire := func() { e.cachedAtCycles.Store(cycles() - 2*fewCycles) }
	expire()
	h.mono = func() time.Duration {
		h.mono = func() time.Duration { return time.Minute }
		e.Recent()
		return time.Second // as it was before the other one asked
	}
	e.Recent()
	if shown := time.Duration(e.cached.Load()); shown < time.Minute {
		t.Errorf("%s is shown after a minute", shown)
	}
}

var _ systemClock = system{}

// sleeper is a machine that learns of a suspend only when it is asked to.
type sleeper struct {
	run, skew, slept, noticed time.Duration
	systemCalls               int
}

func (s *sleeper) Now() time.Time                       { return Earliest.Add(s.run + s.skew) }
func (s *sleeper) Mono() time.Duration                  { return s.run + s.noticed }
func (s *sleeper) readFast() (mono, skew time.Duration) { return s.Mono(), s.skew }
func (s *sleeper) noticeSuspends()                      { s.noticed, s.systemCalls = s.slept, s.systemCalls+1 }

// The first reading after a suspend or a pause includes it, and the others make no system call.
func TestRecentAfterSuspend(t *testing.T) {
	s := &sleeper{skew: time.Hour}
	e := NewElapsed(s)
	recent := func() time.Duration {
		e.cachedAtCycles.Store(cycles() - 2*fewCycles)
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
		s.skew, s.slept, s.systemCalls = s.skew+tt.wall, s.slept+tt.slept, 0
		for i := range time.Duration(100) {
			if got := recent() - before - i*time.Millisecond; got != tt.want || s.systemCalls != 1 {
				t.Fatalf("%s, reading %d: %s with %d system calls, want %s", tt.name, i, got, s.systemCalls, tt.want)
			}
			s.run += time.Millisecond
		}
	}
}
