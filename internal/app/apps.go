package app

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
)

// attachedKeyword is the value of --app-network that means all networks in which this machine or container has an
// address.
const attachedKeyword = "attached"

// AppNetworks are the networks from which applications may call without TLS. The applications may check and revoke, but
// get neither keys nor administration. The zero AppNetworks is empty.
type AppNetworks []string

// parse returns the networks in n as prefixes. attached reports whether n also contains the keyword "attached".
func (n AppNetworks) parse() (prefixes []netip.Prefix, attached bool, err error) {
	for _, text := range n {
		text = strings.TrimSpace(text)
		if text == attachedKeyword {
			attached = true
			continue
		}

		p, err := netip.ParsePrefix(text)
		if err != nil || p.Addr().Is4In6() {
			ip, ipErr := netip.ParseAddr(text)
			if ipErr != nil {
				return nil, false, fmt.Errorf("--app-network %s: malformed: want a network such as 10.0.0.0/8, "+
					"an address, or %s for the networks of this machine or container", text, attachedKeyword)
			}
			p = netip.PrefixFrom(ip.Unmap(), ip.Unmap().BitLen())
		}

		if p.Bits() == 0 {
			return nil, false, fmt.Errorf("--app-network %s: not allowed: this includes all addresses, and anybody who calls from one could revoke every token: name your network", text)
		}
		prefixes = append(prefixes, p.Masked())
	}
	return prefixes, attached, nil
}

func (c *AgentConfig) validateApps() error {
	if len(c.Apps) == 0 {
		return nil
	}

	switch {
	case c.Dev:
		return errors.New("--app-network: conflict: a node with --dev is for this machine only. To start one for your application, use --jwt-secret-file")
	case c.hasSecret():
		return errors.New("--app-network: conflict: with --cluster-secret-file all callers use TLS. " +
			"Give applications a REVOKD_URL (revokd url), or move the flag to a revokd sidecar")
	case c.TLS.enabled() || c.Edge.Insecure:
		return errors.New("--app-network: conflict: it is only for a node without TLS, and replaces --insecure")
	case c.Cluster.enabled():
		return errors.New("--app-network: conflict: the nodes of a cluster need TLS: use --tls-cert, --tls-key and --tls-ca, and give applications a bearer token (--credentials)")
	}

	// Applications on other machines cannot reach the default loopback address, so listen on all interfaces.
	if c.APIAddr == DefaultAPIAddr {
		c.APIAddr = strings.TrimPrefix(DefaultAPIAddr, "127.0.0.1")
	}
	_, _, err := c.Apps.parse()
	return err
}

// matcher returns the predicate for [access.Config.Apps], which reports whether a connection comes from one of the
// networks in n. It returns nil if n is empty.
func (n AppNetworks) matcher() func(local, remote netip.Addr) bool {
	prefixes, attached, err := n.parse()
	if err != nil || len(n) == 0 {
		return nil
	}
	return func(local, remote netip.Addr) bool {
		in := func(p netip.Prefix) bool { return p.Contains(remote) }
		// Look up the attached networks every time, because a running container can join and leave networks.
		return slices.ContainsFunc(prefixes, in) ||
			attached && slices.ContainsFunc(attachedPrefixes(), func(p netip.Prefix) bool {
				return p.Contains(local) && p.Contains(remote)
			})
	}
}

// inContainer recognises containers of Docker and Podman.
func inContainer() bool {
	for _, mark := range []string{"/.dockerenv", "/run/.containerenv"} {
		if _, err := os.Stat(mark); err == nil {
			return true
		}
	}
	return false
}

// attachedPrefixes returns the networks in which this machine has an address.
func attachedPrefixes() (networks []netip.Prefix) {
	addrs, _ := net.InterfaceAddrs() // on error the list is empty, which denies access
	for _, a := range addrs {
		p, err := netip.ParsePrefix(a.String())
		if err == nil && !p.Addr().IsLoopback() {
			networks = append(networks, p.Masked())
		}
	}
	return networks
}

// logAppNetworks logs the networks that may call the API, so that an operator notices one that is too wide. In a
// container that listens only on loopback, it suggests --app-network.
func (a *agent) logAppNetworks() {
	if len(a.cfg.Apps) == 0 {
		at, _ := a.listener.Addr().(*net.TCPAddr)
		allowed := !a.cfg.Dev && !a.cfg.Cluster.enabled() && !a.cfg.hasSecret() // each conflicts with --app-network
		if allowed && at != nil && at.IP.IsLoopback() && inContainer() {
			a.cfg.Logger.Info("only this container can reach the API; with --app-network attached, applications in other containers can check and revoke")
		}
		return
	}

	prefixes, attached, _ := a.cfg.Apps.parse()
	if attached {
		prefixes = append(prefixes, attachedPrefixes()...)
	}
	a.cfg.Logger.Info("applications on these networks may check and revoke without TLS",
		"networks", fmt.Sprint(prefixes), "credentials", a.cfg.CredentialsFile != "")
}
