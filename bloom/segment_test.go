package bloom

import (
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// line returns the line of segment that the hash lo selects.
func line(segment []uint64, lo uint64) *[SegmentLine]uint64 {
	return (*[SegmentLine]uint64)(segment[SegmentIndex(lo, uint64(len(segment)/SegmentLine)):])
}

// A segment (a blocked Bloom filter) has no false negatives, and about one false positive in 230, as SegmentBits
// documents.
func TestSegmentHasTheDocumentedErrorRates(t *testing.T) {
	const keys = 20_000
	segment := make([]uint64, (keys*SegmentBits+511)/512*SegmentLine) // rounded up to lines of 512 bits
	r := rand.New(rand.NewPCG(1, 2))
	type hashes struct{ hi, lo uint64 }
	added := make([]hashes, keys)
	for i := range added {
		added[i] = hashes{hi: r.Uint64(), lo: r.Uint64()}
		SegmentAdd(line(segment, added[i].lo), added[i].hi)
	}

	for _, k := range added {
		if !SegmentHas(line(segment, k.lo), k.hi) {
			t.Fatalf("SegmentHas(added key %x) = false, want true", k)
		}
	}

	const probes = 200_000
	maybe := 0
	for range probes {
		if SegmentHas(line(segment, r.Uint64()), r.Uint64()) {
			maybe++
		}
	}
	if rate := float64(maybe) / probes; rate > 1.0/180 || rate < 1.0/400 {
		t.Fatalf("SegmentHas has one false positive in %.0f, want one in 180 to 400", 1/rate)
	}
}

// SegmentIndex returns the start of one of the lines, even for the smallest and the largest hash.
func TestSegmentIndexIsWithinTheSegment(t *testing.T) {
	for _, lines := range []uint64{1, 2, 3, 1000} {
		for _, lo := range []uint64{0, 1, 1 << 63, ^uint64(0)} {
			if i := SegmentIndex(lo, lines); i%SegmentLine != 0 || i/SegmentLine >= lines {
				t.Fatalf("SegmentIndex(%#x, %d) = %d, want the first word of one of the lines", lo, lines, i)
			}
		}
	}
}

// SegmentFill sets the same bits as SegmentAdd, so SegmentHas finds the keys of both.
func TestSegmentFillSetsTheBitsOfSegmentAdd(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	for range 100 {
		var filled, added [SegmentLine]uint64
		for range 10 {
			hi := r.Uint64()
			SegmentFill(&filled, hi)
			SegmentAdd(&added, hi)
			if filled != added {
				t.Fatalf("SegmentFill(%#x) leaves the line %x, want %x like SegmentAdd", hi, filled, added)
			}
		}
	}
}

// Concurrent calls of SegmentAdd for one line lose no key.
//
// A bit can be lost only when one writer gets in the way of another, which is rare on a busy machine. So the test has
// no fixed number of rounds, and runs until it has seen enough such overlaps. A load and a store in place of the atomic
// OR lose a bit in about one of twenty. If the machine cannot provide enough, the test ends without a failure.
func TestConcurrentSegmentAddsLoseNoKey(t *testing.T) {
	const enoughOverlaps = 1000
	giveUp := time.Now().Add(10 * time.Second)

	for overlaps := int64(0); overlaps < enoughOverlaps && time.Now().Before(giveUp); {
		lines := make([][SegmentLine]uint64, 1<<13)
		overlaps += addConcurrently(lines)

		for key := range uint64(len(lines) * keysPerLine) {
			if !SegmentHas(&lines[key/keysPerLine], key) {
				t.Fatalf("SegmentHas(key %d) after concurrent calls of SegmentAdd = false, want true", key)
			}
		}
		if min(runtime.NumCPU(), runtime.GOMAXPROCS(0)) == 1 {
			break
		}
	}
}

// keysPerLine is low enough that a later key seldom sets a lost bit again.
const keysPerLine = 8

// addConcurrently adds the keys from 0 on to lines, keysPerLine to each. Its writers draw the keys from one counter,
// which keeps them at the same line. It returns how often another writer drew a key between two keys of a writer.
func addConcurrently(lines [][SegmentLine]uint64) int64 {
	var drawn atomic.Uint64
	var overlaps atomic.Int64
	draw := func() uint64 { return drawn.Add(1) - 1 }

	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for key := draw(); key < uint64(len(lines)*keysPerLine); {
				SegmentAdd(&lines[key/keysPerLine], key)

				next := draw()
				if next != key+1 {
					overlaps.Add(1)
				}
				key = next
			}
		})
	}
	wg.Wait()
	return overlaps.Load()
}
