package client

import (
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// unopenedClient returns a client that has no addresses and runs nothing.
func unopenedClient(t *testing.T, cfg Config) *Client {
	if rig.InBubble() {
		cfg.Dial, cfg.clock = rig.Dial, rig.Clock()
	}
	cfg.Addrs = []string{"127.0.0.1:1"}
	if err := cfg.validate(); err != nil {
		t.Fatalf("validate: %v", err)
	}
	cfg.Addrs = nil
	return newClient(cfg)
}

// stopReplication ends the goroutines of c, so that its records, time and staleness change only as the test says.
// Checks and their lookups still work.
func stopReplication(c *Client) {
	c.stop()
	c.goroutines.Wait()
}

// setStaleness stops the replication of c, and sets how long ago it was in sync with a quorum and with all voters.
func setStaleness(c *Client, quorum, all time.Duration) {
	stopReplication(c)
	now := c.elapsed.Mono()
	c.fresh.Store(view.NewFreshness(now-quorum, now-all))
}
