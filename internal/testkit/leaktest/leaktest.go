// Package leaktest fails a test binary that leaves a goroutine behind.
package leaktest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/metrics"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// Run runs the tests, looks for leaks if they have passed, and returns the exit code.
func Run(m *testing.M, options ...goleak.Option) int {
	if code := m.Run(); code != 0 {
		return code
	}
	if err := Find(options...); err != nil {
		fmt.Fprintln(os.Stderr, "goleak:", err)
		return 1
	}
	return 0
}

// Find is [goleak.Find] for programs that use [runtime.AddCleanup], as every store does.
//
// goleak reports the runtime's cleanup goroutine while that has a backlog, which lasts for seconds under the race
// detector. So Find exempts that goroutine, and instead requires the backlog to drain.
func Find(options ...goleak.Option) error {
	options = append(options, goleak.IgnoreAnyFunction("runtime.runCleanups"))
	awaitGossipProbes()
	runtime.GC() // also waits for a collection that a store has started in the background
	return errors.Join(goleak.Find(options...), drainCleanups(6000))
}

// awaitGossipProbes waits for memberlist's probes. Its Shutdown does not, and the probe of a stopped node ends only by
// its own timeout, later than goleak gives up. One that outlasts this wait is reported as a leak.
func awaitGossipProbes() {
	stacks := make([]byte, 1<<20)
	for range 600 {
		if !bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte("memberlist.(*Memberlist).probeNode")) {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// drainCleanups waits until all queued cleanups have run, for at most this many polls of 10 ms.
func drainCleanups(polls int) error {
	counts := []metrics.Sample{{Name: "/gc/cleanups/queued:cleanups"}, {Name: "/gc/cleanups/executed:cleanups"}}
	for range polls {
		metrics.Read(counts)
		if counts[1].Value.Uint64() >= counts[0].Value.Uint64() {
			return nil
		}
		time.Sleep(10 * time.Millisecond)
	}
	return errors.New("a function passed to runtime.AddCleanup does not return")
}
