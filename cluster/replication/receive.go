package replication

import (
	"errors"
	"fmt"
	"slices"
)

// receive handles the frames of a message in order. An error ends the session.
func (r *Replica) receive(p *peer, message []byte) error {
	if len(message) > maxMessage {
		return fmt.Errorf("%w: %d bytes, limit %d", ErrProtocol, len(message), maxMessage)
	}

	if p.gossipPeer != nil {
		p.gossipPeer.lastMessageAt = r.now.Mono
	}
	p.hasMore = len(message) >= targetMessageSize

	in := reader{b: message}
	for {
		t, f, ok := in.next()
		if !ok {
			return in.err
		}
		if !p.gotHello && t != frameHello {
			return fmt.Errorf("%w: no hello", ErrProtocol)
		}
		if err := r.receiveFrame(p, t, &f); err != nil {
			return err
		}
		if f.err != nil {
			return fmt.Errorf("%w, frame %d", f.err, t)
		}
	}
}

// receiveFrame passes one frame to its handler. The caller checks f.err afterwards.
func (r *Replica) receiveFrame(p *peer, t frameType, f *reader) error {
	// A client may request records and report its own progress, but nothing else.
	if p.client && t < frameUnknown {
		switch t {
		case frameHello, frameOrigin, frameVector, framePull, frameScan, frameProbe, frameWindow, frameWantRound,
			frameBranch, frameWantRead, frameWantLease, frameRelease, frameConfirm, frameRenewal, frameLapse:
		default:
			return fmt.Errorf("%w: frame %d from a client", ErrProtocol, t)
		}
	}

	switch t {
	case frameHello:
		return r.receiveHello(p, f)
	case frameOrigin:
		return r.receiveOrigin(p, f)
	case frameVector:
		return r.receiveVector(p, f)
	case frameRecords:
		return r.receiveRecords(p, f)
	case frameDefine:
		return r.addDefinition(p.name, f.take(len(f.b)))
	case framePull:
		r.receivePull(p, f)
	case frameLogFloor:
		r.receiveLogFloor(p, f)
	case frameScan:
		r.receiveScan(p, f)
	case frameScanBegin:
		r.receiveScanBegin(p, f)
	case frameScanned, frameEarly:
		return r.receiveScanned(p, f, t == frameEarly)
	case frameScanEnd:
		r.receiveScanEnd(p, f)
	case frameWindow:
		p.scanAcked = max(p.scanAcked, f.uint())
		r.wake(p)
	case frameVoters:
		r.receiveVoters(p, f)
	case frameProbe:
		r.receiveProbe(p, f)
	case frameAnswer:
		r.receiveProbeAnswer(p, f)
	case frameControl:
		if len(r.out.Control) == maxControls {
			return fmt.Errorf("%w: more than %d control messages at once", ErrProtocol, maxControls)
		}
		if len(f.b) > maxControlBytes {
			return fmt.Errorf("%w: a control message of %d bytes, limit %d", ErrProtocol, len(f.b), maxControlBytes)
		}
		r.out.Control = append(r.out.Control, Control{p.id, p.name, slices.Clone(f.take(len(f.b)))})
	case frameKeys:
		if b := f.take(int(f.uintUpTo(maxKeysBytes))); f.err == nil {
			r.out.Keys = append(r.out.Keys, Keys{p.id, p.name, slices.Clone(b)})
		}
	case frameCompare:
		r.receiveCompare(p, f)
	case frameHashes:
		r.receiveHashes(p, f)
	case frameLeaf:
		return r.receiveLeaf(p, f)
	case frameCompareEnd:
		r.receiveCompareEnd(p, f)
	case frameWantRound:
		r.receiveRoundRequest(p)
	case frameRound:
		r.receiveRound(p, f)
	case frameBranch:
		r.receiveRepairRequest(p, f)
	case frameWantRead:
		r.receiveReadRequest(p, f)
	case frameRead:
		r.receiveReadReply(p, f)
	case frameAwait:
		r.receiveFsyncRequest(p, f)
	case framePace:
		r.receiveBatchingMode(p, f)
	case frameSigner:
		r.receivePublicKey(p, f)
	case frameRepair:
		return r.receiveRepair(p, f)
	case frameWantLease:
		p.leaseRequest = leaseRequest{probeID: f.uint(), id: f.uint()}
	case frameLease:
		r.receiveLease(p, f)
	case frameRenewal:
		p.renewal = renewal{f.millisUpTo(maxProbeEvery), f.millisUpTo(LeaseTime), f.millisUpTo(LeaseTime)}
	case frameTerm:
		r.receiveTerm(p, f)
	case frameLapse:
		r.receiveLapse(p, f)
	case frameRecall:
		if r.cfg.Client {
			r.endLease()
		}
	case frameRelease:
		r.receiveRelease(p, f)
	case frameWantConfirm, frameConfirm, frameWantApproval, frameApprove:
		r.receiveProgress(p, t, f)
	case frameHolders:
		r.receiveHolders(p, f)
	case frameHeld:
		r.heldAt = r.now.Mono
	default: // frames of later versions are skipped
		f.take(len(f.b))
	}
	return nil
}

// minProtocolVersion is the oldest version that a peer may have. Older ones know no leases, so their writes would
// return before the holders have them.
const minProtocolVersion = 3

// receiveHello checks that the peer is compatible and is who it claims to be, and records its identity.
func (r *Replica) receiveHello(p *peer, f *reader) error {
	h := f.hello()
	switch {
	case f.err != nil:
		return f.err
	case p.gotHello:
		return fmt.Errorf("%w: a second hello", ErrProtocol)
	case h.version < minProtocolVersion:
		return fmt.Errorf("%w: its release is too old (protocol version %d): upgrade it", ErrIncompatible, h.version)
	case h.keyID != r.cfg.KeyID:
		return fmt.Errorf("%w: it has fingerprint key %016x, not %016x", ErrIncompatible, h.keyID, r.cfg.KeyID)
	case p.authenticated && p.name != h.name:
		return fmt.Errorf("%w: it is not who it says", ErrIncompatible)
	case h.name == r.cfg.Name && !h.client && !r.cfg.Client:
		return fmt.Errorf("%w: it has this node's name", ErrIncompatible)
	case p.client && !h.client:
		return fmt.Errorf("%w: a client that says it is a node", ErrIncompatible)
	}

	p.gotHello = true
	p.name = h.name
	p.incarnation, p.boot = h.incarnation, h.boot
	if r.cfg.Client { // the former node can no longer get its confirmations
		r.endLease()
	}
	if h.client && !p.client { // the transport has not said so
		r.unlistPeer(p)
		p.client = true
		r.listPeer(p)
	}
	r.announcePublicKey(p)
	r.wake(p)
	return nil
}

// addDefinition stores a definition that the named node has sent.
func (r *Replica) addDefinition(node string, definition []byte) error {
	if len(definition) > maxDefinitionBytes {
		return fmt.Errorf("%w: a definition of %d bytes, limit %d", ErrProtocol, len(definition), maxDefinitionBytes)
	}
	if r.enforcesQuotas() && !r.usageOf(node).definitionLimit.take(1, definitionBurst, definitionRate, r.now.Mono) {
		return fmt.Errorf("%w: more than %d definitions at once, or %d a second",
			ErrQuota, definitionBurst, definitionRate)
	}
	if err := r.store.Define(definition, r.now); err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return nil
}

// receiveVector handles a peer's report of the sequence numbers up to which it holds each origin. The numbers for its
// memory (applied) show what to pull and to push. The numbers for its disk (durable) acknowledge writes.
func (r *Replica) receiveVector(p *peer, f *reader) error {
	for range f.count(3) {
		ref := f.uint()
		applied := f.uintUpTo(MaxNumber)
		durable := f.uintUpTo(MaxNumber)
		o := p.origin(r, ref)
		if o == nil || f.err != nil {
			continue
		}

		p.applied = grow(p.applied, o.Index)
		p.durable = grow(p.durable, o.Index)
		if applied > p.applied[o.Index] {
			p.applied[o.Index] = applied
			if !p.client {
				r.markLaggingIfBehind(o, applied)
			} else if applied < o.applied && !slices.Contains(p.pushQueue, o.Index) {
				p.pushQueue = append(p.pushQueue, o.Index) // the client advanced, perhaps by a scan: resume pushing
			}
		}

		if durable > p.durable[o.Index] {
			if p.durable[o.Index] < entryAt(p.acksRequested, o.Index) {
				p.confirmedAt = r.now.Mono
			}
			p.durable[o.Index] = durable
			r.out.Acks = r.out.Acks || !p.client // a pending write may wait for a record of any node
		}

		if o.own && !p.client {
			p.pushedUpTo = raiseEntry(p.pushedUpTo, o.Index, applied)
			r.finishLagSample(p, o)
			if applied > o.applied { // the peer has records of ours that we never wrote
				return r.fence(p)
			}
		}
	}

	p.gotVector = true
	r.wake(p) // the flow-control window may have opened
	return nil
}

// receiveRecords merges consecutive records from a peer's log.
func (r *Replica) receiveRecords(p *peer, f *reader) error {
	o := p.origin(r, f.uint())
	first := f.uintUpTo(MaxNumber)
	b := f.take(len(f.b))
	n := uint64(len(b) / RecordSize)
	if f.err != nil || len(b)%RecordSize != 0 || n == 0 || first == 0 || first+n-1 > MaxNumber {
		return fmt.Errorf("%w: records", ErrProtocol)
	}
	if o == nil {
		return nil // all records of the origin have expired
	}

	last := first + n - 1
	r.countReceived(p, int(n))
	p.applied = raiseEntry(p.applied, o.Index, last) // a peer holds what it sends

	// Skip the records that the version vector already covers.
	if last <= o.applied {
		r.stats.Duplicates += n
		if r.cfg.Client {
			r.markChangedNow(o) // acknowledge again: the node does not know that the records are here
		}
		return nil
	}
	if first <= o.applied {
		b = b[(o.applied+1-first)*RecordSize:]
		r.stats.Duplicates += o.applied + 1 - first
		first = o.applied + 1
	}

	// Check that this peer may send records of this origin.
	if o.own { // another node has written under this node's name
		return r.fence(p)
	}
	if p.name != o.Node && !r.cfg.Client {
		if !entryAt(p.pulled, o.Index) {
			r.stats.Unasked += n
			return nil // only an origin's writer may push its records unasked
		}
		if claim, _ := r.verifiedClaim(p, o); last > claim { // a relay cannot hold more than the writer has written
			if claim <= o.applied {
				return nil
			}
			b = b[:max(0, int(claim+1)-int(first))*RecordSize]
			if len(b) == 0 {
				return nil
			}
		}
	}

	return r.mergeConsecutive(o, first, b, p.id, p.name == o.Node)
}

// mergeConsecutive merges and journals a run of records of the origin o, which b holds in encoded form. It raises the
// version vector unless records before the run are still missing. On an error, the caller must close the session.
//
//   - first: the sequence number of the first record, which must be above o.applied
//   - from: the session that delivered the run, or 0 for gossip
//   - direct: whether the run comes straight from its writer
func (r *Replica) mergeConsecutive(o *origin, first uint64, b []byte, from PeerID, direct bool) error {
	last := first + uint64(len(b)/RecordSize) - 1
	usage := r.usageOf(o.Node)
	if err := r.chargeRateLimit(usage, o.Node, len(b)/RecordSize); err != nil {
		r.noteRefusal(o, err)
		return nil
	}

	gap := first > o.applied+1
	var records []Record
	var dots []Dot
	encoded := b
	lastMerged := first - 1 // sequence number of the last record merged
	var sessionErr error    // error that ends the session
	for number := first; len(b) > 0; b, number = b[RecordSize:], number+1 {
		rec := (*Record)(b)
		if (number-first)%MaxRun == 0 {
			r.prefetch(b, RecordSize)
		}

		var merged Merged
		err := r.checkQuota(usage, o.Node, direct)
		if err == nil {
			merged, err = r.store.Merge(rec, MakeDot(o.Index, number), r.now, direct)
		}
		if err != nil {
			if errors.Is(err, ErrDefinition) {
				sessionErr = err
			} else {
				r.noteRefusal(o, err)
			}
			break
		}

		if merged.Changed {
			usage.records++
		}
		switch {
		case !r.mustJournal(merged):
		case r.cfg.Client: // its journal is this output, whose memory it reuses
			r.out.Changed = append(r.out.Changed, *rec)
		default:
			if records == nil {
				n := len(b) / RecordSize
				records = make([]Record, 0, n)
				dots = make([]Dot, 0, n)
			}
			records = append(records, *rec)
			dots = append(dots, MakeDot(o.Index, number))
		}
		if merged.Unnamed && !r.cfg.Client {
			r.queueReissue(rec)
		}
		o.maxDeadline = max(o.maxDeadline, r.cfg.Deadline(rec))
		lastMerged = number
	}
	r.stats.Received += lastMerged + 1 - first

	// Records after a gap are stored, but the version vector must not cover them. A pull will close the gap.
	if gap {
		r.markLaggingIfBehind(o, last)
		r.journal(records, dots)
		return sessionErr
	}

	// Raise the version vector. The records also enter the log, from which clients and pulls are served.
	if lastMerged >= first {
		if r.cfg.Client { // it serves nobody
			o.logFloor = lastMerged
		} else if !gap {
			r.log.append(o, first, encoded[:(lastMerged+1-first)*RecordSize])
		}
		o.applied = lastMerged
		o.progressAt = r.now
		o.refused = o.refused && lastMerged < last
		switch {
		case o.applied >= o.pullEnd:
			o.pullPeer = 0
		case o.pullPeer == from:
			o.pullActiveAt = r.now
		}

		r.markChanged(o)
		r.wakeClients()
		r.journal(records, dots, VectorEntry{o.Index, o.applied})
	}
	return sessionErr
}

// mustJournal reports whether the record whose merge gave m must be written to the journal before it is acknowledged.
func (r *Replica) mustJournal(m Merged) bool {
	return m.Changed || m.Loose && !r.cfg.Client
}

// prefetch passes the keys of the next records in b to Store.Ahead, so that the CPU can load their memory in parallel
// before they are merged one by one. size is the distance in bytes from one record in b to the next.
func (r *Replica) prefetch(b []byte, size int) {
	n := min(len(b)/size, MaxRun)
	if n < 4 {
		return // prefetching so few records would not pay off
	}
	for i := range n {
		r.prefetchKeys[i] = (*Record)(b[i*size:]).Key()
	}
	r.store.Ahead(r.prefetchKeys[:n])
}

// noteRefusal notes that a record of o was rejected, by the store or by a quota, and schedules a retry. Until that
// succeeds the version vector does not rise, and the replica grows stale.
func (r *Replica) noteRefusal(o *origin, err error) {
	o.refused = true
	o.refusedAt = r.now
	r.stats.Refused++
	r.stats.LastRefused = err
	r.markLaggingIfBehind(o, o.applied+1)
}
