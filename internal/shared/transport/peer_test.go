package transport

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// openCountConn is a connection that only keeps a count of the open ones.
type openCountConn struct {
	net.Conn
	open *atomic.Int32
}

func (c openCountConn) Close() error {
	c.open.Add(-1)
	return nil
}

// hedgedDial starts another dial every 200 ms until one connects or the first fails, and leaves no attempt or spare
// connection behind.
func TestHedgeRepeatsUnansweredDials(t *testing.T) {
	const ms, never = time.Millisecond, time.Hour
	const lostDialTimeout = 2900 * ms // before it expires, 15 dials start: at 0, 200, ..., 2800 ms
	refused := errors.New("refused")
	for _, tt := range []struct {
		name     string
		heals    time.Duration // dials that start before this time are lost
		trip     time.Duration // how long the answer to any other dial takes
		late     bool          // attempts connect just as they are canceled
		err      error         // the result of a dial that is not lost, and the expected one of hedgedDial
		took     time.Duration // the expected duration, in virtual time
		attempts int32         // the expected number of dials
	}{
		{name: "answered", trip: ms, took: ms, attempts: 1},
		{name: "refused", trip: ms, err: refused, took: ms, attempts: 1},
		{name: "long round trip", trip: 500 * ms, took: 500 * ms, attempts: 3},
		// The fifth dial, at 800 ms, is the first after the partition.
		{name: "partition ends", heals: 700 * ms, trip: ms, took: 801 * ms, attempts: 5},
		{name: "losers connect too", trip: 500 * ms, late: true, took: 500 * ms, attempts: 3},
		{name: "unanswered", heals: never, err: os.ErrDeadlineExceeded, took: lostDialTimeout, attempts: 15},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var attempts, running, open atomic.Int32
				began := time.Now()
				dial := func(ctx context.Context) (net.Conn, error) {
					attempts.Add(1)
					running.Add(1)
					defer running.Add(-1)
					wait, err := tt.trip, tt.err
					if time.Since(began) < tt.heals {
						wait, err = lostDialTimeout, os.ErrDeadlineExceeded
					}
					select {
					case <-time.After(wait):
					case <-ctx.Done():
						if !tt.late {
							err = ctx.Err()
						}
					}
					if err != nil {
						return nil, err
					}
					open.Add(1)
					return openCountConn{open: &open}, nil
				}

				c, err := hedgedDial(t.Context(), dial, func(ctx context.Context) net.Conn {
					c, _ := dial(ctx)
					return c
				})
				took := time.Since(began)
				if !errors.Is(err, tt.err) || took != tt.took || attempts.Load() != tt.attempts {
					t.Errorf("hedgedDial() = %v after %s and %d attempts, want %v after %s and %d",
						err, took, attempts.Load(), tt.err, tt.took, tt.attempts)
				}

				if err == nil {
					_ = c.Close()
				}
				if running.Load() != 0 || open.Load() != 0 {
					t.Errorf("hedgedDial left %d attempts and %d connections, want none", running.Load(), open.Load())
				}
			})
		})
	}
}

// A canceled DialPeer returns a net.OpError for "dial", by which callers know not to try another protocol.
func TestCanceledDialPeerReturnsDialError(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := DialPeer(ctx, "tcp", "127.0.0.1:0")
	if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "dial" || !errors.Is(err, context.Canceled) {
		t.Errorf("DialPeer() = %v, want a dial error that matches context.Canceled", err)
	}
}
