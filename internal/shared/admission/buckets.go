package admission

import (
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// MaxBuckets is the number of keys that a [Buckets] counts separately.
const MaxBuckets = 4096

// Buckets is a rate limiter with one token bucket for each key. When it holds [MaxBuckets] buckets, it drops the full
// ones, because a new bucket starts full anyway. If none is full, further keys share one overflow bucket. It may be
// used concurrently, and the zero Buckets is ready for use.
type Buckets[K comparable] struct {
	mu       sync.Mutex
	buckets  map[K]*rate.Limiter
	overflow *rate.Limiter // shared by the keys for which buckets has no room
}

// Take takes n tokens from the bucket of a key, or none. In the second case wait is the time until n are available.
// Take first sets the bucket's rate and burst to the given values.
func (r *Buckets[K]) Take(key K, perSecond rate.Limit, burst, n int, now time.Time) (wait time.Duration, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := r.bucket(key, perSecond, burst, now)
	if b.Limit() != perSecond || b.Burst() != burst {
		b.SetLimitAt(now, perSecond)
		b.SetBurstAt(now, burst)
	}
	if b.AllowN(now, n) {
		return 0, true
	}
	return time.Duration((float64(n) - b.TokensAt(now)) / float64(perSecond) * float64(time.Second)), false
}

// GiveBack refunds n tokens that were taken from the bucket of a key.
func (r *Buckets[K]) GiveBack(key K, n int, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := r.buckets[key]
	if b == nil {
		b = r.overflow
	}
	if b != nil { // nil: the bucket refilled and was dropped
		b.AllowN(now, -n)
	}
}

// bucket returns the bucket of a key, and creates it if necessary. r.mu must be held.
func (r *Buckets[K]) bucket(key K, perSecond rate.Limit, burst int, now time.Time) *rate.Limiter {
	if b := r.buckets[key]; b != nil {
		return b
	}

	if len(r.buckets) >= MaxBuckets {
		for k, b := range r.buckets {
			if b.TokensAt(now) >= float64(b.Burst()) {
				delete(r.buckets, k)
			}
		}
	}

	b := rate.NewLimiter(perSecond, burst)
	switch {
	case len(r.buckets) < MaxBuckets:
		if r.buckets == nil {
			r.buckets = map[K]*rate.Limiter{}
		}
		r.buckets[key] = b
	case r.overflow == nil:
		r.overflow = b
	default:
		return r.overflow
	}
	return b
}
