//go:build long

package faultlab

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/revokd/revokd/test/internal/harness"
)

// Crash ends a process as kill -9 does.
func (f *Faults) Crash(m *harness.Member) {
	f.Topology.ending(m)
	m.Proc.Kill()
	f.tr.Starts[m].Add(1)
}

// terminate sends SIGTERM to a node, and fails the test unless it exits cleanly.
func (f *Faults) terminate(m *harness.Member) {
	f.Topology.ending(m)
	err := m.Proc.Signal(syscall.SIGTERM)
	ctx, cancel := context.WithTimeout(f.tr.T.Context(), harness.Patience)
	code, waited := m.Proc.Wait(ctx)
	cancel()
	if err := errors.Join(err, waited); err != nil || code != 0 {
		f.tr.T.Errorf("%s after SIGTERM: exit code %d, %v, want 0\n%s",
			m.Name, code, err, harness.Tail(m.Proc.Stderr()))
		m.Proc.Kill()
	}
	f.tr.Starts[m].Add(1)
}

// Restart starts a node that has ended, and fails the test if it does not listen again.
func (f *Faults) Restart(m *harness.Member) {
	f.tr.StartNode(m, true)
	f.Topology.started(m)
}

func (f *Faults) kill(rng *rand.Rand, hold time.Duration) bool {
	m := f.reserve(rng)
	if m == nil {
		return false
	}
	defer f.release(m)

	f.Crash(m)
	dead := m.Proc.ExitCode() == -1
	time.Sleep(rand.N(hold)) // for which it is down
	f.Restart(m)
	return dead
}

// killAll is a power cut of the whole cluster.
func (f *Faults) killAll(rng *rand.Rand, hold time.Duration) bool {
	var all []*harness.Member
	for m := f.reserve(rng); m != nil; m = f.reserve(rng) {
		all = append(all, m)
	}
	if len(all) < len(f.tr.Nodes) {
		for _, m := range all {
			f.release(m)
		}
		return false
	}

	for _, m := range all {
		f.Crash(m)
	}
	dead := !slices.ContainsFunc(all, func(m *harness.Member) bool { return m.Proc.ExitCode() != -1 })
	time.Sleep(rand.N(min(hold, time.Second))) // for which the power is off

	var starting sync.WaitGroup
	for _, m := range all {
		starting.Go(func() {
			f.Restart(m)
			f.release(m)
		})
	}
	starting.Wait()
	return dead
}

func (f *Faults) pause(rng *rand.Rand, hold time.Duration) bool {
	m := f.reserve(rng)
	if m == nil {
		return false
	}
	defer f.release(m)

	defer f.Topology.Frozen(m)()
	if m.Proc.Signal(syscall.SIGSTOP) != nil {
		return false
	}
	time.Sleep(hold) // for which it stands still
	stopped := harness.IsStopped(m.Proc.Pid())
	return m.Proc.Signal(syscall.SIGCONT) == nil && stopped
}

// rolling stops and starts all nodes in turn, as an upgrade does.
func (f *Faults) rolling(rng *rand.Rand, _ time.Duration) bool {
	for left := slices.Clone(f.tr.Nodes); len(left) > 0; {
		m := f.reserveAmong(rng, left)
		if m == nil {
			time.Sleep(50 * time.Millisecond) // other faults end, and give back what they have taken
			continue
		}
		f.terminate(m)
		f.Restart(m)
		f.release(m)
		left = slices.DeleteFunc(left, func(o *harness.Member) bool { return o == m })
	}
	return true
}
