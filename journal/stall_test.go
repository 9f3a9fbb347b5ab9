package journal

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// Merging a large batch on a starved CPU takes long, and says nothing about the disk.
func TestSlowCallbacksAreNoHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, err := Open(Config{
			Dir: t.TempDir(), RecordSize: 4,
			Assign:    func(*Batch) { time.Sleep(10 * time.Second) },        // twice the limit
			Committed: func(*Batch, error) { time.Sleep(10 * time.Second) }, // the same
		})
		if err != nil {
			t.Fatal(err)
		}
		defer j.Close()
		if _, err := j.Replay(t.Context(), func([]byte) error { return nil }, nil); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- j.Run(ctx) }()

		if err := j.Append(ctx, &Batch{Records: []byte("data")}); err != nil {
			t.Error(err)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
