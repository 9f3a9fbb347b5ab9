package app

import (
	"net/netip"
	"strings"
	"testing"
)

// --app-network admits exactly the callers from the listed networks and addresses.
func TestAppNetworksMatchCallers(t *testing.T) {
	// admits takes the local and the remote address of a connection.
	admits := AppNetworks{"10.1.2.3/8", " 192.168.7.9 ", "fd00::/8"}.matcher()
	for addr, want := range map[string]bool{
		"10.200.0.1": true, "11.0.0.1": false, "192.168.7.9": true, "192.168.7.8": false, "fd12::1": true,
		"2001:db8::1": false, "203.0.113.9": false,
	} {
		if got := admits(netip.MustParseAddr("10.1.2.3"), netip.MustParseAddr(addr)); got != want {
			t.Errorf("matcher() for a caller from %s = %v, want %v", addr, got, want)
		}
	}

	// "attached" stands for the networks of the machine that runs this test.
	for _, p := range attachedPrefixes() {
		admits := AppNetworks{attachedKeyword}.matcher()
		if !admits(p.Addr().Next(), p.Addr()) {
			t.Errorf("matcher() refuses a caller from the attached network %s, want it admitted", p)
		}
		if admits(p.Addr(), netip.MustParseAddr("203.0.113.9")) {
			t.Errorf("matcher() admits 203.0.113.9 on the interface of %s, want it refused", p)
		}
	}

	if (AppNetworks{}).matcher() != nil {
		t.Error("matcher() without networks returns a function, want nil")
	}
}

// A valid --app-network makes the API listen on all interfaces. Malformed networks and conflicting flags are refused.
func TestValidateAppsRefusesBadNetworksAndConflicts(t *testing.T) {
	base := AgentConfig{APIAddr: DefaultAPIAddr, Apps: AppNetworks{"attached"}}
	if err := base.validateApps(); err != nil || base.APIAddr != ":7950" {
		t.Errorf("validateApps() sets APIAddr to %q and returns %v, want all interfaces and no error",
			base.APIAddr, err)
	}

	// Each key is a text that the error must contain.
	for want, change := range map[string]func(*AgentConfig){
		"--dev is for this machine":   func(c *AgentConfig) { c.Dev = true },
		"without TLS":                 func(c *AgentConfig) { c.TLS = TLSConfig{Cert: "a", Key: "b", CA: "c"} },
		"replaces --insecure":         func(c *AgentConfig) { c.Edge.Insecure = true },
		"nodes of a cluster":          func(c *AgentConfig) { c.Cluster.Gossip.Seeds = []string{"n1:7956"} },
		"0.0.0.0/0: not allowed":      func(c *AgentConfig) { c.Apps = AppNetworks{"0.0.0.0/0"} },
		"::/0: not allowed":           func(c *AgentConfig) { c.Apps = AppNetworks{"::/0"} },
		"shop: malformed":             func(c *AgentConfig) { c.Apps = AppNetworks{"shop"} },
		"10.0.0.0/33: malformed":      func(c *AgentConfig) { c.Apps = AppNetworks{"10.0.0.0/33"} },
		"--app-network : malformed":   func(c *AgentConfig) { c.Apps = AppNetworks{""} },
		"::ffff:10.0.0.0/104: malfor": func(c *AgentConfig) { c.Apps = AppNetworks{"::ffff:10.0.0.0/104"} },
	} {
		c := base
		change(&c)
		if err := c.validateApps(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("validateApps() = %v, want an error with %q", err, want)
		}
	}
}
