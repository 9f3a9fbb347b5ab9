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
	maxNodeOrigins   = MaxOrigins / 2 // most origins of one node
	rateBurstSeconds = 10             // a burst may hold this many seconds' worth of NodeRate
	// Rate limit for the definitions (record schemas) that a node sends. Each new session resends them in a burst.
	definitionBurst = 4096
	definitionRate  = 100
	recountEvery    = 5 * time.Second
	recountBudget   = 20_000 // records examined in one step
	// A peer's report of a clone makes this node abandon its origins (see Replica.fence). The report may be false, so
	// each peer is believed only fenceBurst times in a row, and then once per fenceEvery.
	fenceEvery = 10 * time.Second
	fenceBurst = 3
	// claimCheckTimeout is the longest wait for a writer to confirm a peer's claim to hold its records.
	claimCheckTimeout = 250 * time.Millisecond
	// claimCheckDelay is how long to wait for records that a peer claims to hold before asking their writer about them.
	claimCheckDelay = 5 * time.Millisecond
)

// quotaUsage tracks one node's use of its quotas on this replica.
type quotaUsage struct {
	lastCount int // live records at the last recount
	// records is an upper bound on the node's live records. Every record that changes the store increments it, and only
	// a recount lowers it.
	records         int
	refusals        uint64      // number of refusals for exceeding a quota
	recordLimit     tokenBucket // limits the records per second
	definitionLimit tokenBucket
	fenceLimit      tokenBucket
}

// tokenBucket is a rate limiter that allows bursts.
type tokenBucket struct {
	tokens      float64       // tokens available; may be negative
	refilledAt  time.Duration // time of the last refill
	initialized bool
}

// take takes n tokens if at least one is left, and reports whether it did. The balance may go negative, which delays
// later calls.
func (b *tokenBucket) take(n, burst, perSecond float64, now time.Duration) bool {
	if !b.initialized {
		b.initialized = true
		b.tokens = burst
		b.refilledAt = now
	}
	b.tokens = min(burst, b.tokens+perSecond*(now-b.refilledAt).Seconds())
	b.refilledAt = now

	if b.tokens < 1 {
		return false
	}
	b.tokens -= n
	return true
}

// usageOf returns the quota usage of the named node, and creates the entry if necessary.
func (r *Replica) usageOf(node string) *quotaUsage {
	m := r.usageByNode[node]
	if m == nil {
		m = new(quotaUsage)
		r.usageByNode[node] = m
	}
	return m
}

// enforcesQuotas reports whether this replica enforces quotas. A client does not, because its node already has.
func (r *Replica) enforcesQuotas() bool { return !r.cfg.Client }

// checkQuota returns an error if one more record would exceed the quota of node, whose usage is m. direct is false if
// another node relayed the record. For relayed records the limit is multiplied by the number of voters (at least 2):
// each voter may have accepted a full quota of different records from node, and must be able to pass them on.
func (r *Replica) checkQuota(m *quotaUsage, node string, direct bool) error {
	limit := r.cfg.NodeRecords
	if !direct {
		limit *= max(2, len(r.voters.Names))
	}
	if m.records < limit || !r.enforcesQuotas() {
		return nil
	}

	// The count may include expired records, so a recount may make room for the next attempt.
	if r.now.Mono >= r.recountedAt+recountEvery || r.recountedAt == 0 {
		r.startRecount()
	}
	m.refusals++
	return fmt.Errorf("%w: %s, limit %d records", ErrQuota, node, limit)
}

// chargeRateLimit charges n records to the node's rate limit, and returns an error if that is exhausted.
func (r *Replica) chargeRateLimit(m *quotaUsage, node string, n int) error {
	rate := float64(r.cfg.NodeRate)
	if !r.enforcesQuotas() || m.recordLimit.take(float64(n), rate*rateBurstSeconds, rate, r.now.Mono) {
		return nil
	}
	m.refusals++
	return fmt.Errorf("%w: %s, limit %d records a second", ErrQuota, node, r.cfg.NodeRate)
}

// recountState is a pass over the store that counts the live records of each origin.
type recountState struct {
	cursor      Key            // key at which the pass continues
	byOrigin    []int          // live records so far, by origin index
	startCounts map[string]int // by node: its record count when the pass began
}

// startRecount starts an incremental pass over the store, which removes expired and superseded records from the quota
// usage.
func (r *Replica) startRecount() {
	if r.recount == nil {
		r.recountedAt = r.now.Mono
		r.recount = &recountState{byOrigin: make([]int, len(r.origins.byIndex)), startCounts: make(map[string]int)}
		for node, m := range r.usageByNode {
			r.recount.startCounts[node] = m.records
		}
	}
}

// recountIfNearQuota starts a recount of the live records before any node reaches its quota. The running counts include
// overwritten and expired records, which must not cause refusals. A recount starts when a node has used half of the
// room that it had at the last count, or while this node is at 80 % of its own quota or above.
func (r *Replica) recountIfNearQuota() {
	if r.now.Mono < r.usageCheckAt || !r.enforcesQuotas() {
		return
	}
	r.usageCheckAt = r.now.Mono + recountEvery

	for node, m := range r.usageByNode {
		near := node == r.cfg.Name && m.records >= r.cfg.NodeRecords/10*8
		if near || m.records > m.lastCount && m.records > (m.lastCount+r.cfg.NodeRecords)/2 {
			r.startRecount()
		}
	}
}

// continueRecount continues a recount, and corrects the quota usage when it is complete.
func (r *Replica) continueRecount() {
	c := r.recount
	if c == nil {
		return
	}

	next, more := r.store.Each(c.cursor, recountBudget, r.now, func(_ *Record, d Dot) {
		if int(d.Index()) < len(c.byOrigin) {
			c.byOrigin[d.Index()]++
		}
	})
	c.cursor = next
	if more {
		return
	}

	r.recount = nil
	r.recountedAt = r.now.Mono
	exact := make(map[string]int)
	for i, n := range c.byOrigin {
		if o := r.origins.get(uint32(i)); o != nil {
			exact[o.Node] += n
			r.usageOf(o.Node)
		}
	}

	for node, m := range r.usageByNode {
		m.records += exact[node] - c.startCounts[node] // records that arrived during the pass count too
		m.lastCount = exact[node]
		if _, ok := exact[node]; !ok && m.records <= 0 &&
			!slices.ContainsFunc(r.nodePeers, func(p *peer) bool { return p.name == node }) {
			delete(r.usageByNode, node)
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
	list := make([]NodeStats, 0, len(r.origins.countByNode))
	for node, n := range r.origins.countByNode {
		s := NodeStats{Name: node, Origins: n}
		if m := r.usageByNode[node]; m != nil {
			s.Records = max(0, m.records)
			s.Refused = m.refusals
		}
		list = append(list, s)
	}
	return list
}

// WritePause returns how long after its start this node must wait before its first write, or 0 if it may write now. It
// returns the largest Duration if the limit on origins is almost reached, because peers would ignore a new origin.
//
// Each run that writes adds an origin, which stays until its records have expired. The pause keeps a node in a crash
// loop from exhausting the limit on origins. It is one minute when three quarters of the limit are used, and doubles
// with each further 64th, so the node soon crashes before it has written anything.
func (r *Replica) WritePause() time.Duration {
	// Usage is measured in 64ths of the limit. The pause begins at 48, and writes stop at 63. The last 64th is a
	// margin, because peers forget expired origins at different times.
	const parts, first, full = 64, 48, 63

	limit := MaxOrigins
	if len(r.voters.Names) > 1 || slices.ContainsFunc(r.nodePeers, func(p *peer) bool { return p.gotHello }) {
		limit = maxNodeOrigins // only peers enforce this limit
	}

	used := parts * r.origins.countByNode[r.cfg.Name] / limit
	writes := r.ownOrigins != [lanes]*origin{}
	if !writes { // the limit for all nodes together applies only until this node has begun to write
		used = max(used, parts*len(r.origins.byID)/MaxOrigins)
	}

	switch {
	case used >= full:
		return math.MaxInt64
	case used < first, writes, r.now.Mono-r.startedAt >= time.Minute<<(used-first):
		return 0
	}
	return time.Minute << (used - first)
}

// Held returns an upper bound on the number of live records that this node has written.
func (r *Replica) Held() int {
	if m := r.usageByNode[r.cfg.Name]; m != nil {
		return m.records
	}
	return 0
}

// writerSession returns the session with the node that says it is still writing o, or nil if there is none.
func (r *Replica) writerSession(o *origin) *peer {
	if o.writerSession == 0 {
		return nil
	}
	return r.peers[o.writerSession]
}

// verifiedClaim returns the sequence number up to which p is believed to hold the records of o. No peer can hold more
// than the origin's writer has written. So if p claims more than the writer has reported, the writer is probed, and
// waits is true until it answers. If the answer is still lower, the claim is reduced to it. If the writer is
// disconnected or does not answer in time, p is believed, because other peers are then the only source of the records.
func (r *Replica) verifiedClaim(p *peer, o *origin) (number uint64, waits bool) {
	number = entryAt(p.applied, o.Index)
	source := r.writerSession(o)
	if source == nil || p == source || number <= entryAt(source.applied, o.Index) || r.writerTimedOut(o, source) {
		return number, false
	}

	// The peer claims more than the writer has reported.
	claim := &o.claim
	written := entryAt(source.applied, o.Index)
	if claim.peer != p.id {
		// Only one claim per origin is verified at a time. If another peer's claim is pending, p must wait until the
		// records of that claim have arrived or the writer has confirmed them.
		q := r.peers[claim.peer]
		if q != nil && entryAt(q.applied, o.Index) > max(written, o.applied) {
			return written, true
		}
		*claim = pendingClaim{peer: p.id, seq: number, at: r.now.Mono}
		return written, true
	}

	switch {
	case claim.probeID == 0 && written < claim.seq: // the writer has not been probed yet
		if r.now.Mono >= claim.at+claimCheckDelay {
			claim.at = r.now.Mono
			claim.probeID = source.lastRequestID + 1
			r.maybeProbe(source, 0)
		}
		return written, true
	case source.lastAnswerID < claim.probeID: // the writer has not answered yet
		return written, true
	case written < claim.seq: // the writer has refuted the claim
		*claim = pendingClaim{}
		r.stats.Impostors++
		p.applied[o.Index] = written
		// The peer's earlier probe answers contain the false claim too. Lower them, or this replica would wait forever
		// for records that do not exist.
		for i := range p.probes {
			if need := p.probes[i].vector; entryAt(need, o.Index) > written {
				need[o.Index] = written
			}
		}
		return written, false
	default: // the claim was true, but the peer has claimed more since then
		*claim = pendingClaim{}
		return r.verifiedClaim(p, o)
	}
}

// writerTimedOut reports whether the writer of o was probed about a peer's claim and its answer is overdue.
func (r *Replica) writerTimedOut(o *origin, owner *peer) bool {
	d := &o.claim
	return d.peer != 0 && owner.lastAnswerID < d.probeID &&
		r.now.Mono > d.at+min(claimCheckTimeout, pullDelay/4+2*owner.rtt)
}

// pendingClaim is a peer's unverified claim to hold more records of an origin than the origin's writer says it has
// written.
type pendingClaim struct {
	peer    PeerID
	seq     uint64        // the sequence number that the peer claims
	at      time.Duration // when the claim was noticed, or the writer was probed
	probeID uint64        // id of the probe that asks the writer, or 0 until it is sent
}
