package bloom

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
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

// mustNew returns a filter whose false positive rate is about rate after n keys.
func mustNew(tb testing.TB, n uint64, rate float64) *Filter {
	tb.Helper()
	m, k := library.EstimateParameters(uint(n), rate)
	return mustFromSize(tb, (uint64(m)+63)&^63, uint64(k))
}

// setBits returns the number of bits that are set in f.
func setBits(f *Filter) uint {
	f.bits.mu.Lock()
	defer f.bits.mu.Unlock()
	return f.bits.filter.BitSet().Count()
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
		model := library.From(make([]uint64, f.M()/64), uint(f.k))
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

// The measured false positive rate is close to the one that the filter was sized for.
func TestFalsePositiveRateIsAsRequested(t *testing.T) {
	const probes = 1_000_000
	for _, test := range []struct {
		n    uint64
		rate float64
	}{{1000, 0.1}, {100_000, 0.01}, {100_000, 0.001}, {64, 0.05}} {
		// The rate of a small filter varies much with its keys, so take the mean of several filters.
		rounds := max(1, 10_000/int(test.n))
		found := 0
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
		}

		measured := float64(found) / probes
		if measured > 1.2*test.rate || measured < 0.5*test.rate {
			t.Errorf("%d keys: false positive rate %g, want %g", test.n, measured, test.rate)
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
			if fill, now := setBits(g), setBits(f); fill > now {
				t.Errorf("a copy has %d bits set, want at most the original's %d", fill, now)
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
