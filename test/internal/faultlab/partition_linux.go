//go:build long

package faultlab

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/test/internal/netlab"
)

// CutOff adds drop rules to those of other faults for the time hold. It reports whether packets were dropped.
func (f *Faults) CutOff(rules map[*netlab.Host][]string, hold time.Duration) bool {
	defer f.Topology.sever(droppedBy(rules))()
	f.Mu.Lock()
	f.lastCut++
	id := f.lastCut
	f.cuts[id] = rules
	before := f.apply(rules)
	f.Mu.Unlock()

	time.Sleep(hold) // for which the link is broken

	f.Mu.Lock()
	defer f.Mu.Unlock()
	delete(f.cuts, id)
	return f.apply(rules) > before
}

// apply installs the rules of all current partitions on the changed hosts, and returns how many packets were dropped so
// far. The caller holds f.Mu.
func (f *Faults) apply(changed map[*netlab.Host][]string) int {
	for h := range changed {
		f.drops += h.Heal()
		var all []string
		for _, rules := range f.cuts {
			all = append(all, rules[h]...)
		}
		h.Drop(all...)
	}
	return f.drops
}

// Partition returns the drop rules for a two-way partition between two groups of hosts.
func Partition(a, b []*netlab.Host) map[*netlab.Host][]string {
	rules := map[*netlab.Host][]string{}
	for h, more := range OneWayPartition(a, b) {
		rules[h] = more
	}
	for h, more := range OneWayPartition(b, a) {
		rules[h] = more
	}
	return rules
}

// OneWayPartition returns the drop rules for a one-way partition: the hosts in to drop all packets from others.
func OneWayPartition(to, others []*netlab.Host) map[*netlab.Host][]string {
	var addrs []string
	for _, o := range others {
		addrs = append(addrs, o.Addr.String())
	}
	rules := map[*netlab.Host][]string{}
	for _, h := range to {
		rules[h] = []string{"ip saddr { " + strings.Join(addrs, ", ") + " }"}
	}
	return rules
}

// shuffled returns the hosts of the nodes and those of the clients, each in a new order.
func (f *Faults) shuffled(rng *rand.Rand) (nodes, clients []*netlab.Host) {
	for _, m := range f.tr.Nodes {
		nodes = append(nodes, f.tr.Hosts[m])
	}
	for _, e := range f.tr.clients {
		clients = append(clients, e.host)
	}

	rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	rng.Shuffle(len(clients), func(i, j int) { clients[i], clients[j] = clients[j], clients[i] })
	return nodes, clients
}

// halves splits the network into a majority and a minority, each with clients.
func (f *Faults) halves(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	n, c := len(nodes)/2, len(clients)/2
	return f.CutOff(Partition(slices.Concat(nodes[:n], clients[:c]), slices.Concat(nodes[n:], clients[c:])), hold)
}

// isolate cuts one node and one client off from all other hosts.
func (f *Faults) isolate(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	return f.CutOff(Partition([]*netlab.Host{nodes[0], clients[0]}, slices.Concat(nodes[1:], clients[1:])), hold)
}

// oneWay drops either all packets to one node, or all packets from it.
func (f *Faults) oneWay(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	others := slices.Concat(nodes[1:], clients)
	if rng.IntN(2) == 0 {
		return f.CutOff(OneWayPartition(nodes[:1], others), hold)
	}
	return f.CutOff(OneWayPartition(others, nodes[:1]), hold)
}

// bridge splits the network into two groups, and one node that reaches both.
func (f *Faults) bridge(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	n := (len(nodes) - 1) / 2
	rules := Partition(slices.Concat(nodes[:n], clients[:1]), slices.Concat(nodes[n:len(nodes)-1], clients[1:]))
	return f.CutOff(rules, hold)
}

// streams is like isolate, but drops only TCP, so that gossip over UDP still passes.
func (f *Faults) streams(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	rules := Partition([]*netlab.Host{nodes[0], clients[0]}, slices.Concat(nodes[1:], clients[1:]))
	for _, list := range rules {
		list[0] += " " + AllTCP
	}
	return f.CutOff(rules, hold)
}

// loss makes each host drop 5 % or 20 % of its incoming packets.
func (f *Faults) loss(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	rules := map[*netlab.Host][]string{}
	for _, h := range slices.Concat(nodes, clients) {
		percent := []int{5, 20}[rng.IntN(2)]
		rules[h] = []string{fmt.Sprintf("numgen random mod 100 < %d", percent)}
		if percent > 5 { // TCP then stalls for longer than a lease lasts
			defer f.Topology.sever(linksOf(h))()
		}
	}
	return f.CutOff(rules, hold)
}

// impairLink routes the packets of a random node through a relay. It returns nil if that node already has one.
func (f *Faults) impairLink(rng *rand.Rand, w netlab.Impairment, hold time.Duration) *netlab.RelayStats {
	nodes, _ := f.shuffled(rng)
	h := nodes[0]
	f.Mu.Lock()
	taken := f.links[h]
	f.links[h] = true
	var did *netlab.RelayStats
	var end func()
	if !taken {
		did, end = f.tr.Lab.Relay(h, w)
	}
	f.Mu.Unlock()
	if taken {
		return nil
	}

	time.Sleep(hold) // for which the link is impaired
	f.Mu.Lock()
	defer f.Mu.Unlock()
	end()
	delete(f.links, h)
	return did
}

// unreliableLink delays packets so that they overtake each other, repeats some and loses some.
func (f *Faults) unreliableLink(rng *rand.Rand, hold time.Duration) bool {
	did := f.impairLink(rng, netlab.Impairment{
		Delay: time.Duration(rng.IntN(20)) * time.Millisecond, Jitter: 30 * time.Millisecond, Duplicate: 0.05,
		Loss: 0.02,
	}, hold)
	return did != nil && did.Overtaken.Load() > 0 && did.Duplicated.Load() > 0 && did.Lost.Load() > 0
}

// slowLink limits the link of one node to one megabit a second.
func (f *Faults) slowLink(rng *rand.Rand, hold time.Duration) bool {
	did := f.impairLink(rng, netlab.Impairment{Rate: 125_000}, hold)
	return did != nil && did.Delayed.Load() > 100
}
