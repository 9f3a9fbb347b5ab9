// Package leaktest fails a test binary that leaves a goroutine behind.
package leaktest

import (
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
	runtime.GC() // also waits for a collection that a store has started in the background
	return errors.Join(goleak.Find(options...), drainCleanups(6000))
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
