package sim

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// checkLocalAck verifies that a write that h acknowledges as durable is on its disk.
func (h *host) checkLocalAck(wr *write) {
	if !h.coveredOrExpired(h.disk, &wr.record) && h.w.rogue == nil {
		h.w.failf("%s acknowledged a write of %v that is not on its disk: %s",
			h.name, wr.began, h.disk.describe(&wr.record))
	}
}

// checkQuorumAck verifies that wr, which h is acknowledging, is on the disks of at least want voters.
func (h *host) checkQuorumAck(wr *write, want int) {
	w := h.w
	holders := 0
	why := ""
	for _, name := range h.voters.Names {
		if h := w.byName[name]; h.coveredOrExpired(h.disk, &wr.record) ||
			h.wipedDisk != nil && w.now < h.wipedAt+time.Second && h.coveredOrExpired(h.wipedDisk, &wr.record) {
			holders++ // a disk wiped within the last second counts: it held the record when it acknowledged
		} else {
			why += " " + name
		}
	}

	if holders < want && w.rogue == nil {
		w.failf("%s acknowledged a write of %v for %d voters of %d, and it is not on the disks of%s: %s",
			h.name, wr.began, want, len(h.voters.Names), why, h.store.describe(&wr.record))
	}
}

// checkBlockWasDurable verifies that a block or unblock that reaches the client h was first written to the disk of a
// node. Otherwise the nodes could lose an unblock in a crash, and the client would accept tokens that all nodes reject.
func (h *host) checkBlockWasDurable(r *replication.Record) {
	if w := h.w; isBlockOrUnblock(r) && !w.durableBlocks[*r] && w.rogue == nil && !w.large {
		w.failf("%s gets a block or unblock that no node has had on disk: %s", h.name, describe(r))
	}
}

// recordHolder is a store or a disk.
type recordHolder interface {
	covers(r *replication.Record) bool
	describe(r *replication.Record) string
}

// coveredOrExpired reports whether s covers the record r, or r has expired. Expiry is judged by the simulation's true
// time, because no host expires a record earlier than that.
func (h *host) coveredOrExpired(s recordHolder, r *replication.Record) bool {
	return s.covers(r) || expired(r, epoch+int64(h.w.now/time.Millisecond))
}

// checkVector verifies that the store has every record that the version vector claims.
func (h *host) checkVector() {
	for _, v := range h.replica.Vector() {
		id, ok := h.originIDs[v.Index]
		if !ok {
			h.w.failf("%s: index %d has no origin", h.name, v.Index)
			return
		}
		h.checkedUpTo[id] = h.checkRange(h.store, "vector", id, h.checkedUpTo[id]+1, v.Number)
	}
}

// checkRange verifies that s covers the records of origin id with the sequence numbers [from, to]. The string what
// names the version vector under test in failure messages. It returns the sequence number up to which the origin is
// checked.
func (h *host) checkRange(s recordHolder, what string, id replication.OriginID, from, to uint64) uint64 {
	list := h.w.originRecords[id]
	if h.w.reusedOrigins[id] || h.w.rogue != nil {
		return to
	}

	for n := from; n <= to; n++ {
		if n > uint64(len(list)) {
			// An origin that ends without records gets the final sequence number 1, because Sealed = 0 would mean that
			// it has not ended. The version vector may then cover a record 1 that never existed, which is not a bug.
			if from == 1 && len(list) == 0 || h.w.mutant != "" {
				return to
			}
			h.w.failf("%s: its %s claims number %d of origin %x, which gave %d", h.name, what, n, uint64(id), len(list))
			return to
		}
		if !h.coveredOrExpired(s, &list[n-1]) {
			h.w.failf("%s: its %s claims number %d of origin %x, and the content is not there: %s",
				h.name, what, n, uint64(id), s.describe(&list[n-1]))
			return to
		}
	}
	return max(to, from-1)
}

// checkDiskRange verifies that the disk has the records of origin id with the sequence numbers [from, to].
func (h *host) checkDiskRange(id replication.OriginID, from, to uint64) {
	h.checkRange(h.disk, "vector on disk", id, from, to)
}

// checkDurable verifies the replica's durable version vector against the vector on disk.
func (h *host) checkDurable() {
	if h.client {
		return
	}
	for index, n := range h.replica.DurableVector() {
		id, ok := h.originIDs[uint32(index)]
		if n == 0 || !ok {
			continue
		}

		o, known := h.disk.origins[uint32(index)]
		stored := h.disk.vector[uint32(index)]
		if isLegacyOwnOrigin(o, h.name) {
			stored = max(stored, h.disk.maxSeq[o.Index], o.Sealed)
		}
		if known && o.ID == id && stored < n {
			h.w.failf("%s says that it holds number %d of origin %x durably; its disk has the vector at %d",
				h.name, n, uint64(id), stored)
			return
		} else if !known && len(h.w.originRecords[id]) > 0 {
			h.w.failf("%s says that it holds number %d of origin %x durably, which its disk does not know",
				h.name, n, uint64(id))
			return
		}
	}
}

// checkFresh verifies that the replica has every write that was acknowledged before the time as of which it claims to
// be fresh.
func (h *host) checkFresh() {
	quorum, _ := h.replica.FreshSince()
	at := h.w.now
	switch quorum {
	case math.MinInt64:
		return
	case math.MaxInt64:
	default:
		at = h.clock.virtual(quorum)
	}
	if h.w.opts.drifts { // a peer has measured a part of the age
		at -= (h.w.now - at) * 3 * maxDrift / 1000
	}

	for h.ackedChecked < len(h.w.acked) && h.w.acked[h.ackedChecked].ackedAt < at {
		wr := h.w.acked[h.ackedChecked]
		if !h.coveredOrExpired(h.store, &wr.record) && h.w.rogue == nil {
			h.w.failf("%s calls its view fresh as of %v, and lacks a write of %s "+
				"that a majority acknowledged at %v: %s; %s",
				h.name, at, wr.node, wr.ackedAt, h.store.describe(&wr.record), h.describeViews(wr))
			return
		}
		h.ackedChecked++
		h.w.result.Checked++
	}
}

// describeViews describes, for a failure message, how fresh h is relative to each voter, and which voters have the
// write.
func (h *host) describeViews(wr *write) string {
	r := &wr.record
	var b strings.Builder
	fmt.Fprintf(&b, "%x:%d, here %d; ", uint64(wr.origin), wr.dot.Number(), h.vectorByID()[wr.origin])
	for _, name := range h.voters.Names {
		p := h.w.byName[name]
		fmt.Fprintf(&b, "%s (run %d, votes %v, has it %v, on disk %v) as of %v; ",
			name, p.startCount, p.isVoter, p.store.covers(r), p.disk.covers(r), h.clock.virtual(h.replica.View(name)))
	}
	return b.String()
}

// expectsFencing reports whether a replica may legitimately report a clone of itself (Outputs.Fence) in this run. That
// needs a cloned node, a rogue or a planted bug.
func (w *World) expectsFencing() bool {
	return len(w.reusedOrigins) > 0 || w.rogue != nil || w.mutant != ""
}

// healAndCheck heals all faults, waits up to limit for the replicas to converge, and runs the final checks.
func (w *World) healAndCheck(limit time.Duration) {
	w.faultsOff = true
	clear(w.cut)
	w.resumeDelivery()
	for _, h := range w.hosts {
		h.wallSkew = 0
		h.expirySkew = 0
		h.store.full = false
		h.diskFailsUntil = 0
		h.diskHangsUntil = 0
		h.crashHook = nil
		h.startIfDown()
	}

	if !w.await(limit, "not level", w.describeDivergence) {
		return
	}
	w.checkFinalState()
	w.checkRetries(limit)
}

// await runs until obstacle returns "", and fails the run if that takes longer than limit. It reports whether the run
// is without failures.
func (w *World) await(limit time.Duration, failure string, obstacle func() string) bool {
	for end := w.now + limit; len(w.result.Failures) == 0; {
		w.run(w.now + 50*time.Millisecond)
		why := obstacle()
		if why == "" {
			break
		}
		if w.now >= end {
			w.failf("%s after %v: %s", failure, limit, why)
		}
	}
	return len(w.result.Failures) == 0
}

// checkRetries repeats the writes that no majority has acknowledged, and verifies that a majority acknowledges them
// now. Each is retried on its original node and, except for blocks and unblocks, on every node that already has the
// record. Earlier writes that still wait for voters must complete too.
func (w *World) checkRetries(limit time.Duration) {
	if w.large || w.rogue != nil { // large runs have no voters, and a rogue can keep nodes from voting
		return
	}

	first := len(w.writes)
	seen := make(map[replication.Record]bool)
	for _, wr := range slices.Backward(w.writes[w.retryCursor:]) {
		r := wr.record
		same := r // identifies duplicates; a block's timestamp is ignored, since a retry gets a new one
		if isBlockOrUnblock(&r) {
			clear(same[16:])
		}
		if wr.ackedQuorum || seen[same] || expired(&r, w.nodes[0].now().Guarded+limit.Milliseconds()) {
			continue
		}
		seen[same] = true
		for _, h := range w.nodes {
			if h.name == wr.node || !isBlockOrUnblock(&r) && h.store.covers(&r) {
				h.write(r, replication.Urgent)
			}
		}
	}

	retries := w.writes[first:]
	w.retryCursor = len(w.writes)
	w.result.Retries += len(retries)
	w.await(limit, "not acknowledged", func() string {
		if i := slices.IndexFunc(retries, func(wr *write) bool { return !wr.ackedQuorum }); i >= 0 {
			return "a retry at " + retries[i].node + ": " + w.byName[retries[i].node].store.describe(&retries[i].record)
		}
		for _, h := range w.nodes {
			for _, wr := range h.waiters {
				// Skip writes whose origin has been forgotten or was reused by a clone. They can never be acknowledged.
				if h.originIDs[wr.dot.Index()] == wr.origin && !w.reusedOrigins[wr.origin] {
					return fmt.Sprintf("a write of %s at %v", h.name, wr.began)
				}
			}
		}
		return ""
	})
}

// describeDivergence describes one way in which the replicas differ, or returns "" if they have converged.
func (w *World) describeDivergence() string {
	// All hosts are compared with the first node.
	first := w.nodes[0]
	expected := w.liveRecords(first)
	vector := first.vectorByID()
	for _, o := range first.replica.Origins() {
		if o.Node == rogueName { // nodes may accept different amounts from the rogue, because of quotas
			delete(vector, o.ID)
		}
	}
	stranded := w.strandedKeys()
	maps.DeleteFunc(expected, func(k replication.Key, _ *dottedRecord) bool { return stranded[k] })

	for _, h := range w.hosts {
		if h.rogue != nil {
			continue
		}
		if h.replica.Stats().Behind > 0 && w.rogue == nil {
			return h.name + " is behind"
		}
		if w.rogue != nil { // with a rogue, only the honest writes must be everywhere
			for _, wr := range w.writes {
				if (wr.ackedQuorum || wr.ackedLocal && !h.client) && !h.coveredOrExpired(h.store, &wr.record) {
					return h.name + " lacks content"
				}
			}
		}
		if h.client { // a client may hold extra records, which a node sent it before losing its disk
			if d := w.describeClientDivergence(h, expected, vector); d != "" {
				return d
			}
			continue
		}

		live := w.liveRecords(h)
		maps.DeleteFunc(live, func(k replication.Key, _ *dottedRecord) bool { return stranded[k] })
		if w.rogue != nil {
			live, expected = nil, nil
		}
		if len(live) != len(expected) {
			return h.name + " holds more, or fewer, records than " + first.name
		}
		for k, e := range live {
			x := expected[k]
			switch {
			case x == nil:
				return h.name + " holds what " + first.name + " does not: " + h.store.describe(&e.record)
			case x.record != e.record:
				return h.name + " holds other content than " + first.name + ": " + h.store.describe(&x.record)
			case e.dot == 0:
				return h.name + " holds content without a name"
			}
		}

		// The comparison above leaves out records that expire soon, so compare the version vectors too, for every
		// origin ever written. Skip forgotten origins, because the replicas forget them at different times.
		have := h.vectorByID()
		for id := range w.originRecords {
			if have[id] != vector[id] && !w.reusedOrigins[id] && !w.forgotten[id] && w.rogue == nil {
				return h.name + " has another vector than " + first.name
			}
		}

		if len(h.journal.queue) > 0 || h.journal.needsBackfill || h.diskFails() {
			return h.name + " writes to its disk"
		}
		// A node that refuses the rogue's records cannot catch up and vote, so it is not required to.
		removed := w.changesVoters && !slices.Contains(h.voters.Names, h.name)
		if !w.large && !h.isVoter && !removed && (w.rogue == nil || h.replica.Stats().Refused == 0) {
			return h.name + " does not vote"
		}
	}
	return ""
}

// strandedKeys returns the keys on which the nodes are allowed to differ at the end. These belong to records that
// follow a gap in the sequence numbers of another node's origin. If the writer has lost the records, only anti-entropy
// or a retry can spread them, so the result is empty when anti-entropy is on. Blocks and unblocks are fsynced before
// they are sent, so they count only if a disk was wiped.
func (w *World) strandedKeys() map[replication.Key]bool {
	keys := make(map[replication.Key]bool)
	if w.antiEntropy {
		return keys
	}

	for _, h := range w.nodes {
		applied := make(map[uint32]uint64)
		for _, v := range h.replica.Vector() {
			applied[v.Index] = v.Number
		}
		for k, e := range h.store.records {
			if e.dot.Index() == 0 || e.dot.Number() <= applied[e.dot.Index()] {
				continue
			}
			name, _ := h.nodeOf(e.dot.Index())
			if name != h.name && (!isBlockOrUnblock(&e.record) || w.result.Wipes > 0) {
				keys[k] = true
			}
		}
	}
	return keys
}

// describeClientDivergence describes what client h lacks compared with the nodes, or returns "".
func (w *World) describeClientDivergence(
	h *host, expected map[replication.Key]*dottedRecord, vector map[replication.OriginID]uint64,
) string {
	for _, e := range expected {
		if !h.store.covers(&e.record) {
			return h.name + " lacks content"
		}
	}
	have := h.vectorByID()
	for id, n := range vector {
		if have[id] < n && len(w.originRecords[id]) > 0 && !w.forgotten[id] {
			return h.name + " has another vector than the nodes"
		}
	}
	return ""
}

// liveRecords returns the records of h that will not expire within a minute.
func (w *World) liveRecords(h *host) map[replication.Key]*dottedRecord {
	live := make(map[replication.Key]*dottedRecord, len(h.store.records))
	for k, e := range h.store.records {
		if !expired(&e.record, h.now().Guarded+int64(time.Minute/time.Millisecond)) {
			live[k] = e
		}
	}
	return live
}

func (h *host) vectorByID() map[replication.OriginID]uint64 {
	m := make(map[replication.OriginID]uint64)
	for _, v := range h.replica.Vector() {
		m[h.originIDs[v.Index]] = v.Number
	}
	return m
}

// checkFinalState verifies the converged state: every acknowledged write is present, and nothing that was never
// written.
func (w *World) checkFinalState() {
	for _, h := range w.hosts {
		h.hasBitRot = false // anti-entropy must have repaired the bit rot by now
	}

	// Every node must hold every acknowledged write.
	first := w.nodes[0]
	now := first.now().Guarded
	all := newStore("")
	for _, wr := range w.writes {
		all.merge(&wr.record, 1, 0)
		if !wr.ackedQuorum && !wr.ackedLocal || expired(&wr.record, now) {
			continue
		}
		for _, h := range w.nodes {
			if !h.store.covers(&wr.record) {
				w.failf("a write of %s at %v was acknowledged (a majority: %v), and %s lacks it",
					wr.node, wr.began, wr.ackedQuorum, h.name)
			}
		}
	}

	// No record may be stored that the merge of all writes does not cover.
	for _, k := range sortedKeys(w.liveRecords(first)) {
		if w.rogue != nil {
			break
		}
		if r := first.store.records[k].record; !all.covers(&r) {
			w.failf("all hold content that nobody wrote")
		}
	}

	for _, h := range w.hosts {
		if h.rogue != nil {
			continue
		}
		if w.rogue != nil {
			h.checkRogue()
		}
		h.checkFresh()
		if n := len(h.replica.Origins()); n > len(w.originRecords)+2*len(w.nodes) && w.rogue == nil {
			w.failf("%s knows %d origins; there were %d", h.name, n, len(w.originRecords))
		}
		for _, o := range h.replica.Origins() {
			if n, m := h.vectorByID()[o.ID], w.originRecords[o.ID]; n > 0 && len(m) > 0 {
				h.checkRange(h.store, "vector", o.ID, 1, n)
			}
		}
		if !h.client && !w.large {
			h.checkWholeDisk()
		}

		s := h.replica.Stats()
		w.result.Scans += s.Scans
		w.result.Pulls += s.Pulls
		w.result.Reissued += s.Reissued
		w.result.Repaired += s.Repaired
	}
}

// checkRogue verifies that h holds no more of the rogue's records than the quota allows, no record with implausible
// times, and every acknowledged write. Until anti-entropy runs, a rogue can make others believe that they hold the
// records of a node that is down (docs/contributing/adr/0010). So a run with a rogue does not verify version vectors,
// freshness or acknowledgements along the way, and wipes no disk.
func (h *host) checkRogue() {
	w := h.w
	n := 0
	for _, e := range h.store.records {
		if o, ok := h.nodeOf(e.dot.Index()); ok && o == rogueName {
			n++
		}
	}
	if limit := rogueRecordQuota * len(w.nodes); n > limit && !h.client {
		w.failf("%s holds %d records of the rogue, limit %d", h.name, n, limit)
	}

	for _, wr := range w.writes {
		if wr.ackedQuorum && !h.coveredOrExpired(h.store, &wr.record) {
			w.failf("%s lacks a write of %s at %v that a majority acknowledged: %s",
				h.name, wr.node, wr.began, h.store.describe(&wr.record))
		}
	}

	for _, e := range h.store.records {
		if parseRecord(&e.record).Plausible(epoch+int64(w.now/time.Millisecond)) != nil {
			w.failf("%s holds a record that is out of bounds: %s", h.name, h.store.describe(&e.record))
		}
	}
}

func (h *host) nodeOf(index uint32) (string, bool) {
	for _, o := range h.replica.Origins() {
		if o.Index == index {
			return o.Node, true
		}
	}
	return "", false
}

// checkWholeDisk verifies that the disk has every record that its version vector claims.
func (h *host) checkWholeDisk() {
	for _, index := range slices.Sorted(maps.Keys(h.disk.vector)) {
		if o, ok := h.disk.origins[index]; ok {
			h.checkDiskRange(o.ID, 1, h.disk.vector[index])
		}
	}
}

func describe(r *replication.Record) string {
	return fmt.Sprintf("class %d value +%d until +%d s",
		r[36], parseRecord(r).Value-epoch, int64(deadline(r))-epoch/1000)
}

// describe formats r and the record stored under its key, for a failure message.
func (s *store) describe(r *replication.Record) string {
	if e := s.records[r.Key()]; e != nil {
		return fmt.Sprintf("%s; held is %s as %d:%d", describe(r), describe(&e.record), e.dot.Index(), e.dot.Number())
	}
	return describe(r) + "; nothing is held"
}

// Describe returns the statistics, version vector, peers and leases of every replica, for debugging.
func (w *World) Describe() string {
	var b strings.Builder
	for _, h := range w.hosts {
		fmt.Fprintf(&b, "%s up %v stats %+v\n", h.name, h.up, h.replica.Stats())
		for _, v := range h.replica.Vector() {
			fmt.Fprintf(&b, "  %x %d of %d\n",
				uint64(h.originIDs[v.Index]), v.Number, len(w.originRecords[h.originIDs[v.Index]]))
		}
		for _, p := range h.replica.Peers() {
			fmt.Fprintf(&b, "  peer %s behind %d ahead %d\n", p.Name, p.Behind, p.Ahead)
		}
		fmt.Fprintf(&b, "  votes %v, quiet %v, has a lease %v\n", h.isVoter, h.replica.Quiet(), h.leased())
		for _, holder := range h.replica.Holders() {
			fmt.Fprintf(&b, "  holder %+v\n", holder)
		}
	}
	return b.String()
}
