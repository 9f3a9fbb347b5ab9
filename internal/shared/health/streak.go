package health

import (
	"sync/atomic"
	"time"
)

// streakTTL is how long a streak lasts after its last refusal. The callers may have moved to another node, and then no
// success would end it.
const streakTTL = 10 * time.Minute

// Streak counts refusals that follow each other. The zero value is ready for concurrent use.
type Streak struct{ state atomic.Pointer[streakState] }

type streakState struct {
	count       int
	description string // describes the last refusal
	at          time.Time
}

// Add counts a refusal. Concurrent ones may count as one.
func (s *Streak) Add(what string, now time.Time) {
	count, _ := s.Get(now)
	s.state.Store(&streakState{count + 1, what, now})
}

// End ends the streak.
func (s *Streak) End() {
	if s.state.Load() != nil { // a store for each success would make the cores contend
		s.state.Store(nil)
	}
}

// Get returns the length of the streak, and what Add was given last.
func (s *Streak) Get(now time.Time) (count int, what string) {
	if last := s.state.Load(); last != nil && now.Sub(last.at) < streakTTL {
		return last.count, last.description
	}
	return 0, ""
}
