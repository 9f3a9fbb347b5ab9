package health

import (
	"sync/atomic"
	"time"
)

// streakTTL is how long a Streak is remembered after its last refusal. Without this limit it would last forever if the
// callers moved to another node, because no successful call would reset it.
const streakTTL = 10 * time.Minute

// Streak counts consecutive refused requests. The zero value is ready for concurrent use.
type Streak struct{ state atomic.Pointer[streakState] }

type streakState struct {
	count       int
	description string // describes the last refusal
	at          time.Time
}

// Add counts a refused request, which what describes. Concurrent calls may be counted as one.
func (s *Streak) Add(what string, now time.Time) {
	count, _ := s.Get(now)
	s.state.Store(&streakState{count + 1, what, now})
}

// End resets the count to zero. Call it when a request succeeds.
func (s *Streak) End() {
	if s.state.Load() != nil { // this runs for each successful request, and a needless store would cause contention
		s.state.Store(nil)
	}
}

// Get returns the number of consecutive refusals and the description of the last one. It returns 0 and "" once the last
// one is older than streakTTL.
func (s *Streak) Get(now time.Time) (count int, what string) {
	if last := s.state.Load(); last != nil && now.Sub(last.at) < streakTTL {
		return last.count, last.description
	}
	return 0, ""
}
