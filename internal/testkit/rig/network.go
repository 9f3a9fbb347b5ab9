package rig

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"time"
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
	// DialCost limits the capacity of the nodes: for each new connection they stand still for that long.
	DialCost time.Duration

	mu          sync.Mutex // guards the fields below
	pausedUntil time.Time
	dials       int
	conns       map[*faultyConn]bool // those that are open
}

// Pause holds back what the nodes send for a while, as if their processes were stopped.
func (n *Network) Pause(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pausedUntil = time.Now().Add(d)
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
	n.pausedUntil = time.Now().Add(max(time.Until(n.pausedUntil), 0) + n.DialCost)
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
}

func (c *faultyConn) Read(b []byte) (int, error) {
	for {
		n, err := c.Conn.Read(b)
		late := c.network.PauseLeft()
		if delay, ok := c.network.Delays.Load(c.addr); ok {
			late += delay.(time.Duration)
		}
		if late > 0 && err == nil {
			select {
			case <-time.After(late):
			case <-c.closed:
				return 0, net.ErrClosed
			}
		}
		if _, frozen := c.network.Frozen.Load(c.addr); !frozen || err != nil {
			return n, err
		}
	}
}

func (c *faultyConn) Write(b []byte) (int, error) {
	if _, frozen := c.network.Frozen.Load(c.addr); frozen {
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
