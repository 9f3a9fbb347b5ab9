//go:build !linux

package clock

import "time"

type system struct{}

// system is a marker method by which NewElapsed recognizes the system clock and types that embed it.
func (system) system() {}

func (system) Now() time.Time { return time.Now() }

func (system) Mono() time.Duration { return time.Since(started) }

var started = time.Now()
