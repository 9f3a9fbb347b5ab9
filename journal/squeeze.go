package journal

import (
	"context"
	"maps"
	"slices"
)

// Squeeze writes all records again, and leaves out those that have expired or that Config.Live does not need. Expire
// asks about most records only once, so it keeps those that are replaced later. Squeeze is for a caller that knows
// that many have been. It runs and fails as [Journal.Expire] does.
func (j *Journal) Squeeze(ctx context.Context, now int64) error {
	return j.maintain(ctx, now, j.release, j.rewriteAll, j.sortAll)
}

func (j *Journal) rewriteAll(ctx context.Context, now int64) error {
	buckets := j.buckets()
	for _, b := range slices.SortedFunc(maps.Keys(buckets), compareBuckets) {
		if err := j.rewrite(ctx, b, buckets[b], now); err != nil {
			return err
		}
	}
	return nil
}

// sortAll closes the active segment, and sorts it and all before it into expiry files.
func (j *Journal) sortAll(ctx context.Context, now int64) error {
	// The segment is closed after the first commit has returned. The second one waits for that.
	for _, c := range []*control{{roll: true}, {}} {
		if err := j.commitControl(c); err != nil {
			return err
		}
	}
	j.mu.Lock()
	left := slices.Clone(j.sealed)
	j.mu.Unlock()
	for len(left) > 0 {
		n, size := 1, left[0].end
		for ; n < len(left) && size+left[n].end <= partitionBytes; n++ {
			size += left[n].end
		}
		if err := j.sort(ctx, left[:n], now); err != nil {
			return err
		}
		left = left[n:]
	}
	return nil
}
