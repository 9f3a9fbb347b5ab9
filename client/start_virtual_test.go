//go:build !race

package client_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// processor is one core that the connections of many clients share. It handles a megabyte a second, in turns of at most
// 16 kB, so each small answer waits for one turn of every copy.
type processor struct {
	mu        sync.Mutex
	busyUntil time.Time
	testEnded <-chan struct{} // a bubble's clock stops with its test, so a delay must end then too
}

// processedConn is a connection whose reads need a processor.
type processedConn struct {
	net.Conn
	*processor
}

func (c processedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 16<<10)])
	c.mu.Lock()
	turn := max(time.Until(c.busyUntil), 0) + time.Duration(n)*time.Microsecond
	c.busyUntil = time.Now().Add(turn)
	c.mu.Unlock()

	select {
	case <-time.After(turn):
	case <-c.testEnded:
	}
	return n, err
}

// Many replicas start together on a machine that their copies keep busy, and each gets a good token right after Open.
// The node can answer a lookup at once, so none is refused.
func TestCopiesDoNotStarveFirstChecks(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		s, core := rig.NewServer(t, rig.AnyPort), &processor{testEnded: t.Context().Done()}
		s.Revoke(t, rig.DenyOldTokens(t, 0, 60_000)...)
		cfg := Config{Addrs: []string{s.Addr}, Mode: mode}
		cfg.Store.Heap, cfg.Store.Shards = true, 1
		cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := rig.Dial(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return processedConn{conn, core}, nil
		}

		const crowd = 60
		good, errs := rig.AliceClaims(t, "good"), make(chan error)
		for range crowd {
			go func() {
				c, err := OpenClient(t.Context(), cfg)
				if err == nil {
					t.Cleanup(func() { _ = c.Close() })
					err = c.Allow(good)
				}
				errs <- err
			}()
		}

		var refused []error
		for range crowd {
			if err := <-errs; err != nil {
				refused = append(refused, err)
			}
		}
		if len(refused) > 0 {
			t.Errorf("%d of %d starting replicas refuse a good token, the first with: %v", len(refused), crowd,
				refused[0])
		}
	})
}
