package wait

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// recorder keeps the message of a failure instead of ending the test.
type recorder struct {
	testing.TB
	failure string
}

func (r *recorder) Fatalf(format string, args ...any) { r.failure = fmt.Sprintf(format, args...) }

// For returns as soon as the condition is true, and does not call it again.
func TestForStopsWhenTheConditionHolds(t *testing.T) {
	calls := 0
	For(t, time.Minute, "the third call", func() bool {
		calls++
		return calls == 3
	})
	if calls != 3 {
		t.Errorf("For made %d calls, want 3", calls)
	}
}

// If the condition stays false, For fails the test with the timeout and what it has waited for.
func TestForFailsAfterTheTimeout(t *testing.T) {
	r := &recorder{TB: t}
	For(r, time.Millisecond, "the node is ready", func() bool { return false })
	if want := "timed out after 1ms waiting until the node is ready"; r.failure != want {
		t.Errorf("For failed with %q, want %q", r.failure, want)
	}
}

// After the timeout, the failure of ForSuccess includes the last error.
func TestForSuccessReportsTheError(t *testing.T) {
	r := &recorder{TB: t}
	ForSuccess(r, time.Millisecond, "the node answers", func() error { return errors.New("refused") })
	if want := "timed out after 1ms waiting until the node answers: refused"; r.failure != want {
		t.Errorf("ForSuccess failed with %q, want %q", r.failure, want)
	}
}
