package app

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
)

// With --cluster-secret-file, all machines of a cluster can be started with the same command line. That line cannot
// contain each machine's own address, so the code in this file discovers it.

const (
	gossipPort         = "7956"
	seedResolveTimeout = 3 * time.Second // for resolving all names of --join
)

// setSecretDefaults applies the defaults of a node that has a cluster secret: the API listens on all interfaces, the
// seeds (the entries of --join) need no port, and they may serve as the first voters of a new cluster.
func (c *AgentConfig) setSecretDefaults() {
	if !c.hasSecret() {
		return
	}
	if c.APIAddr == "" {
		c.APIAddr = ":" + nodeurl.DefaultPort
	}

	// Give each seed a port. An SRV record supplies its own.
	seeds := slices.Clone(c.Cluster.Gossip.Seeds)
	for i, seed := range seeds {
		if _, _, err := net.SplitHostPort(seed); err != nil && !strings.HasPrefix(seed, "dnssrv+") {
			seeds[i] = net.JoinHostPort(strings.Trim(seed, "[]"), gossipPort)
		}
	}
	c.Cluster.Gossip.Seeds = seeds
	c.Cluster.SeedsVote = true
}

// normalizeGossipAdvertise adds the default port to --gossip-advertise if it has none, and validates the address.
func (c *AgentConfig) normalizeGossipAdvertise() error {
	g := &c.Cluster.Gossip
	g.Advertise = withoutIPv4Brackets(withPort(g.Advertise, gossipPort))
	if _, err := netip.ParseAddrPort(g.Advertise); err != nil && g.Advertise != "" && c.Cluster.enabled() {
		return errors.New("--gossip-advertise: malformed: want an IP address, with or without a port, and no host name")
	}
	return nil
}

// withPort adds port to an address that is only an IP address or a host name.
func withPort(addr, port string) string {
	host := strings.Trim(addr, "[]")
	if _, err := netip.ParseAddr(host); err != nil && (host == "" || strings.Contains(host, ":")) {
		return addr
	}
	return net.JoinHostPort(host, port)
}

// completeAddrs fills in the gossip address and the advertised addresses of a cluster member that has a cluster secret.
// By default, gossip listens on the same IP address as the API. If both listen on all interfaces, the node advertises
// the IP address in found, which comes from [agent.awaitOwnAddr].
func (a *agent) completeAddrs(ctx context.Context, found netip.Addr, resolve resolveFunc) error {
	c := &a.cfg.Cluster
	g := &a.cfg.Cluster.Gossip
	api, err := netip.ParseAddrPort(a.apiAddr)
	if !a.cfg.hasSecret() || !c.enabled() || err != nil {
		return err
	}

	if g.Bind == "" {
		g.Bind = net.JoinHostPort(api.Addr().String(), gossipPort)
		if api.Addr().IsUnspecified() {
			g.Bind = "0.0.0.0:" + gossipPort
		}
	}

	if api.Addr().IsLoopback() && c.APIAddr == "" {
		if seeds, _ := resolveSeeds(ctx, g.Seeds, resolve); slices.ContainsFunc(seeds, isRemote) {
			return errors.New("--api-addr: conflict: the nodes of --join cannot reach a loopback address. " +
				"Leave the flag out: with a cluster secret the API has TLS, and listens on all interfaces")
		}
	}

	// Find the gossip address to advertise.
	gossipAddr, err := netip.ParseAddrPort(withoutIPv4Brackets(g.Bind))
	if err != nil {
		return nil // package cluster reports the malformed address later
	}
	switch {
	case g.Advertise != "":
		gossipAddr, _ = netip.ParseAddrPort(g.Advertise) // package cluster reports a malformed address later
	case gossipAddr.Addr().IsUnspecified():
		ip := api.Addr()
		if ip.IsUnspecified() {
			ip = found
		}
		gossipAddr = netip.AddrPortFrom(ip, gossipAddr.Port())
		if gossipAddr.IsValid() && gossipAddr.Port() != 0 {
			g.Advertise = gossipAddr.String()
		}
	}

	// An API on all interfaces is advertised at the same IP address as gossip.
	if c.APIAddr == "" && api.Addr().IsUnspecified() && gossipAddr.IsValid() {
		c.APIAddr = net.JoinHostPort(gossipAddr.Addr().String(), strconv.Itoa(int(api.Port())))
	}
	return nil
}

// withoutIPv4Brackets turns [10.0.0.1]:7956 into 10.0.0.1:7956. A manifest with [$(POD_IP)]:7956 is meant for IPv6, but
// must also work with IPv4.
func withoutIPv4Brackets(addr string) string {
	at, err := netip.ParseAddrPort(strings.NewReplacer("[", "", "]", "").Replace(addr))
	if err == nil && at.Addr().Is4() {
		return at.String()
	}
	return addr
}

func isRemote(ip netip.Addr) bool { return !ip.IsLoopback() }

// chooseOwnAddr chooses the IP address that this machine advertises, given the addresses of --join (seeds) and of its
// own interfaces (own). It prefers an address that is in both lists, and otherwise takes the source address of the
// route to a seed. Loopback seeds are skipped, because many systems resolve their own host name to 127.0.1.1. The
// result is loopback only if every entry of --join was resolved (complete is true) and all are loopback. It is the zero
// Addr if no seed has a route.
func chooseOwnAddr(seeds []netip.Addr, complete bool, own []netip.Addr, route func(netip.Addr) netip.Addr) netip.Addr {
	remote := slices.DeleteFunc(slices.Clone(seeds), netip.Addr.IsLoopback)
	if complete && len(seeds) > 0 && len(remote) == 0 {
		return netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}

	if i := slices.IndexFunc(remote, func(ip netip.Addr) bool { return slices.Contains(own, ip) }); i >= 0 {
		return remote[i]
	}
	for _, seed := range remote {
		if ip := route(seed); ip.IsValid() {
			return ip
		}
	}
	return netip.Addr{}
}

// routeSource returns the source address that this machine would use for packets to the given address, or the zero Addr
// if there is no route. It finds that out by connecting a UDP socket, which sends no packet.
func routeSource(to netip.Addr) netip.Addr {
	c, err := net.Dial("udp", net.JoinHostPort(to.String(), gossipPort))
	if err != nil {
		return netip.Addr{}
	}
	defer c.Close()
	return c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
}

// seedHost returns the host of a --join entry. It returns "" for an entry without a port, such as an SRV lookup.
func seedHost(seed string) string {
	host, _, _ := net.SplitHostPort(strings.TrimPrefix(seed, "dns+"))
	return host
}

// resolveSeeds returns the IP addresses of the --join entries, and whether each entry has one.
func resolveSeeds(ctx context.Context, seeds []string, resolve resolveFunc) (ips []netip.Addr, complete bool) {
	ctx, cancel := context.WithTimeout(ctx, seedResolveTimeout)
	defer cancel()

	found := make([][]netip.Addr, len(seeds))
	var wg sync.WaitGroup
	for i, seed := range seeds {
		if host := seedHost(seed); host != "" {
			// Ignore errors: a name may resolve only once its machine is up, and gossip keeps trying it.
			wg.Go(func() { found[i], _, _ = resolveHostPort(ctx, net.JoinHostPort(host, gossipPort), resolve) })
		}
	}
	wg.Wait()

	for _, ip := range slices.Concat(found...) {
		ips = append(ips, ip.Unmap())
	}
	return ips, !slices.ContainsFunc(found, func(ips []netip.Addr) bool { return len(ips) == 0 })
}

// interfaceAddrs returns the IP addresses of this machine, or nil if they cannot be listed.
func interfaceAddrs() (ips []netip.Addr) {
	addrs, _ := net.InterfaceAddrs()
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			ips = append(ips, p.Addr())
		}
	}
	return ips
}

// maxInterfaceHosts keeps the certificate small on a machine with thousands of virtual addresses.
const maxInterfaceHosts = 32

// certificateHosts returns the names and addresses for a self-issued certificate: all by which a client may know this
// node. An unnecessary entry is harmless, because anyone with the secret could issue a certificate for any host.
func (c *AgentConfig) certificateHosts() []string {
	machine, _ := os.Hostname()
	hosts := append([]string{c.NodeName, machine}, c.TLSHosts...)
	g := c.Cluster.Gossip
	advertised := withPort(c.Cluster.APIAddr, nodeurl.DefaultPort)
	for _, addr := range append([]string{c.APIAddr, advertised, g.Advertise}, g.Seeds...) {
		hosts = append(hosts, strings.TrimSuffix(seedHost(addr), "."))
	}

	own := slices.DeleteFunc(interfaceAddrs(), func(ip netip.Addr) bool { return !ip.IsGlobalUnicast() })
	for _, ip := range own[:min(len(own), maxInterfaceHosts)] {
		hosts = append(hosts, ip.String())
	}

	slices.Sort(hosts)
	return slices.DeleteFunc(slices.Compact(hosts), func(host string) bool { return !pki.ValidHost(host) })
}
