// Package rig has what tests of the Go client and its parts run against: real nodes, a network with faults, and tokens.
// All of it works on sockets, and in memory in virtual time. It does not import the client.
package rig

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

// InVirtualTime runs test in a synctest bubble, where time advances only while all goroutines wait. There the other
// helpers of this package use a network in memory and the bubble's clock. test cannot start subtests, and must take its
// context from its own t.
//
// Under the race detector it runs test in real time and on sockets, because Go 1.26 may crash on synctest there
// (go.dev/issue/76691). So test must not call synctest.Wait, or expect exact durations.
func InVirtualTime(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if Race {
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

// InBubble reports whether the caller runs in a synctest bubble. Only there does time.Now lack the monotonic reading
// that Round(0) strips.
func InBubble() bool {
	now := time.Now()
	return now == now.Round(0)
}

// bubbleClock is the clock of a synctest bubble. The system clock does not work there, because it also asks the kernel
// and the CPU for the time.
type bubbleClock struct{ began time.Time }

func (bubbleClock) Now() time.Time        { return time.Now() }
func (c bubbleClock) Mono() time.Duration { return time.Since(c.began) }

// Clock returns the clock of the caller's bubble, or else the system clock.
func Clock() clock.Clock {
	if InBubble() {
		return bubbleClock{began: time.Now().Add(-time.Hour)} // as on a machine that has been up for a while
	}
	return clock.System()
}

// AnyPort asks Listen for an address that is not in use.
const AnyPort = "127.0.0.1:0"

var (
	memListeners sync.Map     // the *memnet.Network at each address; running tests never share an address
	memHosts     atomic.Int64 // how many addresses have been given out
)

// Listen returns a listener at addr and its actual address. In a bubble the listener is in memory.
func Listen(t testing.TB, addr string) (net.Listener, string) {
	t.Helper()
	if !InBubble() {
		ln, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatalf("net.Listen: %v", err)
		}
		return ln, ln.Addr().String()
	}

	if addr == AnyPort {
		// A node without credentials answers only to a loopback host.
		n := memHosts.Add(1)
		addr = fmt.Sprintf("127.1.%d.%d:7950", byte(n>>8), byte(n))
	}
	ln := memnet.New()
	memListeners.Store(addr, ln)
	t.Cleanup(func() { memListeners.Delete(addr) })
	return ln, addr
}

// Dial connects to an address that Listen has returned.
func Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if !InBubble() {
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

// ServeHTTP2 serves handler without TLS until the test ends, and returns the address.
func ServeHTTP2(t *testing.T, handler http.Handler) string {
	t.Helper()
	ln, addr := Listen(t, AnyPort)
	server := &http.Server{Handler: handler, Protocols: new(http.Protocols)}
	server.Protocols.SetUnencryptedHTTP2(true)
	go func() { _ = server.Serve(ln) }() // returns after Close
	t.Cleanup(func() { _ = server.Close() })
	return addr
}

// ShiftedWallClock adds an offset to the wall time of a clock, and leaves its monotonic time alone.
type ShiftedWallClock struct {
	clock.Clock
	Offset atomic.Int64 // a time.Duration
}

func (m *ShiftedWallClock) Now() time.Time { return m.Clock.Now().Add(time.Duration(m.Offset.Load())) }

// ShiftedMonoClock adds an offset to the monotonic time of a clock, and leaves its wall time alone.
type ShiftedMonoClock struct {
	clock.Clock
	Offset atomic.Int64 // a time.Duration
}

func (a *ShiftedMonoClock) Mono() time.Duration {
	return a.Clock.Mono() + time.Duration(a.Offset.Load())
}
