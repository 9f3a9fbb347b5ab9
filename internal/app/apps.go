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

// attachedNetworks stands for all networks in which the machine or container has an address.
const attachedNetworks = "attached"

// AppNetworks are the networks from which applications may call without TLS. The applications may check and revoke, but get neither keys nor administration.
// The zero AppNetworks is empty.
type AppNetworks []string

// parse returns the prefixes, and whether the attached networks are included.
func (n AppNetworks) parse() (prefixes []netip.Prefix, attached bool, err error) {
	for _, text := range n {
		if text = strings.TrimSpace(text); text == attachedNetworks {
			attached = true
			continue
		}
		p, err := netip.ParsePrefix(text)
		if err != nil || p.Addr().Is4In6() {
			ip, ipErr := netip.ParseAddr(text)
			if ipErr != nil {
				return nil, false, fmt.Errorf("--app-network %s: malformed: want a network such as 10.0.0.0/8, an address, or %s for the networks of this machine or container", text, attachedNetworks)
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
	case c.TLS.enabled() || c.Insecure:
		return errors.New("--app-network: conflict: it is only for a node without TLS, and replaces --insecure")
	case c.Cluster.enabled():
		return errors.New("--app-network: conflict: the nodes of a cluster need TLS: use --tls-cert, --tls-key and --tls-ca, and give applications a bearer token (--credentials)")
	}
	if c.APIAddr == DefaultAPIAddr { // which no network reaches
		c.APIAddr = strings.TrimPrefix(DefaultAPIAddr, "127.0.0.1")
	}
	_, _, err := c.Apps.parse()
	return err
}

// contain returns the test of a connection's addresses for [access.Config.Apps], or nil if there are no networks.
func (n AppNetworks) contain() func(local, remote netip.Addr) bool {
	prefixes, attached, err := n.parse()
	if err != nil || len(n) == 0 {
		return nil
	}
	return func(local, remote netip.Addr) bool {
		in := func(p netip.Prefix) bool { return p.Contains(remote) }
		// The networks of a container can change while it runs.
		return slices.ContainsFunc(prefixes, in) || attached && slices.ContainsFunc(attachedTo(), func(p netip.Prefix) bool { return p.Contains(local) && p.Contains(remote) })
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

// attachedTo returns the networks in which this machine has an address.
func attachedTo() (networks []netip.Prefix) {
	addrs, _ := net.InterfaceAddrs() // after an error no address is accepted
	for _, a := range addrs {
		p, err := netip.ParsePrefix(a.String())
		if err == nil && !p.Addr().IsLoopback() {
			networks = append(networks, p.Masked())
		}
	}
	return networks
}

// logApps logs the networks whose applications may call. The log shows a network that is wider than intended, and a container that no other container can
// reach.
func (a *agent) logApps() {
	if len(a.cfg.Apps) == 0 {
		if at, _ := a.listener.Addr().(*net.TCPAddr); at != nil && at.IP.IsLoopback() && !a.cfg.Dev && !a.cfg.Cluster.enabled() && inContainer() {
			a.cfg.Logger.Info("only this container can reach the API; with --app-network attached, applications in other containers can check and revoke")
		}
		return
	}
	prefixes, attached, _ := a.cfg.Apps.parse()
	if attached {
		prefixes = append(prefixes, attachedTo()...)
	}
	a.cfg.Logger.Info("applications on these networks may check and revoke without TLS", "networks", fmt.Sprint(prefixes), "credentials", a.known != nil)
}
