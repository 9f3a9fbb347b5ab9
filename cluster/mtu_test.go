package cluster

import (
	"fmt"
	"io"
	"log"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// measured is a UDP socket that notes the size of the largest packet that it has sent.
type measured struct {
	*memberlist.NetTransport
	mu      sync.Mutex
	largest int
}

func (m *measured) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	m.mu.Lock()
	m.largest = max(m.largest, len(b))
	m.mu.Unlock()
	return m.NetTransport.WriteToAddress(b, to)
}

// overIPv6 returns the size of the largest packet with the headers of UDP and IPv6.
func (m *measured) overIPv6() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return 40 + 8 + m.largest
}

func listenMeasured(t *testing.T) *measured {
	t.Helper()
	cfg := &memberlist.NetTransportConfig{BindAddrs: []string{"127.0.0.1"}, Logger: log.New(io.Discard, "", 0)}
	for attempt := 1; ; attempt++ {
		socket, err := memberlist.NewNetTransport(cfg)
		if err == nil {
			return &measured{NetTransport: socket}
		}
		if attempt == 10 { // a port that is free for TCP may be taken for UDP
			t.Fatal(err)
		}
	}
}

// Packets are filled to the last byte, with the longest names and metadata, and none needs fragments.
func TestPacketsFitTheMTU(t *testing.T) {
	t.Parallel()
	for _, label := range []int{0, 156} {
		t.Run(fmt.Sprint("label of ", label), func(t *testing.T) {
			t.Parallel()
			key := newKey(t)
			var (
				nodes        []*Members
				sockets      []*measured
				names, seeds []string
				fullMessages atomic.Int32
			)
			for i := range 3 {
				names, sockets = append(names, fmt.Sprintf("%0*d", maxNameLen, i)), append(sockets, listenMeasured(t))
				nodes = append(nodes, run(t, names[i], seeds, func(c *Config) {
					c.Transport, c.Keys, c.Label = sockets[i], [][]byte{key}, strings.Repeat("l", label)
					c.Meta = func() Meta {
						return Meta{
							State: Ready, Epoch: uint64(time.Now().UnixNano()),
							APIAddr: strings.Repeat("a", MaxAPIAddr), Version: strings.Repeat("v", MaxVersion),
						}
					}
					c.OnMessage = func(b []byte) {
						if len(b) == maxMessageSize {
							fullMessages.Add(1)
						}
					}
				}))
				seeds = []string{addr(nodes[0])}
			}
			eventually(t, "all members", func() bool { return allAlive(nodes...) })
			for _, n := range nodes {
				n.SetRecipients(names)
			}

			eventually(t, "a relayed message of the largest size", func() bool {
				nodes[0].Relay("a", make([]byte, maxMessageSize))
				return fullMessages.Load() > 0
			})
			nodes[0].Broadcast(make([]byte, maxMessageSize))
			nodes[1].UpdateMeta()
			pings := nodes[0].Stats().Sealed
			eventually(t, "full packets, and pings with messages on them", func() bool {
				for _, n := range nodes {
					for size := 1; size <= 300; size++ { // one of these fits whatever room is left
						n.Relay(fmt.Sprint(size), make([]byte, size))
					}
				}
				return sockets[0].overIPv6() >= 1277 && nodes[0].Stats().Sealed > pings+6
			})

			for i, socket := range sockets {
				t.Logf("node %d: largest packet %d bytes", i, socket.overIPv6())
				if socket.overIPv6() > 1280 {
					t.Errorf("node %d has sent a packet of %d bytes", i, socket.overIPv6())
				}
			}
		})
	}
}

// Up to release 0.5, a packet had up to 1400 bytes without its headers.
func TestLargerPacketsAreAccepted(t *testing.T) {
	t.Parallel()
	key, socket := newKey(t), listenMeasured(t)
	var received atomic.Int32
	both := func(c *Config) { c.Keys, c.OnMessage = [][]byte{key}, func([]byte) { received.Add(1) } }
	old := run(t, "old", nil, both, func(c *Config) { c.Transport = socket })
	today := run(t, "today", nil, both)
	old.SetRecipients([]string{"today"})

	message := append([]byte{msgUser}, make([]byte, 674)...)
	to := memberlist.Address{Name: "today", Addr: addr(today)}
	if _, err := old.transport.WriteToAddress(encodeCompound([][]byte{message, message[:len(message)-1]}), to); err != nil {
		t.Fatal(err)
	}
	if size := socket.overIPv6(); size != 1400+48 {
		t.Fatalf("the packet has %d bytes", size)
	}
	eventually(t, "both messages", func() bool { return received.Load() == 2 })
}
