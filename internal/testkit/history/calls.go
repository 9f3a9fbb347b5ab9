package history

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Outage is the [Kind] of an application's call that failed although a majority of the nodes was healthy.
const Outage Kind = "outage"

// Call is a kind of call that must succeed while a majority is healthy.
type Call int

// The kinds of calls.
const (
	GoodCheck Call = iota // a check of a token that nobody has revoked
	Logout
)

func (c Call) String() string { return [...]string{"check of a good token", "logout"}[c] }

const (
	// minStall is the shortest delay that counts as a stall. A busy machine has shorter ones all the time.
	minStall = 200 * time.Millisecond
	// maxStalled is the total stall time, during a call and shortly before it, that excuses the call's failure.
	maxStalled = time.Second
)

type span struct{ from, to time.Duration }

type failure struct {
	span
	kind    failureKind
	replica string
	err     error
}

// failureKind groups failed calls into one violation, because a single outage fails thousands of checks.
type failureKind struct {
	call  Call
	fault string
}

// Calls records and judges the calls of applications, in a run whose injected faults always leave a majority of the
// nodes healthy. A failed call is excused only if the test machine itself stalled. Calls is safe for concurrent use.
type Calls struct {
	j      *Judge
	began  time.Duration
	counts [Logout + 1]atomic.Int64 // the number of calls of each kind

	mu           sync.Mutex // guards the fields below
	currentFault string     // the name of the current fault
	failed       []failure
	logouts      []span // successful logouts
	stalls       []span
}

// Calls starts recording calls, on the clock of j.
func (j *Judge) Calls() *Calls { return &Calls{j: j, began: j.now(), currentFault: "the start"} }

// During names the fault that begins now, for the messages of violations.
func (c *Calls) During(fault string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.currentFault = fault
}

// Ended records a call that has just returned.
func (c *Calls) Ended(call Call, replica string, began time.Duration, err error) {
	c.counts[call].Add(1)
	if err == nil && call == GoodCheck {
		return
	}

	took := span{began, c.j.now()}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.failed = append(c.failed, failure{took, failureKind{call, c.currentFault}, replica, err})
	} else {
		c.logouts = append(c.logouts, took)
	}
}

// Waited records that the test has been waiting for the CPU or the disk since began. A long wait counts as a stall.
func (c *Calls) Waited(began time.Duration) {
	if now := c.j.now(); now-began >= minStall {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.stalls = append(c.stalls, span{began, now})
	}
}

// healthy reports whether the machine stalled for less than maxStalled during a call and the MaxStaleness before it.
// c.stalls must be sorted.
func (c *Calls) healthy(call span) bool {
	var stalled time.Duration
	from := call.from - c.j.cfg.MaxStaleness
	for _, s := range c.stalls {
		if a, b := max(s.from, from), min(s.to, call.to); a < b {
			stalled += b - a
			from = b // stalls may overlap, so count no time twice
		}
	}
	return stalled < maxStalled
}

// CallCounts says how the calls of applications have ended.
type CallCounts struct {
	Checks, Logouts             int64
	FailedChecks, FailedLogouts int64         // while a majority was healthy
	Excused                     int64         // failures of both kinds at other times
	Slowest                     time.Duration // of the logouts that succeeded while a majority was healthy
	Lasted, Healthy             time.Duration // duration of the run, and of its part with a healthy majority
}

// Judge reports one [Outage] for each fault and kind of call that had failures while a majority was healthy. Call it
// once, after the last call has ended.
func (c *Calls) Judge() CallCounts {
	c.mu.Lock()
	defer c.mu.Unlock()

	slices.SortFunc(c.stalls, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	n := CallCounts{Checks: c.counts[GoodCheck].Load(), Logouts: c.counts[Logout].Load()}

	// Measure how much of the run was free of stalls, and the slowest logout in that part.
	now := c.j.now()
	for at := c.began; at < now; at += time.Second {
		n.Lasted += time.Second
		if c.healthy(span{at, at + time.Second}) {
			n.Healthy += time.Second
		}
	}
	for _, l := range c.logouts {
		if l.to-l.from > n.Slowest && c.healthy(l) {
			n.Slowest = l.to - l.from
		}
	}

	// Group the failures that no stall excuses, and report one violation for each group.
	var kinds []failureKind
	outages := map[failureKind][]failure{}
	for _, f := range c.failed {
		switch {
		case !c.healthy(f.span):
			n.Excused++
			continue
		case f.kind.call == GoodCheck:
			n.FailedChecks++
		default:
			n.FailedLogouts++
		}
		if outages[f.kind] == nil {
			kinds = append(kinds, f.kind)
		}
		outages[f.kind] = append(outages[f.kind], f)
	}
	for _, k := range kinds {
		list := outages[k]
		c.j.addViolation(Outage, list[0].replica, k.call.String(), "the first of %d from %s to %s, during %s: %v",
			len(list), list[0].from, list[len(list)-1].to, k.fault, list[0].err)
	}
	return n
}

// Valid returns an error that matches [ErrInvalid] if the machine was stalled for more than three quarters of the run.
func (n CallCounts) Valid() error {
	if n.Healthy < n.Lasted/4 {
		return fmt.Errorf("%w: the machine has worked for only %s of %s", ErrInvalid, n.Healthy, n.Lasted)
	}
	return nil
}
