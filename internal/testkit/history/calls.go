package history

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Outage is the Kind of a call of an application that has failed although a majority was healthy.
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
	// maxStalled is the sum of stalls within MaxStaleness from which no majority counts as healthy.
	maxStalled = time.Second
)

type span struct{ from, to time.Duration }

type failure struct {
	span
	kind    failureKind
	replica string
	err     error
}

// failureKind is what the failures of one violation have in common. One outage fails thousands of checks.
type failureKind struct {
	call   Call
	during string
}

// Calls judges the calls of applications in a run whose faults always spare a majority. Only the machine of the test
// can then make that majority unhealthy, by standing still. Nothing that a node does or says excuses a failure. Calls
// may be used concurrently.
type Calls struct {
	j     *Judge
	began time.Duration
	made  [Logout + 1]atomic.Int64

	mu      sync.Mutex // guards what follows
	during  string
	failed  []failure
	logouts []span // that have succeeded
	stalls  []span
}

// Calls returns a judge of the calls from now on. It has the clock of j.
func (j *Judge) Calls() *Calls { return &Calls{j: j, began: j.now(), during: "the start"} }

// During names the fault that begins now, for the texts of violations.
func (c *Calls) During(fault string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.during = fault
}

// Ended notes a call that has just ended.
func (c *Calls) Ended(call Call, replica string, began time.Duration, err error) {
	c.made[call].Add(1)
	if err == nil && call == GoodCheck {
		return
	}
	took := span{began, c.j.now()}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.failed = append(c.failed, failure{took, failureKind{call, c.during}, replica, err})
	} else {
		c.logouts = append(c.logouts, took)
	}
}

// Waited notes that the test has just waited for a processor or for the disk, since began.
func (c *Calls) Waited(began time.Duration) {
	if now := c.j.now(); now-began >= minStall {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.stalls = append(c.stalls, span{began, now})
	}
}

// healthy reports whether the machine has worked during a call, and for MaxStaleness before it. The stalls are sorted.
func (c *Calls) healthy(call span) bool {
	var stalled time.Duration
	from := call.from - c.j.cfg.MaxStaleness
	for _, s := range c.stalls {
		if a, b := max(s.from, from), min(s.to, call.to); a < b {
			stalled, from = stalled+b-a, b // stalls may overlap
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
	Lasted, Healthy             time.Duration // the run, and its part with a healthy majority
}

// Judge reports the failures beside a healthy majority, as one [Outage] for each fault and kind of call. It is called
// once, after the last call.
func (c *Calls) Judge() CallCounts {
	c.mu.Lock()
	defer c.mu.Unlock()
	slices.SortFunc(c.stalls, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	n := CallCounts{Checks: c.made[GoodCheck].Load(), Logouts: c.made[Logout].Load()}
	for at, now := c.began, c.j.now(); at < now; at += time.Second {
		if n.Lasted += time.Second; c.healthy(span{at, at + time.Second}) {
			n.Healthy += time.Second
		}
	}
	for _, l := range c.logouts {
		if l.to-l.from > n.Slowest && c.healthy(l) {
			n.Slowest = l.to - l.from
		}
	}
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
		c.j.broke(Outage, list[0].replica, k.call.String(), "the first of %d from %s to %s, during %s: %v",
			len(list), list[0].from, list[len(list)-1].to, k.during, list[0].err)
	}
	return n
}

// Valid returns an error that matches [ErrInvalid] if the machine has stood still for too much of the run.
func (n CallCounts) Valid() error {
	if n.Healthy < n.Lasted/4 {
		return fmt.Errorf("%w: the machine has worked for only %s of %s", ErrInvalid, n.Healthy, n.Lasted)
	}
	return nil
}
