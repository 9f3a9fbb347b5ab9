package client

import (
	"testing"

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
