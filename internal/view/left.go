package view

import (
	"time"

	"github.com/revokd/revokd/internal/faults"
)

// Left returns the time until the view that a majority shares is older than limit.
func (f *Freshness) Left(now, limit time.Duration) time.Duration {
	if faults.Mutant("sync-ever-fresh") {
		return limit
	}
	return max(0, limit-f.Age(now, false))
}
