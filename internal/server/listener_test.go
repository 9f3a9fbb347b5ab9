package server

import (
	"fmt"
	"net"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/revokd/revokd/internal/meter"
)

// fakeConn is a connection that only has a remote address and counts the calls of Close.
type fakeConn struct {
	net.Conn
	from   string
	closed int
}

func (v *fakeConn) RemoteAddr() net.Addr { return fakeAddr(v.from) }
func (v *fakeConn) Close() error         { v.closed++; return nil }

type fakeAddr string

func (a fakeAddr) Network() string { return "tcp" }
func (a fakeAddr) String() string  { return string(a) }

// admitFrom offers the listener a connection from an address. The first result is nil if it is refused.
func admitFrom(l *listener, from string) (*conn, *fakeConn) {
	v := &fakeConn{from: from}
	return l.admit(v), v
}

func newTestListener(connections, unauthenticated int) (*listener, *stats) {
	s := &Server{Config: Config{Limits: Limits{Connections: connections, Untrusted: unauthenticated}}}
	s.reconnectSignal.Store(new(make(chan struct{})))
	s.stats.init()
	return s.newListener(nil), &s.stats
}

// At the limit of unauthenticated connections, a new one evicts the oldest of its own network if that network exceeds
// its share, and otherwise the oldest of all.
func TestListenerEvictsFloodingNetworkFirst(t *testing.T) {
	const maxConns, maxUnauthenticated, floodSize = 100, 20, 40
	l, m := newTestListener(maxConns, maxUnauthenticated) // a network's share is a tenth of 20

	// Reach the limit with 2 connections from one network and 18 from another.
	var few, many []*fakeConn
	for i := range 2 {
		_, v := admitFrom(l, fmt.Sprintf("[2001:db8::%d]:1", i+1))
		few = append(few, v)
	}
	for i := range 18 {
		_, v := admitFrom(l, fmt.Sprintf("192.0.2.1:%d", i+1))
		many = append(many, v)
	}

	// A flood from the second network evicts only its own connections.
	for i := range floodSize {
		if c, v := admitFrom(l, fmt.Sprintf("192.0.2.1:%d", i+100)); c == nil {
			t.Fatal("admit() = nil during the flood, want a connection")
		} else {
			many = append(many, v)
		}
	}
	for i, v := range many {
		want := 0
		if i < floodSize {
			want = 1
		}
		if v.closed != want {
			t.Errorf("connection %d of the flooding network was closed %d times, want %d", i, v.closed, want)
		}
	}
	if few[0].closed+few[1].closed != 0 {
		t.Error("the flood has evicted a connection of the other network, want both open")
	}

	// The first network is within its share, so its next connection evicts the oldest of all.
	_, third := admitFrom(l, "[2001:db8::3]:1")
	if few[0].closed != 1 || few[1].closed != 0 || third.closed != 0 {
		t.Errorf("the first network's connections were closed %d, %d and %d times, want 1, 0 and 0",
			few[0].closed, few[1].closed, third.closed)
	}
	if valueOf(m.evictedConns) != floodSize+1 || valueOf(m.refusedConns) != 0 ||
		valueOf(m.openConns) != maxUnauthenticated {
		t.Errorf("the metrics have %d evicted, %d dropped and %d open, want 41, 0 and 20",
			valueOf(m.evictedConns), valueOf(m.refusedConns), valueOf(m.openConns))
	}
}

// Authenticated connections are never evicted. If they take all the room, a new connection is refused.
func TestListenerNeverEvictsAuthenticated(t *testing.T) {
	const maxConns, maxUnauthenticated = 3, 2
	l, m := newTestListener(maxConns, maxUnauthenticated)
	var all []*fakeConn
	for i := range maxConns {
		c, v := admitFrom(l, fmt.Sprintf("192.0.2.1:%d", i+1))
		c.markAuthenticated()
		all = append(all, v)
	}

	if c, v := admitFrom(l, "192.0.2.2:1"); c != nil || v.closed != 0 { // Accept closes it
		t.Errorf("admit() beyond the limit = %p and closes the connection %d times, want nil and 0", c, v.closed)
	}
	for i, v := range all {
		if v.closed != 0 {
			t.Errorf("authenticated connection %d is closed, want it open", i)
		}
	}
	if valueOf(m.refusedConns) != 1 || valueOf(m.evictedConns) != 0 || valueOf(m.openConns) != 3 {
		t.Errorf("the metrics have %d dropped, %d evicted and %d open, want 1, 0 and 3",
			valueOf(m.refusedConns), valueOf(m.evictedConns), valueOf(m.openConns))
	}

	// If one of the connections is unauthenticated, it is evicted to make room.
	l, _ = newTestListener(2, 2)
	c, v := admitFrom(l, "192.0.2.1:1")
	c.markAuthenticated()
	_, stranger := admitFrom(l, "192.0.2.2:1")
	if c, _ := admitFrom(l, "192.0.2.3:1"); c == nil || stranger.closed != 1 || v.closed != 0 {
		t.Errorf("admit() = %p and closed %d unauthenticated and %d authenticated, want a connection, 1 and 0",
			c, stranger.closed, v.closed)
	}
}

// In any sequence of connecting, authenticating and closing, the listener stays within its limits, evicts no
// authenticated connection, and keeps its counters and lists exact.
func TestListenerInvariants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		connections := rapid.IntRange(1, 12).Draw(t, "connections")
		l, m := newTestListener(connections, rapid.IntRange(1, 12).Draw(t, "unauthenticated"))
		open, authenticated := map[*conn]*fakeConn{}, map[*conn]bool{}
		var admitted []*conn
		drawConn := func() *conn {
			admitted = slices.DeleteFunc(admitted, func(c *conn) bool { return open[c] == nil })
			if len(admitted) == 0 {
				return nil
			}
			return rapid.SampledFrom(admitted).Draw(t, "conn")
		}

		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			switch rapid.IntRange(0, 3).Draw(t, "what") {
			case 0, 1: // connect
				if c, v := admitFrom(l, fmt.Sprintf("192.0.2.%d:1", rapid.IntRange(1, 3).Draw(t, "from"))); c != nil {
					open[c] = v
					admitted = append(admitted, c)
				}
			case 2: // authenticate
				if c := drawConn(); c != nil {
					c.markAuthenticated()
					authenticated[c] = true
				}
			case 3: // close twice, which must count once
				if c := drawConn(); c != nil {
					_, _ = c.Close(), c.Close()
					delete(open, c)
				}
			}

			// Remove the evicted connections from the model.
			unauthenticated := 0
			for c, v := range open {
				switch {
				case v.closed == 0 && !authenticated[c]:
					unauthenticated++
				case v.closed > 0 && authenticated[c]:
					t.Fatal("an authenticated connection was evicted, want it open")
				case v.closed > 0:
					_ = c.Close() // as its handler would
					delete(open, c)
				}
			}

			// Compare the listener with the model.
			inNetworkLists := 0
			for _, conns := range l.byNetwork {
				if conns.Len() == 0 {
					t.Fatal("byNetwork has an empty list, want it deleted")
				}
				inNetworkLists += conns.Len()
			}
			maxUnauthenticated := min(l.server.Limits.Untrusted, connections)
			if len(open) > connections || unauthenticated > maxUnauthenticated {
				t.Fatalf("%d connections are open and %d unauthenticated, want at most %d and %d",
					len(open), unauthenticated, connections, maxUnauthenticated)
			}
			if l.unauthenticated.Len() != unauthenticated || inNetworkLists != unauthenticated {
				t.Fatalf("l.unauthenticated has %d connections and l.byNetwork %d, want %d in both",
					l.unauthenticated.Len(), inNetworkLists, unauthenticated)
			}
			if gauge := valueOf(m.openConns); l.open != len(open) || gauge != len(open) {
				t.Fatalf("l.open = %d and its metric = %d, want %d for both", l.open, gauge, len(open))
			}
		}
	})
}

// valueOf returns the value of a counter or a gauge.
func valueOf(c meter.Collector) int {
	m := meter.Gather(c)[0].GetMetric()[0]
	return int(m.GetCounter().GetValue() + m.GetGauge().GetValue())
}
