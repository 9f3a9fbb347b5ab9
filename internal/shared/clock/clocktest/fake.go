// Package clocktest has a clock for tests that moves only when it is told to.
package clocktest

import (
	"sync"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
)

var _ clock.Clock = (*Fake)(nil)

// Fake is a manually driven wall clock and monotonic clock. Create it with [New]. It is safe for concurrent use.
type Fake struct {
	mu   sync.Mutex
	wall time.Time
	mono time.Duration
}

// New returns a Fake whose wall clock shows wall and whose monotonic clock shows one hour.
func New(wall time.Time) *Fake { return &Fake{wall: wall, mono: time.Hour} }

// Now is the wall clock.
func (f *Fake) Now() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.wall
}

// Mono is the monotonic clock.
func (f *Fake) Mono() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mono
}

// Advance moves both clocks forward by d, which must not be negative.
func (f *Fake) Advance(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wall = f.wall.Add(d)
	f.mono += d
}

// Jump moves the wall clock alone, back if d is negative.
func (f *Fake) Jump(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wall = f.wall.Add(d)
}

// Set sets the wall clock and leaves the monotonic clock unchanged.
func (f *Fake) Set(wall time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wall = wall
}
