package nodepool

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"
)

const (
	lookupTimeout   = 3 * time.Second
	maxAddrsPerName = 64
)

// Known returns the distinct addresses of the nodes without querying DNS, and without calling the [Owner]. The caller
// must not change them.
func (p *Pool) Known() []string { return *p.known.Load() }

// Addrs returns the addresses in the order in which to try them. It queries DNS only if none is known yet.
func (p *Pool) Addrs(ctx context.Context) []string {
	if known := p.Known(); len(known) > 0 {
		return p.owner.Sorted(known)
	}
	return p.Resolve(ctx)
}

// Resolve is [Pool.Addrs] with fresh DNS answers. A name that does not resolve keeps its last addresses.
func (p *Pool) Resolve(ctx context.Context) []string {
	lookupHost := p.cfg.LookupHost
	if lookupHost == nil {
		lookupHost = net.DefaultResolver.LookupHost
	}

	for _, entry := range p.cfg.Addrs {
		name, dns := strings.CutPrefix(entry, "dns+")
		if !dns {
			continue
		}

		host, port, _ := net.SplitHostPort(name) // the configuration has been validated
		lookup, cancel := context.WithTimeout(ctx, lookupTimeout)
		ips, err := lookupHost(lookup, host)
		cancel()
		if err != nil || len(ips) == 0 {
			p.cfg.Logger.Debug("a name does not resolve", "name", host, "error", err)
			continue
		}

		var addrs []string
		for _, ip := range ips[:min(len(ips), maxAddrsPerName)] {
			addrs = append(addrs, net.JoinHostPort(ip, port))
		}
		p.update(entry, addrs)
	}
	return p.owner.Sorted(p.Known())
}

// update sets the addresses of an entry of Config.Addrs, and with that the result of Known.
func (p *Pool) update(entry string, addrs []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.resolved[entry] = addrs

	var known []string
	for _, entry := range p.cfg.Addrs {
		if strings.HasPrefix(entry, "dns+") {
			known = append(known, p.resolved[entry]...)
		} else {
			known = append(known, entry)
		}
	}
	slices.Sort(known)
	p.known.Store(new(slices.Compact(known)))
}
