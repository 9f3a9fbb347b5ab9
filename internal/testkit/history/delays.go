package history

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// delayHistogram is a histogram of propagation delays. Each check of an acknowledged revocation adds one sample: the
// revocation's age if the check still answered Active, and 0 if it answered Revoked. It is safe for concurrent use.
type delayHistogram struct {
	counts [4 * 64]atomic.Int64 // four buckets for each power of two, in microseconds
	worst  atomic.Int64
}

// bucketIndex returns the index of the bucket that counts d.
func bucketIndex(d time.Duration) int {
	us := uint64(d / time.Microsecond)
	if us < 4 {
		return int(us)
	}
	n := bits.Len64(us)
	return 4*(n-2) + int(us>>(n-3))&3
}

// bucketUpperBound returns the upper bound of a bucket.
func bucketUpperBound(b int) time.Duration {
	if b < 4 {
		return time.Duration(b) * time.Microsecond
	}
	return time.Duration((uint64(4+b%4)+1)<<(b/4-1)) * time.Microsecond
}

func (d *delayHistogram) observe(by time.Duration) {
	d.counts[bucketIndex(by)].Add(1)
	for {
		old := d.worst.Load()
		if int64(by) <= old || d.worst.CompareAndSwap(old, int64(by)) {
			return
		}
	}
}

// Delay has percentiles of how long after its acknowledgement by a quorum a revocation was still answered with Active.
// The percentiles are accurate to 25%, and Max is exact. It is 0 except in an outage, where MaxStaleness
// bounds it.
type Delay struct{ P50, P95, P99, P999, Max time.Duration }

func (d *delayHistogram) percentiles() (q Delay) {
	var counts [len(d.counts)]int64
	total := int64(0)
	for i := range counts {
		counts[i] = d.counts[i].Load()
		total += counts[i]
	}
	q.Max = time.Duration(d.worst.Load())

	for _, want := range []struct {
		share float64
		into  *time.Duration
	}{{0.50, &q.P50}, {0.95, &q.P95}, {0.99, &q.P99}, {0.999, &q.P999}} {
		left := int64(float64(total) * want.share)
		for i, n := range counts {
			left -= n
			if left < 0 {
				*want.into = min(bucketUpperBound(i), q.Max)
				break
			}
		}
	}
	return q
}
