package redis

import (
	"testing"
	"testing/synctest"
)

func TestLockWaitEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := newIDLocks()
		unlock := locks.lock("canary")
		if locks.lock("canary") != nil {
			t.Fatal("two writes hold the lock")
		}
		unlock()
		if locks.lock("canary") == nil {
			t.Fatal("the write that gave up holds the lock")
		}
	})
}
