package replica

import (
	"context"
	"runtime"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// These methods are those of [revocation.Table], for a sidecar. Its replica is in Full mode.

// Policy returns the settings of the issuers.
func (m *mirror) Policy() *revocation.Policy { return m.snap.Load().table.Policy() }

// Explain checks claims, and lists each lookup.
func (r *Replica) Explain(claims *revocation.Claims) (revocation.Verdict, []revocation.Step) {
	r.wakeUp()
	s := r.snap.Load()
	v, steps := s.table.Explain(claims, r.now.Load())
	r.judge(s, r.Options(), &v)
	return v, steps
}

// Narrowed reports whether a limited credential may have revoked the token by further claims.
func (r *Replica) Narrowed(claims *revocation.Claims) bool {
	s := r.snap.Load()
	defer runtime.KeepAlive(s)
	return s.table.Narrowed(claims, r.now.Load())
}

// Spent reports whether a refresh token can no longer be exchanged.
func (r *Replica) Spent(claims *revocation.Claims, payload []byte) bool {
	s := r.snap.Load()
	defer runtime.KeepAlive(s)
	return s.table.Spent(claims, payload, r.now.Load())
}

// Attached returns the Redis value that was stored with a revocation.
func (r *Replica) Attached(l *revocation.Lookup) revocation.Attached {
	r.wakeUp()
	s := r.snap.Load()
	defer runtime.KeepAlive(s)
	return s.table.Attached(l, r.now.Load())
}

// Feed returns the change feed of the current table.
func (r *Replica) Feed() Feed { return Feed{r, r.snap.Load().data} }

// Feed tells a sidecar which cached verdicts of the libraries to invalidate. Once the replica has replaced the table,
// the feed reports itself stale.
type Feed struct {
	r    *Replica
	data *data
}

// Changes returns the log of the table.
func (f Feed) Changes() *revocation.Changes { return f.data.table.Changes() }

// Granter returns what grants the leases of libraries.
func (f Feed) Granter() *view.Granter { return &f.r.granter }

// Holds is [Replica.Holds] for this table.
func (f Feed) Holds(ctx context.Context, after []string) bool {
	return f.r.Holds(ctx, after) && f.r.snap.Load().data == f.data
}

// FreshFor returns the time until the table is too stale to answer Active.
func (f Feed) FreshFor() time.Duration {
	if s := f.r.snap.Load(); s.caughtUp && s.data == f.data {
		return s.fresh.Left(f.r.elapsed.Mono(), f.r.cfg.MaxStaleness)
	}
	return 0
}

// MaxStaleness returns the limit of FreshFor.
func (f Feed) MaxStaleness() time.Duration { return f.r.cfg.MaxStaleness }

// Validity returns how long a library may cache a verdict.
func (f Feed) Validity(claims *revocation.Claims, verdict revocation.Status) revocation.Validity {
	defer runtime.KeepAlive(f.data)
	return f.data.table.Validity(claims, verdict, f.r.clock.Now().UnixMilli(), f.r.now.Load())
}

// Summarize returns a compact summary of verified claims, for a cache of tokens. sum is their previous one, or zero.
func (r *Replica) Summarize(claims *revocation.Claims, sum revocation.Summary) revocation.Summary {
	// Beside a filter the table lacks most records, so it cannot clear a token.
	if s := r.snap.Load(); s.filter == nil && s.phase != empty {
		s.table.Summarize(claims, r.now.Load(), &sum)
		runtime.KeepAlive(s)
	}
	return sum
}

// Clears checks a cached token by its summary. After any verdict but Active, the claims must be checked.
func (r *Replica) Clears(sum revocation.Summary, o view.CheckOptions) (v revocation.Verdict) {
	s := r.snap.Load()
	if s.phase == local && s.table.Clears(&sum, r.now.Load(), r.reports.sampler.Kinds()) {
		v.Status = revocation.Active
		if !r.judge(s, o, &v) && r.readsFirst(s, o) {
			v = revocation.Verdict{}
		}
	}
	runtime.KeepAlive(s)
	return v
}
