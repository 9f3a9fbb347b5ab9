package client

import (
	"cmp"
	"context"
	"hash/maphash"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// penaltyTime is how long the client avoids a node that refused a session or had an outdated voter list.
const penaltyTime = time.Minute

// nodes holds the resolved addresses of the nodes and their ranking. It is guarded by Client.mu.
type nodes struct {
	// seed gives each client its own stable order among equally good nodes. So clients spread evenly, and return to
	// their node when it is back.
	seed       maphash.Seed
	resolved   map[string][]string      // the last addresses of each name
	lastRanked atomic.Pointer[[]string] // the last result of rankedAddresses; may be read without the lock
	count      int                      // number of distinct addresses
	far        map[string]bool          // nodes with a long round trip in the last survey
	penalized  map[string]time.Duration // when each node last refused a session, on the monotonic clock
}

// rank orders nodes that are equally good, the lowest first.
func (n *nodes) rank(addr string) uint64 { return maphash.String(n.seed, addr) }

// resolveAddresses resolves the DNS names and returns rankedAddresses. A name that does not resolve keeps its last
// addresses.
func (c *Client) resolveAddresses(ctx context.Context) []string {
	for _, a := range c.cfg.Addrs {
		name, dns := strings.CutPrefix(a, "dns+")
		if !dns {
			continue
		}

		host, port, _ := net.SplitHostPort(name) // validate has checked it
		lookup, cancel := context.WithTimeout(ctx, 3*time.Second)
		ips, err := net.DefaultResolver.LookupHost(lookup, host)
		cancel()
		if err != nil {
			c.log.Debug("a name does not resolve", "name", host, "error", err)
			continue
		}

		var list []string
		for _, ip := range ips[:min(len(ips), 64)] {
			list = append(list, net.JoinHostPort(ip, port))
		}
		c.mu.Lock()
		c.nodes.resolved[a] = list
		c.mu.Unlock()
	}
	return c.rankedAddresses()
}

// cachedAddresses is like resolveAddresses, but queries DNS only if no address is known yet. It is for calls whose
// latency matters.
func (c *Client) cachedAddresses(ctx context.Context) []string {
	if list := c.rankedAddresses(); len(list) > 0 {
		return list
	}
	return c.resolveAddresses(ctx)
}

// rankedAddresses returns the distinct known addresses, without querying DNS: the current node first, then by
// preference.
func (c *Client) rankedAddresses() []string {
	c.mu.Lock()
	defer c.mu.Unlock()

	var list []string
	for _, a := range c.cfg.Addrs {
		if strings.HasPrefix(a, "dns+") {
			list = append(list, c.nodes.resolved[a]...)
		} else {
			list = append(list, a)
		}
	}

	slices.SortFunc(list, func(a, b string) int {
		return cmp.Or(trueLast(a != c.node, b != c.node), c.comparePreference(a, b))
	})
	list = slices.Compact(list)
	c.nodes.count = len(list)
	c.nodes.lastRanked.Store(new(slices.Clone(list)))
	return list
}

// lastAddresses returns the last result of rankedAddresses. It needs no lock.
func (c *Client) lastAddresses() []string {
	if list := c.nodes.lastRanked.Load(); list != nil {
		return *list
	}
	return nil
}

// comparePreference compares two addresses for sorting, the better one first; mu is held.
func (c *Client) comparePreference(a, b string) int {
	n := &c.nodes
	return cmp.Or(
		trueLast(c.isPenalized(a), c.isPenalized(b)), trueLast(n.far[a], n.far[b]),
		cmp.Compare(n.rank(a), n.rank(b)),
	)
}

// isPenalized reports whether a node has recently refused a session; mu is held.
func (c *Client) isPenalized(addr string) bool {
	at, ok := c.nodes.penalized[addr]
	return ok && c.cfg.clock.Mono()-at < penaltyTime
}

// trueLast compares two booleans for sorting, with false before true.
func trueLast(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// backoff returns a pause that grows exponentially from MinBackoff to MaxBackoff. Half of it is jitter, so that
// replicas that lose a node together do not all reconnect at once.
func (c *Client) backoff(attempt int) time.Duration {
	return jitter(min(c.cfg.MinBackoff<<min(attempt, 16), c.cfg.MaxBackoff))
}

// jitter returns a random time from half of d to d.
func jitter(d time.Duration) time.Duration { return d/2 + time.Duration(random()%uint64(d/2+1)) }
