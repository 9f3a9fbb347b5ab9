package app

import (
	"net"
	"strings"
	"testing"
)

// --gossip-advertise gets the default port if it has none, and must be an IP address.
func TestAdvertisedGossipPort(t *testing.T) {
	for given, want := range map[string]string{
		"":                "",
		"10.0.0.1":        "10.0.0.1:7956",
		"[10.0.0.1]":      "10.0.0.1:7956",
		"10.0.0.1:8000":   "10.0.0.1:8000",
		"fd00::1":         "[fd00::1]:7956",
		"[fd00::1]":       "[fd00::1]:7956",
		"[fd00::1]:8000":  "[fd00::1]:8000",
		"n1.example":      "--gossip-advertise: malformed",
		"n1.example:8000": "--gossip-advertise: malformed",
	} {
		var cfg AgentConfig
		cfg.Cluster.BootstrapExpect, cfg.Cluster.Gossip.Advertise = 1, given
		err := cfg.normalizeGossipAdvertise()

		got := cfg.Cluster.Gossip.Advertise
		if err != nil {
			got, _, _ = strings.Cut(err.Error(), ": want")
		}
		if got != want {
			t.Errorf("completeAdvertised() of %q gives %q, want %q", given, got, want)
		}
	}
}

// An advertised API host without a port gets the default port if the node listens there. Otherwise its URL has no port,
// which means 443, as in 0.5.
func TestAdvertisedAPIPort(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	_, open, _ := net.SplitHostPort(ln.Addr().String())

	for _, c := range []struct{ addr, port, want string }{
		{"127.0.0.1", open, "https://127.0.0.1:" + open},
		{"localhost", open, "https://localhost:" + open},
		{"127.0.0.1:8000", open, "https://127.0.0.1:8000"},
		{"127.0.0.1", "0", "https://127.0.0.1"}, // nothing can listen on port 0
	} {
		if got := peerURL("https", c.addr, c.port); got != c.want {
			t.Errorf("peerURL(%q) with the default port %s = %q, want %q", c.addr, c.port, got, c.want)
		}
	}
}
