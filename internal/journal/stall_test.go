package journal

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// Append fails if a disk operation hangs for 5 s. Time spent in the callbacks does not count towards that limit, so
// Append succeeds even if they take longer.
func TestSlowCallbacksAreNotReportedAsHangingDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, err := Open(Config{
			Dir: t.TempDir(), RecordSize: 4,
			Assign:    func(*Batch) { time.Sleep(10 * time.Second) },        // virtual: twice the limit for a hang
			Committed: func(*Batch, error) { time.Sleep(10 * time.Second) }, // likewise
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
			t.Errorf("Append() = %v, want nil", err)
		}
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run() = %v, want nil", err)
		}
	})
}
