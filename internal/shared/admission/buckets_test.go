package admission

import (
	"testing"
	"time"
)

// Buckets are told apart up to a limit; one that is full goes to make room, and when none is, new keys share one.
func TestRates(t *testing.T) {
	var r Buckets[int]
	for k := range MaxBuckets {
		if _, ok := r.Take(k, 1, 2, 2, noon); !ok {
			t.Fatal(k)
		}
	}
	if _, ok := r.Take(-1, 1, 2, 2, noon); !ok {
		t.Error("the first beyond the limit")
	}
	if wait, ok := r.Take(-2, 1, 2, 1, noon); ok || wait != time.Second {
		t.Errorf("the second shares its bucket: %v, %v", wait, ok)
	}
	if len(r.buckets) != MaxBuckets {
		t.Errorf("%d buckets", len(r.buckets))
	}
	if wait, ok := r.Take(0, 1, 2, 1, noon.Add(time.Second/2)); ok || wait != time.Second/2 {
		t.Errorf("%v, %v", wait, ok)
	}
	if _, ok := r.Take(0, 1, 2, 1, noon.Add(2*time.Second)); !ok {
		t.Error("after two seconds there are two")
	}
	if wait, ok := r.Take(0, 1, 2, 2, noon.Add(2*time.Second)); ok || wait != time.Second {
		t.Errorf("%v, %v", wait, ok)
	}
	if _, ok := r.Take(-3, 1, 2, 2, noon.Add(2*time.Second)); !ok || len(r.buckets) != 2 { // and 0, of which some is taken
		t.Errorf("%v, %d buckets", ok, len(r.buckets))
	}
	// The limits are those of the last use.
	if _, ok := r.Take(-3, 10, 20, 11, noon.Add(3*time.Second)); ok {
		t.Error("more than there is")
	}
	if _, ok := r.Take(-3, 10, 20, 11, noon.Add(4*time.Second)); !ok {
		t.Error("a higher limit changes nothing")
	}
}
