package replication

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// ErrQuota means that a node has exceeded its write quota. Its further records are refused, as by a full store: the
// version vector stops rising, and the replica grows stale.
var ErrQuota = errors.New("replication: a node has written more than one node may")

// Limits on the load that one node can cause on others, in addition to NodeRecords and NodeRate.
const (
	nodeOrigins = MaxOrigins / 2 // most origins of one node
	rateBurst   = 10             // a burst may hold this many seconds' worth of NodeRate
	// Rate limit for the definitions (record schemas) that a node sends. Each new session resends them in a burst.
	definitionBurst, definitionRate = 4096, 100
	recountEvery                    = 5 * time.Second
	recountBudget                   = 20_000 // records examined in one step
	// A peer may make this node abandon its origins fenceBurst times in a row, and then once per fenceEvery.
	fenceEvery = 10 * time.Second
	fenceBurst = 3
	// maxDoubt is the longest wait for a writer to confirm a peer's claim to hold its records.
	maxDoubt = 250 * time.Millisecond
	// doubtAfter is how long to wait for records that a peer claims to hold before asking their writer about them.
	doubtAfter = 5 * time.Millisecond
)

// meter tracks one node's use of its quotas on this replica.
type meter struct {
	counted int // live records at the last recount
	// held is an upper bound on the node's live records. Every record that changes the store increments it, and only a
	// recount lowers it.
	held        int
	refused     uint64      // number of refusals for exceeding a quota
	rate        tokenBucket // limits the records per second
	definitions tokenBucket
	fences      tokenBucket
}

// tokenBucket is a rate limiter that allows bursts.
type tokenBucket struct {
	left  float64       // tokens available; may be negative
	at    time.Duration // time of the last refill
	begun bool
}

// take takes n tokens if at least one is left, and reports whether it did. The balance may go negative, which delays
// later calls.
func (b *tokenBucket) take(n, burst, perSecond float64, now time.Duration) bool {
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

// meter returns the quota usage of the named node, and creates the entry if necessary.
func (r *Replica) meter(node string) *meter {
	m := r.meters[node]
	if m == nil {
		m = new(meter)
		r.meters[node] = m
	}
	return m
}

// metered reports whether this replica enforces quotas. A client does not, because its node already has.
func (r *Replica) metered() bool { return !r.cfg.Client && !r.without("no-meter") }

// checkQuota returns an error if one more record would exceed the quota of the node that wrote it. direct is false if
// another node relayed the record. The limit is then multiplied by the number of voters, because each voter may have
// accepted a full quota of different records. Refusing a relayed record would also hold up those sent after it.
func (r *Replica) checkQuota(m *meter, node string, direct bool) error {
	limit := r.cfg.NodeRecords
	if !direct {
		limit *= max(2, len(r.voters.Names))
	}
	if m.held < limit || !r.metered() {
		return nil
	}

	// The count may include expired records, so a recount may make room for the next attempt.
	if r.now.Mono >= r.countedAt+recountEvery || r.countedAt == 0 {
		r.recount()
	}
	m.refused++
	return fmt.Errorf("%w: %s, limit %d records", ErrQuota, node, limit)
}

// checkRate charges n records to the node's rate limit, and returns an error if that is exhausted.
func (r *Replica) checkRate(m *meter, node string, n int) error {
	rate := float64(r.cfg.NodeRate)
	if !r.metered() || m.rate.take(float64(n), rate*rateBurst, rate, r.now.Mono) {
		return nil
	}
	m.refused++
	return fmt.Errorf("%w: %s, limit %d records a second", ErrQuota, node, r.cfg.NodeRate)
}

// counting is a pass over the store that counts the live records of each origin.
type counting struct {
	at    Key            // key at which the pass continues
	held  []int          // live records so far, by origin index
	since map[string]int // by node: its record count when the pass began
}

// recount starts an incremental pass over the store, which removes expired and superseded records from the meters.
func (r *Replica) recount() {
	if r.counting == nil {
		r.countedAt = r.now.Mono
		r.counting = &counting{held: make([]int, len(r.reg.list)), since: make(map[string]int)}
		for node, m := range r.meters {
			r.counting.since[node] = m.held
		}
	}
}

// recountEarly starts a recount before a node reaches its quota, namely when it has used half of the room that it had
// at the last count. The running count includes overwritten records, which must not cause refusals. It also recounts
// while this node is near its own quota, because only a recount shows that records have expired.
func (r *Replica) recountEarly() {
	if r.now.Mono < r.metersAt || !r.metered() {
		return
	}
	r.metersAt = r.now.Mono + recountEvery

	for node, m := range r.meters {
		near := node == r.cfg.Name && m.held >= r.cfg.NodeRecords/10*8
		if near || m.held > m.counted && m.held > (m.counted+r.cfg.NodeRecords)/2 {
			r.recount()
		}
	}
}

// count continues a recount, and corrects the meters when it is complete.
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
	c.at = next
	if more {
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
		if _, ok := exact[node]; !ok && m.held <= 0 &&
			!slices.ContainsFunc(r.order, func(p *peer) bool { return p.name == node }) {
			delete(r.meters, node)
		}
	}
}

// NodeStats describes one node's use of its quotas on this replica.
type NodeStats struct {
	Name    string
	Records int // upper bound on its live records here
	Origins int
	Refused uint64 // batches refused for exceeding a quota
}

// Nodes describes the nodes whose origins are known, in any order.
func (r *Replica) Nodes() []NodeStats {
	list := make([]NodeStats, 0, len(r.reg.of))
	for node, n := range r.reg.of {
		s := NodeStats{Name: node, Origins: n}
		if m := r.meters[node]; m != nil {
			s.Records, s.Refused = max(0, m.held), m.refused
		}
		list = append(list, s)
	}
	return list
}

// WritePause returns how long this node must run without writing before it may write, or 0 if it may write now. The
// result is the largest Duration if its peers have no room for further origins, whose records would never reach them.
//
// Each run that writes adds an origin, which stays until its records have expired. The pause keeps a node in a crash
// loop from exhausting the limit on origins. It is one minute when three quarters of the limit are used, and doubles
// with each further 64th, so the node soon crashes before it has written anything.
func (r *Replica) WritePause() time.Duration {
	const parts, first, full = 64, 48, 63 // the last part is spare, because peers forget origins at different times

	limit := MaxOrigins
	if len(r.voters.Names) > 1 {
		limit = nodeOrigins
	}
	for _, p := range r.order {
		if p.hello && !p.client {
			limit = min(limit, p.nodeOrigins())
		}
	}

	used := parts * r.reg.of[r.cfg.Name] / limit
	writes := r.own != [lanes]*origin{}
	if !writes { // the origins of other nodes must not stop a node that already has its own
		used = max(used, parts*len(r.reg.byID)/MaxOrigins)
	}

	switch {
	case used >= full:
		return math.MaxInt64
	case used < first, writes, r.now.Mono-r.began >= time.Minute<<(used-first):
		return 0
	}
	return time.Minute << (used - first)
}

// nodeOrigins returns how many origins of one node the peer accepts.
func (p *peer) nodeOrigins() int {
	if p.protocol < 2 {
		return MaxOrigins / 4
	}
	return nodeOrigins
}

// Held returns an upper bound on the number of live records that this node has written.
func (r *Replica) Held() int {
	if m := r.meters[r.cfg.Name]; m != nil {
		return m.held
	}
	return 0
}

// owner returns the session with the node that says it is still writing o, or nil if there is none.
func (r *Replica) owner(o *origin) *peer {
	if o.owner == 0 || r.without("hearsay") {
		return nil
	}
	return r.peers[o.owner]
}

// claim returns the sequence number up to which the peer is believed to hold o. No peer can hold more than the origin's
// writer has written. If the peer claims more, the writer is probed, and waits is true until it answers. If the writer
// reports a lower number, one of the two is lying, and the peer's claim is capped. If the writer does not answer,
// relays are the only source, so every peer is believed until it does.
func (r *Replica) claim(p *peer, o *origin) (number uint64, waits bool) {
	number = at(p.applied, o.Index)
	owner := r.owner(o)
	if owner == nil || p == owner || number <= at(owner.applied, o.Index) || r.silent(o, owner) {
		return number, false
	}

	// The peer claims more than the writer has reported.
	d := &o.doubt
	given := at(owner.applied, o.Index)
	if d.peer != p.id {
		// Only one peer's claim is verified at a time per origin. Another peer's pending claim gives way to this one
		// only once its records have arrived or the writer has confirmed them.
		if q := r.peers[d.peer]; q != nil &&
			(at(q.applied, o.Index) > max(given, o.applied) || r.without("stale-doubts")) {
			return given, true
		}
		*d = doubt{peer: p.id, number: number, at: r.now.Mono}
		return given, true
	}

	switch {
	case d.probe == 0 && given < d.number: // the writer has not been probed yet
		if r.now.Mono >= d.at+doubtAfter {
			d.at, d.probe = r.now.Mono, owner.probeID+1
			r.probe(owner, 0)
		}
		return given, true
	case owner.answered < d.probe: // the writer has not answered yet
		return given, true
	case given < d.number: // the writer has refuted the claim
		*d = doubt{}
		r.stats.Impostors++
		p.applied[o.Index] = given
		// The peer's answered probes must not wait for the refuted records either, because these do not exist.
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

// silent reports whether the writer of o was probed about a peer's claim and its answer is overdue.
func (r *Replica) silent(o *origin, owner *peer) bool {
	d := &o.doubt
	return d.peer != 0 && owner.answered < d.probe && r.now.Mono > d.at+min(maxDoubt, r.cfg.PullAfter/4+2*owner.rtt)
}

// doubt is a peer's unverified claim to hold more records of an origin than the origin's writer says it has written.
type doubt struct {
	peer   PeerID
	number uint64        // the sequence number that the peer claims
	at     time.Duration // when the claim was noticed, or the writer was probed
	probe  uint64        // id of the probe to the writer; 0: not sent yet
}
