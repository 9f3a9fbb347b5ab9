//go:build long

package faultlab

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/testkit/history"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// Reconnect is how long after an outage a checker may still answer from memory.
const Reconnect = 2 * time.Second

// Topology is the record of the faults that keep hosts from reaching each other. It tells the judge which checkers
// reach no quorum. It is safe for concurrent use.
type Topology struct {
	tr       *Trial
	watchers sync.WaitGroup

	mu       sync.Mutex                      // guards what follows
	voters   []*netlab.Host                  // at the latest fault
	frozen   map[*netlab.Host]bool           // nodes that stand still
	starting map[*netlab.Host]uint32         // nodes that are down or not yet of use, with their Generation
	breaks   map[*brokenLinks]bool           // the current ones
	reach    map[*netlab.Host]*history.Reach // of each host with a checker
}

// brokenLinks reports whether a fault keeps packets from one host from reaching another.
type brokenLinks func(from, to *netlab.Host) bool

func newTopology(tr *Trial) *Topology {
	p := &Topology{
		tr: tr, frozen: map[*netlab.Host]bool{}, starting: map[*netlab.Host]uint32{},
		breaks: map[*brokenLinks]bool{}, reach: map[*netlab.Host]*history.Reach{},
	}
	tr.T.Cleanup(p.watchers.Wait)
	return p
}

// Recorder returns a new recorder for the answers of a checker on a host.
func (p *Topology) Recorder(name string, h *netlab.Host) *history.Replica {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reach[h] == nil {
		p.reach[h] = p.tr.Judge.Reach()
		p.publishLocked()
	}
	return p.tr.Judge.Replica(name, p.reach[h])
}

// Frozen notes that a node is about to be frozen. Call thawed when it runs again.
func (p *Topology) Frozen(m *harness.Member) (thawed func()) {
	h := p.tr.Hosts[m]
	p.change(func() { p.frozen[h] = true })
	return func() { p.change(func() { delete(p.frozen, h) }) }
}

// ending notes that the process of a node is about to end.
func (p *Topology) ending(m *harness.Member) {
	h := p.tr.Hosts[m]
	p.change(func() { p.starting[h] = p.tr.Starts[m].Add(1) })
}

// started notes that a node has a new process. It counts for a quorum once it votes and has a verdict.
func (p *Topology) started(m *harness.Member) {
	h, ctx := p.tr.Hosts[m], p.tr.T.Context()
	var ended uint32
	p.change(func() { ended = p.starting[h] })

	p.watchers.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) { // between polls
			serves := p.serves(m)
			p.mu.Lock()
			current := p.starting[h] == ended
			if current && serves {
				delete(p.starting, h)
				p.publishLocked()
			}
			p.mu.Unlock()
			if serves || !current {
				return
			}
		}
	})
}

func (p *Topology) serves(m *harness.Member) bool {
	st, err := p.tr.Status(m)
	if err != nil || !st.GetReplication().GetVotes() {
		return false
	}
	return harness.ExpectVerdict(p.tr.T.Context(), m.API, "good", revokdv1.Verdict_VERDICT_ACTIVE) == nil
}

// sever notes that links are about to break. Call mended when they work again.
func (p *Topology) sever(links brokenLinks) (mended func()) {
	p.change(func() { p.breaks[&links] = true })
	return func() { p.change(func() { delete(p.breaks, &links) }) }
}

// linksOf returns the links of one host.
func linksOf(h *netlab.Host) brokenLinks {
	return func(from, _ *netlab.Host) bool { return from == h }
}

// droppedBy returns the links whose source the drop rules of their destination name.
func droppedBy(rules map[*netlab.Host][]string) brokenLinks {
	return func(from, to *netlab.Host) bool {
		words := strings.Fields(strings.ReplaceAll(strings.Join(rules[to], " "), ",", " "))
		return slices.Contains(words, from.Addr.String())
	}
}

// change edits the record. Its caller is a fault, so the list of nodes does not change meanwhile.
func (p *Topology) change(edit func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.voters = p.voters[:0]
	for _, m := range p.tr.Nodes {
		p.voters = append(p.voters, p.tr.Hosts[m])
	}
	edit()
	p.publishLocked()
}

func (p *Topology) publishLocked() {
	for h, r := range p.reach {
		r.Set(len(p.voters) == 0 || p.reachesQuorumLocked(h))
	}
}

// reachesQuorumLocked reports whether the checkers on a host reach a quorum. A node asks the voters directly, and it is
// no excuse that it has been frozen or down itself. A client may use any node.
func (p *Topology) reachesQuorumLocked(h *netlab.Host) bool {
	if !slices.Contains(p.voters, h) {
		return slices.ContainsFunc(p.voters, func(node *netlab.Host) bool {
			return p.answersLocked(node, h) && p.reachesQuorumLocked(node)
		})
	}

	count := 0
	for _, voter := range p.voters {
		if voter == h || p.answersLocked(voter, h) {
			count++
		}
	}
	return count > len(p.voters)/2
}

// answersLocked reports whether a node answers a host. TCP needs both directions.
func (p *Topology) answersLocked(node, h *netlab.Host) bool {
	for links := range p.breaks {
		if (*links)(node, h) || (*links)(h, node) {
			return false
		}
	}
	return !p.frozen[node] && p.starting[node] == 0
}
