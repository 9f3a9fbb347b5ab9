package replica

import (
	"context"
	"math"
	"runtime"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// Options returns the consistency that the configuration requires.
func (r *Replica) Options() view.CheckOptions { return view.CheckOptions{Freshness: r.cfg.Freshness} }

// Check writes the verdict on verified claims into v, which saves a copy. Nil claims count as revoked. It allocates
// nothing, unless it has to ask a node.
func (r *Replica) Check(ctx context.Context, claims *revocation.Claims, o view.CheckOptions, v *revocation.Verdict) {
	r.wakeUp()
	switch s := r.snap.Load(); {
	case s.phase != local, claims == nil:
		*v = r.route(ctx, claims, o, nil, func(m *mirror, askUntil time.Duration) revocation.Verdict {
			return m.check(claims, o, ask{until: askUntil})
		})
		return
	case s.filter != nil:
		*v = s.table.CheckWith(claims, r.now.Load(), s.filter)
		if v.Cause != revocation.CauseUnanswered && r.judge(s, o, v) { // one reading of the clock, as below
			break
		}
		if !s.fresh.Leased(r.elapsed) && r.readsFirst(s, o) {
			*v = r.checkUnleased(ctx, claims, o)
		} else {
			*v = r.finishFilterCheck(s, claims, o, ask{}, *v)
		}
	default:
		s.table.CheckInto(claims, r.now.Load(), v)
		if !r.judge(s, o, v) && r.readsFirst(s, o) { // asking afterwards saves a reading of the clock
			*v = r.checkUnleased(ctx, claims, o)
		}
	}
	r.sample(claims, o) // last, so that it runs while the CPU waits for the Bloom filter
}

func (r *Replica) checkUnleased(ctx context.Context, c *revocation.Claims, o view.CheckOptions) revocation.Verdict {
	return r.checkCurrent(ctx, c, o, nil, func() revocation.Verdict { return r.check(c, o, ask{}) })
}

// route calls check on the mirror that the phase names, once that has the writes that have returned.
func (r *Replica) route(
	ctx context.Context, claims *revocation.Claims, o view.CheckOptions, after []string,
	check func(m *mirror, askUntil time.Duration) revocation.Verdict,
) revocation.Verdict {
	if claims == nil { // a request without a token must not be accepted like one with a token
		return revocation.Verdict{Status: revocation.Revoked}
	}
	r.sample(claims, o)
	checkCurrent := func(m *mirror, askUntil time.Duration) revocation.Verdict {
		return m.checkCurrent(ctx, claims, o, after, func() revocation.Verdict { return check(m, askUntil) })
	}
	if v, done := r.checkDuringStart(ctx, checkCurrent); done {
		return v
	}
	return checkCurrent(&r.mirror, 0)
}

func (r *Replica) sample(claims *revocation.Claims, o view.CheckOptions) {
	if !o.Synthetic {
		r.reports.sampler.Offer(claims)
	}
}

// check returns the verdict of this mirror, whatever its phase is.
func (m *mirror) check(claims *revocation.Claims, o view.CheckOptions, a ask) (v revocation.Verdict) {
	m.wakeUp()
	switch s := m.snap.Load(); {
	case s.phase == empty:
		v.Cause = revocation.CauseNotReady
	case s.filter != nil:
		v = m.finishFilterCheck(s, claims, o, a, s.table.CheckWith(claims, m.now.Load(), s.filter))
	default:
		s.table.CheckInto(claims, m.now.Load(), &v)
		m.judge(s, o, &v)
	}
	return v
}

// judge turns an Active verdict into Unknown if the table is incomplete or too stale, and reports whether it has a
// lease. A caller that has read the table needs nothing else to keep its memory alive until then.
func (m *mirror) judge(s *snapshot, o view.CheckOptions, v *revocation.Verdict) (leased bool) {
	runtime.KeepAlive(s)
	if !s.caughtUp {
		view.NotReady(v)
		return false
	}
	return s.fresh.Judge(v, m.elapsed, o.Freshness == view.All, o.Freshness == view.Any, m.limit(o))
}

func (m *mirror) limit(o view.CheckOptions) time.Duration {
	if o.MaxStaleness != 0 {
		return o.MaxStaleness
	}
	return m.cfg.MaxStaleness
}

// finishFilterCheck goes on from v, the verdict of the filter. If it has to ask a node, the staleness of the result is
// that of this mirror or that of the node, whichever is greater.
func (m *mirror) finishFilterCheck(
	s *snapshot, claims *revocation.Claims, o view.CheckOptions, a ask, v revocation.Verdict,
) revocation.Verdict {
	var age time.Duration
	if s.caughtUp && v.Cause == revocation.CauseUnanswered { // a hit, which only a node can decide
		var asOf time.Duration
		v, asOf = m.askNode(s.data, claims, o.Freshness, min(answerTTL, m.limit(o)/2), a)
		age = view.Oldest
		if asOf > math.MinInt64 {
			age = max(0, m.elapsed.Mono()-asOf)
		}
	}

	if v.Status == revocation.Active && age > m.limit(o) && o.Freshness != view.Any {
		if s.isHeader() {
			return revocation.Verdict{Cause: revocation.CauseNotReady}
		}
		// Not CauseStale, on which a service may fail open: a stale node may lack the record that the filter has.
		return revocation.Verdict{Cause: revocation.CauseUnanswered, Age: age}
	}
	m.judge(s, o, &v)
	v.Age = max(v.Age, age)

	// In an outage, a token that has hit only for want of a filter is no more suspect than any other.
	if v.Cause == revocation.CauseUnanswered && s.isHeader() && m.inOutage() {
		return revocation.Verdict{Cause: revocation.CauseNotReady}
	}
	return v
}

// StaleOrNotReady reports whether a verdict is Unknown only because the replica is stale or incomplete. A service may
// fail open on no other.
func StaleOrNotReady(v revocation.Verdict) bool {
	return v.Cause == revocation.CauseStale || v.Cause == revocation.CauseNotReady
}

// prefetchBatch is the number of checks whose cache misses overlap. A CPU keeps about that many loads in flight.
const prefetchBatch = 16

// CheckBatch appends the verdict on each token to dst. It prefetches the Bloom filter for several tokens at once.
func (r *Replica) CheckBatch(dst []revocation.Verdict, tokens []*revocation.Claims) []revocation.Verdict {
	r.wakeUp()
	standing := r.catchUp(context.Background(), r.Options(), view.MaxReadWait)
	if standing == view.CatchingUp {
		return append(dst, r.checkTogether(tokens)...)
	}
	var pending [prefetchBatch]revocation.Pending
	for o := r.Options(); len(tokens) > 0; {
		s := r.snap.Load()
		if s.phase != local || s.filter != nil || tokens[0] == nil {
			dst = append(dst, revocation.Verdict{})
			r.Check(context.Background(), tokens[0], o, &dst[len(dst)-1])
			tokens = tokens[1:]
			continue
		}

		// Start the memory loads of all tokens first, and only then use their results.
		n, now := 0, r.now.Load()
		for ; n < min(len(tokens), len(pending)) && tokens[n] != nil; n++ {
			r.sample(tokens[n], o)
			s.table.Begin(tokens[n], now, &pending[n])
		}
		for i := range n {
			dst = append(dst, pending[i].End())
			r.judge(s, o, &dst[len(dst)-1])
			standing.Judge(&dst[len(dst)-1])
		}
		tokens = tokens[n:]
	}
	return dst
}
