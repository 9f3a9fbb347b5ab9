package main

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"time"

	"github.com/revokd/revokd/internal/testkit/oracle"
)

// leaveWithin is the time in which a library must leave a partitioned node. It is far below the 30 s for which that
// node stays fresh. The node reports that it lags after 4 s, and the rest allows for a slow machine. Until
// then every new connection reaches that node, so the library finds no quorum.
const leaveWithin = 9 * time.Second

// balancer tests a cluster behind one address. The library cannot choose a node there, so a partitioned node must make
// it reconnect. New connections go to the first node that passes the health check.
func (s *suite) balancer() (string, error) {
	wires := &wiring{wires: map[net.Conn]*node{}}
	defer wires.close()
	c, err := startCluster(oracle.NewHistory(2, 0), wires)
	defer c.close()
	if err != nil {
		return "", err
	}

	p, err := startProxy(hostOf(balancerHost), func() string {
		for _, n := range c.nodes {
			if n.process.Ready(context.Background()) {
				return n.api
			}
		}
		return ""
	})
	if err != nil {
		return "", err
	}
	defer p.close()

	// The library connects to the first node, and caches the verdict of the token that will be revoked.
	revoked, valid := c.newToken("ann", "s"), c.newToken("bob", "t")
	balanced := c.url([]string{p.listener.Addr().String()})
	if err := cmp.Or(s.create(balanced), s.expect(revoked, "active", "")); err != nil {
		return "", err
	}

	// Partition that node, and revoke the token at another one.
	wires.isolate(c.nodes[0])
	partitioned := time.Now()
	if _, err := c.write(c.nodes[1], oracle.Admin, &oracle.Request{Action: oracle.Revoke, Token: revoked}); err != nil {
		return "", err
	}
	if err := c.expect(c.nodes[0], revoked, "", "active"); err != nil {
		return "", fmt.Errorf("the partition has failed: %w", err)
	}

	// Check until 2 s after the library has left the node, to cover the node's next rounds of closing connections.
	// The sleep only limits the number of checks.
	var left time.Duration // from the partition to the first Revoked verdict; 0 until then
	for ; left == 0 || time.Since(partitioned) < left+2*time.Second; time.Sleep(50 * time.Millisecond) {
		alone, allowed := time.Since(partitioned), "revoked"
		if left == 0 && alone < leaveWithin {
			allowed += "|active"
		}
		r, err := s.library.do("check", object{"token": revoked.Text})
		unseen := c.newToken("cem", "u")
		err = cmp.Or(err, expect(r, allowed, ""), s.expect(valid, "active", ""), s.expect(unseen, "active", ""))
		if err != nil {
			return "", fmt.Errorf("the node has been alone for %v: %w", alone, err)
		}
		if left == 0 && r.Verdict == "revoked" {
			left = alone
		}
	}

	_, err = s.library.do("close", nil)
	return fmt.Sprintf("revoked %.1f s after the partition, and no good token rejected", left.Seconds()), err
}
