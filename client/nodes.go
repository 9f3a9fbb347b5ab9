package client

import (
	"cmp"
	"context"
	"hash/maphash"
	"net"
	"slices"
	"strings"
	"time"
)

// remember is how long a bad experience with a node counts.
const remember = time.Minute

// nodes is what a client knows about the addresses of nodes. It is under Client.mu.
type nodes struct {
	// seed gives each client a lasting order of its own among equal nodes. So clients spread evenly, and return to
	// their node when it is back.
	seed     maphash.Seed
	resolved map[string][]string      // the last addresses of each name
	count    int                      // of addresses
	far      map[string]bool          // by the last survey
	shunned  map[string]time.Duration // when a node that looked healthy has refused a session, on the monotonic clock
}

// addresses resolves the names of nodes and lists their addresses: the one in use first, then by preference. A name that
// does not resolve keeps its last addresses.
func (c *Client) addresses(ctx context.Context) []string {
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
	return c.listed()
}

// known is addresses for callers that wait. It asks a name server only if there is no address yet.
func (c *Client) known(ctx context.Context) []string {
	if list := c.listed(); len(list) > 0 {
		return list
	}
	return c.addresses(ctx)
}

func (c *Client) listed() []string {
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
	slices.SortFunc(list, func(a, b string) int { return cmp.Or(last(a != c.node, b != c.node), c.prefer(a, b)) })
	list = slices.Compact(list)
	c.nodes.count = len(list)
	return list
}

// prefer orders addresses, the better one first; mu is held.
func (c *Client) prefer(a, b string) int {
	n := &c.nodes
	return cmp.Or(
		last(c.shuns(a), c.shuns(b)), last(n.far[a], n.far[b]),
		cmp.Compare(maphash.String(n.seed, a), maphash.String(n.seed, b)),
	)
}

// shuns reports whether a node has recently refused a session; mu is held.
func (c *Client) shuns(addr string) bool {
	at, ok := c.nodes.shunned[addr]
	return ok && c.cfg.clock.Mono()-at < remember
}

// last orders two things so that one for which a condition holds comes last.
func last(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// backoff returns a pause that grows from MinBackoff to MaxBackoff. Half of it is random, so that a thousand replicas
// that lose a node together return one by one.
func (c *Client) backoff(attempt int) time.Duration {
	return jitter(min(c.cfg.MinBackoff<<min(attempt, 16), c.cfg.MaxBackoff))
}

// jitter returns a random time from half of d to d.
func jitter(d time.Duration) time.Duration { return d/2 + time.Duration(random()%uint64(d/2+1)) }
