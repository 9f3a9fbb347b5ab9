package view

import (
	"context"
	"slices"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/revocation"
)

// Replica is the part of a node or client that a check with a consistency token needs.
type Replica interface {
	// Holds reports whether the replica has everything up to these positions.
	Holds(needs []Position) bool
	// Reach waits until Holds is true, ctx ends or the replica stops. It reports whether Holds is true.
	Reach(ctx context.Context, needs []Position) bool
}

// Reached reports whether a state machine, which may be nil, has everything up to these positions.
func Reached(core *replication.Replica, needs []Position) bool {
	missing := func(p Position) bool { return core == nil || !core.ReachedOrigin(p.Origin, p.Number) }
	return !slices.ContainsFunc(needs, missing)
}

// Holds reports whether r has the writes that the values of a Revokd-After header name. It waits for missing ones.
func (a *After) Holds(ctx context.Context, r Replica, values []string, now int64) bool {
	needs, readable := a.Read(values, now)
	return readable && (r.Holds(needs) || a.wait(ctx, r, needs))
}

// Check runs check for a caller that sent consistency tokens, and also reports whether r holds the writes that they
// name. needs and readable are the results of [After.Read].
//
// If the writes are missing and could change the verdict, Check waits for them and calls check again. If they are still
// missing, [Lacking] adjusts the verdict.
func (a *After) Check(
	ctx context.Context, r Replica, needs []Position, readable bool, check func() revocation.Verdict,
) (v revocation.Verdict, held bool) {
	// Test the positions before the lookup, so that the table has at least these writes when check reads it.
	held = readable && r.Holds(needs)
	v = check()

	// A stale replica has lost contact with the voters, so it would wait for the writes in vain.
	if !held && readable && mayChange(&v) && v.Cause != revocation.CauseStale && a.wait(ctx, r, needs) {
		held = true
		v = check()
	}
	if !held {
		Lacking(&v, readable)
	}
	return v, held
}

// Lacking adjusts the verdict of a replica that lacks writes named by the caller's consistency tokens. A verdict that a
// write could change becomes Unknown with the cause [revocation.CauseAfter]. That cause also replaces
// [revocation.CauseStale], which some callers tolerate.
//
// If readable is false (the Revokd-After header was too long), Revoked stays: anybody can send such a header, and some
// proxies let a request pass on Unknown.
func Lacking(v *revocation.Verdict, readable bool) {
	if mayChange(v) && (readable || v.Status != revocation.Revoked) {
		*v = revocation.Verdict{Cause: revocation.CauseAfter, Age: v.Age}
	}
}

// mayChange reports whether a missing write could change the verdict. That includes Revoked, because a consistency
// token does not say what was written, and some writes lift a revocation. Only the denial of a single JWT counts as
// final: its withdrawal accepts no token that was issued before.
func mayChange(v *revocation.Verdict) bool {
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

// wait waits until r has everything up to these positions, and reports whether it has. The limits are [AfterWait] and
// [MaxWaiting].
func (a *After) wait(ctx context.Context, r Replica, needs []Position) bool {
	defer a.waiting.Add(-1)
	if a.waiting.Add(1) > MaxWaiting {
		return false
	}
	ctx, cancel := clock.Within(ctx, AfterWait)
	defer cancel()
	return r.Reach(ctx, needs)
}
