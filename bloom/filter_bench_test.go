package bloom

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
)

func eachSize(b *testing.B, run func(b *testing.B, n uint64)) {
	sizes := []uint64{1_000_000, 10_000_000}
	if testing.Short() {
		sizes = []uint64{10_000}
	}
	for _, n := range sizes {
		b.Run(fmt.Sprint("n=", n), func(b *testing.B) { run(b, n) })
	}
}

// build returns a filter of n keys, with the parameters that a node uses.
func build(b *testing.B, n uint64) *Filter {
	f, rng := mustFromSize(b, 16*n, 11), rand.NewPCG(5, 6)
	for range n {
		f.Add(rng.Uint64(), rng.Uint64())
	}
	return f
}

func BenchmarkFilterBuild(b *testing.B) {
	eachSize(b, func(b *testing.B, n uint64) {
		for b.Loop() {
			build(b, n)
		}
	})
}

// This measures lookups of absent keys in a filter that has been received. Use -cpu 1,2 to see how they scale.
func BenchmarkFilterHas(b *testing.B) {
	eachSize(b, func(b *testing.B, n uint64) {
		f, err := ReadFrom(bytes.NewReader(encode(b, build(b, n))), MaxBits)
		if err != nil {
			b.Fatal(err)
		}
		b.ReportAllocs()
		b.ResetTimer()
		b.RunParallel(func(pb *testing.PB) {
			for hi, lo := rand.Uint64(), uint64(0); pb.Next(); lo++ {
				f.Has(hi, lo)
			}
		})
	})
}
