package main

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// clockCost is the median time between two readings of the clock. It is subtracted from each timing.
var clockCost = sync.OnceValue(func() time.Duration {
	costs := make([]time.Duration, 100_000)
	for i := range costs {
		costs[i] = time.Since(time.Now())
	}
	return quantile(costs, 50)
})

var errNotActive = errors.New("a token that was not revoked is not active")

// reader checks the probes in a circle. A turn goes on where the last one ended, since that has filled the CPU cache.
type reader struct {
	store
	probes []probe
	next   int
}

// timeNext returns how long the next n checks take. Their tokens are touched before the clock starts.
func (r *reader) timeNext(n int) (time.Duration, error) {
	if r.next+n > len(r.probes) {
		r.next = 0
	}
	batch, cost := r.probes[r.next:r.next+n], clockCost()
	r.next += n
	for i := range batch {
		batch[i].touch()
	}
	began := time.Now()
	for i := range batch {
		if r.check(&batch[i]) != revocation.Active {
			return 0, errNotActive
		}
	}
	return max(1, time.Since(began)-cost), nil
}

// timeWhile times single checks, at least one.
func (r *reader) timeWhile(more func() bool) ([]time.Duration, error) {
	latencies := make([]time.Duration, 0, probeCount)
	for len(latencies) == 0 || more() {
		took, err := r.timeNext(1)
		if err != nil {
			return nil, err
		}
		latencies = append(latencies, took)
	}
	return latencies, nil
}

// inParallel runs f on n copies of the reader. They start far apart, so that no core fills the cache for another.
func (r *reader) inParallel(n int, f func(i int, r *reader) error) error {
	var wg sync.WaitGroup
	var failure firstError
	first := r.next
	for i := range n {
		wg.Go(func() {
			var own struct {
				reader
				_ [128]byte // against false sharing
			}
			own.reader = reader{r.store, r.probes, (first + i*len(r.probes)/n) % len(r.probes)}
			failure.set(f(i, &own.reader))
			if i == 0 {
				r.next = own.next
			}
		})
	}
	wg.Wait()
	return failure.get()
}

// singly is a turn that times single checks.
func (r *reader) singly(_ context.Context, span time.Duration) (sample, error) {
	began := time.Now()
	latencies, err := r.timeWhile(func() bool { return time.Since(began) < span })
	return sample{latencies: latencies}, err
}

// whileCached is inLoop after a check of every probe. That fills the store's cache, and gives a slow store as warm a
// CPU cache as a fast one.
func (r *reader) whileCached(ctx context.Context, span time.Duration) (sample, error) {
	if r.name != redisName { // it has no cache, and would take long
		if _, err := r.timeNext(len(r.probes)); err != nil {
			return sample{}, err
		}
	}
	return r.inLoop(ctx, span)
}

// inLoop is a turn that times single checks, and then the throughput on all cores.
func (r *reader) inLoop(ctx context.Context, span time.Duration) (sample, error) {
	const batch = 32 // its tokens fit the L1 cache
	single, err := r.singly(ctx, span)
	if err != nil {
		return sample{}, err
	}
	var perSecond atomic.Int64
	began := time.Now()
	err = r.inParallel(runtime.GOMAXPROCS(0), func(_ int, r *reader) error {
		checks, busy := 0, time.Duration(0)
		for ; checks == 0 || time.Since(began) < span; checks += batch {
			took, err := r.timeNext(batch)
			if err != nil {
				return err
			}
			busy += took
		}
		perSecond.Add(int64(float64(checks) / busy.Seconds()))
		return nil
	})
	return sample{single.latencies, map[metric]float64{throughput: float64(perSecond.Load())}}, err
}

// withPauses is a turn that spins for a millisecond between checks, as a service does that is busy with other work.
func (r *reader) withPauses(_ context.Context, span time.Duration) (sample, error) {
	began := time.Now()
	latencies, err := r.timeWhile(func() bool {
		for last := time.Now(); time.Since(last) < time.Millisecond; {
		}
		return time.Since(began) < span
	})
	return sample{latencies: latencies}, err
}

// afterSleep is a turn that gives up the core for a millisecond between checks, as an idle service does.
func (r *reader) afterSleep(_ context.Context, span time.Duration) (sample, error) {
	t, err := newTimer()
	if err != nil {
		return sample{}, err
	}
	defer t.Close()
	var failure error
	began := time.Now()
	latencies, err := r.timeWhile(func() bool {
		failure = t.sleepUntil(time.Now().Add(time.Millisecond))
		return failure == nil && time.Since(began) < span
	})
	return sample{latencies: latencies}, cmp.Or(err, failure)
}

// withWriter is a turn in which two readers time single checks until the store has a writer's revocations.
func (r *reader) withWriter(ctx context.Context, span time.Duration) (sample, error) {
	const readers = 2
	// Readers never block. Without spare threads, the writer and replication would run only when Go preempts one.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(max(runtime.GOMAXPROCS(0), readers+2)))
	written := make(chan error, 1)
	go func() { written <- r.store.writeFor(ctx, span) }()
	latencies := make([][]time.Duration, readers)
	err := r.inParallel(readers, func(i int, r *reader) (err error) {
		latencies[i], err = r.timeWhile(func() bool { return len(written) == 0 })
		return err
	})
	return sample{latencies: slices.Concat(latencies...)}, cmp.Or(err, <-written)
}

// writeFor revokes 1 000 tokens a second, and returns when the store rejects them all.
func (s store) writeFor(ctx context.Context, span time.Duration) error {
	const perSecond = 1000
	_, err := openLoop(int(span*perSecond/time.Second), perSecond, func(int) error {
		l := newLogin()
		if err := s.revoke(l[tokenShape]); err != nil {
			return err
		}
		return until(ctx, func() error { return s.rejects(l) })
	})
	return err
}
