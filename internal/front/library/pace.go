package library

import (
	"sync"
	"time"
)

// Every new write ends the long polls of all clients, and each of them polls again. To avoid a thundering herd,
// clients are told to pause, so that their polls arrive pollSpacing apart. Pauses delay revocations, so a burst of up
// to freeTurns polls is not paused.
const (
	turn          = 400 * time.Microsecond
	freeTurns     = 128
	longestPause  = 500 * time.Millisecond // this plus two polls of 1 s is the 2.5 s that a library trusts its cache
	stoppingPause = 100 * time.Millisecond
)

// pace is a leaky bucket that spaces out the clients' polls.
type pace struct {
	mu   sync.Mutex
	next time.Time // the next free time for a poll; guarded by mu
}

// pause reserves the next free time for a poll, and returns how long the client must wait for it.
func (p *pace) pause(now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	pause := min(max(p.next.Sub(now), -freeTurns*turn), longestPause)
	p.next = now.Add(pause + turn)
	return max(pause, 0)
}
