package cluster

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// memNet is an in-memory network for tests in virtual time, which does not advance while a goroutine waits for a
// socket. memberlist's MockTransport does not fit: it blocks while sending and does nothing on shutdown.
type memNet struct {
	delay time.Duration // the least latency; the actual one is random, up to twice as much

	mu    sync.Mutex                     // guards nodes, cut and tap
	nodes map[string]*memTransport       // by address
	cut   func(from, to string) bool     // reports whether traffic in this direction is dropped
	tap   func(to string, packet []byte) // if not nil, sees every packet that is sent

	lost       atomic.Uint64 // packets and dials that cut has dropped
	overflowed atomic.Uint64 // packets and dials that were dropped at a full queue
	largest    atomic.Int64  // size of the largest packet so far
}

func newMemNet(delay time.Duration) *memNet {
	return &memNet{delay: delay, nodes: map[string]*memTransport{}, cut: func(string, string) bool { return false }}
}

func (n *memNet) dropTrafficIf(cut func(from, to string) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut = cut
}

// heal restores all links.
func (n *memNet) heal() { n.dropTrafficIf(func(_, _ string) bool { return false }) }

// reach returns the transport at the address to, or nil if there is none or the link to it is cut.
func (n *memNet) reach(from, to string) *memTransport {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cut(from, to) {
		n.lost.Add(1)
		return nil
	}
	t := n.nodes[to]
	if t == nil || t.down.Load() {
		return nil
	}
	return t
}

func (n *memNet) listen(addr string) *memTransport {
	t := &memTransport{
		net: n, addr: addr, packets: make(chan *memberlist.Packet, 512), streams: make(chan net.Conn, 256),
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.nodes[addr] = t
	return t
}

type memTransport struct {
	net     *memNet
	addr    string
	packets chan *memberlist.Packet
	streams chan net.Conn
	down    atomic.Bool
}

func (t *memTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	a := netip.MustParseAddrPort(t.addr)
	return a.Addr().AsSlice(), int(a.Port()), nil
}

func (t *memTransport) latency() time.Duration { return t.net.delay + rand.N(t.net.delay) }

func (t *memTransport) WriteTo(b []byte, to string) (time.Time, error) {
	if t.down.Load() {
		return time.Now(), nil
	}

	t.net.mu.Lock()
	if t.net.tap != nil {
		t.net.tap(to, b)
	}
	t.net.mu.Unlock()
	if n := int64(len(b)); n > t.net.largest.Load() {
		t.net.largest.Store(n)
	}

	p := &memberlist.Packet{Buf: bytes.Clone(b), From: net.UDPAddrFromAddrPort(netip.MustParseAddrPort(t.addr))}
	time.AfterFunc(t.latency(), func() {
		other := t.net.reach(t.addr, to)
		if other == nil {
			return
		}
		p.Timestamp = time.Now()
		select {
		case other.packets <- p:
		default:
			t.net.overflowed.Add(1)
		}
	})
	return time.Now(), nil
}

func (t *memTransport) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	time.Sleep(t.latency()) // simulates the network
	other := t.net.reach(t.addr, to)
	if other == nil || t.down.Load() {
		time.Sleep(timeout) // an unreachable host does not refuse the connection
		return nil, errors.New("dial timed out")
	}

	here, there := net.Pipe()
	select {
	case other.streams <- delayedConn{there, t}:
		return delayedConn{here, t}, nil
	default:
		t.net.overflowed.Add(1)
		return nil, errors.New("refused")
	}
}

// delayedConn delays what is written.
type delayedConn struct {
	net.Conn
	transport *memTransport
}

func (c delayedConn) Write(b []byte) (int, error) {
	time.Sleep(c.transport.latency()) // simulates the network
	return c.Conn.Write(b)
}

func (t *memTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }
func (t *memTransport) StreamCh() <-chan net.Conn           { return t.streams }
func (t *memTransport) Shutdown() error                     { t.down.Store(true); return nil }

// virtualClock follows the virtual time of a test.
type virtualClock struct{ began time.Time }

func (virtualClock) Now() time.Time        { return time.Now() }
func (c virtualClock) Mono() time.Duration { return time.Since(c.began) }

// skipRace skips a test under the race detector, where synctest may crash in Go 1.26 (go.dev/issue/76691, fixed in
// 1.27). The tests on real sockets still run with the detector.
func skipRace(t *testing.T) {
	t.Helper()
	if raceEnabled {
		t.Skip("testing/synctest under the race detector may crash in Go 1.26: go.dev/issue/76691")
	}
}

// fakeResolver resolves every host name to the address last given to set. Before that, lookups fail.
type fakeResolver struct {
	mu sync.Mutex
	ip string
}

func (r *fakeResolver) set(ip string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ip = ip
}

func (r *fakeResolver) LookupNetIP(context.Context, string, string) ([]netip.Addr, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ip == "" {
		return nil, errors.New("no such host")
	}
	return []netip.Addr{netip.MustParseAddr(r.ip)}, nil
}

func (r *fakeResolver) LookupSRV(_ context.Context, _, _, name string) (string, []*net.SRV, error) {
	if name != "_gossip._udp.example" {
		return "", nil, errors.New("no such record")
	}
	return name, []*net.SRV{{Target: "peers.example.", Port: 7956}}, nil
}
