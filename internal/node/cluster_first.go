package node

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/internal/revocation"
)

// This file decides which nodes form the first list of voters. They can be named, because waiting for a mere number of
// nodes is not safe. In a cluster of three, two voters that have lost their disks plus any empty node are also three,
// and would form a new cluster that knows no revocation.

const (
	seedResolveInterval = time.Second
	seedResolveTimeout  = 2 * time.Second
)

// validate checks that the settings which name the first voters agree with BootstrapExpect.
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
	hostPort string // as configured
	host     string
	port     uint16
	addrs    []netip.Addr // none if host cannot be resolved
	isLocal  bool         // one of addrs belongs to this machine
}

// matches reports whether s is the address of the member p. selfOnAllInterfaces says that p is this node and listens on
// all interfaces. Then any local address matches, because a machine's own name often resolves to another address than
// the one that it advertises.
func (s *seed) matches(p cluster.Member, selfOnAllInterfaces bool) bool {
	apiHost := (&url.URL{Host: p.Meta.APIAddr}).Hostname() // the address may lack a port
	return p.Addr.Port() == s.port &&
		(slices.Contains(s.addrs, p.Addr.Addr()) || strings.EqualFold(apiHost, s.host) ||
			selfOnAllInterfaces && s.isLocal)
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
		case <-time.After(seedResolveInterval):
		}
	}
	return nil
}

// resolveSeed looks up the addresses of a seed given as host:port. It drops errors: a seed that cannot be resolved
// matches no member, and [Node.Ready] names it.
func resolveSeed(ctx context.Context, r cluster.Resolver, text string) seed {
	host, service, _ := net.SplitHostPort(text)
	port, _ := strconv.ParseUint(service, 10, 16)
	s := seed{hostPort: text, host: host, port: uint16(port)}
	if r == nil {
		r = net.DefaultResolver
	}

	ctx, cancel := context.WithTimeout(ctx, seedResolveTimeout)
	defer cancel()
	addrs, _ := r.LookupNetIP(ctx, "ip", host)
	localAddrs, _ := net.InterfaceAddrs()
	for _, addr := range addrs {
		addr = addr.Unmap()
		s.addrs = append(s.addrs, addr)
		s.isLocal = s.isLocal || addr.IsLoopback() || slices.ContainsFunc(localAddrs, func(a net.Addr) bool {
			prefix, err := netip.ParsePrefix(a.String())
			return err == nil && prefix.Addr().Unmap() == addr
		})
	}
	return s
}

// namesAtSeeds returns the names of the live members at the seeds' addresses. unmatched has the other seeds: those that
// match no member, several members, or one that an earlier seed has matched. self is the name of this node if it
// listens on all interfaces, or "".
func namesAtSeeds(seeds []seed, members []cluster.Member, self string) (names, unmatched []string) {
	for _, s := range seeds {
		var found []string
		for _, p := range members {
			if (p.Status == cluster.Alive || p.Status == cluster.Suspect) && s.matches(p, p.Name == self) {
				found = append(found, p.Name)
			}
		}
		if len(found) != 1 || slices.Contains(names, found[0]) {
			unmatched = append(unmatched, s.hostPort)
			continue
		}
		names = append(names, found[0])
	}
	return names, unmatched
}

// namesFirstVoters reports whether the configuration says which nodes are the first voters, and not only how many.
func (c *ClusterConfig) namesFirstVoters() bool { return c.SeedsVote || len(c.FirstVoters) > 0 }

// firstVoters returns the names of the first voters, as far as they are known, and the seeds for which no node is known
// yet.
func (m *membership) firstVoters() (names, unmatched []string) {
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
	return namesAtSeeds(*seeds, m.gossip.Members(), self)
}

// bootstrapEvent returns the event that lets the voters' state machine form the first list. connected has this node and
// its connected peers. The event is empty if this node must neither propose nor accept a first list.
func (m *membership) bootstrapEvent(connected []voters.Voter) voters.Bootstrap {
	names, _ := m.firstVoters()
	if !m.mayBootstrap(connected) || m.cfg.namesFirstVoters() && !slices.Contains(names, m.n.cfg.Name) {
		return voters.Bootstrap{}
	}

	// The candidates are the named nodes or, without names, all that do not merely join.
	members := m.gossip.Members()
	connected = slices.DeleteFunc(connected, func(v voters.Voter) bool {
		if m.cfg.namesFirstVoters() {
			return !slices.Contains(names, v.Name)
		}
		return slices.ContainsFunc(members, func(p cluster.Member) bool { return p.Name == v.Name && p.Meta.Joins })
	})
	if m.cfg.BootstrapExpect > 1 && !m.sameClaimNamesAs(connected) {
		return voters.Bootstrap{}
	}
	return voters.Bootstrap{Expect: m.cfg.BootstrapExpect, Seen: connected, Named: m.cfg.namesFirstVoters()}
}

// missingFirstVoters returns a message that lists the named first voters that this node waits for, or "" if there are
// none.
func (m *membership) missingFirstVoters(connected []string) string {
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
