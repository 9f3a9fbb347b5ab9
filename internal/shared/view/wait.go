package view

import (
	"context"
	"slices"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
)

// Replica is the part of a node or client that a check with a consistency token needs.
type Replica interface {
	// Holds reports whether the replica has everything up to these positions.
	Holds(needs []Position) bool
	// Reach waits until Holds is true, ctx ends or the replica stops. It reports whether Holds is true.
	Reach(ctx context.Context, needs []Position) bool
}

// Reached reports whether the replica core has all records up to the positions in needs. A nil core has no records.
func Reached(core *replication.Replica, needs []Position) bool {
	missing := func(p Position) bool { return core == nil || !core.ReachedOrigin(p.Origin, p.Number) }
	return !slices.ContainsFunc(needs, missing)
}

// Holds reports whether r has the writes that the values of a Revokd-After header name. It waits for missing ones.
func (a *After) Holds(ctx context.Context, r Replica, values []string, now int64) bool {
	needs, readable := a.Read(values, now)
	return readable && (r.Holds(needs) || a.wait(ctx, r, needs))
}

// Check gets a verdict from check for a caller that must see its own earlier writes. needs has the positions of those
// writes, and readable is false if the caller's header was too long; both come from [After.Read]. held reports whether
// r has the writes.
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
	if !held && readable && writeCouldChange(&v) && v.Cause != revocation.CauseStale && a.wait(ctx, r, needs) {
		held = true
		v = check()
	}
	if !held {
		Lacking(&v, readable)
	}
	return v, held
}

// Lacking adjusts the verdict of a replica that lacks writes named by the caller's consistency tokens. A verdict that a
// write could change becomes Unknown with the cause [revocation.CauseAfter]. Even an Unknown with
// [revocation.CauseStale] gets that cause, because some callers accept a token if the replica is merely stale.
//
// If readable is false (the Revokd-After header was too long), Revoked stays: anybody can send such a header, and some
// proxies let a request pass on Unknown.
func Lacking(v *revocation.Verdict, readable bool) {
	if writeCouldChange(v) && (readable || v.Status != revocation.Revoked) {
		*v = revocation.Verdict{Cause: revocation.CauseAfter, Age: v.Age}
	}
}

// writeCouldChange reports whether a write that the replica lacks could change the verdict. Even Revoked can change,
// because the missing write may be an unblock, for example. Only the revocation of a single JWT, by its jti or hash, is
// final: undoing it affects only tokens that are issued afterwards.
func writeCouldChange(v *revocation.Verdict) bool {
	switch v.Status {
	case revocation.Active:
		return true
	case revocation.Revoked:
		r := &v.Rule
		return r.Class != revocation.ClassDeny || r.Shape == nil ||
			!slices.ContainsFunc(r.Shape.Names, identifiesSingleJWT)
	}
	return v.Cause != revocation.CauseNotReady && v.Cause != revocation.CauseExpired
}

func identifiesSingleJWT(claim string) bool { return claim == "jti" || claim == revocation.TokenSHA256 }

// wait waits until r has everything up to these positions, and reports whether it has. The limits are [AfterWait] and
// [MaxWaiting].
func (a *After) wait(ctx context.Context, r Replica, needs []Position) bool {
	defer a.waitingChecks.Add(-1)
	if a.waitingChecks.Add(1) > MaxWaiting {
		return false
	}
	ctx, cancel := clock.Within(ctx, AfterWait)
	defer cancel()
	return r.Reach(ctx, needs)
}
