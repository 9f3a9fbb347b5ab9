package peer

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestShedWaitsForACopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shed, s := make(chan struct{}), new(session)
		s.lastCopyAt.Store(time.Now().UnixMilli())
		ended := make(chan error, 1)
		go func() { ended <- s.awaitEnd(t.Context(), nil, shed) }()
		close(shed)
		for range 100 {
			time.Sleep(maxCopyPause / 2) // virtual time
			s.lastCopyAt.Store(time.Now().UnixMilli())
		}
		if len(ended) > 0 {
			t.Fatal("the session has ended during the copy")
		}
		if err := <-ended; !errors.Is(err, errLagging) {
			t.Fatal(err)
		}
	})
}
