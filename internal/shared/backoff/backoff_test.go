package backoff_test

import (
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/backoff"
)

// The pause doubles up to its maximum, and no number of retries makes it overflow.
func TestPauseDoublesUpToMax(t *testing.T) {
	e := backoff.Exponential{Min: time.Second, Max: 5 * time.Second}
	for retry, seconds := range map[int]time.Duration{-1: 1, 0: 1, 1: 2, 2: 4, 3: 5, 40: 5, 64: 5, 1 << 30: 5} {
		want := seconds * time.Second
		if got := e.Limit(retry); got != want {
			t.Errorf("Limit(%d) = %s, want %s", retry, got, want)
		}
		if got := e.Delay(retry); got < want/2 || got > want {
			t.Errorf("Delay(%d) = %s, want %s to %s", retry, got, want/2, want)
		}
	}
}
