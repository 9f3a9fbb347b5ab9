package node

import (
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/ttlstore"
)

// BenchmarkWrite measures new revocations in calls of one and of MaxBatch requests, on a node without a disk.
func BenchmarkWrite(b *testing.B) {
	for _, size := range []int{1, MaxBatch} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			n, stop := runBenchNode(b, Config{
				Name: "n1", Key: testKey, Durability: DurabilityMemory, Store: ttlstore.Config{MaxItems: 1 << 24},
			})
			defer stop()
			requests := make([]revocation.Request, size)
			next := 0

			b.ReportAllocs()
			for b.Loop() {
				for i := range requests {
					m, err := revocation.NewMatch(map[string]revocation.Value{
						"iss": revocation.String("i"), "jti": revocation.Int(int64(next)),
					})
					if err != nil {
						b.Fatalf("revocation.NewMatch: %v", err)
					}
					requests[i] = revocation.Request{Match: m}
					next++
				}
				results, _, err := n.Write(b.Context(), requests, WriteOptions{})
				if err != nil || results[0].Err != nil {
					b.Fatalf("Write = %+v, %v; want no error", results, err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(next), "ns/request")
		})
	}
}

// BenchmarkWriters measures 64 concurrent callers on a node with a journal. Each writes one new revocation at a time.
func BenchmarkWriters(b *testing.B) {
	n, stop := runBenchNode(b, Config{
		Name: "n1", Key: testKey, Dir: b.TempDir(), Store: ttlstore.Config{MaxItems: 1 << 24},
	})
	defer stop()
	var next atomic.Int64

	b.ReportAllocs()
	b.SetParallelism(64 / runtime.GOMAXPROCS(0))
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			m, err := revocation.NewMatch(map[string]revocation.Value{
				"iss": revocation.String("i"), "jti": revocation.Int(next.Add(1)),
			})
			if err != nil {
				b.Errorf("revocation.NewMatch: %v", err)
				return
			}
			results, _, err := n.Write(b.Context(), []revocation.Request{{Match: m}}, WriteOptions{})
			if err != nil || results[0].Err != nil {
				b.Errorf("Write = %+v, %v; want no error", results, err)
				return
			}
		}
	})
}
