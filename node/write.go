package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// Write carries out 1 to [MaxBatch] requests in one durable write. It returns when all of them have the durability of
// the receipt.
//
// A refused request has its error in its result. If the error of the call matches [ErrAck], results and receipt are
// valid: the write is durable here, but too few nodes have confirmed it in time. After any other error nothing is
// acknowledged, and the write may or may not be in force. Such errors come from the disk ([journal.ErrDisk],
// [journal.ErrFull]) or the context, or match [ErrNotReady], [ErrTooMany], [ErrBusy] or [ErrIdempotencyConflict].
func (n *Node) Write(ctx context.Context, requests []revocation.Request, o WriteOptions) ([]Result, Receipt, error) {
	if len(requests) == 0 || len(requests) > MaxBatch {
		return nil, Receipt{}, ErrTooMany
	}
	if err := n.writable(); err != nil {
		return nil, Receipt{}, err
	}
	o.Timing.begin(n.cfg.Clock)
	refused, err := n.gate.Enter(ctx, (*admission.Caller)(o.Writer), requests, o.Confirmation)
	if err != nil {
		return nil, Receipt{}, err
	}
	done := newWriteProgress(len(requests), refused)
	if o.IdempotencyKey != "" {
		done.answer = new(retryState)
	}
	if len(refused) == len(requests) { // all refused, so there is nothing to cache for an idempotency key
		n.counts.count(done.results)
		return done.results, Receipt{}, nil
	}

	var receipt Receipt
	var lost []planned
	for try := range 1 + maxRestamps {
		next, err := n.writeOnce(ctx, requests, done, o)
		if try > 0 && errors.Is(err, admission.ErrLate) {
			break // the opposite call may have followed a retry of this one at another node
		}
		if err != nil {
			n.counts.failed.Add(uint64(len(requests)))
			return nil, Receipt{}, err
		}
		done = next
		receipt, err = n.replicator.confirm(ctx, done.needs, o.Ack, o.AckTimeout)
		if !o.NoAfter {
			receipt.After = n.consistencyToken(receipt.Positions)
			done.answer.repeat(&receipt)
		}
		if err != nil {
			return done.results, receipt, err
		}
		o.Timing.confirmed()
		lost = n.superseded(done)
		if len(lost) == 0 {
			done.answer.give()
			return done.results, receipt, nil
		}
		// An opposite block or unblock has a later timestamp, because another node's clock is ahead. The later call
		// must win, so the request is written again with a higher timestamp.
		n.idempotency.forgetKey(o.IdempotencyKey)
		done = done.without(lost)
	}

	for _, b := range lost {
		done.results[b.request] = Result{Err: ErrSuperseded}
	}
	return done.results, receipt, nil
}

// writable returns an error if the node cannot carry out requests at the moment.
func (n *Node) writable() error {
	if !n.caughtUp.Load() {
		return ErrNotReady
	}
	if why := n.replicator.paused(); why != "" {
		return fmt.Errorf("%w: %s", ErrNotReady, why)
	}
	if n.members == nil {
		return nil
	}
	if why := n.members.heldBack(); why != "" {
		return fmt.Errorf("%w: %s", ErrNotReady, why)
	}
	if n.members.clockSkewed.Load() {
		return fmt.Errorf("%w: it differs by %s from the median of the other nodes", ErrClock, n.ClockOffset())
	}
	if !n.members.agreed() { // the clock is unverified, and peers refuse records dated in their future
		return fmt.Errorf("%w: since the start it has not agreed with the clock of another node", ErrClock)
	}
	return nil
}

// writeOnce calls write, or returns the result of an earlier call with the same idempotency key.
func (n *Node) writeOnce(
	ctx context.Context, requests []revocation.Request, done writeProgress, o WriteOptions,
) (writeProgress, error) {
	if o.IdempotencyKey == "" {
		return n.write(ctx, requests, done, o)
	}
	first, options := done, o // copied, so that only calls with a key pay for the closure's allocations
	return n.idempotency.do(ctx, n.cfg.Clock.Mono(), o.IdempotencyKey, requests, func() (writeProgress, error) {
		return n.write(ctx, requests, first, options)
	})
}

// write carries out the requests that have no result in done yet: it prepares their records, merges them into the
// table and makes them durable here. Waiting for other nodes is left to Write.
func (n *Node) write(
	ctx context.Context, requests []revocation.Request, done writeProgress, o WriteOptions,
) (writeProgress, error) {
	if err := n.endJoining(ctx); err != nil {
		return writeProgress{}, err
	}
	w := &pendingWrite{node: n, done: done, ticket: n.gate.Ticket((*admission.Caller)(o.Writer), false)}
	w.by, w.code, w.ack = o.Writer, o.Confirmation, o.Ack
	if o.Bulk {
		w.lane = replication.Bulk
	}
	defer w.abandon()
	if err := w.prepare(requests); err != nil {
		return writeProgress{}, err
	}
	o.Timing.validated()
	if err := w.commit(ctx); err != nil {
		return writeProgress{}, err
	}
	o.Timing.durable()
	if !done.again {
		n.counts.count(w.done.results)
	}
	return w.done, nil
}

// pendingWrite is the state of a call of [Node.Write] until its records are durable on this node.
type pendingWrite struct {
	node    *Node
	reading clock.Reading
	ticket  admission.Ticket
	by      *Writer // may be nil
	code    string  // see [WriteOptions.Confirmation]
	done    writeProgress
	plans   []planned
	records []revocation.Record  // records of all plans
	staged  []stagedRecord       // records to write
	encoded []replication.Record // the same, for the journal and the peers
	lane    replication.Lane
	ack     Ack             // the acknowledgement level that the caller will wait for
	renames bool            // the records are in the table already, and only get new sequence numbers
	relaxes bool            // a record can make a check accept a token that it rejects now
	first   replication.Dot // of the first staged record
	durable chan error      // gets the result: see [replica.commit]

	holdsRing bool // holds the read lock ringState.writes
	sent      bool // handed to the replica, which calls release

	// one is inline storage for the common call with one request and one record, which saves allocations.
	one struct {
		plan   [1]planned
		record [1]revocation.Record
	}
	quotas journal.Batch // the counters that the write has changed
}

// prepare plans the requests, and stages the records that the table does not already cover and that pass admission. A
// dry run ends here.
func (w *pendingWrite) prepare(requests []revocation.Request) error {
	if err := w.begin(); err != nil {
		return err
	}
	// Allocated apart from w: results point into it, and must not keep w's claim values alive.
	w.staged = make([]stagedRecord, 0, len(requests))
	if len(requests) == 1 {
		w.plans, w.records = w.one.plan[:0], w.one.record[:0]
	} else {
		room := planBuffers.Get().(*planBuffer)
		defer room.free()
		w.plans, w.records = room.plans[:0], room.records[:0]
	}
	for first := 0; first < len(requests); first += revocation.MaxRun {
		w.plan(requests, first)
		for i := range w.plans {
			p := &w.plans[i]
			if held, covered, err := w.cover(p); err != nil {
				w.done.results[p.request].Err = err
			} else if covered {
				w.accept(p, &held, OutcomeCovered)
			} else if err := w.admit(p); err != nil {
				w.done.results[p.request].Err = err
			} else {
				w.accept(p, p.main(), OutcomeRevoked)
			}
		}
	}
	return nil
}

// begin pins the key ring and the clock reading for the write.
func (w *pendingWrite) begin() error {
	w.holdRing()
	if w.node.table.Leaving() { // the new keys could not be stored, and peers refuse records under the old key
		return fmt.Errorf("%w: the fingerprint keys of the cluster are not in use here", ErrNotReady)
	}
	w.reading = w.node.tick()
	return nil
}

func (w *pendingWrite) holdRing() {
	w.node.ring.writes.RLock()
	w.holdsRing = true
}

func (w *pendingWrite) now() int64 { return w.reading.Guarded.UnixMilli() }

// plan plans up to revocation.MaxRun requests, starting at first. It ends by prefetching the table's cache lines for
// all of them.
func (w *pendingWrite) plan(requests []revocation.Request, first int) {
	table := w.node.table
	w.plans, w.records = w.plans[:0], w.records[:0]
	var ahead [revocation.MaxRun]revocation.Fingerprint
	for i := first; i < min(first+revocation.MaxRun, len(requests)); i++ {
		result := &w.done.results[i]
		if result.decided() {
			continue
		}
		w.plans = append(w.plans, planned{request: i})
		last := len(w.plans) - 1
		p := &w.plans[last]
		p.plan, result.Err = w.node.plan(requests[i], w.by, w.reading)
		if p.plan.AlreadyExpired {
			result.Outcome = OutcomeAlreadyExpired
		}
		if result.Err == nil && p.plan.Effect != "" {
			result.Err = w.ticket.ConfirmWithdrawal(&requests[i], p.plan.Effect, w.code)
		}
		if result.decided() {
			w.plans = w.plans[:last]
			continue
		}
		from := len(w.records)
		for _, rev := range p.plan.Revocations {
			w.records = append(w.records, table.Record(rev))
		}
		p.records = w.records[from:]
		ahead[last] = p.main().Fingerprint
	}
	table.Ahead(ahead[:len(w.plans)])
}

// cover reports whether the table already covers the plan, so that writing it would change nothing, and returns the
// table's record for the request. It first gives a block or unblock its timestamp.
func (w *pendingWrite) cover(p *planned) (held revocation.Record, covered bool, err error) {
	table := w.node.table
	if p.stamp, err = table.StampPlan(p.plan, p.records, w.latestStamp(p.records), w.now(), w.reading.Wall.UnixMilli()); err != nil {
		return held, false, err
	}
	// A part (an auxiliary record, which many revocations can share) is not written again if the table has it. The
	// write must still wait until other nodes acknowledge that existing record.
	var dots []replication.Dot
	left, all := 0, true
	for i, r := range p.records {
		rev := &p.plan.Revocations[i]
		var dot uint64
		held, dot, covered = table.Covering(*rev, r, w.now())
		covered = covered && w.node.replicator.inVector(replication.Dot(dot))
		all = all && covered
		if covered && rev.IsPart() {
			w.done.needs = append(w.done.needs, replication.Dot(dot))
			continue
		} else if all {
			dots = append(dots, replication.Dot(dot))
		}
		if left < i {
			p.records[left], p.plan.Revocations[left] = r, *rev
		}
		left++
	}
	p.records, p.plan.Revocations = p.records[:left], p.plan.Revocations[:left]
	if all {
		w.done.needs = append(w.done.needs, dots...)
	}
	return held, all, nil
}

// latestStamp returns the highest timestamp that earlier requests of the call have given to these records, because the
// table does not have them yet.
func (w *pendingWrite) latestStamp(records []revocation.Record) (latest int64) {
	if !records[len(records)-1].Stamped() {
		return 0
	}
	for i := range w.staged {
		r := &w.staged[i].record
		if r.Stamped() && slices.ContainsFunc(records, func(o revocation.Record) bool { return o.Fingerprint == r.Fingerprint }) {
			latest = max(latest, r.Value)
		}
	}
	return latest
}

// maxStaged is the largest number of records in a write. They must fit into one batch of the journal.
const maxStaged = 1 << 16

// admit reserves capacity for the records of a plan, or returns the limit that they would exceed.
func (w *pendingWrite) admit(p *planned) error {
	if len(w.staged)+len(p.records) > maxStaged {
		return &revocation.FieldError{
			Field: "items", Kind: "too_large", ValueKind: "array",
			Limit: "at most 65 536 records in a call, including exemptions and auxiliary records: send this item again",
		}
	}
	err := w.ticket.Admit(&p.plan, p.records, w.now())
	if quota, ok := errors.AsType[*admission.QuotaError](err); ok {
		return (*QuotaError)(quota)
	}
	return err
}

// accept stores the result of a plan, and stages its records unless it is covered. inForce is the record that the table
// holds or will hold.
func (w *pendingWrite) accept(p *planned, inForce *revocation.Record, outcome Outcome) {
	main := p.main()
	result := &w.done.results[p.request]
	*result = Result{
		Outcome: outcome, UsableAfter: p.plan.UsableAfter, Fingerprint: main.Fingerprint, also: p.also(),
		Rule: revocation.Rule{Class: main.Class, Reason: main.Reason, ExpiresAt: inForce.ExpiresAt, Value: inForce.Value},
	}
	if outcome == OutcomeCovered {
		shape := p.plan.Main().Shape
		result.Rule.Shape = &shape
		if inForce.Class == revocation.ClassIssuedBefore && result.UsableAfter != 0 {
			result.UsableAfter = max(result.UsableAfter, revocation.UsableAfter(inForce.Value))
		}
	} else {
		for i, r := range p.records {
			w.staged = append(w.staged, stagedRecord{record: r, shape: p.plan.Revocations[i].Shape})
		}
		result.Rule.Shape = &w.staged[len(w.staged)-1].shape
		w.relaxes = w.relaxes || main.Stamped() || p.plan.Effect != "" // a block, too, can replace a longer one
		if main.Class == revocation.ClassUnblock {
			result.Outcome = OutcomeUnblocked
		} else if p.plan.Effect != "" {
			result.Outcome = OutcomeWithdrawn
		}
	}
	if len(p.plan.Notes) > 0 {
		notes := p.plan.Notes
		result.notes = &notes
	}
	if main.Stamped() {
		w.noteBlock(p)
	}
}

// commit is [replica.commit] for a write that has a caller.
func (w *pendingWrite) commit(ctx context.Context) error {
	// Only now, because the process may have been frozen at any point before it read the clock for the cutoffs.
	if len(w.staged) > 0 && admission.Late(ctx) {
		return admission.ErrLate
	}
	return w.node.replicator.commit(ctx, w)
}

// release ends a write's reservations and unlocks the key ring, once its records are in the table or have failed.
func (w *pendingWrite) release(failed bool) {
	w.ticket.Close(failed)
	if failed {
		for i := range w.staged {
			w.node.table.Withdraw(w.staged[i].shape, w.now())
		}
	}
	if w.holdsRing {
		w.holdsRing = false
		w.node.ring.writes.RUnlock()
	}
}

// abandon releases a write that will not be committed.
func (w *pendingWrite) abandon() {
	if !w.sent {
		w.release(true)
	}
}
