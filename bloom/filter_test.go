package bloom

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	library "github.com/bits-and-blooms/bloom/v3"
	"pgregory.net/rapid"
)

// key returns a key as the bytes that the library hashes.
func key(hi, lo uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, hi), lo)
}

func mustFromSize(tb testing.TB, m, k uint64) *Filter {
	tb.Helper()
	f, err := FromSize(m, k)
	if err != nil {
		tb.Fatal(err)
	}
	return f
}

func mustNew(tb testing.TB, n uint64, rate float64) *Filter {
	tb.Helper()
	f, err := New(n, rate)
	if err != nil {
		tb.Fatal(err)
	}
	return f
}

// A filter of any size has and counts every key that was added. For other keys it answers like a filter of the
// bits-and-blooms library.
func TestNoFalseNegatives(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		words := rapid.Uint64Range(1, 200).Draw(t, "words")
		f, err := FromSize(64*words, rapid.Uint64Range(1, MaxBitsPerKey).Draw(t, "k"))
		if err != nil {
			t.Fatal(err)
		}
		model := library.From(make([]uint64, f.M()/64), uint(f.K()))
		keys := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) [2]uint64 {
			return [2]uint64{rapid.Uint64().Draw(t, "hi"), rapid.Uint64().Draw(t, "lo")}
		}), 1, 100).Draw(t, "keys")

		added := keys[:len(keys)/2+1]
		for _, k := range added {
			f.Add(k[0], k[1])
			model.Add(key(k[0], k[1]))
		}

		for _, k := range added {
			if !f.Has(k[0], k[1]) {
				t.Fatalf("Has(added key %x) = false, want true", k)
			}
		}
		for _, k := range keys {
			if got, want := f.Has(k[0], k[1]), model.Test(key(k[0], k[1])); got != want {
				t.Fatalf("Has(%x) = %t, want %t like the library", k, got, want)
			}
		}
		if got := f.Meta().Count; got != uint64(len(added)) {
			t.Fatalf("Meta().Count = %d, want %d", got, len(added))
		}
	})
}

// The measured false positive rate is close to the one given to New, and to the filter's own estimate.
func TestFalsePositiveRateIsAsRequested(t *testing.T) {
	const probes = 1_000_000
	for _, test := range []struct {
		n    uint64
		rate float64
	}{{1000, 0.1}, {100_000, 0.01}, {100_000, 0.001}, {64, 0.05}} {
		// The rate of a small filter varies much with its keys, so take the mean of several filters.
		rounds := max(1, 10_000/int(test.n))
		found, estimated := 0, 0.0
		rng := rand.New(rand.NewPCG(3, 4))
		for range rounds {
			f := mustNew(t, test.n, test.rate)
			for range test.n {
				f.Add(rng.Uint64(), rng.Uint64())
			}
			for range probes / rounds {
				if f.Has(rng.Uint64(), rng.Uint64()) {
					found++
				}
			}
			estimated += f.FalsePositiveRate() / float64(rounds)
		}

		measured := float64(found) / probes
		if measured > 1.2*test.rate || measured < 0.5*test.rate {
			t.Errorf("%d keys: false positive rate %g, want %g", test.n, measured, test.rate)
		}
		if math.Abs(estimated-measured) > 0.1*measured {
			t.Errorf("%d keys: FalsePositiveRate() = %g, want within 10%% of %g", test.n, estimated, measured)
		}
	}
}

// FillRatio is the share of set bits. The estimated false positive rate is 0 for an empty filter and 1 for a full one.
func TestFillRatioCountsTheSetBits(t *testing.T) {
	f := mustFromSize(t, 640, 1)
	if f.FillRatio() != 0 || f.FalsePositiveRate() != 0 {
		t.Errorf("empty: FillRatio() = %g, FalsePositiveRate() = %g; want 0, 0", f.FillRatio(), f.FalsePositiveRate())
	}

	f.Add(1, 2)
	if got := f.FillRatio(); got != 1.0/640 {
		t.Errorf("one bit set: FillRatio() = %g, want 1/640", got)
	}

	f.bits.filter.BitSet().SetAll()
	if f.FillRatio() != 1 || f.FalsePositiveRate() != 1 {
		t.Errorf("full: FillRatio() = %g, FalsePositiveRate() = %g; want 1, 1", f.FillRatio(), f.FalsePositiveRate())
	}
}

// New takes the bits-and-blooms library's estimate of m (the number of bits) and k (the bits set per key), and rounds m
// up to a multiple of 64.
func TestNewSizesLikeTheLibrary(t *testing.T) {
	type size struct {
		n    uint64
		rate float64
	}
	sizes := []size{{1, MinRate}, {1, MaxRate}, {12345, 1e-6}}
	for n := range uint64(1000) {
		sizes = append(sizes, size{n + 1, 0.01})
	}

	for _, test := range sizes {
		f := mustNew(t, test.n, test.rate)
		m, k := library.EstimateParameters(uint(test.n), test.rate)
		roundedM := (uint64(m) + 63) / 64 * 64
		if f.M() != roundedM || f.K() != uint64(k) {
			t.Errorf("New(%d, %g) has m %d, k %d; want %d rounded up to 64, %d", test.n, test.rate, f.M(), f.K(), m, k)
		}
	}
}

// New refuses a number of keys or a rate that is out of range, and a pair that would need too many bits.
func TestNewRefusesInvalidSizes(t *testing.T) {
	for _, test := range []struct {
		n    uint64
		rate float64
	}{
		{0, 0.01},
		{MaxKeys + 1, 0.01},
		{MaxKeys, MinRate},
		{10, 0},
		{10, -1},
		{10, 0.51},
		{10, MinRate / 2},
		{10, math.NaN()},
		{10, math.Inf(1)},
	} {
		if f, err := New(test.n, test.rate); f != nil || !errors.Is(err, ErrSize) {
			t.Errorf("New(%d, %g) = %v, want ErrSize and no filter", test.n, test.rate, err)
		}
	}
}

// MaxKeys itself is within New's limit. A real filter for so many keys would take most of a gigabyte, so the test asks
// for one that needs too many bits, and looks at which limit the error names.
func TestNewAllowsMaxKeys(t *testing.T) {
	for n, want := range map[uint64]string{MaxKeys: " bits, limit", MaxKeys + 1: " keys, limit"} {
		if _, err := New(n, MinRate); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("New(%d, MinRate) = %v, want an error with %q", n, err, want)
		}
	}
}

// FromSize refuses a number of bits (m) that is out of range or not a multiple of 64, and a number of bits per key (k)
// that is out of range.
func TestFromSizeRefusesInvalidSizes(t *testing.T) {
	for _, test := range []struct{ m, k uint64 }{
		{0, 1}, {63, 1}, {65, 1}, {MaxBits + 64, 1}, {math.MaxUint64 &^ 63, 1}, {64, 0}, {64, MaxBitsPerKey + 1},
	} {
		if f, err := FromSize(test.m, test.k); f != nil || !errors.Is(err, ErrSize) {
			t.Errorf("FromSize(%d, %d) = %v, want ErrSize and no filter", test.m, test.k, err)
		}
	}
}

// The zero Filter answers "maybe" for every key, ignores Add, and cannot be written.
func TestZeroFilterExcludesNothing(t *testing.T) {
	var f Filter
	if !f.Has(1, 2) {
		t.Error("Has() = false, want true")
	}
	f.Add(1, 2)
	if f.FillRatio() != 0 || f.FalsePositiveRate() != 1 {
		t.Errorf("FillRatio() = %g, FalsePositiveRate() = %g; want 0, 1", f.FillRatio(), f.FalsePositiveRate())
	}
	if n, err := f.WriteTo(&bytes.Buffer{}); n != 0 || !errors.Is(err, ErrSize) {
		t.Errorf("WriteTo() = %d, %v; want 0, ErrSize", n, err)
	}
}

// Add and Has do not allocate while a filter is being filled.
func TestAddAndHasDoNotAllocate(t *testing.T) {
	f := mustNew(t, 1000, 0.01)
	lo := uint64(0)
	if got := testing.AllocsPerRun(1000, func() { lo++; f.Add(1, lo); f.Has(1, lo); f.Has(2, lo) }); got != 0 {
		t.Errorf("Add and Has allocate %g times, want 0", got)
	}
}

// Concurrent calls of Add, Has and WriteTo lose no key.
func TestConcurrentUseLosesNoKey(t *testing.T) {
	f := mustNew(t, 4000, 0.01)
	var wg sync.WaitGroup
	for w := range uint64(4) {
		wg.Go(func() {
			for i := range uint64(1000) {
				f.Add(w, i)
				if !f.Has(w, i) {
					t.Errorf("Has(%d, %d) right after Add = false, want true", w, i)
				}
			}
		})
	}

	// Meanwhile, each copy that is written must be a valid envelope.
	wg.Go(func() {
		for range 20 {
			f.SetLabel(7, 8)
			var b bytes.Buffer
			if _, err := f.WriteTo(&b); err != nil {
				t.Errorf("WriteTo() = %v, want nil", err)
			}
			g, err := ReadFrom(&b, ampleLimit)
			if err != nil {
				t.Errorf("ReadFrom() = %v, want nil", err)
				return
			}
			if fill, now := g.FillRatio(), f.FillRatio(); fill > now {
				t.Errorf("FillRatio() of a copy = %g, want at most the original's %g", fill, now)
			}
		}
	})
	wg.Wait()

	// In the end, the filter has and counts the 1000 keys of each of the four writers.
	for w := range uint64(4) {
		for i := range uint64(1000) {
			if !f.Has(w, i) {
				t.Fatalf("Has(%d, %d) in the end = false, want true", w, i)
			}
		}
	}
	if got := f.Meta().Count; got != 4000 {
		t.Errorf("Meta().Count = %d, want 4000", got)
	}
}
