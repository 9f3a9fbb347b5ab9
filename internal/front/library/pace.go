package library

import (
	"sync"
	"time"
)

// Every new write ends the long polls of all clients, and each of them polls again. To avoid a thundering herd,
// clients are told to pause, so that their polls arrive pollSpacing apart. Pauses delay revocations, so a burst of up
// to maxPollBurst polls is not paused.
const (
	pollSpacing  = 400 * time.Microsecond
	maxPollBurst = 128
	// maxPause is the longest pause. A library with the usual max_lag trusts its cache for 2.5 s, which must cover a
	// pause and two long polls of 1 s each.
	maxPause = 500 * time.Millisecond
	// stoppingPause is how long a client is told to wait between polls while the server shuts down.
	stoppingPause = 100 * time.Millisecond
)

// pacer is a leaky bucket that spaces out the clients' polls.
type pacer struct {
	mu         sync.Mutex
	nextPollAt time.Time // the next free time for a poll; guarded by mu
}

// reservePoll reserves the next free time for a poll, and returns how long the client must wait for it.
func (p *pacer) reservePoll(now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	pause := min(max(p.nextPollAt.Sub(now), -maxPollBurst*pollSpacing), maxPause)
	p.nextPollAt = now.Add(pause + pollSpacing)
	return max(pause, 0)
}
