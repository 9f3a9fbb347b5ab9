package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// dialsWithin dials addr again and again for d, and returns how often the budget has allowed that. Each dial takes a
// millisecond and ends with err.
func dialsWithin(ctx context.Context, b *Budget, addr string, d time.Duration, err error) (dials int) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	for ctx.Err() == nil {
		_, _, _ = b.dial(ctx, addr, func() (net.Conn, error) { // only the count matters
			dials++
			time.Sleep(time.Millisecond) // in virtual time
			return nil, err
		})
	}
	return dials
}

// The budget holds back only the dials that a node will have to accept, and only while that node is silent.
func TestBudgetLimitsDialsToSilentAddress(t *testing.T) {
	const d, unlimited = 10 * time.Second, 10_000
	for _, test := range []struct {
		name        string
		err         error
		least, most int
	}{
		{name: "connected but silent", least: freeDials + 6, most: freeDials + 12},
		{name: "refused", err: errors.New("refused"), least: unlimited, most: unlimited + 1},
		{name: "timed out", err: os.ErrDeadlineExceeded, least: unlimited, most: unlimited + 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			got := dialsWithin(t.Context(), new(Budget), "a", d, test.err)
			if got < test.least || got > test.most {
				t.Errorf("%s: %d dials in %v, want %d to %d", test.name, got, d, test.least, test.most)
			}
		})
	}
}

func TestBudgetEndsWithAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const moment = minDialPause / 4
		b := new(Budget)
		dialsWithin(t.Context(), b, "a", time.Minute, nil)

		b.addrs["a"].heard()
		for _, addr := range []string{"a", "b"} {
			if got := dialsWithin(t.Context(), b, addr, moment, nil); got != freeDials {
				t.Errorf("%d dials to %s start at once, want %d", got, addr, freeDials)
			}
		}
	})
}

// A dial that waits goes ahead soon after an answer.
func TestAnswerReleasesWaitingDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(Budget)
		dialsWithin(t.Context(), b, "a", time.Minute, nil)
		_, _, _ = b.dial(t.Context(), "a", func() (net.Conn, error) { return nil, nil }) // a whole pause follows

		time.AfterFunc(minDialPause, b.addrs["a"].heard)
		const soon = maxReleaseJitter + 10*time.Millisecond // less than the shortest pause after the free dials
		if got := dialsWithin(t.Context(), b, "a", minDialPause+soon, nil); got != freeDials {
			t.Errorf("%d dials after the answer, want %d", got, freeDials)
		}
	})
}

// An overloaded node, or a proxy without a backend, closes a connection before its handshake. That ends the limit, and
// is not worth another connection to find out why.
func TestDroppedHandshakeIsNotRepeated(t *testing.T) {
	dials := 0
	tr := New(&tls.Config{MinVersion: tls.VersionTLS13}, func(context.Context, string, string) (net.Conn, error) {
		dials++
		client, server := net.Pipe()
		go func() {
			_, _ = server.Read(make([]byte, 1<<16)) // the ClientHello
			server.Close()
		}()
		return client, nil
	})
	defer tr.Close()
	tr.Budget = new(Budget)

	_, err := tr.dialTLS(t.Context(), "tcp", "a:1")
	if silent := tr.Budget.addrs["a:1"].silence.Load() != nil; !errors.Is(err, io.EOF) || silent {
		t.Errorf("error %v, and silent = %t; want EOF and false", err, silent)
	}
	if alert := tr.Refused(t.Context(), "a:1", err); alert != nil || dials != 1 {
		t.Errorf("Refused = %v after %d dials, want nil after 1", alert, dials)
	}
}
