package app

import (
	"strings"
	"testing"
)

func TestAdvertisedPorts(t *testing.T) {
	for _, c := range []struct{ given, api, gossip string }{
		{"", "", ""},
		{"10.0.0.1", "10.0.0.1:7950", "10.0.0.1:7956"},
		{"[10.0.0.1]", "10.0.0.1:7950", "10.0.0.1:7956"},
		{"10.0.0.1:8000", "10.0.0.1:8000", "10.0.0.1:8000"},
		{"fd00::1", "[fd00::1]:7950", "[fd00::1]:7956"},
		{"[fd00::1]", "[fd00::1]:7950", "[fd00::1]:7956"},
		{"[fd00::1]:8000", "[fd00::1]:8000", "[fd00::1]:8000"},
		{"n1.example", "n1.example:7950", "--gossip-advertise: malformed"},
		{"n1.example:8000", "n1.example:8000", "--gossip-advertise: malformed"},
	} {
		var cfg AgentConfig
		cfg.Cluster.BootstrapExpect, cfg.Cluster.APIAddr, cfg.Cluster.Gossip.Advertise = 1, c.given, c.given
		err := cfg.completeAdvertised()

		gossip := cfg.Cluster.Gossip.Advertise
		if err != nil {
			gossip, _, _ = strings.Cut(err.Error(), ": want")
		}
		if cfg.Cluster.APIAddr != c.api || gossip != c.gossip {
			t.Errorf("completeAdvertised() of %q: API %q, gossip %q; want %q, %q",
				c.given, cfg.Cluster.APIAddr, gossip, c.api, c.gossip)
		}
	}
}

func TestAdvertisedHostOnTheHTTPSPort(t *testing.T) {
	cfg := AgentConfig{APIAddr: ":443"}
	cfg.Cluster.APIAddr = "n1.example"
	if err := cfg.completeAdvertised(); err != nil || cfg.Cluster.APIAddr != "n1.example" {
		t.Errorf("completeAdvertised() = %v with %q, want the host unchanged", err, cfg.Cluster.APIAddr)
	}
}
