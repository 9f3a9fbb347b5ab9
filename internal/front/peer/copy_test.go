package peer

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// A lagging node disconnects (sheds) a client only after that client has finished copying the table.
func TestLaggingNodeKeepsClientUntilTableIsCopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shed, s := make(chan struct{}), new(session)
		s.lastCopyAt.Store(time.Now().UnixMilli())
		ended := make(chan error, 1)
		go func() { ended <- s.awaitCloseReason(t.Context(), nil, shed) }()

		// Ask for the disconnect while a copy is running. A copy counts as running as long as a large message is sent
		// at least every maxCopyPause; lastCopyAt is the time of the last one.
		close(shed)
		for range 100 {
			time.Sleep(maxCopyPause / 2) // virtual time
			s.lastCopyAt.Store(time.Now().UnixMilli())
		}
		if len(ended) > 0 {
			t.Fatalf("awaitCloseReason returned %v during the copy, want it to wait", <-ended)
		}

		// No more large messages are sent, so the session ends.
		if err := <-ended; !errors.Is(err, errLagging) {
			t.Fatalf("awaitCloseReason after the copy = %v, want %v", err, errLagging)
		}
	})
}
