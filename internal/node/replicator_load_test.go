package node

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/shared/health"
)

// A node says that it is overloaded while its work keeps waiting, but not for a single pause, however long.
func TestOverloadNeedsLastingDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m loadMeter
		now := time.Hour
		for _, phase := range []struct {
			name                string
			ticks               int
			late                time.Duration
			overloaded, resumed bool
		}{
			{name: "on time", ticks: 20},
			{name: "a pause", ticks: 1, late: time.Minute, resumed: true},
			{name: "after the pause", ticks: loadSamples},
			{name: "a short delay", ticks: 20, late: maxWorkDelay},
			{name: "a long delay", ticks: overloadedSamples, late: 2 * maxWorkDelay, overloaded: true},
			{name: "nearly recovered", ticks: loadSamples - 1, overloaded: true},
			{name: "recovered", ticks: 1},
		} {
			for range phase.ticks {
				now += time.Second + phase.late
				m.noteTick(time.Now().Add(-phase.late), now)
			}

			var list health.List
			m.conditions(&list)
			if got := len(list) > 0; got != phase.overloaded || m.justResumed(now) != phase.resumed {
				t.Errorf("%s: overloaded %t, just resumed %t; want %t, %t",
					phase.name, got, m.justResumed(now), phase.overloaded, phase.resumed)
			}
		}
	})
}
