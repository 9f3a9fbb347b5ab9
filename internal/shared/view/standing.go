package view

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
)

// Standing says whether a check may answer from the memory of a replica.
type Standing uint8

const (
	// Current: the replica has every write that returned before the check, by a lease or a fresh read.
	Current Standing = iota
	// CutOff: there is evidence of an outage, or the replica needs no quorum. Memory answers until it is stale.
	CutOff
	// Behind: the replica may lack a write, and has no such evidence.
	Behind
	// CatchingUp is Behind for a replica that has been receiving a backlog for a while. A fresh read would wait for all
	// of it, so a client asks a node instead, and other checks are Unknown at once.
	CatchingUp
)

// Answers reports whether memory may answer.
func (s Standing) Answers() bool { return s <= CutOff }

// Judge makes a verdict from memory Unknown if that may not answer. Revoked stays, as on any stale replica. CauseStale
// does not, because a service may fail open on it.
func (s Standing) Judge(v *revocation.Verdict) {
	if s.Answers() {
		return
	}
	if v.Status == revocation.Active || v.Cause == revocation.CauseStale {
		*v = revocation.Verdict{Cause: revocation.CauseUnanswered, Age: v.Age}
	}
}

// The limits of a check's wait for a fresh read, which it makes when its replica holds no lease. The wait usually ends
// much sooner, with the read or with the beginning of an outage.
const (
	MaxReadWait = 5 * time.Second
	minReadWait = 50 * time.Millisecond
)

// MaxStall is the longest time for which a process can stand still and keep its evidence of an outage.
const MaxStall = time.Second

// ReadContext returns the context for such a wait. It leaves the caller half of its time, for the rest of the check.
// The holder of a token cannot end the read by hanging up.
func ReadContext(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), max(clock.Half(ctx, limit), minReadWait))
}

// maxTogether is the number of checks whose lookups fill the calls that a client makes at a time.
const maxTogether = 256

// Together makes count checks concurrently, for a replica that asks a node about each, and waits for them. A panic
// goes on in the caller, where a server recovers from it.
func Together(count int, check func(i int)) {
	var workers sync.WaitGroup
	panics := make([]any, min(count, maxTogether))
	for first := range panics {
		workers.Go(func() {
			defer func() { panics[first] = recover() }()
			for i := first; i < count; i += maxTogether {
				check(i)
			}
		})
	}
	workers.Wait()
	if p := cmp.Or(panics...); p != nil {
		panic(p)
	}
}
