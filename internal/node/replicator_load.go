package node

import (
	"math/bits"
	"runtime"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/health"
)

const (
	// A node is overloaded from when its work has waited for longer than maxWorkDelay in overloadedSamples of the last
	// loadSamples seconds, until it has in none of them.
	maxWorkDelay      = 500 * time.Millisecond
	loadSamples       = 10
	overloadedSamples = 5

	// resumeGrace is how long a node takes to read its sockets after the process has stood still for as long.
	resumeGrace = time.Second
)

// loadMeter observes whether the node gets its work done in time. Its times are on the monotonic clock.
type loadMeter struct {
	mu         sync.Mutex
	delayed    uint16 // a bit for each sample, the current one lowest: some work has waited for too long
	sampleEnds time.Duration
	overloaded bool
	resumedAt  time.Duration // when a pause of the process last ended; 0 if there has been none
}

// noteDelay records how long some work has waited.
func (m *loadMeter) noteDelay(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if d > maxWorkDelay {
		m.delayed |= 1
	}
}

// noteTick records that a timer has fired, which was set to due. A pause of any length spoils only one sample.
func (m *loadMeter) noteTick(due time.Time, now time.Duration) {
	m.mu.Lock()
	sampleDue := now >= m.sampleEnds
	m.mu.Unlock()
	if sampleDue {
		runtime.Gosched() // a timer's goroutine jumps the run queue, in which all other work waits
	}
	late := clock.Lateness(due)
	m.noteDelay(late)

	m.mu.Lock()
	defer m.mu.Unlock()
	if late > resumeGrace {
		m.resumedAt = now
	}
	if sampleDue {
		count := bits.OnesCount16(m.delayed & (1<<loadSamples - 1))
		m.overloaded = count >= overloadedSamples || m.overloaded && count > 0
		m.delayed <<= 1
		m.sampleEnds = now + time.Second
	}
}

// justResumed reports whether the process has stood still so recently that the silence of a peer means nothing.
func (m *loadMeter) justResumed(now time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.resumedAt != 0 && now < m.resumedAt+resumeGrace
}

func (m *loadMeter) conditions(l *health.List) {
	m.mu.Lock()
	defer m.mu.Unlock()
	l.AddIf(m.overloaded, health.Overloaded.New())
}
