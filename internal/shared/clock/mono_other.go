//go:build !linux

package clock

import "time"

type system struct{}

func (system) Now() time.Time { return time.Now() }

func (system) Mono() time.Duration { return time.Since(processStart) }

func (system) readFast() (mono, skew time.Duration) {
	now := time.Now()
	mono = now.Sub(processStart)
	return mono, time.Duration(now.UnixNano()) - mono
}

func (system) noticeSuspends() {}

var processStart = time.Now()
