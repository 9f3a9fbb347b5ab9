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

// measuringTransport is a UDP socket that notes the size of the largest packet that it has sent.
type measuringTransport struct {
	*memberlist.NetTransport
	mu      sync.Mutex
	largest int
}

func (m *measuringTransport) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	m.mu.Lock()
	m.largest = max(m.largest, len(b))
	m.mu.Unlock()
	return m.NetTransport.WriteToAddress(b, to)
}

// largestWithHeaders returns the size of the largest packet with the headers of UDP and IPv6.
func (m *measuringTransport) largestWithHeaders() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return 40 + 8 + m.largest
}

func listenMeasured(t *testing.T) *measuringTransport {
	t.Helper()
	cfg := &memberlist.NetTransportConfig{BindAddrs: []string{"127.0.0.1"}, Logger: log.New(io.Discard, "", 0)}
	for attempt := 1; ; attempt++ {
		socket, err := memberlist.NewNetTransport(cfg)
		if err == nil {
			return &measuringTransport{NetTransport: socket}
		}
		if attempt == 10 { // a port that is free for TCP may be taken for UDP
			t.Fatalf("NewNetTransport() = %v in the last of 10 attempts, want nil", err)
		}
	}
}

// No packet exceeds an MTU of 1280 bytes, even if it is full and the nodes have the longest names and metadata.
func TestPacketsFitTheMTU(t *testing.T) {
	t.Parallel()
	for _, label := range []int{0, 156} { // 156 bytes is the longest label for which Config.Label promises this
		t.Run(fmt.Sprint("label of ", label), func(t *testing.T) {
			t.Parallel()
			key := newKey(t)
			var (
				nodes        []*Members
				sockets      []*measuringTransport
				names, seeds []string
				fullMessages atomic.Int32
			)

			// Start three nodes with the longest names and metadata.
			for i := range 3 {
				names = append(names, fmt.Sprintf("%0*d", maxNameLen, i))
				sockets = append(sockets, listenMeasured(t))
				nodes = append(nodes, startNode(t, names[i], seeds, func(c *Config) {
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
			eventually(t, "all are members", func() error { return checkAllAlive(nodes...) })
			for _, n := range nodes {
				n.SetRecipients(names)
			}

			// Send the largest message, and then so many small ones that packets and pings are filled up.
			eventually(t, "a relayed message of the largest size arrives", func() error {
				nodes[0].Relay("a", make([]byte, maxMessageSize))
				return errorUnless(fullMessages.Load() > 0, "OnMessage got no message of %d bytes", maxMessageSize)
			})
			nodes[0].Broadcast(make([]byte, maxMessageSize))
			nodes[1].UpdateMeta()
			pings := nodes[0].Stats().Sealed // counts packets with membership messages, such as pings
			eventually(t, "full packets and several pings have been sent", func() error {
				for _, n := range nodes {
					for size := 1; size <= 300; size++ { // one of these fits whatever room is left
						n.Relay(fmt.Sprint(size), make([]byte, size))
					}
				}
				// A packet is full if fewer bytes are left than the 4 that the smallest message takes.
				largest, sealed := sockets[0].largestWithHeaders(), nodes[0].Stats().Sealed
				return errorUnless(largest >= 1277 && sealed > pings+6,
					"largest packet = %d bytes, Sealed = %d; want at least 1277 and above %d", largest, sealed, pings+6)
			})

			for i, socket := range sockets {
				t.Logf("node %d: largest packet %d bytes", i, socket.largestWithHeaders())
				if socket.largestWithHeaders() > 1280 {
					t.Errorf("node %d: largest packet = %d bytes, want at most 1280", i, socket.largestWithHeaders())
				}
			}
		})
	}
}
