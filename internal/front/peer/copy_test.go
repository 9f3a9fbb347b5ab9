package peer

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// A lagging node disconnects (sheds) a client only after that client has finished copying the table. A first copy may
// pause for longer than a later one.
func TestLaggingNodeKeepsClientUntilTableIsCopied(t *testing.T) {
	testShedAfterCopy(t, false, maxCopyPause)
	testShedAfterCopy(t, true, maxFirstCopyPause)
}

// testShedAfterCopy sheds a client whose copy may pause for up to pause.
func testShedAfterCopy(t *testing.T, first bool, pause time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		shed, s := make(chan struct{}), new(session)
		s.copying.Store(first)
		s.lastCopyAt.Store(time.Now().UnixMilli())
		ended := make(chan error, 1)
		go func() { ended <- s.awaitCloseReason(t.Context(), nil, shed) }()

		// Ask for the disconnect while a copy is running. A copy counts as running as long as a large message is sent
		// at least every pause; lastCopyAt is the time of the last one.
		close(shed)
		for range 100 {
			time.Sleep(pause / 2) // virtual time
			s.lastCopyAt.Store(time.Now().UnixMilli())
		}
		if len(ended) > 0 {
			t.Fatalf("awaitCloseReason returned %v during the copy, want it to wait", <-ended)
		}

		// No more large messages are sent, so the session ends.
		copied := time.Now()
		if err := <-ended; !errors.Is(err, errLagging) || time.Since(copied) > pause {
			t.Fatalf("awaitCloseReason = %v after %s of virtual time, want %v within %s",
				err, time.Since(copied), errLagging, pause)
		}
	})
}
