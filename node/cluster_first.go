package node

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/revocation"
)

// This file decides which nodes form the first list of voters. A mere count is not safe: two voters that have lost
// their disks and any empty node are three as well, and would form a cluster that knows no revocation.

const (
	resolveEvery   = time.Second
	resolveTimeout = 2 * time.Second
)

func (c *ClusterConfig) validate() error {
	switch {
	case c.SeedsVote && (len(c.FirstVoters) > 0 || c.BootstrapExpect != len(c.Gossip.Seeds)):
		return fmt.Errorf("SeedsVote: %w: needs BootstrapExpect with the number of seeds, and no FirstVoters",
			revocation.ErrInvalid)
	case len(c.FirstVoters) > 0 && c.BootstrapExpect != len(c.FirstVoters):
		return fmt.Errorf("FirstVoters: %w: needs BootstrapExpect with their number", revocation.ErrInvalid)
	}
	return nil
}

// seed is an entry of Gossip.Seeds that stands for a first voter.
type seed struct {
	text  string // as configured
	host  string
	port  uint16
	addrs []netip.Addr // none if host cannot be resolved
	local bool         // one of addrs belongs to this machine
}

// is reports whether s is the address of a member. wildcard says that the member is this node, and that it listens on
// all interfaces: a machine's own name often resolves to another address than the one that it advertises.
func (s *seed) is(p cluster.Member, wildcard bool) bool {
	apiHost, _, _ := net.SplitHostPort(p.Meta.APIAddr)
	return p.Addr.Port() == s.port &&
		(slices.Contains(s.addrs, p.Addr.Addr()) || strings.EqualFold(apiHost, s.host) || wildcard && s.local)
}

// resolveSeeds resolves the seeds until there is a list of voters or ctx ends. It has its own goroutine, because DNS
// may be slow.
func (m *membership) resolveSeeds(ctx context.Context) error {
	for m.status.Load().Config.IsZero() {
		seeds := make([]seed, len(m.cfg.Gossip.Seeds))
		var lookups sync.WaitGroup
		for i, text := range m.cfg.Gossip.Seeds {
			lookups.Go(func() { seeds[i] = resolveSeed(ctx, m.cfg.Gossip.Resolver, text) })
		}
		lookups.Wait()
		m.seeds.Store(&seeds)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(resolveEvery):
		}
	}
	return nil
}

// resolveSeed drops errors: such a seed matches no member, and [Node.Ready] names it.
func resolveSeed(ctx context.Context, r cluster.Resolver, text string) seed {
	host, service, _ := net.SplitHostPort(text)
	port, _ := strconv.ParseUint(service, 10, 16)
	s := seed{text: text, host: host, port: uint16(port)}
	if r == nil {
		r = net.DefaultResolver
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	addrs, _ := r.LookupNetIP(ctx, "ip", host)
	own, _ := net.InterfaceAddrs()
	for _, addr := range addrs {
		addr = addr.Unmap()
		s.addrs = append(s.addrs, addr)
		s.local = s.local || addr.IsLoopback() || slices.ContainsFunc(own, func(a net.Addr) bool {
			prefix, err := netip.ParsePrefix(a.String())
			return err == nil && prefix.Addr().Unmap() == addr
		})
	}
	return s
}

// namesAt returns the names of the members at the seeds, and the seeds that do not stand for exactly one further
// member. self is the name of this node if it listens on all interfaces, or "".
func namesAt(seeds []seed, members []cluster.Member, self string) (names, vacant []string) {
	for _, s := range seeds {
		var found []string
		for _, p := range members {
			if (p.Status == cluster.Alive || p.Status == cluster.Suspect) && s.is(p, p.Name == self) {
				found = append(found, p.Name)
			}
		}
		if len(found) != 1 || slices.Contains(names, found[0]) {
			vacant = append(vacant, s.text)
			continue
		}
		names = append(names, found[0])
	}
	return names, vacant
}

// named reports whether the configuration says which nodes are the first voters, and not only how many.
func (c *ClusterConfig) named() bool { return c.SeedsVote || len(c.FirstVoters) > 0 }

// firstVoters returns the names of the first voters, as far as they are known, and the seeds whose node is not.
func (m *membership) firstVoters() (names, vacant []string) {
	if !m.cfg.SeedsVote {
		return m.cfg.FirstVoters, nil
	}
	seeds := m.seeds.Load()
	if seeds == nil || m.gossip == nil {
		return nil, m.cfg.Gossip.Seeds
	}
	self := ""
	if bind, err := netip.ParseAddrPort(m.cfg.Gossip.Bind); err == nil && bind.Addr().IsUnspecified() {
		self = m.n.cfg.Name
	}
	return namesAt(*seeds, m.gossip.Members(), self)
}

// bootstrap returns the event that lets the voters' state machine form the first list from some of the connected nodes,
// seen. It is empty if this node must neither propose nor accept a first list.
func (m *membership) bootstrap(seen []voters.Voter) voters.Bootstrap {
	names, _ := m.firstVoters()
	if !m.mayBegin(seen) || m.cfg.named() && !slices.Contains(names, m.n.cfg.Name) {
		return voters.Bootstrap{}
	}
	members := m.gossip.Members()
	seen = slices.DeleteFunc(seen, func(v voters.Voter) bool {
		if m.cfg.named() {
			return !slices.Contains(names, v.Name)
		}
		return slices.ContainsFunc(members, func(p cluster.Member) bool { return p.Name == v.Name && p.Meta.Joins })
	})
	if m.cfg.BootstrapExpect > 1 && !m.agreesWith(seen) {
		return voters.Bootstrap{}
	}
	return voters.Bootstrap{Expect: m.cfg.BootstrapExpect, Seen: seen, Named: m.cfg.named()}
}

// awaitedFirst explains which of the named first voters this node waits for, or returns "".
func (m *membership) awaitedFirst(connected []string) string {
	names, missing := m.firstVoters()
	missing = slices.Clone(missing)
	for _, name := range names {
		if name != m.n.cfg.Name && !slices.Contains(connected, name) {
			missing = append(missing, name)
		}
	}
	if len(missing) == 0 {
		return ""
	}
	why := "all first voters are needed, and these are missing: " + strings.Join(missing, ", ")
	if m.cfg.SeedsVote {
		why += " (if they run and advertise other addresses, name them with --first-voters)"
	}
	return why
}
