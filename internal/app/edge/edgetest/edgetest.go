// Package edgetest serves POST /v1/sync from a node in this process, for tests that must set the node's clock.
//
// # Goroutines
//
// Start runs the node and a server until Close.
package edgetest

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/front/library"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/ttlstore"
)

// Node is a running node without files.
type Node struct {
	*node.Node
	URL string // the base URL of the HTTP server

	web    *httptest.Server
	cancel context.CancelFunc // stops the node
	ended  chan error         // receives the result of the node's Run
}

// Start starts a node on a loopback address.
func Start(c clock.Clock, policy revocation.Policy) (*Node, error) {
	n, err := node.New(node.Config{
		Name: "n1", Durability: node.DurabilityMemory, Key: revocation.Key{1}, Clock: c, Logger: hclog.NewNullLogger(),
		Policy: policy, Store: ttlstore.Config{Heap: true, MaxItems: 200_000},
	})
	if err != nil {
		return nil, err
	}
	web, err := serve(n, c, nil)
	if err != nil {
		return nil, errors.Join(err, n.Close())
	}

	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	return &Node{Node: n, URL: web.URL, web: web, cancel: cancel, ended: ended}, nil
}

// Guarded starts a second server, which demands a credential of this credentials file. The caller closes it.
func (n *Node) Guarded(c clock.Clock, file []byte) (*httptest.Server, error) {
	credentials, err := access.Parse(file, c.Now())
	if err != nil {
		return nil, err
	}
	return serve(n.Node, c, credentials)
}

func serve(n *node.Node, c clock.Clock, credentials *access.Credentials) (*httptest.Server, error) {
	log := hclog.NewNullLogger()
	guard := access.NewGuard(access.Config{Credentials: credentials, Now: c.Now})
	api, err := server.New(server.Config{Guard: guard, Logger: log})
	if err == nil {
		err = api.Mount(library.New(api, service.NewChecker(service.NewNodeReplica(n, c), nil, log)))
	}
	if err != nil {
		return nil, err
	}
	return httptest.NewServer(api), nil
}

// Advance moves the node's clock c, and waits until the node is ready and has read it.
func (n *Node) Advance(c *clocktest.Fake, d time.Duration) error {
	c.Advance(d)
	return wait.Poll(time.Minute, time.Millisecond, func() error {
		if wall, _ := n.Wall(); wall != c.Now().UnixMilli() || len(n.Ready()) > 0 {
			return fmt.Errorf("the node is at %d: %v", wall, n.Ready())
		}
		return nil
	})
}

// Close stops the server and the node.
func (n *Node) Close() error {
	n.web.Close()
	n.cancel()
	return errors.Join(<-n.ended, n.Node.Close())
}
