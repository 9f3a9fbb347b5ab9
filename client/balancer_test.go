package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/shared/platform"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

var oneAddress = []string{"127.0.0.1:1"}

// balancer numbers the connections to one address. Each can freeze, as if it led to a node of its own.
type balancer struct {
	network
	dialed atomic.Int32
}

func (b *balancer) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	return b.network.dial(ctx, network, fmt.Sprint(b.dialed.Add(1)))
}

// freeze makes the connections up to now silent, except the one with the number spared.
func (b *balancer) freeze(spared int32) {
	for i := range b.dialed.Load() + 1 {
		if i != spared {
			b.frozen.Store(fmt.Sprint(i), true)
		}
	}
}

func TestWriteLeavesDeadConnection(t *testing.T) {
	t.Parallel()
	const ofStream = 2 // the first connection is that of Open
	for _, test := range []struct {
		name     string
		mode     Mode
		spared   int32
		deadline time.Duration
	}{
		{"the stream lives", Full, ofStream, 0},
		{"the stream lives, with a deadline", Full, ofStream, 4 * time.Second},
		{"all are dead", Full, 0, 4 * time.Second},
		{"HTTP/2", Filter, 0, 4 * time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			b := &balancer{network: network{to: newServer(t, "127.0.0.1:0").addr}}
			c := openReady(t, Config{Addrs: oneAddress, Dial: b.dial, Mode: test.mode})
			if _, err := c.RevokeSubject(t.Context(), "i", "bob"); err != nil {
				t.Fatalf("RevokeSubject: %v", err)
			}
			b.freeze(test.spared)
			ctx := t.Context()
			if test.deadline > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, test.deadline)
				defer cancel()
			}
			if _, err := c.RevokeSubject(ctx, "i", "alice"); err != nil {
				t.Fatalf("RevokeSubject: %v", err)
			}
			wantStatus(t, c, "t", revocation.Revoked)
			if sessions := c.Status().Sessions; test.spared == ofStream && sessions != 1 {
				t.Errorf("%d sessions: the stream was not spared", sessions)
			}
		})
	}
}

// The balancer picks a silent node for several calls in a row.
func TestWriteOutlastsBadPicks(t *testing.T) {
	t.Parallel()
	c := openReady(t, Config{Addrs: []string{newServer(t, "127.0.0.1:0").addr}, assumeBalancer: true})
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
	defer cancel()
	var calls atomic.Int32
	o := callNodes(ctx, c, writeRetries, func(ctx context.Context, _ string, _ func()) (any, error) {
		if calls.Add(1) <= 4 {
			<-ctx.Done()
		}
		return nil, ctx.Err()
	})
	if o.err != nil {
		t.Errorf("after %d calls: %v", calls.Load(), o.err)
	}
}

// The balancer picks a node that lacks a write for several sessions in a row.
func TestReplicaFindsWriteAtOneAddress(t *testing.T) {
	t.Parallel()
	lacks, has := newServer(t, "127.0.0.1:0"), newServer(t, "127.0.0.1:0")
	r, err := openReady(t, Config{Addrs: []string{has.addr}}).RevokeSubject(t.Context(), "i", "alice")
	if err != nil {
		t.Fatalf("RevokeSubject: %v", err)
	}
	var dialed atomic.Int32
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		if dialed.Add(1) <= 8 {
			return new(net.Dialer).DialContext(ctx, network, lacks.addr)
		}
		return new(net.Dialer).DialContext(ctx, network, has.addr)
	}
	c := openReady(t, Config{Addrs: oneAddress, Dial: dial, assumeBalancer: true})
	r.Confirmed = nil // both nodes have the same name
	if err := c.awaitWrite(t.Context(), r, oneAddress[0]); err != nil {
		t.Errorf("after %d connections: %v", dialed.Load(), err)
	}
}

// The balancer has not noticed at first that its node reaches no other one.
func TestClientLeavesLonelyNodeAtOneAddress(t *testing.T) {
	t.Parallel()
	lonely := newServerWith(t, "127.0.0.1:0", node.Config{Key: testKey, Cluster: &node.ClusterConfig{}})
	healthy := newServer(t, "127.0.0.1:0")
	healthy.revoke(t, denyOldTokens(t, 0, 1)...)
	var to atomic.Pointer[string]
	to.Store(&lonely.addr)
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, *to.Load())
	}
	c, err := Open(t.Context(), Config{Addrs: oneAddress, Dial: dial})
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	defer c.Close()
	waitFor(t, c, "on the lonely node", func() bool { return c.Status().Node != "" })
	to.Store(&healthy.addr)
	waitFor(t, c, "on the healthy node", c.canAnswer)
	wantStatus(t, c, "old0", revocation.Revoked)
}

func announceAlone(c *edge.Config) { c.Alone = c.Node.Alone }

func TestClientAvoidsStrayNode(t *testing.T) {
	t.Parallel()
	stray, member := newServer(t, "127.0.0.1:0", announceAlone), newServer(t, "127.0.0.1:0")
	member.revoke(t, denyOldTokens(t, 0, 1)...)
	var c *Client
	for range 10 { // each has an order of its own
		c = openReady(t, Config{Addrs: []string{stray.addr, member.addr}, MinBackoff: time.Millisecond})
		wantStatus(t, c, "old0", revocation.Revoked)
	}
	member.stop()
	if _, err := c.RevokeSubject(t.Context(), "i", "alice"); !errors.Is(err, transport.ErrAlone) {
		t.Errorf("while only the stray node answers: %v", err)
	}
	if n := len(stray.node.Followers()); n > 0 {
		t.Errorf("%d clients follow the stray node", n)
	}
}

// A URL may list nodes that do not run yet. If they then form a cluster without the first one, the client goes there.
func TestClientLeavesSingleNodeForCluster(t *testing.T) {
	t.Parallel()
	first, member := newServer(t, "127.0.0.1:0", announceAlone), newServer(t, "127.0.0.1:0")
	member.revoke(t, denyOldTokens(t, 0, 1)...)
	var up atomic.Bool
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == member.addr && !up.Load() {
			return nil, platform.ErrConnRefused
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	c := openReady(t, Config{Addrs: []string{first.addr, member.addr}, Dial: dial, firstBalanceInterval: time.Hour})
	if _, err := c.RevokeSubject(t.Context(), "i", "bob"); err != nil {
		t.Fatalf("RevokeSubject: %v", err)
	}
	up.Store(true)
	waitFor(t, c, "the cluster's revocation", func() bool {
		return c.Check(aliceClaims(t, "old0")).Status == revocation.Revoked
	})
}
