// Package stall detects disk operations that neither end nor fail, as on a network volume that has lost its server.
package stall

import (
	"errors"
	"sync"
	"time"
)

// limitSeconds is the number of seconds after which an operation is overdue. A disk that is merely busy stays well
// below it, and a client with a timeout of ten seconds still has time to retry on another node.
const limitSeconds = 5

// ErrOverdue describes a disk operation that has been running for more than limitSeconds.
var ErrOverdue = errors.New("a write or fsync has hung for 5 s")

// Detector watches the operations of one goroutine. Any goroutine may call Overdue and Stalled.
//
// It counts the firings of a timer instead of reading a clock. If the process is frozen during an operation, the pause
// counts as at most one second, and is not mistaken for a hanging disk.
type Detector struct {
	onChange func(stalled bool)

	mu          sync.Mutex
	timer       *time.Timer
	secondsLeft int           // seconds until the operation is overdue; 0 if there is none, or if it is overdue
	overdue     chan struct{} // closed while the operation is overdue
}

// New returns a Detector that calls changed(true) when an operation becomes overdue, and changed(false) when that
// operation finishes. No lock is held during these calls, because changed may block while it logs to the same disk.
func New(changed func(stalled bool)) *Detector {
	return &Detector{onChange: changed, overdue: make(chan struct{})}
}

// Do runs op and watches it. Calls must not overlap.
func (d *Detector) Do(op func()) {
	d.mu.Lock()
	d.secondsLeft = limitSeconds
	if d.timer == nil {
		d.timer = time.AfterFunc(time.Second, d.tick)
	}
	d.timer.Reset(time.Second)
	d.mu.Unlock()

	op()

	d.mu.Lock()
	d.timer.Stop()
	late := d.secondsLeft == 0
	if late {
		d.overdue = make(chan struct{})
	}
	d.secondsLeft = 0
	d.mu.Unlock()
	if late {
		d.onChange(false)
	}
}

// tick counts down one second of the running operation.
func (d *Detector) tick() {
	d.mu.Lock()
	late := d.secondsLeft == 1
	d.secondsLeft = max(d.secondsLeft-1, 0)
	if late {
		close(d.overdue)
	} else if d.secondsLeft > 0 {
		d.timer.Reset(time.Second)
	}
	d.mu.Unlock()
	if late {
		d.onChange(true)
	}
}

// Overdue returns a channel that is closed as soon as an operation is overdue.
func (d *Detector) Overdue() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.overdue
}

// Stalled reports whether an operation is overdue now.
func (d *Detector) Stalled() bool {
	select {
	case <-d.Overdue():
		return true
	default:
		return false
	}
}
