// Package admission decides whether a write is allowed. All limits of writers are here: actions, grants, confirmations,
// rate limits, quotas, memory, and each writer's allowance of shapes (distinct sets of claim names).
//
// A write is admitted in two steps. [Gate.Enter] checks the caller and the request. [Ticket.Admit] reserves memory and
// quota for the records, or names the limit that prevents it. [Ticket.Close] releases the reservations of a failed
// write.
package admission

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// ErrGrant means that the match is outside the caller's grants.
var ErrGrant = errors.New("the caller is limited to other matches")

// Config configures a [Gate].
type Config struct {
	Table *revocation.Table
	Key   revocation.Key   // the cluster's original key for hashing claims; it never changes
	Now   func() time.Time // the wall clock
	// Deadline returns when the table evicts a record that must be retained until the given time, in Unix seconds.
	Deadline func(until uint32) uint32

	// The node is full once the table holds Records records. An admin's blocks and unblocks may add Reserve more.
	Records, Reserve int
	// OwnRecords limits the live records that this node itself has written, and Own returns their current number.
	OwnRecords int
	Own        func() int
	// IssuerRecords is the quota per issuer: how many unexpired records callers other than admins may have written on
	// this node. If it is 0, there is no limit.
	IssuerRecords int
	Rotations     int // largest number of refresh token rotations per second; 0: no limit
}

// Gate checks the writes on a node. It may be used concurrently.
type Gate struct {
	cfg            Config
	pendingRecords atomic.Int64 // records that are admitted but may not be in the table yet
	codes          codeSigner
	limiters       limiters
	quotas         *quotas
}

// New returns the gate of a node. It has no rates until [Gate.SetRates] is called.
func New(cfg Config) *Gate {
	g := &Gate{cfg: cfg, codes: newCodeSigner(cfg.Key), quotas: newQuotas()}
	g.limiters.seed = maphash.MakeSeed()
	g.SetRates(Rates{})
	return g
}

// Enter checks the requests of a call against the caller's rights and rate limits. refused has the errors of single
// requests by index, and is nil if all are allowed. err refuses the whole call because of a rate limit, or is the error
// of ctx. code is the caller's confirmation code, if there is one.
func (g *Gate) Enter(
	ctx context.Context, by *Caller, requests []revocation.Request, code string,
) (refused map[int]error, err error) {
	if by == nil || !by.Remote {
		return nil, nil
	}

	for i := range requests {
		err := by.authorize(g.cfg.Table.Policy(), &requests[i])
		// A withdrawal (the undoing of a revocation) is confirmed later, by Ticket.ConfirmWithdrawal.
		if err == nil && requests[i].Action != revocation.Withdraw {
			err = g.checkConfirmation(by, requests, i, code)
		}
		if err != nil {
			if refused == nil {
				refused = make(map[int]error)
			}
			refused[i] = err
		}
	}

	if by.Admin || by.Idle {
		return refused, nil
	}
	return refused, g.chargeRates(ctx, by, requests, refused)
}

// Rehearse is [Gate.Enter] for a dry run. It is not charged to a rate limit and needs no confirmation.
func (g *Gate) Rehearse(by *Caller, r *revocation.Request) error {
	if by == nil || !by.Remote {
		return nil
	}
	return by.authorize(g.cfg.Table.Policy(), r)
}

// authorize checks a request against the caller's Actions and Grants. The sessions that r.Keep exempts need no check,
// because they only make the request revoke less.
func (c *Caller) authorize(p *revocation.Policy, r *revocation.Request) error {
	if (r.Action == revocation.Withdraw || len(r.Records) > 0) && !c.Admin {
		return ErrAction
	}
	if err := c.Actions.checkRequest(p, r); err != nil {
		if field, ok := errors.AsType[*revocation.FieldError](err); ok {
			field.Limit += c.Advice
		}
		return err
	}

	if !c.Granted(r.Match) {
		return c.grantError()
	}
	if _, one := r.Match.Get(revocation.TokenSHA256); one {
		return nil // the extra matches in r.Also identify the same single token, so they need no grant
	}
	for _, m := range r.Also {
		if !c.Granted(m) {
			return c.grantError()
		}
	}
	return nil
}

// Ticket holds the memory and quota reserved for one call. The zero Ticket is for writes without limits. A Ticket
// belongs to one goroutine at a time.
type Ticket struct {
	gate            *Gate
	caller          *Caller
	dryRun          bool
	reservedRecords int      // this ticket's share of Gate.pendingRecords
	charges         []charge // quota charges, which are refunded if the write fails
	// chargedUntil keeps a record that occurs twice in one call from being charged twice. It maps each charged record
	// to the Unix second until which it counts towards the quotas.
	chargedUntil map[revocation.Fingerprint]uint32
}

// Ticket returns an empty ticket. The ticket of a rehearsal (a dry run) checks the limits without reserving anything.
func (g *Gate) Ticket(by *Caller, rehearsal bool) Ticket {
	return Ticket{gate: g, caller: by, dryRun: rehearsal}
}

// Admit reserves memory and quota for the records of a plan, and registers their shapes (sets of claim names) in the
// table. After an error nothing is reserved. The error matches [revocation.ErrFull] or [ErrQuota], or is that of
// [revocation.Table.Define]. now is the time by which records expire, in Unix milliseconds.
func (t *Ticket) Admit(plan *revocation.Plan, records []revocation.Record, now int64) error {
	g := t.gate
	limit := g.cfg.Records
	if !t.caller.isLimited() && records[len(records)-1].Stamped() { // an admin's block or unblock
		limit += g.cfg.Reserve
	}
	if err := g.checkCapacity(limit, len(records)); err != nil {
		return err
	}
	charges, err := t.chargeQuotas(plan, records, now)
	if err != nil {
		return err
	}

	// Register the shapes. If one is refused, undo the charges and the earlier shapes.
	for i := range records {
		shape := plan.Revocations[i].Shape
		by := t.caller.shapeOwner()
		if t.dryRun {
			_, err = g.cfg.Table.Admits(shape, now, by)
		} else {
			_, err = g.cfg.Table.Define(shape, records[i].RetainUntil(), now, by)
		}
		if err != nil {
			g.quotas.refund(charges)
			if !t.dryRun {
				for _, r := range plan.Revocations[:i] {
					g.cfg.Table.Withdraw(r.Shape, now)
				}
			}
			return err
		}
	}
	if t.dryRun {
		return nil
	}

	t.recordCharges(charges, records, now)
	t.reservedRecords += len(records)
	g.pendingRecords.Add(int64(len(records)))
	return nil
}

// Close releases the ticket's reservation of memory. Call it when the records are in the table, or with failed set when
// the write has failed, which also refunds the quotas.
func (t *Ticket) Close(failed bool) {
	if t.gate == nil {
		return
	}
	t.gate.pendingRecords.Add(-int64(t.reservedRecords))
	if failed {
		t.gate.quotas.refund(t.charges)
	}
	t.reservedRecords = 0
	t.charges = nil
}

// Pending returns the number of admitted records that are not in the table yet.
func (g *Gate) Pending() int { return int(g.pendingRecords.Load()) }

// Full returns the error that a logout would get because the node has no room for more records, or nil. The error names
// the flag to raise.
func (g *Gate) Full() error {
	// A user's logout takes two records.
	const recordsPerLogout = 2
	return g.checkCapacity(g.cfg.Records, recordsPerLogout)
}

// checkCapacity returns [revocation.ErrFull] if there is no room for a write of n records. It runs before they are
// written to disk.
//
// The node is full once its stored and pending records together reach limit. That test ignores n, so that a full node
// refuses small and large writes alike, and the last write may overshoot. The test of OwnRecords does include n,
// because peers enforce that limit exactly.
func (g *Gate) checkCapacity(limit, n int) error {
	records, _ := g.cfg.Table.Size()
	c := &g.cfg
	pending := g.Pending()
	switch {
	case records+pending >= limit:
		return fmt.Errorf("%w: raise --max-memory, and --max-records if it is set", revocation.ErrFull)
	case c.OwnRecords < limit && c.Own()+pending+n > c.OwnRecords:
		return fmt.Errorf("%w for the writes of this node: raise --max-node-records on all nodes", revocation.ErrFull)
	}
	return nil
}
