package node

// This file has the steps of a write, such as a logout, in the order in which they run. Node.Write calls
// writeIdempotently, which calls writeLocally, which calls pendingWrite.prepare (steps 4 to 6) and pendingWrite.commit.
// docs/contributing/design.md describes the same steps.
//
//  1. Authorize: gate.Enter checks the caller's rights and rate limits. Blocks and unblocks then make a quorum read.
//  2. Deduplicate: writeIdempotently skips steps 3 to 7 for a retry whose result is cached (write_idempotency.go).
//  3. Finish joining: endJoining lets the peers of a new node adopt its token lifetimes as a limit (policy_join.go).
//  4. Plan: plan turns each request into records, or refuses it.
//  5. Cover: stampAndCheckCovered finds out whether the table already has records that deny at least as much.
//  6. Admit: admit reserves room for the new records, and accept stages them.
//  7. Commit: commit merges them into the table, and replicates them while the journal writes them (write_commit.go).
//  8. Confirm: back in Node.Write, confirm waits until enough voters have them on disk, and every holder of a lease
//     in memory (write_ack.go).
//
// An ordinary write takes each step once. Only a block or unblock that has lost to a concurrent opposite one goes back
// to step 2 (write_progress.go).

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/clock"
)

// Write carries out 1 to [MaxBatch] requests in one durable write. It returns when enough nodes have stored them (see
// [Ack]), and the receipt names those nodes.
//
// A refused request has its error in its result. If the error of the call matches [ErrAck], results and receipt are
// valid: the write is durable here, but too few nodes have confirmed it in time. After any other error nothing is
// acknowledged, and the write may or may not be in force. Such errors come from the disk ([journal.ErrDisk],
// [journal.ErrFull]) or the context, or match [ErrNotReady], [ErrClock], [ErrTooMany], [ErrBusy],
// [ErrIdempotencyConflict] or [admission.ErrLate]. A rate limit of the writer can also refuse the whole call.
func (n *Node) Write(ctx context.Context, requests []revocation.Request, o WriteOptions) ([]Result, Receipt, error) {
	if len(requests) == 0 || len(requests) > MaxBatch {
		return nil, Receipt{}, ErrTooMany
	}
	if err := n.checkWritable(); err != nil {
		return nil, Receipt{}, err
	}

	// Check the caller's rights and rate limits. That may refuse single requests, or the whole call.
	o.Timing.begin(n.cfg.Clock)
	refused, err := n.gate.Enter(ctx, (*admission.Caller)(o.Writer), requests, o.Confirmation)
	if err != nil {
		return nil, Receipt{}, err
	}

	progress := newWriteProgress(len(requests), refused)
	if o.IdempotencyKey != "" {
		progress.retry = new(retryState)
	}
	if len(refused) == len(requests) { // all refused, so there is nothing to cache for an idempotency key
		n.writeCounts.count(progress.results)
		return progress.results, Receipt{}, nil
	}

	hasBlocks := slices.ContainsFunc(requests, isBlockOrUnblock)
	var arrival time.Duration
	if hasBlocks {
		arrival = n.catchUpForBlocks(ctx, &progress)
	}

	// An ordinary write passes through this loop once, and leaves it at len(lost) == 0. Further attempts are only for a
	// block that has lost to a concurrent unblock, or the reverse, and must be written again.
	var receipt Receipt
	var lost []plannedRequest
	for attempt := range 1 + maxRewrites {
		next, err := n.writeIdempotently(ctx, requests, progress, o)
		if attempt > 0 && errors.Is(err, admission.ErrLate) {
			// The caller's deadline has passed, so stop. For example, it may have repeated its block at another node
			// and then unblocked the user. Writing the block again would undo that unblock.
			break
		}
		if err != nil {
			n.writeCounts.failed.Add(uint64(len(requests)))
			return nil, Receipt{}, err
		}
		progress = next

		// The records are durable here. Wait for the other nodes. A block waits for the leases afterwards, because they
		// can take longer than rewriteWindow.
		awaitsLeases := o.Ack != AckLocal && !hasBlocks
		receipt, err = n.replicator.confirm(ctx, progress.awaited, o.Ack, awaitsLeases, o.AckTimeout)
		if !o.NoAfter {
			receipt.After = n.consistencyToken(receipt.Positions)
			progress.retry.reuseToken(&receipt)
		}
		if err != nil {
			return progress.results, receipt, err
		}
		o.Timing.setConfirmed()

		lost = n.supersededBlocks(progress)
		if len(lost) == 0 {
			progress.retry.setSucceeded()
			break
		}

		// An opposite block or unblock has a later timestamp. If that is because another node's clock is ahead, this
		// call must win, so its request is written again with a higher timestamp. But the caller of a slow write may
		// have given up, and made the opposite call since.
		n.idempotency.forgetKey(o.IdempotencyKey)
		if n.cfg.Clock.Mono()-arrival > rewriteWindow {
			break
		}
		progress = progress.forRewriteOf(lost)
	}

	// If any are lost, the attempts or the time have run out.
	for _, b := range lost {
		progress.results[b.requestIndex] = Result{Err: ErrSuperseded}
	}
	if o.Ack != AckLocal && hasBlocks {
		_, err = n.replicator.confirm(ctx, progress.awaited, AckLocal, true, o.AckTimeout)
		o.Timing.setConfirmed()
	}
	return progress.results, receipt, err
}

// checkWritable returns an error if the node cannot carry out requests at the moment.
func (n *Node) checkWritable() error {
	if !n.caughtUp.Load() {
		return ErrNotReady
	}
	if why := n.replicator.writePauseReason(); why != "" {
		return fmt.Errorf("%w: %s", ErrNotReady, why)
	}

	if n.members == nil {
		return nil
	}
	if why := n.members.newcomerBlockReason(); why != "" {
		return fmt.Errorf("%w: %s", ErrNotReady, why)
	}
	if n.members.clockSkewed.Load() {
		return fmt.Errorf("%w: it differs by %s from the median of the other nodes", ErrClock, n.ClockOffset())
	}
	if !n.members.clockVerified() { // it may be ahead, and peers refuse records that are dated in their future
		return fmt.Errorf("%w: since the start it has not agreed with the clock of another node", ErrClock)
	}
	return nil
}

// writeIdempotently calls writeLocally, or returns the result of an earlier call with the same idempotency key.
func (n *Node) writeIdempotently(
	ctx context.Context, requests []revocation.Request, progress writeProgress, o WriteOptions,
) (writeProgress, error) {
	if o.IdempotencyKey == "" {
		return n.writeLocally(ctx, requests, progress, o)
	}

	// The closure captures copies, so that only calls with a key pay for moving them to the heap.
	captured, options := progress, o
	return n.idempotency.do(ctx, n.cfg.Clock.Mono(), o.IdempotencyKey, requests, func() (writeProgress, error) {
		return n.writeLocally(ctx, requests, captured, options)
	})
}

// writeLocally carries out the requests for which progress has no result yet: it prepares their records, merges them
// into the table and makes them durable here. Waiting for other nodes is left to Write.
func (n *Node) writeLocally(
	ctx context.Context, requests []revocation.Request, progress writeProgress, o WriteOptions,
) (writeProgress, error) {
	// A record expires according to this node's token lifetimes. A node that started empty must therefore make them
	// binding for its peers before its first write. Afterwards this does nothing.
	if err := n.endJoining(ctx); err != nil {
		return writeProgress{}, err
	}

	w := &pendingWrite{
		node: n, progress: progress, ticket: n.gate.Ticket((*admission.Caller)(o.Writer), false /* not a dry run */),
	}
	w.writer = o.Writer
	w.confirmation = o.Confirmation
	w.ack, w.awaitsLeases = o.Ack, o.Ack != AckLocal
	if o.Bulk {
		w.lane = replication.Bulk
	}
	defer w.abandon()

	if err := w.prepare(requests); err != nil {
		return writeProgress{}, err
	}
	o.Timing.setValidated()

	if err := w.commit(ctx); err != nil {
		return writeProgress{}, err
	}
	o.Timing.setDurable()

	if !progress.isRewrite {
		n.writeCounts.count(w.progress.results)
	}
	return w.progress, nil
}

// pendingWrite is the state of a call of [Node.Write] until its records are durable on this node.
type pendingWrite struct {
	node          *Node
	reading       clock.Reading        // taken once, so that all requests of the call have the same "now"
	ticket        admission.Ticket     // the room that is reserved for the staged records, until release
	writer        *Writer              // the author of the write; nil: no limits apply
	confirmation  string               // the code by which the caller confirms a dangerous write, or empty
	progress      writeProgress        // the results so far, and the records that the call must wait for
	plans         []plannedRequest     // the group of up to revocation.MaxRun requests that is being prepared
	records       []revocation.Record  // the records of those plans
	staged        []stagedRecord       // the admitted records of all groups, which commit writes
	encoded       []replication.Record // staged, encoded for the journal and the peers
	lane          replication.Lane     // the priority of replication: urgent or bulk
	ack           Ack                  // the acknowledgement level that the caller will wait for
	awaitsLeases  bool                 // the caller will also wait until every holder of a lease has the records
	onlyRenumbers bool                 // the records are in the table already, and only get new sequence numbers
	relaxesRule   bool                 // a record can make a check accept a token that it rejects now
	firstDot      replication.Dot      // the dot of staged[0]; staged[i] has firstDot+i
	durable       chan error           // receives one value: nil when the records are durable here, or the error

	holdsRingLock     bool // the write holds the read lock that keeps the fingerprint keys from changing
	ownedByReplicator bool // the replicator has taken the write over, and will call release

	// inline is the storage of plans and records for the common call with one request, which saves allocations.
	inline struct {
		plan   [1]plannedRequest
		record [1]revocation.Record
	}
	changedQuotas journal.Batch // the quota counters that the write has changed
}

// prepare plans the requests, and stages the records that the table does not already cover and that pass admission. A
// dry run ends here.
func (w *pendingWrite) prepare(requests []revocation.Request) error {
	if err := w.begin(); err != nil {
		return err
	}

	// Unlike plans and records, staged is never stored inside w. The results point into staged and outlive the call, so
	// they would keep all of w in memory, including its claim values.
	w.staged = make([]stagedRecord, 0, len(requests))
	if len(requests) == 1 {
		w.plans, w.records = w.inline.plan[:0], w.inline.record[:0]
	} else {
		buffer := planBuffers.Get().(*planBuffer)
		defer buffer.free()
		w.plans, w.records = buffer.plans[:0], buffer.records[:0]
	}

	// Requests are planned in groups, so that the cache misses of their table lookups overlap.
	for first := 0; first < len(requests); first += revocation.MaxRun {
		w.plan(requests, first)
		for i := range w.plans {
			p := &w.plans[i]
			if stored, covered, err := w.stampAndCheckCovered(p); err != nil {
				w.progress.results[p.requestIndex].Err = err
			} else if covered {
				w.accept(p, &stored, OutcomeCovered)
			} else if err := w.admit(p); err != nil {
				w.progress.results[p.requestIndex].Err = err
			} else {
				w.accept(p, p.mainRecord(), OutcomeRevoked)
			}
		}
	}
	return nil
}

// begin keeps the fingerprint keys from changing and reads the clock, so that all requests of the write use the same
// keys and the same time.
func (w *pendingWrite) begin() error {
	w.lockKeyRing()

	// Leaving means that the cluster has retired the fingerprint key that this node still writes with, because the node
	// could not store the new keys. Peers would refuse the records.
	if w.node.table.Leaving() {
		return fmt.Errorf("%w: the fingerprint keys of the cluster are not in use here", ErrNotReady)
	}

	w.reading = w.node.tick()
	return nil
}

// lockKeyRing keeps the fingerprint keys from changing until release is called.
func (w *pendingWrite) lockKeyRing() {
	w.node.ring.writeBarrier.RLock()
	w.holdsRingLock = true
}

// now returns the time of the write in Unix milliseconds. It uses the reading's Guarded time, which is the wall clock
// without its forward jumps, as [Node.Now] is.
func (w *pendingWrite) now() int64 { return w.reading.Guarded.UnixMilli() }

// plan fills w.plans and w.records from up to revocation.MaxRun requests, starting at first. A request that is refused
// or has already expired gets its result here, and no plan. Last, plan prefetches the table's cache lines for the
// plans.
func (w *pendingWrite) plan(requests []revocation.Request, first int) {
	table := w.node.table
	w.plans, w.records = w.plans[:0], w.records[:0]

	var prefetch [revocation.MaxRun]revocation.Fingerprint
	for i := first; i < min(first+revocation.MaxRun, len(requests)); i++ {
		result := &w.progress.results[i]
		if result.decided() {
			continue
		}

		w.plans = append(w.plans, plannedRequest{requestIndex: i})
		last := len(w.plans) - 1
		p := &w.plans[last]
		r := requests[i]
		r.Stale = w.progress.stale
		p.plan, result.Err = w.node.plan(r, w.writer, w.reading)
		if p.plan.AlreadyExpired {
			result.Outcome = OutcomeAlreadyExpired
		}
		if result.Err == nil && p.plan.Effect != "" { // only a withdrawal has an Effect, and it may need confirmation
			result.Err = w.ticket.ConfirmWithdrawal(&requests[i], p.plan.Effect, w.confirmation)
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
		prefetch[last] = p.mainRecord().Fingerprint
	}

	table.Ahead(prefetch[:len(w.plans)]) // only prefetches memory, and changes nothing
}

// stampAndCheckCovered reports whether the table already covers the whole plan, so that writing it would change
// nothing. stored is the table's record for the requested revocation. The function also changes p in two ways: it gives
// a block or unblock its timestamp, and it drops the auxiliary parts that the table already has.
func (w *pendingWrite) stampAndCheckCovered(p *plannedRequest) (stored revocation.Record, covered bool, err error) {
	table := w.node.table
	// The timestamp comes first, because it is part of the records that are compared with the table.
	p.stamp, err = table.StampPlan(p.plan, p.records, w.latestStamp(p.records), w.now(), w.reading.Wall.UnixMilli())
	if err != nil {
		return stored, false, err
	}

	// Look up each record, and note the dots of the stored records on which this write relies: it must wait until other
	// nodes have acknowledged those. The requested record is the last of the plan, so after the loop stored is the
	// table's record for that one.
	var coveringDots []replication.Dot // relied on only if the whole plan turns out to be covered
	remaining := 0                     // how many records stay in the plan
	allCovered := true
	for i, r := range p.records {
		rev := &p.plan.Revocations[i]
		var dot uint64
		stored, dot, covered = table.Covering(*rev, r, w.now())
		// A stored record does not count if earlier ones of its origin are missing: no node could acknowledge it.
		covered = covered && w.node.replicator.holdsAllUpTo(replication.Dot(dot))
		allCovered = allCovered && covered

		// Many revocations can share a part (see [revocation.Record.IsPart]), so one that the table has is always
		// dropped from the plan. Any other record stays, because it is written unless the whole plan is covered.
		if covered && rev.IsPart() {
			w.progress.awaited = append(w.progress.awaited, replication.Dot(dot))
			continue
		} else if allCovered {
			coveringDots = append(coveringDots, replication.Dot(dot))
		}

		// Move the record forward, over the parts that were dropped.
		if remaining < i {
			p.records[remaining], p.plan.Revocations[remaining] = r, *rev
		}
		remaining++
	}
	p.records, p.plan.Revocations = p.records[:remaining], p.plan.Revocations[:remaining]

	// A covered write stores nothing, but waits until the records that cover it are acknowledged.
	if allCovered {
		w.progress.awaited = append(w.progress.awaited, coveringDots...)
	}
	return stored, allCovered, nil
}

// latestStamp returns the highest timestamp among the blocks and unblocks that this call has already staged for the
// same fingerprints as records, or 0. If one call blocks and then unblocks a user, the unblock needs a higher timestamp
// to win, but the table does not have the block yet.
func (w *pendingWrite) latestStamp(records []revocation.Record) (latest int64) {
	if !records[len(records)-1].Stamped() { // the requested record is neither a block nor an unblock
		return 0
	}
	for i := range w.staged {
		r := &w.staged[i].record
		sameFingerprint := func(o revocation.Record) bool { return o.Fingerprint == r.Fingerprint }
		if r.Stamped() && slices.ContainsFunc(records, sameFingerprint) {
			latest = max(latest, r.Value)
		}
	}
	return latest
}

// maxRecordsPerWrite is the largest number of records in a write. They must fit into one batch of the journal.
const maxRecordsPerWrite = 1 << 16

// admit reserves capacity for the records of a plan, or returns the limit that they would exceed.
func (w *pendingWrite) admit(p *plannedRequest) error {
	if len(w.staged)+len(p.records) > maxRecordsPerWrite {
		return &revocation.FieldError{
			Field: "items", Kind: "too_large", ValueKind: "array",
			Limit: "at most 65 536 records in a call, including exemptions and auxiliary records: " +
				"send this item again",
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
func (w *pendingWrite) accept(p *plannedRequest, inForce *revocation.Record, outcome Outcome) {
	main := p.mainRecord()
	result := &w.progress.results[p.requestIndex]
	*result = Result{
		Outcome:     outcome,
		UsableAfter: p.plan.UsableAfter,
		Fingerprint: main.Fingerprint,
		equivalents: p.equivalentFingerprints(),
		Rule: revocation.Rule{
			Class: main.Class, Reason: main.Reason, ExpiresAt: inForce.ExpiresAt, Value: inForce.Value,
		},
	}

	if outcome == OutcomeCovered {
		shape := p.plan.Main().Shape
		result.Rule.Shape = &shape
		// The cutoff in force may be later than the requested one, and a new login must pass that too.
		if inForce.Class == revocation.ClassIssuedBefore && result.UsableAfter != 0 {
			result.UsableAfter = max(result.UsableAfter, revocation.UsableAfter(inForce.Value))
		}
	} else {
		for i, r := range p.records {
			w.staged = append(w.staged, stagedRecord{record: r, shape: p.plan.Revocations[i].Shape})
		}
		result.Rule.Shape = &w.staged[len(w.staged)-1].shape

		// Unblocks and withdrawals relax a rule, and so can a block, at a client that has a longer one. Stamped is true
		// of blocks and unblocks, and only a withdrawal has an Effect.
		w.relaxesRule = w.relaxesRule || main.Stamped() || p.plan.Effect != ""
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
		w.trackBlock(p)
	}
}

// commit calls [replicator.commit], unless there are records to write and the caller's deadline for beginning the write
// has passed.
func (w *pendingWrite) commit(ctx context.Context) error {
	// The deadline is checked this late because the process may have been frozen at any point before it read the clock.
	// The cutoffs would then revoke logins that the user made after the caller had given up.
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
			// This withdraws no revocation. It undoes Table.Define, so that a shape without records uses up no quota.
			w.node.table.Withdraw(w.staged[i].shape, w.now())
		}
	}
	if w.holdsRingLock {
		w.holdsRingLock = false
		w.node.ring.writeBarrier.RUnlock()
	}
}

// abandon releases the write as failed. It does nothing once the replicator has taken the write over, so callers can
// defer it.
func (w *pendingWrite) abandon() {
	if !w.ownedByReplicator {
		w.release(true)
	}
}
