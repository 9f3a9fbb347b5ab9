package replication

import (
	"encoding/binary"
	"slices"
)

// Fill appends the next message for a peer to b and returns the result. If it appends nothing, the host should wait
// until Outputs.Wake names the peer. now must not be earlier than in the last step.
func (r *Replica) Fill(now Now, id PeerID, b []byte) []byte {
	p := r.peers[id]
	if p == nil {
		return b
	}
	r.now = now
	w := &writer{b: b}

	// Nothing else is sent until both sides have introduced themselves.
	if !p.helloSent {
		p.helloSent = true
		w.hello(hello{protocolVersion, r.cfg.KeyID, r.cfg.Name, r.cfg.Incarnation, r.cfg.Boot, r.cfg.Client})
	}
	if !p.gotHello {
		p.fillPending = len(w.b) > len(b)
		return rewriteOutgoing(w.b, len(b))
	}

	start := len(b)
	// The order matters, because later frames depend on earlier ones: fingerprint keys, origin definitions, voters, the
	// version vector, and then answers to probes.
	if p.sentKeysVersion != r.keysVersion {
		p.sentKeysVersion = r.keysVersion
		w.beginFrame(frameKeys)
		w.string(string(r.keyDescription))
		w.endFrame()
	}
	w.b = append(w.b, p.originFrames...)
	p.originFrames = p.originFrames[:0]
	r.fillVoters(w, p)
	r.fillBatchingMode(w, p)
	r.fillProgress(w, p)

	if !p.vectorSent || p.vectorDue || len(p.probesToAnswer) > 0 || r.owesReadReply(p) ||
		r.owesVector(p) && now.Mono >= p.vectorSentAt+vectorInterval {
		p.vectorDue = !r.fillVector(w, p)
		if !p.vectorDue {
			r.fillProbeAnswers(w, p)
			r.fillReadReply(w, p)
		}
	}
	if len(p.sendQueue) > 0 {
		w.b = append(w.b, p.sendQueue...)
		p.sendQueue = p.sendQueue[:0]
		p.queuedControls = 0
	}

	// Records fill the rest of the message: urgent ones, then bulk ones, then those of a scan.
	for _, lane := range [lanes]Lane{Urgent, Bulk} {
		for len(w.b)-start < targetMessageSize && r.fillLane(w, p, lane) {
		}
	}
	if len(w.b)-start < targetMessageSize {
		r.fillScan(w, p)
	}

	p.fillPending = len(w.b) > len(b)
	return rewriteOutgoing(w.b, len(b))
}

// queueOrigin queues a frame that describes o to the peer, unless the peer already has the current description. The
// frame is sent ahead of all other queued frames, which may refer to o.
func (r *Replica) queueOrigin(p *peer, o *origin) {
	p.sentOrigins = grow(p.sentOrigins, o.Index)
	if p.sentOrigins[o.Index] == o.summary() {
		return
	}
	w := writer{b: p.originFrames}
	w.origin(o)
	p.originFrames = w.b
	p.sentOrigins[o.Index] = o.summary()
}

// fillOrigin writes a frame that describes o to w, unless the peer already has the current description.
func (r *Replica) fillOrigin(w *writer, p *peer, o *origin) {
	p.sentOrigins = grow(p.sentOrigins, o.Index)
	if p.sentOrigins[o.Index] != o.summary() {
		w.origin(o)
		p.sentOrigins[o.Index] = o.summary()
	}
}

func (w *writer) origin(o *origin) {
	w.beginFrame(frameOrigin)
	w.uint(uint64(o.Index))
	w.fixed64(uint64(o.ID))
	w.uint(o.Sealed)
	w.uint(uint64(o.expires()))
	w.string(o.Node)
	w.flag(o.own)
	w.endFrame()
}

// fillVoters tells the peer this replica's voter configuration and whether it votes, if either has changed since it was
// last sent.
func (r *Replica) fillVoters(w *writer, p *peer) {
	votes := r.isVoter && !r.reissuingFenced
	if r.cfg.Client || p.sentVotersHash == r.voters.Hash && p.sentIsVoter == votes {
		return
	}

	p.sentVotersHash = r.voters.Hash
	p.sentIsVoter = votes
	w.beginFrame(frameVoters)
	w.fixed64(r.voters.Hash)
	w.flag(votes)
	w.uint(r.voters.Number)
	w.uint(uint64(len(r.voters.Names)))
	for _, name := range r.voters.Names {
		w.string(name)
	}
	w.endFrame()
}

// fillVector writes the version vector entries that changed since the peer last got them, preceded by descriptions of
// their origins. If the descriptions do not fit into one message, it writes only some of them and returns false. The
// next call continues with the rest.
func (r *Replica) fillVector(w *writer, p *peer) bool {
	const inFrame = 1024
	indices := r.changedSince(p.sentVersion)
	start := len(w.b)
	for _, index := range indices {
		if len(w.b)-start > maxOriginBytes {
			return false
		}
		r.fillOrigin(w, p, r.origins.get(index))
	}

	var moved []*origin
	flush := func() {
		w.beginFrame(frameVector)
		w.uint(uint64(len(moved)))
		for _, o := range moved {
			w.uint(uint64(o.Index))
			w.uint(o.applied)
			w.uint(o.durable)
		}
		w.endFrame()
		moved = moved[:0]
	}
	for _, index := range indices {
		moved = append(moved, r.origins.get(index))
		if len(moved) == inFrame {
			flush()
		}
	}
	if len(moved) > 0 || !p.vectorSent { // the first vector is sent even if it is empty
		flush()
	}

	p.vectorSent = true
	p.batching.unackedRecords = 0
	p.sentVersion = r.changeCount
	p.vectorSentAt = r.now.Mono
	return true
}

// fillLane writes one batch of records of the lane (urgent or bulk), pushed or pulled. It reports whether it wrote
// anything.
func (r *Replica) fillLane(w *writer, p *peer, lane Lane) bool {
	if r.cfg.Client || !p.gotVector { // nothing is sent until the peer's version vector shows where to begin
		return false
	}

	// A client gets the records of all origins without asking. Another node gets only those that this node writes.
	if p.client {
		if r.fillClientPush(w, p, lane) {
			return true
		}
	} else if o := r.ownOrigins[lane]; o != nil && r.fillPush(w, p, o) {
		return true
	}

	// With nothing to push, serve the peer's pulls.
	for i := 0; i < len(p.pulls); i++ {
		q := &p.pulls[i]
		o := r.origins.get(q.index)
		if o != nil && o.ID.Lane() != lane {
			continue
		}
		if o == nil || q.next > q.to {
			p.pulls = append(p.pulls[:i], p.pulls[i+1:]...)
			i--
			continue
		}

		n := r.fillRecords(w, p, o, q.next, min(q.to, r.windowEnd(p, o)))
		if n == 0 {
			if q.next <= o.logFloor { // the log no longer has these records
				r.fillOrigin(w, p, o)
				w.logFloor(o)
				q.next = q.to + 1
				return true
			}
			continue
		}
		q.next += n
		return true
	}
	return false
}

// fillClientPush writes one batch of the lane's records for a client, and reports whether it wrote anything. A client
// gets the records of all origins. To avoid checking each of them, p.pushQueue lists those that may have unsent
// records.
func (r *Replica) fillClientPush(w *writer, p *peer, lane Lane) bool {
	if p.pushVersion < r.changeCount {
		for _, index := range r.changedSince(p.pushVersion) {
			if !slices.Contains(p.pushQueue, index) {
				p.pushQueue = append(p.pushQueue, index)
			}
		}
		p.pushVersion = r.changeCount
	}

	scans := r.needsFirstScan(p)
	for i := 0; i < len(p.pushQueue); i++ {
		o := r.origins.get(p.pushQueue[i])
		if o != nil && (o.ID.Lane() != lane || scans && o.logFloor == 0) {
			continue
		}
		if o != nil && r.fillPush(w, p, o) {
			return true
		}
		// Take the origin off the queue if all its records are sent or the log lacks the next one. An origin that only
		// waits for flow control stays queued.
		if o == nil || p.pushedUpTo[o.Index] >= o.applied || p.pushedUpTo[o.Index] < o.logFloor {
			p.pushQueue = slices.Delete(p.pushQueue, i, i+1)
			i--
		}
	}
	return false
}

// needsFirstScan reports whether a client is empty and cannot get all records from the log. Such a client is pushed
// nothing, because its scan will deliver the same records.
func (r *Replica) needsFirstScan(p *peer) bool {
	return !slices.ContainsFunc(p.applied, func(n uint64) bool { return n > 0 }) &&
		slices.ContainsFunc(r.origins.byIndex, func(o *origin) bool { return o != nil && o.logFloor > 0 })
}

// windowEnd returns the highest sequence number that flow control allows to send. Bulk records may be only
// Config.Window ahead of the peer's version vector, so that urgent records do not queue behind them.
func (r *Replica) windowEnd(p *peer, o *origin) uint64 {
	if o.ID.Lane() == Urgent {
		return o.applied
	}
	return min(o.applied, entryAt(p.applied, o.Index)+uint64(r.cfg.Window))
}

// fillPush writes the next records of o after p.pushedUpTo, or tells the peer that the log no longer has them. It
// reports whether it wrote anything.
func (r *Replica) fillPush(w *writer, p *peer, o *origin) bool {
	p.pushedUpTo = grow(p.pushedUpTo, o.Index)
	cursor := max(p.pushedUpTo[o.Index], entryAt(p.applied, o.Index))
	p.pushedUpTo[o.Index] = cursor
	if cursor >= o.applied {
		return false
	}

	if cursor < o.logFloor {
		p.sentLogStart = grow(p.sentLogStart, o.Index)
		if p.sentLogStart[o.Index] != o.logFloor+1 && cursor < p.sentLogStart[o.Index] || p.sentLogStart[o.Index] == 0 {
			p.sentLogStart[o.Index] = o.logFloor + 1
			r.fillOrigin(w, p, o)
			w.logFloor(o)
			return true
		}
		return false
	}

	n := r.fillRecords(w, p, o, cursor+1, r.windowEnd(p, o))
	p.pushedUpTo[o.Index] += n
	return n > 0
}

// fillRecords writes one frame with logged records of o in the range [from, to], and returns how many it wrote.
func (r *Replica) fillRecords(w *writer, p *peer, o *origin, from, to uint64) uint64 {
	if from > to {
		return 0
	}
	b := o.readLog(from, int(min(recordsPerFrame, to-from+1)))
	if len(b) == 0 {
		return 0
	}

	r.fillOrigin(w, p, o)
	r.fillDefinitions(w, p, b)
	w.beginFrame(frameRecords)
	w.uint(uint64(o.Index))
	w.uint(from)
	w.records(b)
	w.endFrame()

	n := uint64(len(b) / RecordSize)
	r.stats.Sent += n
	return n
}

// fillDefinitions writes the definitions that the encoded records need, unless the peer has been sent them.
func (r *Replica) fillDefinitions(w *writer, p *peer, records []byte) {
	last := uint64(0)
	for ; len(records) > 0; records = records[RecordSize:] {
		id := r.cfg.DefinitionID((*Record)(records))
		if id == last {
			continue
		}
		r.fillDefinition(w, p, id)
		last = id
	}
}

func (r *Replica) fillDefinition(w *writer, p *peer, id uint64) {
	if p.sentDefinitions[id] {
		return
	}
	// The store may have dropped the definition along with its records. In that case do not mark it as sent, because a
	// later write may add it again.
	if d := r.store.Definition(id); d != nil {
		p.sentDefinitions[id] = true
		w.beginFrame(frameDefine)
		w.b = append(w.b, d...)
		w.endFrame()
	}
}

func appendDot(b []byte, d Dot) []byte { return binary.BigEndian.AppendUint64(b, uint64(d)) }
