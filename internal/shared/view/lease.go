package view

import (
	"maps"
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
	log     leaseLog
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

// Log logs the leases that have run out, have become short or are withheld. The host calls it regularly, without Mu.
func (g *Granter) Log(log warner) {
	var news []leaseNews
	g.Mu.Lock()
	if core := g.Core(); core != nil {
		news = g.log.collect(core, g.Now().Mono)
	}
	g.Mu.Unlock()

	for _, n := range news {
		if n.kind == "" {
			log.Warn(n.message, "name", n.name, "address", n.address, "credential", n.credential)
		} else {
			log.Warn(n.message, "kind", n.kind, "name", n.name, "address", n.address, "credential", n.credential)
		}
	}
}

// WakeLocked ends the polls that are held. The host calls it for [replication.Outputs.Libraries].
func (g *Granter) WakeLocked() {
	if g.changed != nil {
		close(g.changed)
		g.changed = nil
	}
}

const (
	logWaited = "a write has waited until a lease ran out: its holder was killed, paused or partitioned"
	logLapse  = "the leases of a credential are short for ten minutes: this holder has let one run out"
	logTold   = "the leases of a credential are short for ten minutes: one has run out at another node or sidecar"
	logLate   = "a lease is withheld as late: its process asks at each check until it is prompt again"

	// A leaseLog looks at all holders once in lookEvery, and leaves what exceeds maxNews for the next look.
	lookEvery = time.Second
	maxNews   = 10
	// It repeats what is still true after repeatEvery, and names the late processes of a credential lateGap apart.
	repeatEvery = 10 * time.Minute
	lateGap     = 10 * time.Second
)

// leaseNews is a line of the log. With only some of its fields, it is the subject of such lines.
type leaseNews struct{ message, credential, kind, name, address string }

// leaseSource is the part of a [replication.Replica] that a leaseLog reads.
type leaseSource interface {
	LastExpired() (replication.Holder, uint64)
	Lapses() []replication.Lapse
	Followers() []replication.Holder
}

// leaseLog decides what is logged. It limits the rate for each credential, so that a noisy one hides no other.
type leaseLog struct {
	expired    uint64 // the count of LastExpired that it has seen
	lookAt     time.Duration
	quietUntil map[leaseNews]time.Duration // by subject
}

func (l *leaseLog) collect(core leaseSource, now time.Duration) (news []leaseNews) {
	// admit reports whether there may be a line about the subject now. The next one may follow after gap.
	admit := func(subject leaseNews, gap time.Duration) bool {
		if len(news) >= maxNews || now < l.quietUntil[subject] {
			return false
		}
		if l.quietUntil == nil {
			l.quietUntil = make(map[leaseNews]time.Duration)
		}
		l.quietUntil[subject] = now + gap
		return true
	}

	h, count := core.LastExpired()
	subject := leaseNews{message: logWaited, credential: h.Credential, kind: h.Kind()}
	if count > 0 && count != l.expired && admit(subject, time.Minute) {
		news = append(news, leaseNews{logWaited, h.Credential, h.Kind(), h.Name, h.Address})
		l.expired = count
	}
	if now < l.lookAt {
		return news
	}
	l.lookAt = now + lookEvery
	maps.DeleteFunc(l.quietUntil, func(_ leaseNews, until time.Duration) bool { return now >= until })

	for _, lapse := range core.Lapses() {
		if lapse.Since > time.Minute { // a repetition would read like a new incident
			continue
		}
		n := leaseNews{message: logLapse, credential: lapse.Credential, name: lapse.Name, address: lapse.Address}
		if n.name == "" && n.address == "" {
			n.message = logTold
		}
		if admit(leaseNews{message: n.message, credential: n.credential}, repeatEvery) {
			news = append(news, n)
		}
	}

	for _, h := range core.Followers() {
		if h.Term != (replication.Term{Limit: replication.LimitLate}) {
			continue
		}
		process := leaseNews{message: logLate, credential: h.Credential, kind: h.Kind(), name: h.Name}
		if now >= l.quietUntil[process] && admit(leaseNews{message: logLate, credential: h.Credential}, lateGap) {
			l.quietUntil[process] = now + repeatEvery
			news = append(news, leaseNews{logLate, h.Credential, h.Kind(), h.Name, h.Address})
		}
	}
	return news
}
