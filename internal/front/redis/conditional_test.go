package redis

import (
	"testing"
	"testing/synctest"
)

// Waiting for a locked id times out, and the waiter that gave up does not hold the lock afterwards.
func TestIDLockTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := newIDLocks()
		unlock := locks.lock("canary")
		// lock returns nil after lockTimeout, which passes at once in synctest's virtual time.
		if locks.lock("canary") != nil {
			t.Fatal("lock of a locked id succeeded, want a timeout")
		}

		unlock()
		if locks.lock("canary") == nil {
			t.Fatal("lock after unlock timed out, want success")
		}
	})
}
