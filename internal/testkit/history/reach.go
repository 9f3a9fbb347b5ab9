package history

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"time"
)

// Reach records when a replica could reach no quorum at any of its addresses. Only then may it answer Active for a
// revocation that has returned. Reach is safe for concurrent use.
type Reach struct {
	j       *Judge
	mu      sync.Mutex // guards outages
	outages []span     // in order; the last one ends at ongoing until it is over
}

const ongoing = time.Duration(math.MaxInt64)

// Reach returns a new record, for replicas that reach a quorum now.
func (j *Judge) Reach() *Reach { return &Reach{j: j} }

// Set notes whether a quorum can be reached from now on. Call it before a fault is injected, and after it is healed.
func (r *Reach) Set(reaches bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := len(r.outages) - 1
	reached := last < 0 || r.outages[last].to != ongoing
	switch {
	case reached && !reaches:
		r.outages = append(r.outages, span{r.j.now(), ongoing})
	case !reached && reaches:
		r.outages[last].to = r.j.now()
	}
}

// before returns for how long a quorum had been in reach when a check began. That is 0 if it was not throughout the
// check, or if r is nil.
func (r *Reach) before(check span) time.Duration {
	if r == nil {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, o := range slices.Backward(r.outages) {
		if o.from <= check.to {
			return max(0, check.from-o.to)
		}
	}
	return ongoing
}

// Strictness counts the checks with a verdict that began after a revocation had returned, but within MaxStaleness.
// Later ones are in [Counts].Judged.
type Strictness struct {
	Strict   int64         // they had to see the revocation
	Excused  int64         // they did not have to
	Missed   int64         // those of Excused that did not see it
	Comeback time.Duration // the longest time from the end of an outage to one of those
}

// judgeStrictly judges such a check of rev, which has returned at the given time.
func (r *Replica) judgeStrictly(rev *Revocation, returned time.Duration, check span, active bool) {
	j, reached := r.j, r.reach.before(check)
	switch {
	case reached > j.cfg.Reconnect:
		j.strict.Add(1)
		if active {
			j.addViolation(Stale, r.name, rev.ID, "active from %s to %s, %s after the write had returned",
				check.from, check.to, check.from-returned)
		}
	case active:
		j.excused.Add(1)
		j.mu.Lock()
		defer j.mu.Unlock()
		j.missed++
		j.comeback = max(j.comeback, reached)
	default:
		j.excused.Add(1)
	}
}

func (s Strictness) String() string {
	return fmt.Sprintf("%d checks soon after a write had to see it; %d were excused, of which %d missed it, "+
		"at most %s after an outage", s.Strict, s.Excused, s.Missed, s.Comeback.Round(time.Millisecond))
}
