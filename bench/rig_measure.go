package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// quantile sorts values, and returns the least one that a percentage of them does not exceed.
func quantile[T cmp.Ordered](values []T, percent int) T {
	slices.Sort(values)
	return values[(len(values)*percent+99)/100-1]
}

// firstError keeps the first error of several goroutines.
type firstError struct{ err atomic.Pointer[error] }

func (f *firstError) set(err error) {
	if err != nil {
		f.err.CompareAndSwap(nil, &err)
	}
}

func (f *firstError) get() error {
	if err := f.err.Load(); err != nil {
		return *err
	}
	return nil
}

// closedLoop returns a turn in which each caller makes its next call as soon as the last one is answered.
func closedLoop(callers int, call func(caller int) error) func(time.Duration) (sample, error) {
	return func(span time.Duration) (sample, error) {
		var wg sync.WaitGroup
		var failure firstError
		latencies, began := make([][]time.Duration, callers), time.Now()
		for caller := range callers {
			wg.Go(func() {
				for more := true; more; more = time.Since(began) < span && failure.get() == nil {
					at := time.Now()
					failure.set(call(caller))
					latencies[caller] = append(latencies[caller], time.Since(at))
				}
			})
		}
		wg.Wait()
		took, all := time.Since(began), slices.Concat(latencies...)
		return sample{all, map[metric]float64{throughput: float64(len(all)) / took.Seconds()}}, failure.get()
	}
}

// withCPU adds to a turn the CPU time of each call, in this process and its server together.
func withCPU(server int, turn func(time.Duration) (sample, error)) func(time.Duration) (sample, error) {
	pids := []int{os.Getpid(), server}
	return func(span time.Duration) (sample, error) {
		before := cpuTime(pids)
		s, err := turn(span)
		s.values[cpu] = (cpuTime(pids) - before).Seconds() / float64(len(s.latencies))
		return s, err
	}
}

// openLoop starts calls at a fixed rate, whether earlier ones were answered or not, and returns when each was due.
// Latencies that count from there include the wait behind a stall: there is no coordinated omission.
func openLoop(count, perSecond int, call func(i int) error) (due []time.Time, err error) {
	t, err := newTimer()
	if err != nil {
		return nil, err
	}
	defer t.Close()
	var wg sync.WaitGroup
	var failure firstError
	began := time.Now()
	for i := 0; i < count && failure.get() == nil; i++ {
		due = append(due, began.Add(time.Duration(i+1)*time.Second/time.Duration(perSecond)))
		failure.set(t.sleepUntil(due[i]))
		wg.Go(func() { failure.set(call(i)) })
	}
	wg.Wait()
	return due, failure.get()
}

// patience bounds each wait for a server.
const patience = 2 * time.Minute

// until polls a condition.
func until(ctx context.Context, condition func() error) error {
	for deadline := time.Now().Add(patience); ; time.Sleep(2 * time.Millisecond) {
		err := condition()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil || time.Now().After(deadline) {
			return fmt.Errorf("gave up waiting: %w", err)
		}
	}
}

// allAtOnce calls f for the numbers below count, each in a goroutine of its own.
func allAtOnce(count int, f func(i int) error) error {
	var wg sync.WaitGroup
	var failure firstError
	for i := range count {
		wg.Go(func() { failure.set(f(i)) })
	}
	wg.Wait()
	return failure.get()
}

// rest sleeps, unless the benchmark is interrupted.
func rest(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
