//go:build faults

package clock

import (
	"time"

	"github.com/revokd/revokd/internal/shared/faults"
)

// System returns the clocks of the operating system. The fault "clock" shifts the wall clock and may change while the
// process runs. The monotonic clock is never shifted.
func System() Clock { return shiftedClock{} }

type shiftedClock struct{ system }

func (s shiftedClock) Now() time.Time { return s.system.Now().Add(injectedShift()) }

func (s shiftedClock) readFast() (mono, skew time.Duration) {
	mono, skew = s.system.readFast()
	return mono, skew + injectedShift()
}

func injectedShift() time.Duration {
	text := faults.Value("clock")
	if text == "" {
		return 0
	}
	by, err := time.ParseDuration(text)
	if err != nil {
		panic("clock: the fault clock is " + err.Error()) // package faults has validated the value
	}
	return by
}
