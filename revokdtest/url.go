package revokdtest

import (
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// URL returns the node's address for client.Config.URL or REVOKD_URL. The first call opens a free port on 127.0.0.1, so
// URL is not for a synctest bubble.
//
// The clients that this process opens with it follow [Node.Cut], [Node.Outage] and [Node.Restore] at once. They also
// see a logout, revocation or block that is made through n as soon as that call returns. A client in another process
// only loses its connection, and gets stale by its own clock.
func (n *Node) URL() string {
	n.t.Helper()
	url, err := n.listenOnce()
	if err != nil {
		n.t.Fatalf("revokdtest: %v", err)
	}
	return url
}

// listen opens a loopback port that leads to the node, and returns its URL.
func (n *Node) listen() (url string, err error) {
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	var forwarding sync.WaitGroup
	forwarding.Go(func() { n.network.Forward(port) })

	// A client that this process opens for the port gets the clock that Outage moves, and is added to n.urlClients.
	hooks := replica.Hooks{Clock: n.clock, NoPasswordMargin: true, Opened: n.addURLClient}
	replica.HooksByAddr.Store(port.Addr().String(), hooks)
	n.onClose(func() error {
		replica.HooksByAddr.Delete(port.Addr().String())
		defer forwarding.Wait()
		return port.Close()
	})
	return "http://" + port.Addr().String(), nil
}

func (n *Node) addURLClient(c any) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.urlClients = append(n.urlClients, c.(*client.Client))
}

func (n *Node) copyURLClients() []*client.Client {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.urlClients)
}

// writeBarrier is the transport of Node.Client. It delays the response to a write until all clients that were opened
// with [Node.URL] have received that write. Otherwise a test that blocks a user and then calls its service would race
// with replication.
type writeBarrier struct {
	http.RoundTripper
	node *Node
}

func (b writeBarrier) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := b.RoundTripper.RoundTrip(r)
	if err == nil && strings.Contains(r.URL.Path, revokdv1connect.RevocationServiceName) {
		for _, c := range b.node.copyURLClients() {
			_ = replica.Of(c).ReadNow(r.Context()) // fails at once for a closed client
		}
	}
	return res, err
}
