package app

import (
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
)

const (
	dnsRetryInterval = time.Second
	// maxDNSWait is how long a node waits for the host names in --join to resolve before it guesses its own address. An
	// immediate guess could be wrong, because the right interface may still be down just after a boot. A much longer
	// wait would make the default liveness probe of Kubernetes restart the pod.
	maxDNSWait = 15 * time.Second
)

// networkLookups holds the DNS, interface and route lookups of [agent.awaitOwnAddr], so that tests can replace them.
type networkLookups struct {
	resolve resolveFunc
	addrs   func() []netip.Addr
	route   func(to netip.Addr) netip.Addr
}

// needsAddrDiscovery reports whether the node is a member of a cluster with a cluster secret, listens on all
// interfaces, and was not told which address to advertise.
func (c *AgentConfig) needsAddrDiscovery() bool {
	anywhere := func(addr string) bool {
		host := strings.TrimSpace(seedHost(addr))
		ip, _ := netip.ParseAddr(host)
		return host == "" || ip.Unmap().IsUnspecified()
	}
	g := &c.Cluster.Gossip
	return c.hasSecret() && c.Cluster.enabled() && g.Advertise == "" && anywhere(c.APIAddr) && anywhere(g.Bind)
}

// awaitOwnAddr returns the IP address that the node should advertise. Gossip cannot change its address without a
// restart, so a wrong choice would leave the node unreachable. awaitOwnAddr therefore waits until at least one host
// name in --join resolves, which shows the network that the cluster is on. It returns the zero Addr if ctx is canceled,
// or if the machine has no address and --join has no name to wait for.
func (a *agent) awaitOwnAddr(ctx context.Context, n networkLookups) netip.Addr {
	join := a.cfg.Cluster.Gossip.Seeds
	log := a.cfg.Logger
	named := slices.ContainsFunc(join, func(seed string) bool { return seedHost(seed) != "" })

	began := clock.System().Now()
	warned := false
	for {
		seeds, complete := resolveSeeds(ctx, join, n.resolve)
		own := slices.DeleteFunc(n.addrs(), func(ip netip.Addr) bool { return !ip.IsGlobalUnicast() })
		if ip := chooseOwnAddr(seeds, complete, own, n.route); ip.IsValid() {
			return ip
		}

		// The names may not resolve for a long time: DNS may be down, Kubernetes may publish a pod's name only once it
		// is ready, or the other machines may not exist yet. So guess from the peers of the last run, or else from the
		// machine's interfaces.
		ip := chooseOwnAddr(a.lastKnownPeerAddrs(), true, own, n.route)
		if !ip.IsValid() && len(own) > 0 &&
			(!named || a.cfg.Cluster.BootstrapExpect == 1 || firstIsOnlyOfIPVersion(own)) {
			ip = own[0]
		}
		if !named || ip.IsValid() && (a.cfg.Impatient || clock.System().Now().Sub(began) >= maxDNSWait) {
			log.Info("--join does not tell this node's address, so it takes the likely one", "address", ip.String())
			return ip
		}

		if !warned {
			log.Warn(waitingForDNSMessage, "join", strings.Join(join, ","))
			a.notifySystemd("STATUS=" + waitingForDNSMessage)
			warned = true
		}
		if !sleep(ctx, dnsRetryInterval) {
			return netip.Addr{}
		}
	}
}

const waitingForDNSMessage = "waiting until a name of --join resolves to an address with a route, " +
	"which tells this node its own address. With --gossip-addr IP:PORT it starts at once"

// firstIsOnlyOfIPVersion reports whether no other element of ips has the same IP version (4 or 6) as ips[0].
func firstIsOnlyOfIPVersion(ips []netip.Addr) bool {
	return !slices.ContainsFunc(ips[1:], func(ip netip.Addr) bool { return ip.Is4() == ips[0].Is4() })
}

// lastKnownPeerAddrs returns the addresses that the other members had during the last run.
func (a *agent) lastKnownPeerAddrs() (ips []netip.Addr) {
	text, _ := os.ReadFile(filepath.Join(a.dir, peersFile)) // a new node has no such file
	for word := range strings.FieldsSeq(string(text)) {
		if at, err := netip.ParseAddrPort(word); err == nil {
			ips = append(ips, at.Addr())
		}
	}
	return ips
}
