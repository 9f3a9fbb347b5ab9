package service

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
)

// An application signs the new tokens some time after its rotation. A cutoff that falls in between misses them, because
// they are dated after it. So a node keeps checking its latest rotations, and revokes the sessions that a cutoff has
// ended.

const (
	// maxSigningDelay bounds the time from a rotation until the application has signed the tokens. A later cutoff
	// covers them by itself.
	maxSigningDelay = 15 * time.Second
	// overlapWindow is how long a rotation is checked, because a cutoff can take longer than that to arrive.
	overlapWindow = time.Minute
	// overlapInterval is the pause between two rounds of checks. A logout takes up to a second anyway.
	overlapInterval = 250 * time.Millisecond
	// overlapRetry replaces overlapInterval after a failed write, each of which is audited.
	overlapRetry = 10 * time.Second
	// maxRecentBytes bounds the memory of the rotations that are checked. Beyond it, the oldest are dropped.
	maxRecentBytes = 32 << 20
	// recentOverhead estimates the bytes that a rotation keeps in use besides its token.
	recentOverhead = 2 << 10
)

// overlapAuditComment is the audit comment for a session that was revoked by [Writer.RunOverlapChecks].
const overlapAuditComment = "a renewal overlapped a logout"

// recentRotation is a rotation whose tokens may not be signed yet.
type recentRotation struct {
	by        *access.Caller
	refresh   revocation.Refresh
	successor *revocation.Claims
	at        int64 // Unix milliseconds
	bytes     int
}

// recentRotations is a queue of rotations, oldest first. It never changes an entry, so a reader needs the lock only to
// copy the slice.
type recentRotations struct {
	mu    sync.Mutex
	list  []*recentRotation
	bytes int
}

// add appends r.
func (q *recentRotations) add(r *recentRotation) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.list, q.bytes = append(q.list, r), q.bytes+r.bytes
	q.dropBefore(0)
}

// dropBefore removes the rotations from before a time, and those over the size limit. q.mu must be held.
func (q *recentRotations) dropBefore(ms int64) {
	for len(q.list) > 0 && (q.list[0].at < ms || q.bytes > maxRecentBytes) {
		q.list, q.bytes = q.list[1:], q.bytes-q.list[0].bytes
	}
	if len(q.list) == 0 {
		q.list = nil // release the array
	}
}

// RunOverlapChecks revokes the sessions whose renewals have overlapped a logout, until ctx ends.
func (w *Writer) RunOverlapChecks(ctx context.Context) {
	q := w.rotations.recent
	for pause := overlapInterval; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}

		// A stale node may still lack the cutoff, so it keeps its rotations.
		fresh, now := w.node.FreshFor() > 0, w.node.Now()
		q.mu.Lock()
		list := q.list
		q.mu.Unlock()
		pause = overlapInterval
		if !w.endOvertaken(ctx, list) {
			pause = overlapRetry
		} else if fresh {
			q.mu.Lock()
			q.dropBefore(now - overlapWindow.Milliseconds())
			q.mu.Unlock()
		}
	}
}

// endOvertaken revokes the sessions in list that a cutoff has ended, and reports whether it has succeeded. The node is
// the writer, so that no caller's quota stands in the way.
func (w *Writer) endOvertaken(ctx context.Context, list []*recentRotation) bool {
	var requests []WriteRequest
	for _, r := range list {
		if w.overtaken(r) {
			end, err := w.endSessionRequest(r.by, &r.refresh)
			end.Reason = revocation.ReasonLogout
			requests = append(requests, WriteRequest{
				Request: end, Target: ByPrepared, Scope: ScopeSession, Comment: overlapAuditComment, Err: err,
				Origin: r.refresh.Claims,
			})
		}
	}

	options := Options{FirstItem: 1, WriteOptions: node.WriteOptions{Ack: node.AckLocal}}
	for batch := range slices.Chunk(requests, MaxWrites) {
		results, _, err := w.Write(ctx, Call{Method: "Rotate"}, batch, options)
		if err != nil || slices.ContainsFunc(results, func(r Result) bool { return r.Err != nil }) {
			return false
		}
	}
	return true
}

// overtaken reports whether a cutoff from before the signing revokes the successor of r, and no deny does yet.
func (w *Writer) overtaken(r *recentRotation) bool {
	c := r.successor
	v := w.node.CheckAfter(canceledCtx, c, Freshness{Synthetic: true}, nil)
	if v.Status != revocation.Revoked || v.Rule.Class == revocation.ClassDeny || w.node.Policy().SessionRepeats(c) {
		return false
	}

	_, steps := w.node.Explain(c)
	overlaps, exempts := false, true
	for _, s := range steps {
		switch {
		case s.Result != revocation.StepRevokes:
		case s.Class == revocation.ClassDeny:
			return false
		case s.Class == revocation.ClassIssuedBefore:
			overlaps = overlaps || s.Found.Value <= r.at+maxSigningDelay.Milliseconds()
			exempts = exempts && s.HasExemptions
		}
	}
	return overlaps && (!exempts || !w.goesOn(r))
}

// goesOn reports whether the session of r goes on although a cutoff revokes r.successor, which lacks the iat by which a
// logout exempts a short session id (see [revocation.Policy.LogoutKeep]).
func (w *Writer) goesOn(r *recentRotation) bool {
	table, policy, now := w.node.Table(), w.node.Policy(), w.node.Now()

	// Try each iat that the new refresh token may have. The application's clock may be behind, too.
	at := r.at - policy.Settings(r.successor.Issuer()).Backdated.Milliseconds()
	for iat := at - maxSigningDelay.Milliseconds(); iat <= at+maxSigningDelay.Milliseconds(); iat += 1000 {
		c := r.successor.Copy()
		setErr := c.Set(revocation.IAT, revocation.Int(iat/1000))
		next, err := policy.Refresh(c, func() []byte { return nil })
		if setErr == nil && err == nil && table.CheckRefresh(&next, now).Status == revocation.Active {
			return true
		}
	}

	// If that token has been spent, a logout may name its successor, and the check of that later rotation decides.
	mark, _ := table.HeldMark(&r.refresh, now)
	return revocation.MarkOf(mark.Value).Generation-1 > r.refresh.Generation
}
