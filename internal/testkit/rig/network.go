package rig

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
)

// ThreeNodes are placeholder addresses at which nothing listens. A test's Config.Dial decides where they lead.
var ThreeNodes = []string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}

// OneAddress stands for the address of a load balancer. The tests' dialers decide where it leads.
var OneAddress = []string{"127.0.0.1:1"}

// Network makes real nodes appear at any number of addresses. An address that is down refuses connections. One that is
// frozen accepts them, but silently drops all data.
type Network struct {
	To           string   // the address of the real node
	Routes       sync.Map // the address of the real node for each address that does not lead to To
	Frozen, Down sync.Map // sets of addresses
	Delays       sync.Map // the time.Duration by which each read from an address is late

	mu          sync.Mutex // guards the fields below
	pausedUntil time.Time
	paused      time.Duration // the sum of all pauses
	dialCost    time.Duration
	dials       int
	conns       map[*faultyConn]bool // those that are open
}

// Pause holds back what the nodes send for a while, as if their processes were stopped. Unless they have
// NodeClock, they may end sessions meanwhile, which stopped nodes would not.
func (n *Network) Pause(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.prolongPause(d)
}

// prolongPause adds d to the present pause, or begins one; mu is held.
func (n *Network) prolongPause(d time.Duration) {
	n.pausedUntil = time.Now().Add(max(time.Until(n.pausedUntil), 0) + d)
	n.paused += d
}

// NodeClock returns a clock for nodes whose monotonic time stands still during pauses.
func (n *Network) NodeClock() clock.Clock { return pausedClock{Clock(), n} }

type pausedClock struct {
	clock.Clock
	network *Network
}

func (c pausedClock) Mono() time.Duration {
	n := c.network
	n.mu.Lock()
	defer n.mu.Unlock()
	return c.Clock.Mono() - n.paused + max(time.Until(n.pausedUntil), 0)
}

// LimitCapacity makes the nodes stand still for this long with each new connection.
func (n *Network) LimitCapacity(dialCost time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dialCost = dialCost
}

// PauseLeft returns how long the nodes will still stand still.
func (n *Network) PauseLeft() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return max(time.Until(n.pausedUntil), 0)
}

// Dials returns how often Dial has been called.
func (n *Network) Dials() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.dials
}

// Open returns the number of connections that are open.
func (n *Network) Open() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.conns)
}

// Cut closes the connections to these addresses, as the death of their nodes does.
func (n *Network) Cut(addrs ...string) {
	n.mu.Lock()
	conns := slices.Collect(maps.Keys(n.conns))
	n.mu.Unlock()
	for _, c := range conns {
		if slices.Contains(addrs, c.addr) {
			_ = c.Close() // the client may have closed it meanwhile
		}
	}
}

// Dial is for the client's Config.Dial.
func (n *Network) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	n.mu.Lock()
	n.dials++
	n.prolongPause(n.dialCost)
	n.mu.Unlock()

	if _, down := n.Down.Load(addr); down {
		return nil, errors.New("connection refused")
	}
	to := n.To
	if route, ok := n.Routes.Load(addr); ok {
		to = route.(string)
	}
	conn, err := Dial(ctx, network, to)
	if err != nil {
		return nil, err
	}

	c := &faultyConn{Conn: conn, network: n, addr: addr, closed: make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.conns == nil {
		n.conns = make(map[*faultyConn]bool)
	}
	n.conns[c] = true
	return c, nil
}

// faultyConn is a connection of a Network.
type faultyConn struct {
	net.Conn
	network *Network
	addr    string
	closed  chan struct{}
	unread  [][]byte // what has arrived during holdBack
}

func (c *faultyConn) Read(b []byte) (int, error) {
	for {
		n, err := c.read(b)
		late := c.network.PauseLeft()
		if delay, ok := c.network.Delays.Load(c.addr); ok {
			late += delay.(time.Duration)
		}
		if late > 0 && err == nil && !c.holdBack(late) {
			return 0, net.ErrClosed
		}

		// The end of a frozen connection does not get through either.
		for errors.Is(err, io.EOF) && c.isFrozen() {
			if !c.sleep(100 * time.Millisecond) {
				return 0, net.ErrClosed
			}
		}
		if err != nil || !c.isFrozen() {
			return n, err
		}
	}
}

func (c *faultyConn) read(b []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.unread[0])
	c.unread[0] = c.unread[0][n:]
	if len(c.unread[0]) == 0 {
		c.unread = c.unread[1:]
	}
	return n, nil
}

// holdBack is sleep, but takes what the node sends meanwhile. A pipe has no buffer, and the node's writes would time
// out.
func (c *faultyConn) holdBack(d time.Duration) bool {
	end, b := time.Now().Add(d), make([]byte, 4<<10)
	for err := c.Conn.SetReadDeadline(end); err == nil; {
		var n int
		n, err = c.Conn.Read(b)
		if n > 0 {
			c.unread = append(c.unread, bytes.Clone(b[:n]))
		}
	}
	_ = c.Conn.SetReadDeadline(time.Time{}) // a failure shows in the next read
	return c.sleep(time.Until(end))
}

func (c *faultyConn) isFrozen() bool {
	_, frozen := c.network.Frozen.Load(c.addr)
	return frozen
}

// sleep waits for d. It returns false if the connection is closed first.
func (c *faultyConn) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-c.closed:
		return false
	}
}

func (c *faultyConn) Write(b []byte) (int, error) {
	if c.isFrozen() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c *faultyConn) Close() error {
	c.network.mu.Lock()
	if c.network.conns[c] {
		delete(c.network.conns, c)
		close(c.closed)
	}
	c.network.mu.Unlock()
	return c.Conn.Close()
}
