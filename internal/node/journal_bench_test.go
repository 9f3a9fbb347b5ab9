package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

// BenchmarkStart measures the time from New until the node is ready, for a journal with millions of records whose files
// are in the page cache.
func BenchmarkStart(b *testing.B) {
	for _, records := range []int{1_000_000, 10_000_000} {
		if testing.Short() && records > 1_000_000 {
			continue
		}
		b.Run(fmt.Sprint(records), func(b *testing.B) {
			cfg := Config{Name: "n1", Key: testKey, Dir: b.TempDir(), Clock: clocktest.New(start)}
			n, stop := runBenchNode(b, cfg)
			mustWrite(b, n, deny(b, "j1"))
			stop()
			addRecordCopies(b, cfg.Dir, records)

			b.ResetTimer()
			for range b.N {
				n, stop := runBenchNode(b, cfg)
				b.StopTimer()
				if got := n.Status().Table.Items; got < records {
					b.Fatalf("the table has %d records, want at least %d", got, records)
				}
				stop()
				b.StartTimer()
			}
			b.ReportMetric(b.Elapsed().Seconds()/float64(b.N), "s/start")
		})
	}
}

// addRecordCopies appends copies of the journal's first record to it, each with a random fingerprint.
func addRecordCopies(b *testing.B, dir string, records int) {
	b.Helper()
	j, err := journal.Open(journal.Config{Dir: dir, RecordSize: entrySize, KeyID: uint64(testKey.ID())})
	if err != nil {
		b.Fatalf("journal.Open: %v", err)
	}
	var template []byte
	keepFirst := func(r []byte) error {
		template = append([]byte{}, r[:entrySize]...)
		return nil
	}
	if _, err := j.Replay(b.Context(), keepFirst, nil); err != nil {
		b.Fatalf("Replay: %v", err)
	}

	ctx, cancel := context.WithCancel(b.Context())
	done := make(chan error, 1)
	go func() { done <- j.Run(ctx) }()
	rng := rand.NewChaCha8([32]byte{1})
	const batch = 10_000
	for range records / batch {
		all := make([]byte, 0, batch*entrySize)
		for range batch {
			all = append(all, template...)
			_, _ = rng.Read(all[len(all)-entrySize:][:16]) // the fingerprint
		}
		if err := j.Append(ctx, &journal.Batch{Records: all}); err != nil {
			b.Fatalf("Append: %v", err)
		}
	}

	cancel()
	if err := <-done; err != nil {
		b.Fatalf("Run: %v", err)
	}
	if err := j.Close(); err != nil {
		b.Fatalf("Close: %v", err)
	}
}

// runBenchNode runs a node until it is ready, and returns it with a function that stops and closes it.
func runBenchNode(b *testing.B, cfg Config) (*Node, func()) {
	b.Helper()
	n, err := New(cfg)
	if err != nil {
		b.Fatalf("New: %v", err)
	}

	ctx, cancel := context.WithCancel(b.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	for len(n.Ready()) > 0 {
		select {
		case err := <-done:
			b.Fatalf("Run() = %v before the node was ready, want it to keep running", err)
		case <-time.After(time.Millisecond):
		}
	}

	return n, func() {
		cancel()
		if err := <-done; err != nil {
			b.Fatalf("Run: %v", err)
		}
		if err := n.Close(); err != nil {
			b.Fatalf("Close: %v", err)
		}
	}
}
