//go:build faults

package clock

import (
	"time"

	"github.com/revokd/revokd/internal/faults"
)

// System returns the clocks of the operating system. The fault "clock" shifts the wall clock and may change while the
// process runs. The monotonic clock is never shifted.
func System() Clock { return shifted{} }

type shifted struct{ system }

func (s shifted) Now() time.Time {
	shift := faults.Value("clock")
	if shift == "" {
		return s.system.Now()
	}
	by, err := time.ParseDuration(shift)
	if err != nil {
		panic("clock: the fault clock is " + err.Error()) // package faults has validated the value
	}
	return s.system.Now().Add(by)
}
