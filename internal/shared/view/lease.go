package view

import (
	"sync"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

type (
	// Library is the holder of a lease that a [Granter] grants.
	Library = replication.Library
	// Grant is what it gets.
	Grant = replication.Grant
)

// Granter grants the leases of libraries, for the host of a state machine. A nil Granter grants none.
type Granter struct {
	// Mu is the host's lock. It is held during the calls of the functions.
	Mu   *sync.Mutex
	Core func() *replication.Replica // nil while the state machine does not run
	Step func(replication.Event)
	Now  func() replication.Now
	// Prepare, unless nil, is called without Mu before a lease is granted.
	Prepare func()

	changed chan struct{}
	// LogExpired has logged this many expired leases, and logs no more before logAt.
	logged uint64
	logAt  time.Duration
}

// Poll notes that a library has taken the changes up to position. It returns how long its poll may be held, unless
// changed is closed first.
func (g *Granter) Poll(l Library, position uint64) (hold time.Duration, changed <-chan struct{}) {
	if g == nil {
		return replication.RenewEvery, nil
	}
	g.Mu.Lock()
	defer g.Mu.Unlock()
	if g.Core() == nil {
		return replication.RenewEvery, nil
	}

	g.Step(replication.Polled{Library: l, Position: position})
	if g.changed == nil {
		g.changed = make(chan struct{})
	}
	return g.Core().HoldPoll(l), g.changed
}

// Grant is [replication.Replica.Grant]. The library's next poll may come pause later than usual.
func (g *Granter) Grant(l Library, pause time.Duration) Grant {
	if g == nil {
		return Grant{}
	}
	if g.Prepare != nil {
		g.Prepare()
	}
	g.Mu.Lock()
	defer g.Mu.Unlock()
	if g.Core() == nil {
		return Grant{}
	}
	g.Step(replication.Answered{Library: l, Pause: pause})
	return g.Core().Grant(l)
}

// Release ends the lease of a library.
func (g *Granter) Release(id uint64) {
	if g == nil {
		return
	}
	g.Mu.Lock()
	defer g.Mu.Unlock()
	if g.Core() != nil {
		g.Step(replication.Released{ID: id})
	}
}

// LogExpired logs that a write has waited out a lease, at most once a minute. The host calls it regularly, without Mu.
func (g *Granter) LogExpired(log warner) {
	if h, ok := g.unloggedExpiry(); ok {
		log.Warn("a write has waited until a lease ran out: its holder was killed, paused or partitioned",
			"kind", h.Kind(), "name", h.Name, "address", h.Address, "credential", h.Credential)
	}
}

func (g *Granter) unloggedExpiry() (h replication.Holder, ok bool) {
	g.Mu.Lock()
	defer g.Mu.Unlock()
	if g.Core() == nil {
		return h, false
	}
	h, count := g.Core().LastExpired()
	if count == 0 || count == g.logged || g.Now().Mono < g.logAt {
		return h, false
	}
	g.logged, g.logAt = count, g.Now().Mono+time.Minute
	return h, true
}

// WakeLocked ends the polls that are held. The host calls it for [replication.Outputs.Libraries].
func (g *Granter) WakeLocked() {
	if g.changed != nil {
		close(g.changed)
		g.changed = nil
	}
}
