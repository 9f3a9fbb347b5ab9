//go:build long

package faultlab

import (
	"math/rand/v2"
	"time"

	"github.com/revokd/revokd/test/internal/harness"
)

// LagAfterStart is how far a node's time may lag just after a start. The node continues from the last time on its disk
// until its peers confirm the clock.
const LagAfterStart = 2 * time.Minute

// ClockShifts are the offsets by which the clock fault steps a wall clock.
var ClockShifts = []time.Duration{
	-30 * time.Second, 30 * time.Second, time.Hour, -time.Hour, 2 * time.Hour, 30 * 24 * time.Hour,
	-30 * 24 * time.Hour, 3 * time.Second,
}

// clock steps the wall clock of a node and, later, back; sometimes the node is started in between.
func (f *Faults) clock(rng *rand.Rand, hold time.Duration) bool {
	// The guarantees assume that most clocks are right; see docs/guarantees.md.
	f.Mu.Lock()
	few := f.wrongClocks < (len(f.tr.Nodes)-1)/2
	if few {
		f.wrongClocks++
	}
	f.Mu.Unlock()
	if !few {
		return false
	}
	defer func() {
		f.Mu.Lock()
		defer f.Mu.Unlock()
		f.wrongClocks--
	}()

	m := f.reserve(rng)
	if m == nil {
		return false
	}
	defer f.release(m)

	shift := ClockShifts[rng.IntN(len(ClockShifts))]
	if shift < -30*time.Minute { // the certificates are not valid yet
		defer f.Topology.sever(linksOf(f.tr.Hosts[m]))()
	}
	f.tr.Fault(m, "clock="+shift.String())
	time.Sleep(hold / 2) // with a wrong clock
	stepped := f.clockIsOffBy(m, shift)
	// With a clock further back, the node's certificate would not be valid yet, and it would not start.
	if rng.IntN(3) == 0 && shift > -30*time.Minute {
		f.Crash(m)
		f.Restart(m)
	}
	time.Sleep(hold / 2) // still with a wrong clock, perhaps after a start with it
	f.tr.Fault(m, "")
	return stepped
}

// clockIsOffBy reports whether the wall clock of a node is off by shift.
func (f *Faults) clockIsOffBy(m *harness.Member, shift time.Duration) bool {
	st, err := f.Status(m)
	return err == nil && (time.Until(st.GetNow().AsTime())-shift).Abs() < time.Second
}
