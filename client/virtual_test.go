package client

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/memnet"
	"github.com/revokd/revokd/internal/shared/platform"
)

// inVirtualTime runs test in a synctest bubble, where time advances only while all goroutines wait. There the other
// helpers of this file use a network in memory and the bubble's clock. test cannot start subtests, and must take its
// context from its own t.
//
// Under the race detector it runs test in real time and on sockets, because Go 1.26 may crash on synctest there
// (go.dev/issue/76691). So test must not call synctest.Wait, or expect exact durations.
func inVirtualTime(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if raceEnabled {
		test(t)
		return
	}

	// A bubble begins in the year 2000, which nodes take for a clock that was never set. Move it to the present, and
	// always to the same part of a second, because tokens have their times in whole seconds.
	start := time.Now().Truncate(time.Second).Add(-time.Second / 2)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(start))
		test(t)
	})
}

// inBubble reports whether the caller runs in a synctest bubble. Only there does time.Now lack the monotonic reading
// that Round(0) strips.
func inBubble() bool {
	now := time.Now()
	return now == now.Round(0)
}

// bubbleClock is the clock of a synctest bubble. The system clock does not work there, because it also asks the kernel
// and the CPU for the time.
type bubbleClock struct{ began time.Time }

func (bubbleClock) Now() time.Time        { return time.Now() }
func (c bubbleClock) Mono() time.Duration { return time.Since(c.began) }

// testClock returns the clock of the caller's bubble, or else the system clock.
func testClock() clock.Clock {
	if inBubble() {
		return bubbleClock{began: time.Now().Add(-time.Hour)} // as on a machine that has been up for a while
	}
	return clock.System()
}

// withTestDefaults gives cfg the dialer and the clock that a client needs in a bubble, unless it has its own.
func withTestDefaults(cfg Config) Config {
	if cfg.Dial == nil && inBubble() {
		cfg.Dial = dialServer
	}
	if cfg.clock == nil && inBubble() {
		cfg.clock = testClock()
	}
	return cfg
}

// anyPort asks listen for an address that is not in use.
const anyPort = "127.0.0.1:0"

var (
	memListeners sync.Map     // the *memnet.Network at each address; running tests never share an address
	memHosts     atomic.Int64 // how many addresses have been given out
)

// listen returns a listener at addr and its actual address. In a bubble the listener is in memory.
func listen(t testing.TB, addr string) (net.Listener, string) {
	t.Helper()
	if !inBubble() {
		ln, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatalf("net.Listen: %v", err)
		}
		return ln, ln.Addr().String()
	}

	if addr == anyPort {
		// A node without credentials answers only to a loopback host.
		n := memHosts.Add(1)
		addr = fmt.Sprintf("127.1.%d.%d:7950", byte(n>>8), byte(n))
	}
	ln := memnet.New()
	memListeners.Store(addr, ln)
	t.Cleanup(func() { memListeners.Delete(addr) })
	return ln, addr
}

// dialServer connects to an address that listen has returned.
func dialServer(ctx context.Context, network, addr string) (net.Conn, error) {
	if !inBubble() {
		return new(net.Dialer).DialContext(ctx, network, addr)
	}

	if ln, ok := memListeners.Load(addr); ok {
		if conn, err := ln.(*memnet.Network).Dial(ctx, network, addr); err == nil {
			return conn, nil
		}
	}
	// Fail as a socket does, because the client tells by this error that no node has got its request.
	return nil, &net.OpError{Op: "dial", Net: network, Err: cmp.Or[error](ctx.Err(), platform.ErrConnRefused)}
}

// serveHTTP2 serves handler without TLS until the test ends, and returns the address.
func serveHTTP2(t *testing.T, handler http.Handler) string {
	t.Helper()
	ln, addr := listen(t, anyPort)
	server := &http.Server{Handler: handler, Protocols: new(http.Protocols)}
	server.Protocols.SetUnencryptedHTTP2(true)
	go func() { _ = server.Serve(ln) }() // returns after Close
	t.Cleanup(func() { _ = server.Close() })
	return addr
}
