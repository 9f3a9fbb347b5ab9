//go:build !linux

package clock

import "time"

type system struct{}

func (system) Now() time.Time { return time.Now() }

func (system) Mono() time.Duration { return time.Since(started) }

func (system) readFast() (mono, skew time.Duration) {
	now := time.Now()
	mono = now.Sub(started)
	return mono, time.Duration(now.UnixNano()) - mono
}

func (system) noticeSuspends() {}

var started = time.Now()
