package main

import (
	"context"
	"math"
	"math/rand/v2"
	"time"
)

// next returns a random login of those in use, or a new one, which replaces the oldest.
func (f *fleet) next() string {
	f.checks++
	if f.checks%requestsPerLogin != 0 {
		return f.logins[rand.IntN(len(f.logins))]
	}
	oldest := f.checks / requestsPerLogin % len(f.logins)
	f.logins[oldest] = newLogin().words()
	return f.logins[oldest]
}

// fillCaches sends the traffic of a login's whole life at once. From then on the share of cached tokens is steady.
func (f *fleet) fillCaches(ctx context.Context) error {
	lines := make([][]string, len(f.workers))
	for check := range fleetLogins * requestsPerLogin {
		i := check % len(lines)
		lines[i] = append(lines[i], f.next())
	}
	return inParallel(ctx, len(lines), func(i int) error { return f.workers[i].check(1, len(lines[i]), lines[i]...) })
}

// load sends tokens to a fleet for a span of time, and returns their number. In a dry run none is checked.
type load func(f *fleet, span time.Duration, dry bool) (tokens int, err error)

// spreadChecks sends checks to the workers in turn, as a round-robin load balancer does. Each logout ends the long
// polls of all libraries.
func spreadChecks(f *fleet, span time.Duration, dry bool) (int, error) {
	each := max(int(span.Seconds()*fleetRate)/len(f.workers), 1)
	logins := make([]string, each*len(f.workers))
	for i := range logins {
		logins[i] = f.next()
	}

	_, err := openLoop(len(logins), fleetRate, func(i int) error {
		w := f.workers[i%len(f.workers)]
		if dry {
			return w.check(0, 0, logins[i])
		}
		if i%checksPerLogout == 0 {
			if err := f.revoke(newLogin()); err != nil {
				return err
			}
		}
		return w.check(1, 1, logins[i])
	})
	return len(logins), err
}

// newTokens keeps the callers of one worker busy with tokens that it has not seen.
func newTokens(callers int) load { return tokensFrom(newLogins, callers) }

// tokensFrom keeps the callers of one worker busy with the logins that next makes.
func tokensFrom(next func(count int) []string, callers int) load {
	const perLine = 128
	return func(f *fleet, span time.Duration, dry bool) (tokens int, err error) {
		for began := time.Now(); err == nil && time.Since(began) < span; tokens += perLine {
			if dry {
				err = f.workers[0].check(0, 0, next(perLine)...)
			} else {
				err = f.workers[0].check(callers, perLine, next(perLine)...)
			}
		}
		f.checks += tokens
		return tokens, err
	}
}

// overhead returns the CPU time that a worker needs for a token without checking it. It is the least of some dry runs,
// because a JIT compiler may still be at work in others.
func (f *fleet) overhead(run load, span time.Duration) (float64, error) {
	least := math.Inf(1)
	for range 5 {
		values, err := f.cost(run, span, true)
		if err != nil {
			return 0, err
		}
		least = min(least, values[cpu]-values[serverCPU])
	}
	return least, nil
}

func (f *fleet) turn(run load, overhead float64) func(time.Duration) (sample, error) {
	return func(span time.Duration) (sample, error) {
		values, err := f.cost(run, span, false)
		if err != nil {
			return sample{}, err
		}
		values[cpu] = max(values[cpu]-overhead, values[serverCPU]) // a cached check can vanish in the noise
		return sample{values: values}, nil
	}
}

// cost runs a load, and returns what it has taken for each token.
func (f *fleet) cost(run load, span time.Duration, dry bool) (map[metric]float64, error) {
	var pids []int
	for _, w := range f.workers[:min(f.timed, len(f.workers))] {
		pids = append(pids, w.cmd.Process.Pid)
	}

	timed, server := workTime(pids), cpuTime([]int{f.pid})
	tokens, err := run(f, span, dry)
	if err != nil {
		return nil, err
	}
	timed, server = workTime(pids)-timed, cpuTime([]int{f.pid})-server

	all := server + timed*time.Duration(len(f.workers))/time.Duration(len(pids))
	n := float64(tokens)
	return map[metric]float64{cpu: all.Seconds() / n, serverCPU: server.Seconds() / n}, nil
}
