package app

import (
	"slices"
	"strings"
	"testing"
)

// --gossip-advertise gets the default port 7956 if it has none, and must be an IP address. The table maps the flag's
// value to the resulting address, or to the start of the error.
func TestGossipAdvertiseGetsDefaultPort(t *testing.T) {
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
			t.Errorf("normalizeGossipAdvertise() of %q gives %q, want %q", given, got, want)
		}
	}
}

// A node's own certificate is valid for the address that it advertises, with or without a port.
func TestCertificateHasAdvertisedHost(t *testing.T) {
	t.Parallel()
	for addr, want := range map[string]string{
		"n1.example:443": "n1.example", "n1.example": "n1.example", "192.0.2.1": "192.0.2.1", "[fd00::7]": "fd00::7",
	} {
		var c AgentConfig
		c.Cluster.APIAddr = addr
		if got := c.certificateHosts(); !slices.Contains(got, want) {
			t.Errorf("certificateHosts() with --api-advertise %s = %q, want %s among them", addr, got, want)
		}
	}
}
