package replication

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// ErrQuota: a node has written more than one node may. Further records are refused, as by a full store: the vector does not rise, and views that need them grow
// old.
var ErrQuota = errors.New("replication: a node has written more than one node may")

// Limits of what one node can do to the others, in addition to NodeRecords and NodeRate.
const (
	nodeOrigins = MaxOrigins / 4
	rateBurst   = 10 // seconds of NodeRate that may come at once
	// Definitions that a node may send at once, and in a second. Each session begins with the definitions that its records need.
	definitionBurst, definitionRate = 4096, 100
	recountEvery                    = 5 * time.Second
	recountBudget                   = 20_000 // records examined in one step
	fenceEvery                      = 10 * time.Second
	fenceBurst                      = 3
	maxDoubt                        = 250 * time.Millisecond
	doubtAfter                      = 5 * time.Millisecond // until then claimed records are probably on their way
)

// meter counts what a node makes this replica hold and do.
type meter struct {
	counted int // live records at the last pass
	// held is an upper limit for the number of live records with dots of the node. It counts every record that changed something, until the store is counted
	// again.
	held        int
	refused     uint64
	rate        bucket // for records
	definitions bucket
	fences      bucket
}

// bucket limits a rate, and allows bursts.
type bucket struct {
	left  float64
	at    time.Duration
	begun bool
}

// take reports whether anything is left, and takes n. If less than n is left, later calls have to wait for the rest.
func (b *bucket) take(n, burst, perSecond float64, now time.Duration) bool {
	if !b.begun {
		b.begun, b.left, b.at = true, burst, now
	}
	b.left = min(burst, b.left+perSecond*(now-b.at).Seconds())
	b.at = now
	if b.left < 1 {
		return false
	}
	b.left -= n
	return true
}

func (r *Replica) meter(node string) *meter {
	m := r.meters[node]
	if m == nil {
		m = new(meter)
		r.meters[node] = m
	}
	return m
}

// metered reports whether this replica limits the records of a node. A client does not, because the node that it follows has accepted them.
func (r *Replica) metered() bool { return !r.cfg.Client && !r.without("no-meter") }

// room returns an error if this replica may not hold one more record of a node. The limit is higher for records that come from other peers. Each of these peers
// has accepted records within the same limit, so together there may be as many as all voters can have accepted. A refusal would also keep this replica from
// other records that it needs.
func (r *Replica) room(m *meter, node string, direct bool) error {
	limit := r.cfg.NodeRecords
	if !direct {
		limit *= max(2, len(r.voters.Names))
	}
	if m.held < limit || !r.metered() {
		return nil
	}
	if r.now.Mono >= r.countedAt+recountEvery || r.countedAt == 0 {
		r.recount()
	}
	m.refused++
	return fmt.Errorf("%w: %s, limit %d records", ErrQuota, node, limit)
}

// pace returns an error if the records of a node come too fast.
func (r *Replica) pace(m *meter, node string, n int) error {
	rate := float64(r.cfg.NodeRate)
	if !r.metered() || m.rate.take(float64(n), rate*rateBurst, rate, r.now.Mono) {
		return nil
	}
	m.refused++
	return fmt.Errorf("%w: %s, limit %d records a second", ErrQuota, node, r.cfg.NodeRate)
}

// counting is a pass over the store that counts the live records of each origin.
type counting struct {
	at    Key
	held  []int          // by index of the origin
	since map[string]int // held of each meter when the pass began
}

// recount begins a pass, after which expired and superseded records no longer count.
func (r *Replica) recount() {
	if r.counting == nil {
		r.countedAt = r.now.Mono
		r.counting = &counting{held: make([]int, len(r.reg.list)), since: make(map[string]int)}
		for node, m := range r.meters {
			r.counting.since[node] = m.held
		}
	}
}

// recountEarly begins a pass when a meter has gone half of the way from its last count to the limit. Records that
// replace each other raise a meter too, and would otherwise get a node's records refused until the next pass.
func (r *Replica) recountEarly() {
	if r.now.Mono < r.metersAt || !r.metered() {
		return
	}
	r.metersAt = r.now.Mono + recountEvery
	for _, m := range r.meters {
		if m.held > m.counted && m.held > (m.counted+r.cfg.NodeRecords)/2 {
			r.recount()
		}
	}
}

// count continues the pass.
func (r *Replica) count() {
	c := r.counting
	if c == nil {
		return
	}
	next, more := r.store.Each(c.at, recountBudget, r.now, func(_ *Record, d Dot) {
		if int(d.Index()) < len(c.held) {
			c.held[d.Index()]++
		}
	})
	if c.at = next; more {
		return
	}
	r.counting, r.countedAt = nil, r.now.Mono
	exact := make(map[string]int)
	for i, n := range c.held {
		if o := r.reg.get(uint32(i)); o != nil {
			exact[o.Node] += n
			r.meter(o.Node)
		}
	}
	for node, m := range r.meters {
		m.held += exact[node] - c.since[node] // records that arrived during the pass count too
		m.counted = exact[node]
		if _, ok := exact[node]; !ok && m.held <= 0 && !slices.ContainsFunc(r.order, func(p *peer) bool { return p.name == node }) {
			delete(r.meters, node)
		}
	}
}

// NodeStats describes what one node makes this replica hold.
type NodeStats struct {
	Name    string
	Records int // upper limit for the number of its live records here
	Origins int
	Refused uint64 // runs of its records that were refused, because it had written too many or too fast
}

// Nodes describes the nodes whose origins are known, in any order.
func (r *Replica) Nodes() []NodeStats {
	origins := make(map[string]int)
	for _, o := range r.reg.list {
		if o != nil {
			origins[o.Node]++
		}
	}
	list := make([]NodeStats, 0, len(origins))
	for node, n := range origins {
		s := NodeStats{Name: node, Origins: n}
		if m := r.meters[node]; m != nil {
			s.Records, s.Refused = max(0, m.held), m.refused
		}
		list = append(list, s)
	}
	return list
}

// Held returns an upper limit for the number of live records of this node.
func (r *Replica) Held() int {
	if m := r.meters[r.cfg.Name]; m != nil {
		return m.held
	}
	return 0
}

// owner returns the session with the node that still writes an origin, as that node itself has said. It returns nil if there is none.
func (r *Replica) owner(o *origin) *peer {
	if o.owner == 0 || r.without("hearsay") {
		return nil
	}
	return r.peers[o.owner]
}

// claim returns the number up to which a peer is believed to hold an origin. No peer can hold more than the node of the origin has written. If a peer claims
// more, that node is asked first, and waits is true until it answers. If the answer is a lower number, one of the two lies, and the claim of the peer does not
// count. Without an answer only relays are left, so each peer is believed until the node answers.
func (r *Replica) claim(p *peer, o *origin) (number uint64, waits bool) {
	number = at(p.applied, o.Index)
	owner := r.owner(o)
	if owner == nil || p == owner || number <= at(owner.applied, o.Index) || r.silent(o, owner) {
		return number, false
	}
	d := &o.doubt
	given := at(owner.applied, o.Index)
	if d.peer != p.id {
		// Only one claim is checked at a time. A doubt is dropped once the records have arrived or their origin has confirmed them.
		if q := r.peers[d.peer]; q != nil && (at(q.applied, o.Index) > max(given, o.applied) || r.without("stale-doubts")) {
			return given, true
		}
		*d = doubt{peer: p.id, number: number, at: r.now.Mono}
		return given, true
	}
	switch {
	case d.probe == 0 && given < d.number:
		if r.now.Mono >= d.at+doubtAfter {
			d.at, d.probe = r.now.Mono, owner.probeID+1
			r.probe(owner, 0)
		}
		return given, true
	case owner.answered < d.probe:
		return given, true
	case given < d.number:
		*d = doubt{}
		r.stats.Impostors++
		p.applied[o.Index] = given
		// The node had written no more than that when it was asked, so no record is missed.
		for i := range p.probes {
			if need := p.probes[i].need; at(need, o.Index) > given {
				need[o.Index] = given
			}
		}
		return given, false
	default: // the claim was true, but the peer has claimed more since then
		*d = doubt{}
		return r.claim(p, o)
	}
}

// silent reports whether the node of an origin was asked about a claim and is late with its answer.
func (r *Replica) silent(o *origin, owner *peer) bool {
	d := &o.doubt
	return d.peer != 0 && owner.answered < d.probe && r.now.Mono > d.at+min(maxDoubt, r.cfg.PullAfter/4+2*owner.rtt)
}

// doubt is a claim about which the node of the origin is asked.
type doubt struct {
	peer   PeerID
	number uint64
	at     time.Duration
	probe  uint64 // 0: the node has not been asked yet
}
