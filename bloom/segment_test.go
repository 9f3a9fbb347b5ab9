package bloom

import (
	"math/rand/v2"
	"testing"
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
