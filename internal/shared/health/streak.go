package health

import (
	"cmp"
	"sync/atomic"
	"time"
)

// streakTTL is how long a Streak is remembered after its last refusal. Without this limit it would last forever if the
// callers moved to another node, because no successful call would reset it.
const streakTTL = 10 * time.Minute

// Streak counts consecutive refused requests. The zero value is ready for concurrent use.
type Streak struct {
	TTL   time.Duration // replaces streakTTL, if it is not 0
	state atomic.Pointer[streakState]
}

type streakState struct {
	count       int
	description string    // describes the last refusal
	began, at   time.Time // the times of the first and the last refusal
}

// Add counts a refused request, which what describes. Concurrent calls may be counted as one.
func (s *Streak) Add(what string, now time.Time) {
	before := s.current(now)
	s.state.Store(&streakState{before.count + 1, what, before.began, now})
}

// End resets the count to zero. Call it when a request succeeds.
func (s *Streak) End() {
	if s.state.Load() != nil { // this runs for each successful request, and a needless store would cause contention
		s.state.Store(nil)
	}
}

// Get returns the number of consecutive refusals and the description of the last one. It returns 0 and "" once the last
// one is older than the TTL.
func (s *Streak) Get(now time.Time) (count int, what string) {
	state := s.current(now)
	return state.count, state.description
}

// Times returns the times of the first and the last refusal. Both are now if Get returns 0.
func (s *Streak) Times(now time.Time) (first, last time.Time) {
	state := s.current(now)
	return state.began, state.at
}

func (s *Streak) current(now time.Time) streakState {
	if last := s.state.Load(); last != nil && now.Sub(last.at) < cmp.Or(s.TTL, streakTTL) {
		return *last
	}
	return streakState{began: now, at: now}
}
