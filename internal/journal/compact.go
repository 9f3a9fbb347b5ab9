package journal

import (
	"context"
	"maps"
	"slices"
)

// Squeeze is a full compaction: it rewrites all records, and drops those that have expired or that Config.Live rejects.
// Call it when many records have been superseded. Expire usually keeps those until their deadlines, because it calls
// Live only when it copies a record. Concurrency and errors are as for [Journal.Expire].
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

// partitionAll closes the active segment, and moves the live records of all segments into expiry files.
func (j *Journal) partitionAll(ctx context.Context, now int64) error {
	// A request to rotate is answered before the rotation happens. So follow it with an empty request, which is
	// answered only after the old segment has been closed.
	for _, c := range []*controlRequest{{rotate: true}, {}} {
		if err := j.commitControl(c); err != nil {
			return err
		}
	}

	j.mu.Lock()
	left := slices.Clone(j.closedSegments)
	j.mu.Unlock()

	// partitionSegments holds all records in memory, so pass it at most maxPartitionBytes of segments at a time.
	for len(left) > 0 {
		n := 1
		size := left[0].end
		for ; n < len(left) && size+left[n].end <= maxPartitionBytes; n++ {
			size += left[n].end
		}
		if err := j.partitionSegments(ctx, left[:n], now); err != nil {
			return err
		}
		left = left[n:]
	}
	return nil
}
