package library

import (
	"sync"
	"time"
)

// Every change ends the calls of all followers, and each of them calls again. The pauses keep these calls to one for
// each turn, however many followers there are. A pause delays revocations, so a few followers get none.
const (
	turn          = 400 * time.Microsecond
	freeTurns     = 128
	longestPause  = 500 * time.Millisecond // with two waits of a second, a library still hears within its 2.5 s
	stoppingPause = 100 * time.Millisecond
)

// pace hands out turns.
type pace struct {
	mu   sync.Mutex
	next time.Time
}

// pause returns the time until the caller's turn.
func (p *pace) pause(now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	pause := min(max(p.next.Sub(now), -freeTurns*turn), longestPause)
	p.next = now.Add(pause + turn)
	return max(pause, 0)
}
