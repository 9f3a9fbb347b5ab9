package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"
)

// rig is one run of a scenario: its options, its result, and the servers that it has started.
type rig struct {
	options
	*result
	dir      string    // for the files of servers
	slowDisk *slowDisk // of the nodes and Redis servers that this scope starts, or nil
	closers  []func()
}

// scope calls f with a new directory, and then stops all that f has started.
func (r *rig) scope(f func(*rig) error) error {
	inner, err := r.newInner()
	if err != nil {
		return err
	}
	defer inner.close()
	return f(inner)
}

// branch returns a rig for another goroutine. It ends with the scope of r.
func (r *rig) branch() (*rig, error) {
	inner, err := r.newInner()
	if err == nil {
		r.onExit(inner.close)
	}
	return inner, err
}

func (r *rig) newInner() (*rig, error) {
	dir, err := os.MkdirTemp("", "revokd-bench")
	return &rig{options: r.options, result: r.result, dir: dir}, err
}

func (r *rig) close() {
	defer os.RemoveAll(r.dir)
	for _, stop := range slices.Backward(r.closers) {
		stop()
	}
}

// onExit registers a function for the end of the scope.
func (r *rig) onExit(stop func()) { r.closers = append(r.closers, stop) }

// scaled returns a number of records or tokens, which is smaller in a quick run.
func (r *rig) scaled(n int) int {
	if r.quick {
		return max(n/100, 100)
	}
	return n
}

// contender is revokd, or what it is compared with. turn measures it for about a span of time.
type contender struct {
	name string
	turn func(span time.Duration) (sample, error)
}

// sample is what one turn has measured. Either part may be empty.
type sample struct {
	latencies []time.Duration
	values    map[metric]float64
}

// takeTurns fills a table. The contenders alternate, so that all meet the same machine, after a short round that warms
// them up. Quantiles are those of all rounds together, and other values are the median of the rounds.
func (r *rig) takeTurns(ctx context.Context, table string, rounds int, span time.Duration, list ...contender) error {
	if r.quick {
		rounds, span = 1, span/4
	}
	fmt.Println("   " + table)
	samples := make([][]sample, len(list))
	for round := range rounds + 1 {
		d := span
		if round == 0 {
			d /= 3
		}
		for turn := range list {
			if err := ctx.Err(); err != nil {
				return err
			}
			i := (round + turn) % len(list)
			s, err := list[i].turn(d)
			if err != nil {
				return fmt.Errorf("%s: %s: %w", table, list[i].name, err)
			}
			samples[i] = append(samples[i], s)
		}
	}
	for i, c := range list {
		r.addSamples(table, c.name, samples[i][1:])
	}
	return nil
}

// enoughForP99 puts ten calls above the quantile.
const enoughForP99 = 1000

func (r *result) addSamples(table, subject string, samples []sample) {
	var latencies []time.Duration
	values := map[metric][]float64{}
	for _, s := range samples {
		latencies = append(latencies, s.latencies...)
		for m, v := range s.values {
			values[m] = append(values[m], v)
		}
	}
	if len(latencies) > 0 {
		r.add(table, subject, p50, quantile(latencies, 50).Seconds())
	}
	if len(latencies) >= enoughForP99 {
		r.add(table, subject, p99, quantile(latencies, 99).Seconds())
	}
	for _, m := range slices.Sorted(maps.Keys(values)) {
		r.add(table, subject, m, quantile(values[m], 50))
	}
}
