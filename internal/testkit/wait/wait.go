// Package wait polls until a condition holds. It is for tests of real sockets and processes; in a synctest bubble it
// polls in virtual time.
package wait

import (
	"errors"
	"testing"
	"time"
)

var errFalse = errors.New("the condition is still false")

// For calls ok every millisecond until it returns true. After the timeout it ends the test with a message that
// includes what, such as "the node is ready".
func For(t testing.TB, timeout time.Duration, what string, ok func() bool) {
	t.Helper()
	err := Poll(timeout, time.Millisecond, func() error {
		if !ok() {
			return errFalse
		}
		return nil
	})
	if err != nil {
		t.Fatalf("timed out after %s waiting until %s", timeout, what)
	}
}

// ForSuccess is like [For] for a call that costs more, such as a request. It calls try every 20 ms until it returns
// nil, and reports the last error.
func ForSuccess(t testing.TB, timeout time.Duration, what string, try func() error) {
	t.Helper()
	if err := Poll(timeout, 20*time.Millisecond, try); err != nil {
		t.Fatalf("timed out after %s waiting until %s: %v", timeout, what, err)
	}
}

// Poll calls try until it returns nil, and sleeps for interval between calls. After the timeout it returns the last
// error. Unlike [For], it may be called from any goroutine.
func Poll(timeout, interval time.Duration, try func() error) error {
	deadline := time.Now().Add(timeout)
	for {
		err := try()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(interval)
	}
}
