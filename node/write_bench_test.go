package node

import (
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/ttlstore"
)

// BenchmarkWrite: requests that are new, in calls of one and of a thousand, on a node without a disk.
func BenchmarkWrite(b *testing.B) {
	for _, size := range []int{1, MaxBatch} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			n, stop := benchNode(b, Config{Name: "n1", Key: testKey, Durability: DurabilityMemory, Store: ttlstore.Config{MaxItems: 1 << 24}})
			defer stop()
			requests, next := make([]revocation.Request, size), 0
			b.ReportAllocs()
			for b.Loop() {
				for i := range requests {
					m, err := revocation.NewMatch(map[string]revocation.Value{"iss": revocation.String("i"), "jti": revocation.Int(int64(next))})
					if err != nil {
						b.Fatalf("revocation.NewMatch: %v", err)
					}
					requests[i], next = revocation.Request{Match: m}, next+1
				}
				if results, _, err := n.Write(b.Context(), requests, WriteOptions{}); err != nil || results[0].Err != nil {
					b.Fatal(results[0].Err, err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(next), "ns/request")
		})
	}
}

// BenchmarkWriters: 64 callers at once on a node with a journal, each with one new request at a time.
func BenchmarkWriters(b *testing.B) {
	n, stop := benchNode(b, Config{Name: "n1", Key: testKey, Dir: b.TempDir(), Store: ttlstore.Config{MaxItems: 1 << 24}})
	defer stop()
	var next atomic.Int64
	b.ReportAllocs()
	b.SetParallelism(64 / runtime.GOMAXPROCS(0))
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			m, err := revocation.NewMatch(map[string]revocation.Value{"iss": revocation.String("i"), "jti": revocation.Int(next.Add(1))})
			if err != nil {
				b.Errorf("revocation.NewMatch: %v", err)
				return
			}
			if results, _, err := n.Write(b.Context(), []revocation.Request{{Match: m}}, WriteOptions{}); err != nil || results[0].Err != nil {
				b.Error(results, err)
				return
			}
		}
	})
}
