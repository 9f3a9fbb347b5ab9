package view

import (
	"context"
	"slices"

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
// If the writes are missing and could change the verdict, Check waits for them and calls check again. If they are still
// missing, the verdict is that of [Lacking].
func (a *After) Check(
	ctx context.Context, r Replica, needs []Position, readable bool, check func() revocation.Verdict,
) (v revocation.Verdict, held bool) {
	// The replica is asked before the table, which then has at least these writes.
	held = readable && r.Holds(needs) || faults.Mutant("after-ignored")
	v = check()
	// A replica with an old view is cut off, so the writes are not on their way.
	if !held && readable && open(&v) && v.Cause != revocation.CauseStale && a.Wait(ctx, r, needs) {
		held, v = true, check()
	}
	if !held {
		Lacking(&v, readable)
	}
	return v, held
}

// Lacking corrects the verdict of a replica that lacks writes which the caller knows of. A verdict that a write could
// change becomes Unknown with the cause [revocation.CauseAfter]. That cause also replaces [revocation.CauseStale],
// because some callers accept an old view.
//
// Revoked stays if the header was not readable. Anybody can send such a header, and some proxies accept Unknown.
func Lacking(v *revocation.Verdict, readable bool) {
	if open(v) && (readable || v.Status != revocation.Revoked) {
		*v = revocation.Verdict{Cause: revocation.CauseAfter, Age: v.Age}
	}
}

// open reports whether a write could change a verdict. A text does not tell the kind of its write, and some writes let
// tokens pass again. Only the denial of one token is never taken back.
func open(v *revocation.Verdict) bool {
	switch v.Status {
	case revocation.Active:
		return true
	case revocation.Revoked:
		r := &v.Rule
		return r.Class != revocation.ClassDeny || r.Shape == nil || !slices.ContainsFunc(r.Shape.Names, namesOneToken)
	}
	return v.Cause != revocation.CauseNotReady && v.Cause != revocation.CauseExpired
}

func namesOneToken(claim string) bool { return claim == "jti" || claim == revocation.TokenSHA256 }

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
