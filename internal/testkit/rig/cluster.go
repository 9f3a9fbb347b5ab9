package rig

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// Cluster is three voters that are connected in memory. Unlike other nodes, they do not send their clients away
// when they lag, so each move of a client is its own.
type Cluster struct {
	Addrs   []string
	Servers map[string]*Server // by address

	isolated sync.Map // a set of addresses
}

// NewCluster starts a cluster, waits until its nodes are ready, and stops it when the test ends. Each node has cfg.
func NewCluster(t testing.TB, cfg node.Config) *Cluster {
	t.Helper()
	c := &Cluster{Servers: make(map[string]*Server)}
	var links sync.WaitGroup
	t.Cleanup(links.Wait)

	// Only a node that gossips forms a cluster. The first one does, with nobody, and then adds the others.
	gossip := cluster.Config{Bind: "127.0.0.1:1", Transport: new(memberlist.MockNetwork).NewTransport("n1")}
	for i, member := range []node.ClusterConfig{{BootstrapExpect: 1, Gossip: gossip}, {}, {}} {
		name := fmt.Sprint("n", i+1)
		cfg.Name, cfg.Key, cfg.Cluster = name, Key, &member
		s := start(t, AnyPort, cfg, serveOnly, nil)
		for j, addr := range c.Addrs {
			other := c.Servers[addr]
			links.Go(func() { c.link(t.Context(), s, other, name, fmt.Sprint("n", j+1)) })
		}
		c.Addrs, c.Servers[s.Addr] = append(c.Addrs, s.Addr), s

		if i > 0 {
			wait.ForSuccess(t, 30*time.Second, name+" is added", func() error {
				return c.Servers[c.Addrs[0]].Node.ChangeVoters(t.Context(), node.VoterChange{Add: name}, 0)
			})
		}
		wait.For(t, 30*time.Second, name+" votes", func() bool {
			return len(s.Node.Ready()) == 0 && s.Node.Voters().Votes
		})
	}
	return c
}

// serveOnly serves the API without its background work, which includes sending clients away.
func serveOnly(e *edge.Edge, ctx context.Context, ln net.Listener) error {
	return e.Server.Serve(ctx, ln)
}

// Isolate cuts the nodes at these addresses off from all other nodes for good. Clients still reach them.
func (c *Cluster) Isolate(addrs ...string) {
	for _, addr := range addrs {
		c.isolated.Store(addr, true)
	}
}

// link keeps a session between two nodes until ctx ends.
func (c *Cluster) link(ctx context.Context, a, b *Server, nameA, nameB string) {
	isCut := func() bool {
		_, cutA := c.isolated.Load(a.Addr)
		_, cutB := c.isolated.Load(b.Addr)
		return cutA || cutB
	}
	for ctx.Err() == nil && !isCut() {
		near, far := apitest.NewPipe()
		var session sync.WaitGroup
		session.Go(func() {
			_ = a.Node.Session(ctx, lossyPipe{near, isCut}, node.SessionPeer{Name: nameB, Dialed: true})
		})
		_ = b.Node.Session(ctx, lossyPipe{far, isCut}, node.SessionPeer{Name: nameA})
		far.Close()
		session.Wait()
		time.Sleep(10 * time.Millisecond) // a node that is starting refuses sessions
	}
}

// lossyPipe drops all messages once isCut is true.
type lossyPipe struct {
	*apitest.Pipe
	isCut func() bool
}

func (p lossyPipe) Send(b []byte) error {
	if p.isCut() {
		return nil
	}
	return p.Pipe.Send(b)
}
