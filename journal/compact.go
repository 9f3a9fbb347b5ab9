package journal

import (
	"context"
	"maps"
	"slices"
)

// Squeeze is a full compaction: it rewrites all records and drops those that have expired or that Config.Live rejects.
// Expire asks Live about most records only once, so a record that is replaced after that stays until its deadline. Call
// Squeeze when many records have been replaced. Its concurrency and errors are those of [Journal.Expire].
func (j *Journal) Squeeze(ctx context.Context, now int64) error {
	return j.runMaintenance(ctx, now, j.removeExpiredFiles, j.rewriteAll, j.partitionAll)
}

func (j *Journal) rewriteAll(ctx context.Context, now int64) error {
	buckets := j.filesByBucket()
	for _, b := range slices.SortedFunc(maps.Keys(buckets), compareBuckets) {
		if err := j.rewriteBucket(ctx, b, buckets[b], now); err != nil {
			return err
		}
	}
	return nil
}

// partitionAll closes the active segment, and sorts it and all before it into expiry files.
func (j *Journal) partitionAll(ctx context.Context, now int64) error {
	// The first commit returns before the new segment is begun. The second, empty one queues behind it, and so returns
	// only when the old segment is closed.
	for _, c := range []*controlRequest{{rotate: true}, {}} {
		if err := j.commitControl(c); err != nil {
			return err
		}
	}

	j.mu.Lock()
	left := slices.Clone(j.sealed)
	j.mu.Unlock()

	// Sort the segments in groups of up to partitionBytes, to bound the memory.
	for len(left) > 0 {
		n := 1
		size := left[0].end
		for ; n < len(left) && size+left[n].end <= partitionBytes; n++ {
			size += left[n].end
		}
		if err := j.partitionSegments(ctx, left[:n], now); err != nil {
			return err
		}
		left = left[n:]
	}
	return nil
}
