package admission

import (
	"testing"
	"time"
)

// Buckets is a rate limiter with a token bucket for each of at most MaxBuckets keys. Further keys share one bucket.
// Buckets refill over time, at the rate that was last given, and full ones are dropped to make room for new keys.
func TestBucketsAreLimitedInNumber(t *testing.T) {
	const perSecond, burst = 1, 2

	// Create as many buckets as there is room for, with the keys from 0 up, and take both tokens from each.
	var r Buckets[int]
	for k := range MaxBuckets {
		if _, ok := r.Take(k, perSecond, burst, 2, noon); !ok {
			t.Fatalf("Take(key %d) was refused, want ok", k)
		}
	}

	// The keys -1 and -2 share the overflow bucket, so the first one empties it for the second.
	if _, ok := r.Take(-1, perSecond, burst, 2, noon); !ok {
		t.Error("Take(first key beyond the limit) was refused, want ok")
	}
	if wait, ok := r.Take(-2, perSecond, burst, 1, noon); ok || wait != time.Second {
		t.Errorf("Take(second key beyond the limit) = %v, %t; want 1s, false", wait, ok)
	}
	if len(r.buckets) != MaxBuckets {
		t.Errorf("there are %d buckets, want %d", len(r.buckets), MaxBuckets)
	}

	// The bucket of key 0 refills over time.
	if wait, ok := r.Take(0, perSecond, burst, 1, noon.Add(time.Second/2)); ok || wait != time.Second/2 {
		t.Errorf("Take(1 token) after 0.5s = %v, %t; want 500ms, false", wait, ok)
	}
	if _, ok := r.Take(0, perSecond, burst, 1, noon.Add(2*time.Second)); !ok {
		t.Error("Take(1 token) after 2s was refused, want ok")
	}
	if wait, ok := r.Take(0, perSecond, burst, 2, noon.Add(2*time.Second)); ok || wait != time.Second {
		t.Errorf("Take(2 more tokens) = %v, %t; want 1s, false", wait, ok)
	}

	// All other buckets are full again, so a new key drops them.
	if _, ok := r.Take(-3, perSecond, burst, 2, noon.Add(2*time.Second)); !ok || len(r.buckets) != 2 {
		t.Errorf("Take(new key) = %t with %d buckets, want true with 2", ok, len(r.buckets))
	}

	// A higher rate is not retroactive: the bucket has gained 1 token at the old rate, and gains 10 in the next second.
	const fasterRate, largerBurst = 10, 20
	if _, ok := r.Take(-3, fasterRate, largerBurst, 11, noon.Add(3*time.Second)); ok {
		t.Error("Take(11 tokens) succeeded as the rate was raised, want a refusal")
	}
	if _, ok := r.Take(-3, fasterRate, largerBurst, 11, noon.Add(4*time.Second)); !ok {
		t.Error("Take(11 tokens) was refused a second after the rate was raised to 10, want ok")
	}
}

// A refund goes to the bucket that was charged, also if that is the shared one.
func TestGiveBackFindsTheOverflowBucket(t *testing.T) {
	var r Buckets[int]
	r.GiveBack(0, 1, noon) // there is no bucket yet
	for k := range MaxBuckets + 1 {
		r.Take(k, 1, 1, 1, noon)
	}

	r.GiveBack(MaxBuckets, 1, noon)
	if _, ok := r.Take(MaxBuckets, 1, 1, 1, noon); !ok {
		t.Error("Take(key beyond the limit) after its refund was refused, want ok")
	}
}

// A lower rate applies at once, also if the burst stays the same, as it does for all rates below minBurst.
func TestBucketFollowsANewRate(t *testing.T) {
	var r Buckets[int]
	r.Take(0, 10, 10, 5, noon)
	r.Take(0, 1, 10, 5, noon)
	if _, ok := r.Take(0, 1, 10, 2, noon.Add(time.Second)); ok {
		t.Error("Take(2 tokens) a second after the rate was lowered to 1 succeeded, want a refusal")
	}
}

func TestBucketFollowsANewBurst(t *testing.T) {
	var r Buckets[int]
	r.Take(0, 1, 10, 1, noon)
	if _, ok := r.Take(0, 1, 2, 3, noon); ok {
		t.Error("Take(3 tokens) as the burst was lowered to 2 succeeded, want a refusal")
	}
}
