package view

import (
	"context"

	"github.com/revokd/revokd/internal/clock"
	"github.com/revokd/revokd/internal/faults"
	"github.com/revokd/revokd/revocation"
)

// Replica is a node or a client, as a check that must not miss earlier writes sees it.
type Replica interface {
	// Holds reports whether the replica has everything up to these positions.
	Holds(needs []Position) bool
	// Reach waits until Holds is true, ctx ends or the replica stops. It reports whether Holds is true.
	Reach(ctx context.Context, needs []Position) bool
}

// Check returns the verdict of check for a caller that knows of earlier writes, and whether r holds these writes.
// needs and readable are the results of [After.Read].
//
// If the writes are missing and the verdict is Active, Check waits for them and calls check again. If they are still
// missing, the verdict is Unknown with the cause [revocation.CauseAfter]. That cause also replaces
// [revocation.CauseStale], because some callers accept an old view.
func (a *After) Check(
	ctx context.Context, r Replica, needs []Position, readable bool, check func() revocation.Verdict,
) (v revocation.Verdict, held bool) {
	// The replica is asked before the table, which then has at least these writes.
	held = readable && r.Holds(needs) || faults.Mutant("after-ignored")
	v = check()
	if !held && v.Status == revocation.Active && readable && a.Wait(ctx, r, needs) {
		held, v = true, check()
	}
	if !held && (v.Status == revocation.Active || v.Cause == revocation.CauseStale) {
		v.Status, v.Cause = revocation.Unknown, revocation.CauseAfter
	}
	return v, held
}

// Wait waits until r has everything up to these positions, and reports whether it has. The limits are [AfterWait] and
// [MaxWaiting].
func (a *After) Wait(ctx context.Context, r Replica, needs []Position) bool {
	defer a.waiting.Add(-1)
	if a.waiting.Add(1) > MaxWaiting {
		return false
	}
	ctx, cancel := clock.Within(ctx, AfterWait)
	defer cancel()
	return r.Reach(ctx, needs)
}
