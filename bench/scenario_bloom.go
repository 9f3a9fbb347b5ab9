package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"time"

	"github.com/revokd/revokd/bloom"
)

const (
	bloomTable  = "Bloom filter lookup, 1 M keys"
	blockedName = "the table's blocked filter"
	libraryName = "bits-and-blooms"
)

// measureBloom gives both filters the same keys, and each the size that a node gives it.
func measureBloom(ctx context.Context, r *rig) error {
	count := uint64(r.scaled(1_000_000))
	library, err := bloom.FromSize(16*count, 11) // as in internal/shared/view
	if err != nil {
		return err
	}
	lines := count * bloom.SegmentBits / (64 * bloom.SegmentLine)
	words := make([]uint64, lines*bloom.SegmentLine)
	line := func(hi uint64) *[bloom.SegmentLine]uint64 {
		return (*[bloom.SegmentLine]uint64)(words[bloom.SegmentIndex(hi, lines):])
	}
	blocked := func(hi, _ uint64) bool { return bloom.SegmentHas(line(hi), hi) }
	for range count {
		hi, lo := rand.Uint64(), rand.Uint64()
		library.Add(hi, lo)
		bloom.SegmentAdd(line(hi), hi)
		if !library.Has(hi, lo) || !blocked(hi, lo) {
			return errors.New("a filter misses a key")
		}
	}
	return r.takeTurns(ctx, bloomTable, 15, 30*time.Millisecond,
		contender{blockedName, absentKeys(blocked)}, contender{libraryName, absentKeys(library.Has)})
}

// absentKeys returns a turn on one core and then on all. It times batches, because the clock costs more than a lookup.
func absentKeys(has func(hi, lo uint64) bool) func(time.Duration) (sample, error) {
	const batch = 10_000
	lookups := func(int) error {
		key, hits := rand.Uint64(), 0
		for range batch {
			key = key*6364136223846793005 + 1 // an LCG costs next to nothing
			if has(key, ^key) {
				hits++
			}
		}
		if hits > batch/50 {
			return fmt.Errorf("%d false positives in %d lookups", hits, batch)
		}
		return nil
	}
	return func(span time.Duration) (sample, error) {
		one, err1 := closedLoop(1, lookups)(span)
		all, err2 := closedLoop(runtime.GOMAXPROCS(0), lookups)(span)
		return sample{values: map[metric]float64{
			mean:       quantile(one.latencies, 50).Seconds() / batch,
			throughput: all.values[throughput] * batch,
		}}, errors.Join(err1, err2)
	}
}
