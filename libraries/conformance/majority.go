package main

import (
	"cmp"
	"fmt"
	"net"
	"time"

	"github.com/revokd/revokd/internal/testkit/oracle"
)

// staleness is the nodes' --max-staleness in the part "majority".
const staleness = 5 * time.Second

// majority tests the guarantee "Fresh or unknown". It uses real clocks, because a node's clock cannot be moved. The
// library's node is partitioned from the others, which then revoke a cached token. The node keeps answering and has no
// change to report, so only fresh_ms can expire the cached verdict.
func (s *suite) majority() (string, error) {
	wires := &wiring{wires: map[net.Conn]*node{}}
	defer wires.close()
	c, err := startCluster(oracle.NewHistory(2, 0), wires, "--max-staleness", staleness.String())
	defer c.close()
	if err != nil {
		return "", err
	}

	if err := s.partition(c, wires, "unknown", c.nodes[0].api); err != nil {
		return "", fmt.Errorf("with one address: %w", err)
	}
	if err := s.partition(c, wires, "revoked", c.nodes[0].api, c.nodes[1].api, c.nodes[2].api); err != nil {
		return "", fmt.Errorf("with all addresses: %w", err)
	}
	return "no Active beyond the bound, none beside a majority, and all verdicts right after healing", nil
}

// partition partitions the first node. final is the verdict on the revoked token that the library must reach during the
// partition.
func (s *suite) partition(c *cluster, wires *wiring, final string, addresses ...string) (err error) {
	if err := s.create(c.url(addresses)); err != nil {
		return err
	}
	defer func() {
		_, closing := s.library.do("close", nil)
		err = cmp.Or(err, closing)
	}()

	// Have the library cache two Active verdicts.
	check := func(t *oracle.Token, verdicts string) error { return s.expect(t, verdicts, "") }
	await := func(t *oracle.Token, verdict string) error { return until(func() error { return check(t, verdict) }) }
	revoked, valid := c.newToken("ann", "s"), c.newToken("bob", "t")
	if err := cmp.Or(c.ready(), await(revoked, "active"), await(valid, "active")); err != nil {
		return err
	}

	wires.isolate(c.nodes[0])
	partitioned := time.Now()
	if _, err := c.write(c.nodes[1], oracle.Admin, &oracle.Request{Action: oracle.Revoke, Token: revoked}); err != nil {
		return err
	}

	// Only a library that cannot reach the majority may say Active, and only within the staleness bound. The sleep only
	// limits the number of checks.
	for alone := time.Duration(0); alone < staleness+time.Second; time.Sleep(20 * time.Millisecond) {
		allowed := final
		alone = time.Since(partitioned)
		if alone <= staleness && final == "unknown" {
			allowed += "|active"
		}
		if err := check(revoked, allowed); err != nil {
			return fmt.Errorf("the node has been alone for %v: %w", alone, err)
		}
	}

	// Make sure that the partition has kept the revocation from the node.
	if verdict, err := c.check(c.nodes[0], revoked.Text, ""); verdict != "unknown" {
		return cmp.Or(err, fmt.Errorf("the partition has failed: the node says %s", verdict))
	}

	// Heal the partition. The revoked token must not become Active again.
	wires.isolate(nil)
	return cmp.Or(await(valid, "active"), check(revoked, "revoked|unknown"), await(revoked, "revoked"))
}
