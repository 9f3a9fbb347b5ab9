package replication

import (
	"math"
	"slices"
	"time"
)

// A replica measures its staleness with probes. It notes the time, and asks a peer for its version vector. Once it
// holds all that the answer covers, it has everything that the peer had at the noted time. That time is its view of the
// peer. Any two majorities overlap, so with views of a majority of the voters, a replica has every write that a
// majority had acknowledged before the oldest of these views ([Replica.FreshSince]).

// never is the value of a monotonic timestamp whose event has not happened yet. It is earlier than any real time.
const never = time.Duration(math.MinInt64)

// probe is a request for a peer's version vector. Once this replica holds everything in the answer, it is caught up
// with the peer as of the time when the probe was sent.
type probe struct {
	id         uint64
	sentAt     time.Duration
	lastRead   uint64 // number of the latest quorum read begun before the probe was sent: see read.go
	answered   bool
	vector     []uint64 // the peer's version vector when it answered, by origin index
	votersHash uint64   // hash of the voter configuration under which the peer answered
	isVoter    bool     // whether the peer was one of these voters
	staleness  []uint64 // the peer's staleness relative to each voter: see Replica.encodeStaleness
	leaseID    uint64   // of the lease that the probe has asked for, or 0
	lease      time.Duration
	quorum     time.Duration // see [Grant.Quorum]
}

// hasAnsweredAsVoter reports whether the peer was a voter when it answered q, and still is one.
func (p *peer) hasAnsweredAsVoter(q *probe) bool { return q.isVoter && p.isVoter }

// maybeProbe requests the peer's version vector, unless the last request is more recent than the duration every, too
// many are outstanding, or the peer is a client.
func (r *Replica) maybeProbe(p *peer, every time.Duration) {
	if r.now.Mono < p.probeSentAt+every || p.client {
		return
	}
	p.probes = slices.DeleteFunc(p.probes, func(q probe) bool {
		return !q.answered && r.now.Mono > q.sentAt+probeTimeout
	})
	if r.cfg.Client && r.scan != nil { // a session without probes is silent while the scan waits, and is closed
		p.makeRoomForProbe()
	}
	if len(p.probes) >= maxProbes {
		return
	}

	p.probeSentAt = r.now.Mono
	p.lastRequestID++
	p.probes = append(p.probes, probe{id: p.lastRequestID, sentAt: r.now.Mono, lastRead: r.reads.begun})
	if r.cfg.Client {
		r.flushVector() // it shares the probe's message
	} else {
		p.reads.requested = r.reads.begun
	}
	r.askForLease(p, &p.probes[len(p.probes)-1])
	r.queueUintFrame(p, frameProbe, p.lastRequestID)
}

// makeRoomForProbe forgets the newest probe if it has been answered and the list is full. Answered probes are kept
// until their records arrive, which can take long.
func (p *peer) makeRoomForProbe() {
	if len(p.probes) == maxProbes && p.probes[maxProbes-1].answered {
		p.probes = p.probes[:maxProbes-1]
	}
}

func (r *Replica) receiveProbe(p *peer, f *reader) {
	id := f.uint()
	if f.err != nil || r.cfg.Client || len(p.probesToAnswer) == maxProbes {
		return // a correct peer never has more than maxProbes outstanding
	}

	p.probesToAnswer = append(p.probesToAnswer, id)
	r.grantWithAnswer(p, id)
	r.wake(p)
	r.maybeProbe(p, r.probeInterval(p)/2) // piggyback our own probe on the answer: it saves a packet when idle
}

// fillProbeAnswers writes the answers to the peer's probes (version vector requests). An answer does not contain the
// vector, so the caller must have written the current one just before.
func (r *Replica) fillProbeAnswers(w *writer, p *peer) {
	for _, id := range p.probesToAnswer {
		w.beginFrame(frameAnswer)
		w.uint(id)
		w.uint(uint64(max(0, r.now.Wall)))
		w.uint(uint64(max(0, r.now.Guarded)))
		w.uint(uint64(len(r.voters.Names)))
		for _, name := range r.voters.Names {
			w.uint(r.encodeStaleness(name))
		}
		w.uint(uint64(r.store.Size()))
		w.endFrame()
	}
	p.probesToAnswer = p.probesToAnswer[:0]
}

// encodeStaleness encodes this replica's staleness relative to a voter: milliseconds, rounded up, plus 1. It returns 0
// if the replica has never caught up with that voter.
func (r *Replica) encodeStaleness(name string) uint64 {
	if name == r.cfg.Name && !r.cfg.Client {
		return uint64(boolByte(r.isVoter))
	}
	at := r.View(name)
	if at == never {
		return 0
	}
	return uint64((r.now.Mono-at+time.Millisecond-1)/time.Millisecond) + 1
}

// receiveProbeAnswer records a peer's answer to a probe. updateFreshness uses it once the peer's records have arrived.
func (r *Replica) receiveProbeAnswer(p *peer, f *reader) {
	id := f.uint()
	wall := f.uintUpTo(1 << 62)
	guarded := f.uintUpTo(1 << 62)
	n := f.count(1)
	if n > maxVoters {
		f.fail("too many ages")
	}
	if f.err != nil {
		return
	}

	ages := make([]uint64, n)
	for i := range ages {
		ages[i] = f.uint()
	}
	records := f.uintUpTo(1 << 62)

	// The answer refers to the version vector that the peer has sent just before it.
	i := slices.IndexFunc(p.probes, func(q probe) bool { return q.id == id && !q.answered })
	if f.err != nil || i < 0 {
		return
	}
	q := &p.probes[i]
	p.lastAnswerID = max(p.lastAnswerID, id)
	q.answered = true
	q.vector = slices.Clone(p.applied)
	q.votersHash = p.votersHash
	q.isVoter = p.isVoter
	q.staleness = ages
	if !p.hasMore {
		p.drainedAt = q.sentAt
	}

	// Estimate the round-trip time and the offset of the peer's clock.
	p.rtt = r.now.Mono - q.sentAt
	if !p.hasRTT || p.rtt < p.minRTT {
		p.minRTT = p.rtt
	}
	p.expiryClock = int64(guarded)
	p.expiryClockAt = r.now.Mono
	p.recordCount = records
	if !p.hasRTT || p.rtt < time.Second {
		p.hasRTT = true
		p.clockOffset = int64(wall) - (r.now.Wall - p.rtt.Milliseconds()/2)
	}
}

// updateFreshness finds the latest answered probe whose records have all arrived, and marks this replica as caught up
// with the peer as of that probe.
func (r *Replica) updateFreshness(p *peer) {
	last := -1
	for i := range p.probes {
		if p.probes[i].answered && r.coversVector(p.probes[i].vector) {
			last = i
		}
	}
	if last < 0 || p.tooManyOrigins { // with tooManyOrigins, the peer has records that we cannot track
		return
	}
	q := p.probes[last]
	p.probes = append(p.probes[:0], p.probes[last+1:]...)

	if !r.caughtUp {
		r.caughtUp = true
		if !r.cfg.NoLease {
			p.probeSentAt = -time.Hour // it can ask for a lease now
		}
		if slices.ContainsFunc(r.origins.byIndex, func(o *origin) bool { return o != nil && o.Partial }) {
			// Search the store for records of this node that follow a gap which catching up has not closed. They
			// replicate only if they are rewritten (see needsReissue).
			r.reissueSearching = true
			r.reissueCursor = Key{}
		}
	}

	p.freshAsOf = q.sentAt
	if p.caughtUpHash != q.votersHash && p.catchUpHash == 0 {
		p.catchUpTo = q.vector
		p.catchUpHash = q.votersHash
	}

	// The answer counts towards freshness only if both sides agree on the voters.
	if q.votersHash != r.voters.Hash || p.votersHash != q.votersHash || len(q.staleness) != len(r.voters.Names) {
		return // the peer uses another voter configuration
	}
	r.takeLease(p, &q)
	if p.hasAnsweredAsVoter(&q) {
		r.advanceFreshAsOf(p.name, q.sentAt)
		if slices.Contains(r.voters.Names, p.name) {
			r.reads.answered[p.name] = max(r.reads.answered[p.name], q.lastRead)
		}
	}

	// This replica now has all that the peer had. So it is at least as up to date with each other voter as the peer
	// was.
	if !r.cfg.Client && !slices.Contains(r.voters.Names, p.name) {
		// A peer that is not a voter is not believed, because by lying it could make any replica look fresh. A client
		// is the exception: it trusts the node that it follows.
		return
	}
	for i, name := range r.voters.Names {
		if age := q.staleness[i]; age > 0 && age < 1<<40 && name != p.name {
			r.advanceFreshAsOf(name, q.sentAt-time.Duration(age-1)*time.Millisecond)
		}
	}
}

// receiveVoters notes the peer's voter configuration, which applies to all its later acknowledgements and answers.
func (r *Replica) receiveVoters(p *peer, f *reader) {
	hash := f.fixed64()
	votes := f.flag()
	if p.lastAnswerID > 0 && hash == r.voters.Hash && (hash != p.votersHash || votes != p.isVoter) {
		p.probeSentAt = -time.Hour // probe again at once, because the peer's earlier answers did not count
	}
	p.votersHash = hash
	p.isVoter = votes

	v := Voters{Hash: p.votersHash, Number: f.uint()}
	n := f.count(1)
	if n > maxVoters {
		f.fail("too many voters")
		return
	}

	r.out.Acks = true
	r.out.Views = true
	if !r.cfg.Client { // only clients take the list from a peer; a node gets it by SetVoters
		f.take(len(f.b))
		return
	}

	for range n {
		v.Names = append(v.Names, f.string(maxNameBytes))
	}
	if f.err != nil {
		return
	}

	// A client adopts the newest configuration among its peers. Only a SetVoters event can bring back an older one.
	p.voters = v
	if v.Hash != r.voters.Hash && v.Number >= r.voters.Number {
		r.setVoters(v, false)
	}
}

// priorFreshness is the result of FreshSince at the moment when the voter configuration last changed. A change discards
// all measurements of freshness, but the replica still holds what it held before. Without this fallback, it would count
// as stale until a majority of the new voters had answered.
type priorFreshness struct{ quorum, all time.Duration }

// setVoters switches to the voter configuration v. votes says whether this replica votes under it.
func (r *Replica) setVoters(v Voters, votes bool) {
	changed := v.Hash != r.voters.Hash
	switch {
	case changed && v.Number <= r.voters.Number, r.isVoter && !votes && slices.Contains(v.Names, r.cfg.Name):
		// The new configuration is not numbered above the old one, or it lists this node with another data directory.
		// Either suggests that this is now a different cluster, so the freshness measured so far is dropped.
		r.priorFreshness = priorFreshness{never, never}
	case changed:
		quorum, all := r.FreshSince()
		r.priorFreshness = priorFreshness{min(quorum, r.now.Mono), min(all, r.now.Mono)}
	}

	if changed {
		// Freshness counts only under the voter configuration in which it was measured.
		clear(r.freshAsOfByNode)
		clear(r.reads.answered)
		for _, p := range r.nodePeers {
			p.probes = nil
			p.probeSentAt = -time.Hour
		}
	}

	if changed && len(r.voters.Names) > 0 && !r.cfg.Client {
		r.quietUntil = r.steady() + LeaseWait
	}
	r.voters = v
	r.isVoter = votes
	if !r.cfg.Client {
		r.changeLeaseVoters(changed)
	}
	r.out.Views = true
	r.out.Acks = true
	for _, p := range r.allPeers() {
		r.wake(p)
	}
}

// reportCaughtUp emits [CaughtUp] once all records in p.catchUpTo, a version vector that the peer has reported, are
// durable here. It does so once per session and voter configuration.
func (r *Replica) reportCaughtUp(p *peer) {
	if p.catchUpHash == 0 {
		return
	}
	if p.catchUpHash != r.voters.Hash {
		p.catchUpTo = nil
		p.catchUpHash = 0
		return
	}

	for i, n := range p.catchUpTo {
		if o := r.origins.get(uint32(i)); n > 0 && o != nil && o.durable < n {
			return
		}
	}

	p.caughtUpHash = p.catchUpHash
	p.catchUpTo = nil
	p.catchUpHash = 0
	r.out.CaughtUp = append(r.out.CaughtUp, CaughtUp{p.name, p.incarnation, p.caughtUpHash})
}

// coversVector reports whether the version vector covers need, which is indexed by origin index.
func (r *Replica) coversVector(need []uint64) bool {
	for i, n := range need {
		if n == 0 {
			continue
		}
		if o := r.origins.get(uint32(i)); o != nil && o.applied < n {
			return false
		}
	}
	return true
}

// advanceFreshAsOf records that this replica holds all that the named node held at the given time, unless a later
// time is known.
func (r *Replica) advanceFreshAsOf(name string, at time.Duration) {
	if old, ok := r.freshAsOfByNode[name]; !ok || at > old {
		if !ok && len(r.freshAsOfByNode) > 4096 {
			return
		}
		r.freshAsOfByNode[name] = at
		r.out.Views = true
	}
}

// View returns how up to date this replica is with the named node: it holds every record that the node held at the
// returned monotonic time. If no such time is known, View returns the smallest Duration.
func (r *Replica) View(name string) time.Duration {
	if at, ok := r.freshAsOfByNode[name]; ok {
		return at
	}
	return never
}

// FreshSince returns the monotonic times from which staleness is measured. This replica holds everything that a
// majority of the voters held at the time quorum, and everything that all voters held at the time all. An unknown time
// is the smallest Duration. A replica that votes is always current with itself. Times from an earlier voter
// configuration apply until the current one gives later times.
func (r *Replica) FreshSince() (quorum, all time.Duration) {
	n := len(r.voters.Names)
	if n == 0 {
		return never, never
	}

	at := make([]time.Duration, 0, n)
	for _, name := range r.voters.Names {
		if name == r.cfg.Name && !r.cfg.Client {
			if r.isVoter {
				at = append(at, math.MaxInt64)
			}
			continue
		}
		at = append(at, r.View(name))
	}
	for len(at) < n {
		at = append(at, never)
	}

	// Sort the newest time first. This replica is then caught up with k voters as of at[k-1].
	slices.SortFunc(at, func(a, b time.Duration) int {
		switch {
		case a > b:
			return -1
		case a < b:
			return 1
		}
		return 0
	})
	return max(at[r.voters.Majority()-1], r.priorFreshness.quorum), max(at[n-1], r.priorFreshness.all)
}

// Leveled reports whether this replica has caught up with any peer since it started.
func (r *Replica) Leveled() bool { return r.caughtUp }

// Confirmed returns the names of the connected voters that have fsynced the records of the origin at index up to the
// given sequence number. It counts only peers with the same voter configuration, and excludes this replica.
func (r *Replica) Confirmed(index uint32, number uint64) (names []string) {
	if o := r.origins.get(index); o == nil || o.Fenced {
		return nil // a clone reused these sequence numbers, so the acknowledgements may be for its records
	}

	for _, p := range r.nodePeers {
		if p.gotHello && r.countsForQuorum(p) && entryAt(p.durable, index) >= number {
			names = append(names, p.name)
		}
	}
	return names
}

// Own returns, for each lane (urgent, bulk), the dot of the last record that this node has written since it started.
func (r *Replica) Own() (last []Dot) {
	for _, o := range r.ownOrigins {
		if o != nil && o.applied > 0 {
			last = append(last, MakeDot(o.Index, o.applied))
		}
	}
	return last
}

// Durable reports whether the record that d identifies is on this replica's disk.
func (r *Replica) Durable(d Dot) bool {
	o := r.origins.get(d.Index())
	return o != nil && o.durable >= d.Number()
}

// Barrier returns the named peers' current version vectors, concatenated. Pass the result to [Replica.Reached] later to
// learn whether this replica has received everything that those peers hold now.
func (r *Replica) Barrier(names []string) []VectorEntry {
	var list []VectorEntry
	for _, p := range r.nodePeers {
		if !slices.Contains(names, p.name) {
			continue
		}
		for i, n := range p.applied {
			if n > 0 {
				list = append(list, VectorEntry{uint32(i), n})
			}
		}
	}
	return list
}

// Reached reports whether this replica holds everything in a vector.
func (r *Replica) Reached(vector []VectorEntry) bool {
	for _, v := range vector {
		if o := r.origins.get(v.Index); o != nil && o.applied < v.Number {
			return false
		}
	}
	return true
}

// lagSample is a record of this node whose replication lag to a peer is being measured.
type lagSample struct {
	index uint32
	seq   uint64
	at    time.Duration
}

// Lag is a histogram of replication lag: how long records of this node took until a peer reported holding them. The
// times include the return trip, and use only this node's clock.
type Lag struct {
	Count   uint64
	Sum     time.Duration
	Last    time.Duration
	Buckets [len(LagBounds) + 1]uint64
}

// LagBounds are the upper bounds of Lag.Buckets.
var LagBounds = [...]time.Duration{
	250 * time.Microsecond,
	500 * time.Microsecond,
	time.Millisecond,
	2500 * time.Microsecond,
	5 * time.Millisecond,
	10 * time.Millisecond,
	25 * time.Millisecond,
	50 * time.Millisecond,
	100 * time.Millisecond,
	250 * time.Millisecond,
	time.Second,
	5 * time.Second,
	30 * time.Second,
}

// Quantile returns the upper bound of the bucket that contains quantile q, but at most the last of [LagBounds].
func (l *Lag) Quantile(q float64) time.Duration {
	rank := uint64(q * float64(l.Count))
	n := uint64(0)
	for i, c := range l.Buckets {
		n += c
		if n > rank {
			return LagBounds[min(i, len(LagBounds)-1)]
		}
	}
	return 0
}

// startLagSample starts measuring the replication lag of the origin's latest record. Each sample makes the peer send a
// version vector, so there is at most one per peer and ProbeEvery.
func (r *Replica) startLagSample(p *peer, o *origin) {
	if p.gotHello && p.lagSample.seq == 0 && r.now.Mono >= p.nextSampleAt {
		p.lagSample = lagSample{o.Index, o.applied, r.now.Mono}
		p.nextSampleAt = r.now.Mono + r.cfg.ProbeEvery
		r.sendFsyncRequest(p, o, 0)
	}
}

// finishLagSample ends the peer's lag sample, and adds it to the histogram, once the peer reports the sampled record.
func (r *Replica) finishLagSample(p *peer, o *origin) {
	if p.lagSample.seq == 0 || p.lagSample.index != o.Index || p.applied[o.Index] < p.lagSample.seq {
		return
	}

	p.lag.add(r.now.Mono - p.lagSample.at)
	p.lagSample = lagSample{}
}

func (l *Lag) add(d time.Duration) {
	l.Count++
	l.Sum += d
	l.Last = d

	i := 0
	for i < len(LagBounds) && d > LagBounds[i] {
		i++
	}
	l.Buckets[i]++
}
