package rig

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// Cluster is three voters that are connected in memory.
type Cluster struct {
	Addrs   []string
	Servers map[string]*Server // by address

	isolated sync.Map // a set of addresses
}

// NewCluster starts a cluster, waits until its nodes are ready, and stops it when the test ends.
func NewCluster(t testing.TB) *Cluster {
	t.Helper()
	c := &Cluster{Servers: make(map[string]*Server)}
	var links sync.WaitGroup
	for i := range 3 {
		name := fmt.Sprint("n", i+1)
		cfg := node.Config{Name: name, Key: Key, Cluster: &node.ClusterConfig{BootstrapExpect: 3}}
		s := NewServerWith(t, AnyPort, cfg)
		for j, addr := range c.Addrs {
			other := c.Servers[addr]
			links.Go(func() { c.link(t.Context(), s, other, name, fmt.Sprint("n", j+1)) })
		}
		c.Addrs, c.Servers[s.Addr] = append(c.Addrs, s.Addr), s
	}
	t.Cleanup(links.Wait)

	for _, s := range c.Servers {
		wait.For(t, 30*time.Second, "the cluster is ready", func() bool {
			return len(s.Node.Ready()) == 0 && s.Node.Voters().Votes
		})
	}
	return c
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
