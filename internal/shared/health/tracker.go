package health

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Source adds the conditions of a component to a list. It is called every second and for each health check, so it must
// wait for neither the disk nor the network.
type Source func(*List)

// Gather returns the conditions of the sources, causes first.
func Gather(sources ...Source) (l List) {
	for _, add := range sources {
		add(&l)
	}
	slices.SortStableFunc(l, Compare)
	return l
}

const (
	pollEvery      = time.Second
	startupGrace   = 10 * time.Second // transient conditions (Kind.Passing) are not logged this soon after startup
	transientGrace = 3 * time.Second  // a transient condition is logged only once it has lasted this long
	remindEvery    = 24 * time.Hour   // a lasting condition is logged again, because old logs get deleted
)

// Tracker lists the conditions of a process. The zero value has none, and is ready for concurrent use.
type Tracker struct {
	// Log gets each condition when it begins, once a day while it lasts, and when it ends. It may be nil.
	Log hclog.Logger

	polls atomic.Int64 // the number of intervals that Run has waited; serves as the clock for logging

	mu        sync.Mutex // guards the fields below
	sources   []Source
	logStates map[conditionKey]logState // has an entry for each current condition
}

type conditionKey struct{ kind, subject string }

type logState struct {
	nextLogAt time.Duration // when to log the condition next, counted from the start of Run
	announced bool          // the condition has been logged, so its end must be logged too
}

// Watch registers sources, which each later call of List asks for their conditions.
func (t *Tracker) Watch(sources ...Source) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sources = append(t.sources, sources...)
}

// List returns the conditions in force, causes first. It also logs what has changed.
func (t *Tracker) List() List {
	t.mu.Lock()
	defer t.mu.Unlock()
	list := Gather(t.sources...)
	before := t.logStates
	log := cmp.Or(t.Log, hclog.NewNullLogger())
	now := time.Duration(t.polls.Load()) * pollEvery

	t.logStates = map[conditionKey]logState{}
	for _, c := range list {
		k := conditionKey{c.Name, c.Subject}
		s, known := before[k]
		if !known && c.Passing {
			s.nextLogAt = max(now+transientGrace, startupGrace)
		}
		if now >= s.nextLogAt {
			s = logState{nextLogAt: now + remindEvery, announced: true}
			c.Log(log, cmp.Or(c.Level, hclog.Warn))
		}
		t.logStates[k] = s
	}

	for k, s := range before {
		if _, lasts := t.logStates[k]; !lasts && s.announced {
			log.Info("a condition has ended", "condition", k.kind, "subject", k.subject)
		}
	}
	return list
}

// Run calls List every second, so that changes are logged even without health checks. It returns nil when ctx ends.
func (t *Tracker) Run(ctx context.Context) error {
	for {
		t.List()
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pollEvery):
			t.polls.Add(1)
		}
	}
}

// Log logs c's message for operators at the given level. It does nothing if level is hclog.Off.
func (c Condition) Log(log hclog.Logger, level hclog.Level) {
	line := c.Line(c.Private())
	if c.Unready {
		line = "not ready: " + line
	}
	if level != hclog.Off {
		log.Log(level, line, "condition", c.Name, "severity", c.Severity)
	}
}
