package replica

import (
	"context"
	"math"
	"runtime"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/view"
)

// readTimeout limits a fresh read. Nodes use the same limit.
const readTimeout = 2500 * time.Millisecond

// CheckContext is [Replica.Check] for a verdict that reflects the writes that the consistency tokens in after name. If
// they do not arrive in time, its cause is [revocation.CauseAfter].
func (r *Replica) CheckContext(ctx context.Context, claims *revocation.Claims, after []string) (v revocation.Verdict) {
	o := r.Options()
	if len(after) == 0 && r.snap.Load().phase == local {
		r.Check(ctx, claims, o, &v)
		return v
	}

	return r.route(ctx, claims, o, after, func(m *mirror, askUntil time.Duration) revocation.Verdict {
		if len(after) == 0 {
			return m.check(claims, o, ask{until: askUntil})
		}
		v, held := m.checkAfter(ctx, claims, o, after)
		if !held && StaleOrNotReady(v) { // a service may fail open on these causes, but a named write may be missing
			v.Cause = revocation.CauseAfter
		}
		return v
	})
}

// CheckAfter is the check of a sidecar, which serves nothing during the start, and so does not wait for it.
func (r *Replica) CheckAfter(
	ctx context.Context, claims *revocation.Claims, o view.CheckOptions, after []string,
) revocation.Verdict {
	r.sample(claims, o)
	if len(after) == 0 {
		return r.check(claims, o, ask{})
	}
	v, _ := r.checkAfter(ctx, claims, o, after)
	return v
}

// checkAfter is check with consistency tokens. held reports whether the mirror has the writes that they name.
func (m *mirror) checkAfter(
	ctx context.Context, claims *revocation.Claims, o view.CheckOptions, after []string,
) (v revocation.Verdict, held bool) {
	c := m.snap.Load().cluster
	if c == nil { // consistency tokens cannot be decrypted without the cluster's key
		return revocation.Verdict{Cause: revocation.CauseNotReady}, false
	}

	needs, readable := c.after.Read(after, m.now.Load())
	if readable && len(needs) == 0 {
		return m.check(claims, o, ask{}), true
	}
	v, held = c.after.Check(ctx, positions{m}, needs, readable, func() revocation.Verdict {
		return m.check(claims, o, ask{after: after})
	})
	if v.Cause == revocation.CauseUnanswered { // with a filter, this may mean that no node has the write
		v.Cause = revocation.CauseAfter
	}
	return v, held
}

// Holds waits briefly for the writes that the consistency tokens in after name, and reports whether they have arrived.
func (r *Replica) Holds(ctx context.Context, after []string) bool {
	c := r.snap.Load().cluster
	return c != nil && c.after.Holds(ctx, positions{&r.mirror}, after, r.now.Load())
}

// positions is a mirror as a [view.Replica].
type positions struct{ m *mirror }

func (p positions) Holds(needs []view.Position) bool {
	p.m.mu.Lock()
	defer p.m.mu.Unlock()
	return view.Reached(p.m.core, needs)
}

func (p positions) Reach(ctx context.Context, needs []view.Position) bool {
	return p.m.wait(ctx, func() bool { return view.Reached(p.m.core, needs) }) == nil
}

// CheckNow is [Replica.Check] with a fresh read.
func (r *Replica) CheckNow(ctx context.Context, claims *revocation.Claims) revocation.Verdict {
	if claims == nil {
		return revocation.Verdict{Status: revocation.Revoked}
	}
	r.sample(claims, view.CheckOptions{})

	ctx, cancel := clock.Within(ctx, readTimeout)
	defer cancel()
	v, done := r.checkDuringStart(ctx, func(m *mirror, _ time.Duration) revocation.Verdict {
		return m.checkNow(ctx, claims)
	})
	if done && v.Cause != revocation.CauseUnanswered { // otherwise the table may still be in time
		return v
	}
	return r.checkNow(ctx, claims)
}

// checkNow is CheckNow on this mirror, until ctx ends.
func (m *mirror) checkNow(ctx context.Context, claims *revocation.Claims) revocation.Verdict {
	for began := m.elapsed.Mono(); ; {
		complete := m.freshRead(ctx)
		// A lookup may go to a different, staler node than the fresh read. Retry in that case.
		if v, asOf := m.checkAtAnyAge(claims); !complete || v.Status != revocation.Active || asOf >= began {
			return view.AfterRead(v, complete)
		}
	}
}

// checkAtAnyAge checks a token without a staleness limit. If the check needed a node's answer, asOf is the time, by
// elapsed, up to which that node had caught up. Otherwise asOf is the largest Duration.
func (m *mirror) checkAtAnyAge(claims *revocation.Claims) (v revocation.Verdict, asOf time.Duration) {
	s := m.snap.Load()
	defer runtime.KeepAlive(s)
	if s.filter != nil && s.caughtUp &&
		s.table.CheckWith(claims, m.now.Load(), s.filter).Cause == revocation.CauseUnanswered {
		return m.askNode(s.data, claims, view.Quorum, 0, ask{})
	}
	return m.check(claims, view.CheckOptions{Freshness: view.Any}, ask{}), math.MaxInt64
}

// ReadNow makes a fresh read.
func (r *Replica) ReadNow(ctx context.Context) error {
	ctx, cancel := clock.Within(ctx, readTimeout)
	defer cancel()
	if !r.freshRead(ctx) {
		return nodepool.ErrUnavailable
	}
	return nil
}

// freshRead waits until the mirror has every write that a majority had confirmed before the call. It reports whether
// that succeeded.
func (m *mirror) freshRead(ctx context.Context) bool {
	if ctx.Err() != nil {
		return false
	}
	read, ok := m.beginRead()
	return ok && m.wait(ctx, func() bool { return m.hasReadLocked(read) }) == nil
}

// beginRead begins a fresh read, and returns its number.
func (m *mirror) beginRead() (read uint64, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed || m.snap.Load().phase == empty {
		return 0, false
	}
	_ = m.replicateLocked(replication.BeginRead{})
	read, _ = m.core.Reads()
	return read, true
}

func (m *mirror) hasReadLocked(read uint64) bool {
	_, done := m.core.Reads()
	return done >= read && m.snap.Load().caughtUp && !m.keyMismatch
}
