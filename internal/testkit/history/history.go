// Package history checks a history of a real cluster against the guarantees in docs/guarantees.md. A history records, on
// one monotonic clock, when each revocation was acknowledged and what each replica (a node or a client) answered about
// it. The package knows nothing of how a cluster works.
//
// It reports these violations:
//
//   - [Lost]: acknowledged by a quorum, but not enforced at the end, after all faults were healed
//   - [Stale]: Active after the revocation had returned, at a replica that could reach a quorum; see [Reach]
//   - [Late]: Active more than MaxStaleness after a quorum acknowledged the revocation
//   - [Flap]: Active after the same process had answered Revoked
//   - [Early]: like Late or Flap, but between the revocation's ExpiresAt and the end of its retention
//   - [Resurrected]: Revoked again after the replica had evicted the expired revocation
//   - [Overdue]: still Revoked more than [Config].Overdue after the end of the retention
//   - [False]: Revoked for a token that nobody had revoked yet
//
// [Calls] adds the view of applications: an [Outage] is a call that fails while a majority is healthy.
//
// A write with an [Unsure] outcome may take effect at any time after it began, or never, so it is never due.
//
// Checks are judged as they are recorded, which takes only 16 bytes for each pair of revocation and replica. A [Judge]
// is safe for concurrent use; a [Replica] is not.
package history

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
)

// Kind says which promise was broken.
type Kind string

// The kinds; see the package comment.
const (
	Lost        Kind = "lost"
	Stale       Kind = "stale"
	Late        Kind = "late"
	Flap        Kind = "flap"
	Early       Kind = "expired early"
	Resurrected Kind = "resurrected"
	Overdue     Kind = "overdue"
	False       Kind = "false"
)

// Outcome is the result of an attempt to revoke.
type Outcome uint32

// The outcomes. The zero Outcome is that of an attempt that has not ended.
const (
	pending Outcome = iota
	Quorum          // a majority has acknowledged it
	Unsure          // it may or may not be stored: a timeout, a lost connection or too few acknowledgements
	Refused         // it was rejected and is not stored
)

// Config configures a [Judge].
type Config struct {
	MaxStaleness time.Duration // the replicas' staleness bound
	Reconnect    time.Duration // how long after an outage a replica may still answer from memory
	Slack        time.Duration // retention: a record must be enforced for this long after ExpiresAt
	Overdue      time.Duration // it must be evicted this long after the retention; 0 means no limit
	Behind       time.Duration // how far a replica's clock may lag; an evicted record may reappear for this long
}

// maxViolations is how many violations are kept in detail. All are counted.
const maxViolations = 100

// Violation is one broken promise.
type Violation struct {
	Kind    Kind
	Replica string
	ID      string
	Detail  string // the times involved
}

func (v Violation) String() string {
	return fmt.Sprintf("%s: %s on %s: %s", v.Kind, v.ID, v.Replica, v.Detail)
}

// Revocation is one attempt to revoke a token. Its times are on the clock of [Judge.Now].
type Revocation struct {
	ID      string
	number  int
	expires time.Duration
	invoked time.Duration
	ended   atomic.Int64 // when it ended, a Duration; written before outcome
	outcome atomic.Uint32
}

// Outcome returns the result of the attempt and the time at which it ended.
func (r *Revocation) Outcome() (Outcome, time.Duration) {
	o := Outcome(r.outcome.Load())
	return o, time.Duration(r.ended.Load())
}

// Expires returns the revocation's ExpiresAt.
func (r *Revocation) Expires() time.Duration { return r.expires }

// Judge records a history and checks it.
type Judge struct {
	cfg Config
	now func() time.Duration

	invoked atomic.Int64
	ended   [Refused + 1]atomic.Int64            // the number of revocations by Outcome
	checks  [revocation.Revoked + 1]atomic.Int64 // the number of checks by verdict
	judged  atomic.Int64                         // checks that began more than MaxStaleness after a quorum acknowledged
	delays  delayHistogram

	strict, excused atomic.Int64 // see Strictness

	mu              sync.Mutex // guards the fields below
	violations      []Violation
	violationCounts map[Kind]int
	faults          map[string]int
	missed          int64
	comeback        time.Duration
}

// New returns a judge whose clock begins now.
func New(cfg Config) *Judge {
	c := clock.System()
	began := c.Mono()
	return &Judge{
		cfg: cfg, now: func() time.Duration { return c.Mono() - began },
		violationCounts: map[Kind]int{}, faults: map[string]int{},
	}
}

// Now returns the time on the clock of the judge, which is monotonic.
func (j *Judge) Now() time.Duration { return j.now() }

// Invoke records that a revocation is about to be sent. Checks of its token that began earlier must not be recorded.
func (j *Judge) Invoke(id string, expires time.Duration) *Revocation {
	return &Revocation{ID: id, number: int(j.invoked.Add(1)) - 1, expires: expires, invoked: j.now()}
}

// End records the outcome of a revocation. Call it once for each.
func (j *Judge) End(r *Revocation, o Outcome) {
	r.ended.Store(int64(j.now()))
	r.outcome.Store(uint32(o))
	j.ended[o].Add(1)
}

// Fault counts an injected fault that has been seen to take effect.
func (j *Judge) Fault(kind string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.faults[kind]++
}

// addViolation counts a violation, and keeps its details unless there are maxViolations already.
func (j *Judge) addViolation(kind Kind, replica, id, format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.violationCounts[kind]++
	if len(j.violations) < maxViolations {
		j.violations = append(j.violations, Violation{kind, replica, id, fmt.Sprintf(format, args...)})
	}
}

// observation is one replica's state for one revocation.
type observation struct {
	revokedAt int64  // end time of the first check that answered Revoked; 0 if none did
	restarts  uint32 // the replica's restart count at that check; the top bit is set after an eviction
}

// evictedBit is set in observation.restarts once the replica has evicted the revocation, after its retention.
const evictedBit = 1 << 31

const chunkSize = 1 << 12

// Replica records the answers of one node or client.
type Replica struct {
	j        *Judge
	name     string
	reach    *Reach
	restarts uint32          // counts restarts
	seen     [][]observation // indexed by Revocation.number, in chunks that are allocated on demand
}

// Replica returns a new recorder for the answers of the named node or client. With a nil reach it has a weaker
// level, and may always lag by MaxStaleness.
func (j *Judge) Replica(name string, reach *Reach) *Replica {
	return &Replica{j: j, name: name, reach: reach}
}

// Restarted notes that checks from now on are answered by a new process.
func (r *Replica) Restarted() { r.restarts++ }

func (r *Replica) observationOf(number int) *observation {
	for len(r.seen) <= number/chunkSize {
		r.seen = append(r.seen, nil)
	}
	c := &r.seen[number/chunkSize]
	if *c == nil {
		*c = make([]observation, chunkSize)
	}
	return &(*c)[number%chunkSize]
}

// Innocent records the verdict on a token that is never revoked.
func (r *Replica) Innocent(id string, v revocation.Status) {
	r.j.checks[v].Add(1)
	if v == revocation.Revoked {
		r.j.addViolation(False, r.name, id, "nobody has revoked it")
	}
}

// Saw records and judges the verdict of a check that ran from began to ended. No revocation other than rev may match
// the token.
func (r *Replica) Saw(rev *Revocation, began, ended time.Duration, v revocation.Status) {
	j := r.j
	j.checks[v].Add(1)
	if v == revocation.Unknown {
		return
	}

	s := r.observationOf(rev.number)
	retentionEnd := rev.expires + j.cfg.Slack
	outcome, at := rev.Outcome()
	if outcome == Quorum && began > at && began < rev.expires {
		if v == revocation.Revoked {
			j.delays.observe(0)
		} else {
			j.delays.observe(began - at)
		}
		if began <= at+j.cfg.MaxStaleness && ended < retentionEnd {
			r.judgeStrictly(rev, at, span{began, ended}, v == revocation.Active)
		}
	}

	// Revoked is wrong before the revocation was made, and once it has been evicted or should have been.
	if v == revocation.Revoked {
		switch {
		case ended < rev.invoked || outcome == Refused && began > at:
			j.addViolation(False, r.name, rev.ID, "revoked at %s, asked for at %s, outcome %d",
				ended, rev.invoked, outcome)
		case s.restarts&evictedBit != 0 && began > retentionEnd+j.cfg.Behind:
			j.addViolation(Resurrected, r.name, rev.ID, "revoked at %s, was forgotten before; its time was over at %s",
				ended, retentionEnd)
		case j.cfg.Overdue > 0 && began > retentionEnd+j.cfg.Overdue:
			j.addViolation(Overdue, r.name, rev.ID, "revoked at %s; its time was over at %s", began, retentionEnd)
		}
		if s.revokedAt == 0 || int64(ended) < s.revokedAt || s.restarts != r.restarts {
			s.revokedAt = int64(ended)
			s.restarts = r.restarts
		}
		j.countJudged(rev, began, outcome, at)
		return
	}

	// The verdict is Active. After the retention that is right, and means that the replica has evicted the record.
	if ended >= retentionEnd {
		if s.revokedAt != 0 {
			s.restarts |= evictedBit
		}
		return
	}

	// Before that, Active is wrong if this process has answered Revoked, or has had MaxStaleness to catch up.
	j.countJudged(rev, began, outcome, at)
	switch {
	case s.revokedAt != 0 && s.restarts == r.restarts && time.Duration(s.revokedAt) <= began && began >= rev.expires:
		j.addViolation(Early, r.name, rev.ID, "active at %s; its time is over at %s", ended, retentionEnd)
	case s.revokedAt != 0 && s.restarts == r.restarts && time.Duration(s.revokedAt) <= began:
		j.addViolation(Flap, r.name, rev.ID, "active at %s, was revoked at %s", began, time.Duration(s.revokedAt))
	case outcome == Quorum && began > at+j.cfg.MaxStaleness && began >= rev.expires:
		j.addViolation(Early, r.name, rev.ID, "active at %s; its time is over at %s", ended, retentionEnd)
	case outcome == Quorum && began > at+j.cfg.MaxStaleness:
		j.addViolation(Late, r.name, rev.ID, "active at %s, %s after a majority acknowledged it", began, began-at)
	}
}

// countJudged adds a check to [Counts].Judged if it began at a time when the revocation had to be enforced.
func (j *Judge) countJudged(rev *Revocation, began time.Duration, outcome Outcome, at time.Duration) {
	if outcome == Quorum && began > at+j.cfg.MaxStaleness && began < rev.expires+j.cfg.Slack {
		j.judged.Add(1)
	}
}

// Final records the verdict after all faults have been healed and the cluster has converged.
func (r *Replica) Final(rev *Revocation, v revocation.Status) {
	now := r.j.now()
	if outcome, _ := rev.Outcome(); outcome == Quorum && v != revocation.Revoked && now < rev.expires+r.j.cfg.Slack {
		r.j.addViolation(Lost, r.name, rev.ID, "%s at the end", v)
		return
	}
	r.Saw(rev, now, now, v)
}

// Counts summarizes a history.
type Counts struct {
	Acknowledged, Unsure, Refused int64
	Checks, Unknown               int64
	Judged                        int64 // checks that could have shown that an acknowledged revocation is not enforced
	Strictness                    Strictness
	Delay                         Delay
	Faults                        map[string]int
	Broken                        map[Kind]int
}

// Counts returns the summary of the history so far.
func (j *Judge) Counts() Counts {
	j.mu.Lock()
	defer j.mu.Unlock()
	c := Counts{
		Acknowledged: j.ended[Quorum].Load(), Unsure: j.ended[Unsure].Load(), Refused: j.ended[Refused].Load(),
		Unknown: j.checks[revocation.Unknown].Load(), Judged: j.judged.Load(), Delay: j.delays.percentiles(),
		Faults: maps.Clone(j.faults), Broken: maps.Clone(j.violationCounts),
		Strictness: Strictness{j.strict.Load(), j.excused.Load(), j.missed, j.comeback},
	}
	for i := range j.checks {
		c.Checks += j.checks[i].Load()
	}
	return c
}

// Violations returns the first hundred promises that were broken.
func (j *Judge) Violations() []Violation {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.violations)
}

// ErrInvalid means that too little happened in a run for it to prove anything.
var ErrInvalid = errors.New("history: invalid run")

// Gate has the minimum counts of a valid run.
type Gate struct {
	Acknowledged, Checks, Judged, Strict int64
	Faults                               map[string]int
}

// Valid returns an error that matches [ErrInvalid] and lists the counts that are below the gate, or nil.
func (c Counts) Valid(g Gate) error {
	var short []string
	need := func(what string, have, want int64) {
		if have < want {
			short = append(short, fmt.Sprintf("%d %s, at least %d are needed", have, what, want))
		}
	}

	need("acknowledged revocations", c.Acknowledged, g.Acknowledged)
	need("checks", c.Checks, g.Checks)
	need("checks that could show a loss", c.Judged, g.Judged)
	need("checks that had to see a recent write", c.Strictness.Strict, g.Strict)
	need("checks that were not answered Unknown", c.Checks-c.Unknown, c.Checks/2)
	for _, kind := range slices.Sorted(maps.Keys(g.Faults)) {
		need("faults "+kind, int64(c.Faults[kind]), int64(g.Faults[kind]))
	}

	if len(short) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrInvalid, strings.Join(short, "; "))
}
