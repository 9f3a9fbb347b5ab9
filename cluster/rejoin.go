package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/backoff"
	"github.com/revokd/revokd/internal/shared/health"
)

// Limits and intervals of the rejoin loop.
const (
	maxSeeds            = 64         // configured and added seeds together
	maxRememberedPeers  = maxMembers // entries of the peers file
	maxAddressesPerSeed = 256        // addresses of one seed
	maxJoinsPerRound    = 16         // applies separately to seeds, remembered peers and suspected members

	resolveTimeout    = 2 * time.Second
	aloneWarnDelay    = 3 * time.Second        // time without other members before the first warning
	aloneWarnInterval = time.Minute            // interval between further warnings
	firstRejoinDelay  = 100 * time.Millisecond // short, because nodes often start together; doubles in each round
	// fullSyncPeriod is how long after a membership change each join round also exchanges the whole member list with
	// one live member.
	fullSyncPeriod = 20 * time.Second
)

// Resolver resolves the names of seeds. [net.Resolver] implements it.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (cname string, records []*net.SRV, err error)
}

// ErrSeed is matched by errors about seeds.
var ErrSeed = errors.New("cluster: invalid seed")

// joinStats holds the rejoin loop's counters for [Stats], and the times that pace its warnings.
type joinStats struct {
	rounds, tried, failed, unresolved atomic.Uint64

	warnedAt   time.Duration // monotonic time of the last warning; owned by the rejoin loop
	aloneSince time.Duration // monotonic time since which all joins have failed; owned by the rejoin loop
}

// parseSeed splits a seed into a host and a port. For a seed of the form dnssrv+name, srv is true and port is 0,
// because the SRV records supply the ports.
func parseSeed(seed string) (host string, port uint16, srv bool, err error) {
	if name, ok := strings.CutPrefix(seed, "dnssrv+"); ok {
		if name == "" || strings.Contains(name, ":") {
			return "", 0, false, fmt.Errorf("%w %q: must be dnssrv+name, without a port", ErrSeed, seed)
		}
		return name, 0, true, nil
	}

	host, service, err := net.SplitHostPort(strings.TrimPrefix(seed, "dns+"))
	if err == nil {
		var n uint64
		n, err = strconv.ParseUint(service, 10, 16)
		port = uint16(n)
	}
	if err != nil || host == "" || port == 0 {
		return "", 0, false, fmt.Errorf("%w %q: must be host:port, dns+name:port or dnssrv+name", ErrSeed, seed)
	}
	return host, port, false, nil
}

// addSeeds adds the seeds that m does not have yet. If it returns an error, it has added none.
func (m *Members) addSeeds(seeds []string) error {
	for _, seed := range seeds {
		if _, _, _, err := parseSeed(seed); err != nil {
			return err
		}
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	all := slices.Clone(m.seeds)
	for _, seed := range seeds {
		if !slices.Contains(all, seed) {
			all = append(all, seed)
		}
	}
	if len(all) > maxSeeds {
		return fmt.Errorf("%w: there are %d, at most %d are allowed", ErrSeed, len(all), maxSeeds)
	}
	m.seeds = all
	return nil
}

// rejoinLoop runs join rounds until ctx ends or another node turns out to have this node's name. memberlist itself
// never retries a join.
func (m *Members) rejoinLoop(ctx context.Context) {
	quick := backoff.Exponential{Min: firstRejoinDelay, Max: 2 * m.cfg.RejoinEvery}
	starting := true // no other member has been seen yet
	for round := 0; ; round++ {
		began := max(m.cfg.Clock.Mono(), 1)
		met := m.joinRound(ctx)
		m.savePeers()
		if err := m.claimName(ctx, began, met); err != nil {
			m.nameConflict <- err
			return
		}

		// Jitter of ±50% keeps nodes that started together from joining at the same moment.
		pause := m.cfg.RejoinEvery/2 + rand.N(m.cfg.RejoinEvery)
		live, _, _ := m.peersByStatus()
		starting = starting && len(live) <= 1
		if starting {
			pause = min(pause, quick.Limit(round))
		}
		if !m.ownsName.Load() {
			pause = min(pause, nameCheckInterval)
		}

		// Wait for the next round. Join cuts the pause short.
		wait := time.NewTimer(pause)
		for waiting := true; waiting; {
			select {
			case <-wait.C:
				waiting = false
			case <-m.joinNow:
				waiting = false
			case <-m.table.peersChanged:
				// Save new addresses now, so that a node killed before the next round still finds its peers.
				m.savePeers()
			case <-ctx.Done():
				wait.Stop()
				return
			}
		}
		wait.Stop()
	}
}

// joinRound tries to join the seeds and remembered peers that are not alive. The joins run concurrently, so that
// unreachable nodes do not delay the others. It reports whether this node exchanged its state with another member.
func (m *Members) joinRound(ctx context.Context) (met bool) {
	m.joins.rounds.Add(1)
	if m.cfg.joinOnce && m.joins.tried.Load() > m.joins.failed.Load() {
		return true
	}

	m.mu.Lock()
	named, invited := m.seeds, m.invited
	m.mu.Unlock()
	seeds := m.resolveSeeds(ctx, named)
	m.table.adoption.setTargets(slices.Clone(seeds), m.resolveSeeds(ctx, invited), m.rememberedPeers)

	live, suspect, left := m.peersByStatus()
	var targets []netip.AddrPort

	// absent drops the addresses that belong to a live member or are targets already.
	absent := func(addrs []netip.AddrPort) []netip.AddrPort {
		return slices.DeleteFunc(addrs, func(a netip.AddrPort) bool {
			return slices.Contains(targets, a) || slices.ContainsFunc(live, func(p peer) bool { return p.addr == a })
		})
	}
	// sample picks at most maxJoinsPerRound addresses. It always takes addrs[:first], and chooses the rest at random.
	sample := func(addrs []netip.AddrPort, first int) []netip.AddrPort {
		others := addrs[min(first, len(addrs)):]
		rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
		return addrs[:min(len(addrs), maxJoinsPerRound)]
	}

	// Choose the addresses to join, beginning with the seeds.
	targets = append(targets, sample(absent(seeds), 0)...)
	// Add remembered peers. The list may be full of nodes that are gone for good, so half of the picks go to the peers
	// that were alive most recently.
	targets = append(targets,
		sample(absent(addresses(mergePeers(nil, m.rememberedPeers, left))), maxJoinsPerRound/2)...)
	// Joining a suspected member tells it of the suspicion now, so it can refute it before the next probe.
	targets = append(targets, sample(absent(addresses(suspect)), 0)...)
	// While membership is changing, exchange the full state with one live member: broadcasts can get lost, and
	// memberlist's own push/pull is infrequent.
	others := slices.DeleteFunc(live, func(p peer) bool { return p.name == m.cfg.Name })
	if len(others) > 0 && (m.table.changedWithin(fullSyncPeriod) || !m.ownsName.Load()) {
		targets = append(targets, others[rand.N(len(others))].addr)
	}

	// Join all targets, and find out why a join fails.
	began := max(m.cfg.Clock.Mono(), 1)
	failed := make(chan error, len(targets))
	reasons := make(health.List, len(targets))
	var wg sync.WaitGroup
	for i, target := range targets {
		if ctx.Err() != nil {
			break
		}
		wg.Go(func() {
			m.joins.tried.Add(1)
			if _, err := m.memberlist.Join([]string{target.String()}); err != nil {
				m.joins.failed.Add(1)
				if only := errors.Unwrap(err); only != nil {
					err = only // unwrap memberlist's multi-error, which has one entry per address
				}
				failed <- err
				if target != m.table.local().Addr {
					reasons[i] = m.explainJoinError(target, err)
				}
			}
		})
	}
	wg.Wait()
	m.firstRoundDone.Store(true)

	// If this node has another live member, do not report failed joins: the member list shows which peers are down.
	// They matter only while it is alone, when the cause may be its own configuration, such as a wrong key.
	if live, _, _ := m.peersByStatus(); len(live) > 1 {
		m.joinFailures.Store(nil)
		m.joins.aloneSince = 0
		return len(targets) > len(failed)
	}

	// Publish the reasons for [Members.Conditions]. If this node has itself refused to admit a node during the round,
	// list that reason first.
	reasons = slices.DeleteFunc(reasons, func(r health.Condition) bool { return r.Kind == nil })
	if r := m.table.lastRefusal(); r.at >= began {
		reasons = append(health.List{r.why}, reasons...)
	}
	if len(reasons) == 0 || ctx.Err() != nil {
		return false
	}
	reasons = reasons[:min(len(reasons), maxJoinFailuresShown)]
	m.joinFailures.Store(&reasons)

	// Warn only after a while, because the other nodes may still be starting.
	now := m.cfg.Clock.Mono()
	if m.joins.aloneSince == 0 {
		m.joins.aloneSince = began
	}
	if now-m.joins.aloneSince >= aloneWarnDelay &&
		(m.joins.warnedAt == 0 || now-m.joins.warnedAt >= aloneWarnInterval) {
		m.joins.warnedAt = now
		m.log.Warn("alone: no other node has let this one join", "tried", len(targets),
			"because", strings.Join(reasons.Lines(), "; "))
	}
	return false
}

// resolveSeeds returns the current addresses of the seeds, without duplicates.
func (m *Members) resolveSeeds(ctx context.Context, seeds []string) []netip.AddrPort {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	found := make([][]netip.AddrPort, len(seeds))
	var wg sync.WaitGroup
	for i, seed := range seeds {
		wg.Go(func() {
			addrs, err := m.resolveSeed(ctx, seed)
			if err != nil {
				m.joins.unresolved.Add(1)
				m.log.Debug("a seed cannot be resolved", "seed", seed, "error", err)
			}
			found[i] = addrs
		})
	}
	wg.Wait()

	all := slices.Concat(found...)
	slices.SortFunc(all, netip.AddrPort.Compare)
	return slices.Compact(all)
}

// resolveSeed returns the addresses of one seed. If only some targets of an SRV record resolve, it returns their
// addresses together with an error.
func (m *Members) resolveSeed(ctx context.Context, seed string) ([]netip.AddrPort, error) {
	host, port, srv, err := parseSeed(seed)
	if err != nil {
		return nil, err
	}
	if !srv {
		return m.resolveHost(ctx, host, port)
	}

	_, records, err := m.cfg.Resolver.LookupSRV(ctx, "", "", host)
	if err != nil {
		return nil, err
	}
	var all []netip.AddrPort
	for _, r := range records[:min(len(records), maxAddressesPerSeed)] {
		addrs, lookupErr := m.resolveHost(ctx, r.Target, r.Port)
		err = errors.Join(err, lookupErr)
		all = append(all, addrs...)
	}
	return all[:min(len(all), maxAddressesPerSeed)], err
}

// resolveHost returns the addresses of a host name or an IP address, each with the given port.
func (m *Members) resolveHost(ctx context.Context, host string, port uint16) ([]netip.AddrPort, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.AddrPort{netip.AddrPortFrom(ip.Unmap(), port)}, nil
	}

	ips, err := m.cfg.Resolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	var all []netip.AddrPort
	for _, ip := range ips[:min(len(ips), maxAddressesPerSeed)] {
		all = append(all, netip.AddrPortFrom(ip.Unmap(), port))
	}
	return all, nil
}

// peer is the name and gossip address of a current or former member.
type peer struct {
	name string // empty if its line in the peers file has no name
	addr netip.AddrPort
}

func addresses(peers []peer) []netip.AddrPort {
	addrs := make([]netip.AddrPort, len(peers))
	for i, p := range peers {
		addrs[i] = p.addr
	}
	return addrs
}

// mergePeers returns the current peers, followed by the remembered ones that are not among them. It keeps the latest
// address of each peer and the latest peer at each address. Peers that have left are dropped; dead ones are kept.
func mergePeers(current, remembered, left []peer) []peer {
	names := map[string]bool{}
	addrs := map[netip.AddrPort]bool{}
	next := slices.Clone(current)
	for _, p := range current {
		names[p.name] = true
		addrs[p.addr] = true
	}
	gone := map[string]bool{}
	for _, p := range left {
		gone[p.name] = true
	}

	for _, p := range remembered {
		if names[p.name] || addrs[p.addr] || gone[p.name] {
			continue
		}
		names[p.name] = p.name != ""
		addrs[p.addr] = true
		next = append(next, p)
	}
	return next[:min(len(next), maxRememberedPeers)]
}

// savePeers updates the list of remembered peers, with live members first. It writes the file if the list has changed.
func (m *Members) savePeers() {
	self := m.table.local()
	var current, left []peer
	for _, p := range m.table.list() {
		switch {
		case p.Status == Left:
			left = append(left, peer{p.Name, p.Addr})
		case p.Status == Dead, p.Name == self.Name:
		case p.Meta.undecided() && (self.Meta.Kin != "" || !m.table.seedless):
			// It may yet choose another cluster. If it were remembered, it would pass for a member with a new disk.
		default:
			current = append(current, peer{p.Name, p.Addr})
		}
	}

	next := mergePeers(current, m.rememberedPeers, append(left, peer{name: self.Name}))
	counts := m.ring.formatSealCounts()
	if slices.Equal(next, m.rememberedPeers) && counts == m.savedSealCounts {
		return
	}
	m.rememberedPeers = next
	m.savedSealCounts = counts

	if m.cfg.PeersFile == "" {
		return
	}
	var b bytes.Buffer
	for _, p := range next {
		fmt.Fprintln(&b, strings.TrimSpace(p.addr.String()+" "+p.name))
	}
	b.WriteString(counts)
	if err := atomicfile.Write(m.cfg.PeersFile, b.Bytes()); err != nil {
		m.log.Warn("the list of peers cannot be written; after a restart this node needs its seeds", "error", err)
	}
}

// maxPeerLine is the longest line of the peers file, in bytes: an address with an IPv6 zone, and a name.
const maxPeerLine = 128 + maxNameLen

// readPeers returns the peers in the peers file, or none if it does not exist. Each line has an address and, if known,
// a name. Malformed lines are ignored, because the list is only a hint. readPeers also restores the message counters of
// keys, which share the file.
func readPeers(path string, keys *keyring) ([]peer, error) {
	if path == "" {
		return nil, nil
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()

	content, err := io.ReadAll(io.LimitReader(f, maxPeerLine*(maxRememberedPeers+MaxKeys)))
	if err != nil {
		return nil, err
	}

	var peers []peer
	for line := range bytes.Lines(content) {
		addr, name, named := strings.Cut(string(bytes.TrimSpace(line)), " ")
		a, err := netip.ParseAddrPort(addr)
		if err == nil && a.Port() != 0 && (!named || validName(name)) {
			peers = append(peers, peer{name, a})
		}
		keys.restoreSealCount(string(line))
	}
	return mergePeers(nil, peers, nil), nil
}
