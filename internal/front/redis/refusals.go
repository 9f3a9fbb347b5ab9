package redis

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/shared/health"
)

// Many applications treat a Redis error as "not revoked". So each kind of refusal is also reported to the operator, in
// the metrics, the log and the status.

// The kinds of refusals that this package reports in addition to [denylist.Kinds]. They are metric labels.
const (
	kindNoValue   = "no_value"
	kindCommand   = denylist.KindCommand
	kindMalformed = denylist.KindMalformed
	kindAccess    = "access"
	kindNode      = denylist.KindNode
)

// adviceByKind has the explanations to log for the kinds of refusals whose error reply cannot be logged. Such a reply
// may quote the client's data. For kindNoValue, the client gets no error reply at all.
var adviceByKind = map[string]string{
	kindNoValue: "a revoked token has no value under this key, and got the value 1, which a cache library may " +
		"take for a missing entry. State one that it reads with --redis-value",
	kindCommand:   denylist.AdviceCommand,
	kindMalformed: denylist.AdviceMalformed,
	kindAccess:    "the client lacks a credential, or has a wrong one: see --credentials",
}

// refusalTracker records the refused commands by kind.
type refusalTracker struct {
	counter *meter.CounterVec
	now     func() time.Time

	mu      sync.Mutex
	tallies []refusalTally // in order of first occurrence; guarded by mu
}

// refusalTally counts the refusals of one kind. command and reason describe the first of them.
type refusalTally struct {
	kind, command, reason string
	count                 int64
	lastSeenAt            time.Time
}

// statusRetention is how long the node's status shows a kind of refusal after it last occurred. If it occurs again
// after that, it is logged as new.
const statusRetention = 24 * time.Hour

func newRefusals(now func() time.Time) *refusalTracker {
	r := &refusalTracker{now: now, counter: meter.NewCounterVec("revokd_redis_refusals_total",
		"Redis commands that were refused. \"revokd status\" explains each kind that occurs.", "kind")}
	// Create every series at zero, or an alert on its increase would miss the first refusal.
	r.counter.WithLabelValues(kindNode)
	for kind := range denylist.Kinds() {
		r.counter.WithLabelValues(kind)
	}
	for kind := range adviceByKind {
		r.counter.WithLabelValues(kind)
	}
	return r
}

// observe classifies and counts an error line that is sent to a client. cmd may be nil.
func (r *refusalTracker) observe(line string, cmd *command) {
	code, reason, _ := strings.Cut(line, " ")
	switch kind := denylist.Error(line).Kind(); {
	case kind != "":
		r.add(kind, cmd, reason)
	case code == "LOADING": // the verdict was unknown; the metrics of checks already count that
	case code == "NOAUTH", code == "NOPERM", code == "WRONGPASS", line == errNoPassword:
		r.add(kindAccess, cmd, "")
	case strings.HasPrefix(reason, "unknown command"):
		r.add(kindCommand, nil, "")
	case code == "REFUSED", code == "TRYAGAIN", code == "OOM":
		r.add(kindNode, cmd, reason)
	// Report other errors only for commands that have keys or write. Client libraries try out the remaining commands
	// when they connect, and tolerate errors.
	case cmd != nil && (cmd.HasKeys() || cmd.Writes):
		r.add(kindMalformed, cmd, "")
	}
}

// add counts a refusal. For the first one of a kind, it also saves cmd and reason for the node's status. reason must
// not contain data from the client; if it is empty, adviceByKind supplies it.
func (r *refusalTracker) add(kind string, cmd *command, reason string) {
	r.counter.WithLabelValues(kind).Inc()
	if reason == "" {
		reason = adviceByKind[kind]
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	i := 0
	for i < len(r.tallies) && r.tallies[i].kind != kind {
		i++
	}
	if i == len(r.tallies) {
		r.tallies = append(r.tallies, refusalTally{})
	}

	k := &r.tallies[i]
	now := r.now()
	if k.count == 0 || now.Sub(k.lastSeenAt) > statusRetention {
		*k = (refusalTally{kind: kind, reason: reason, command: "a command"})
		if cmd != nil {
			k.command = cmd.Name
		}
	}
	k.count++
	k.lastSeenAt = now
}

// endUserRefusalKinds are the kinds of refusals that an end user can provoke by sending the application a bad token.
// They therefore do not prove that the application is misconfigured.
var endUserRefusalKinds = []string{"key", "tokens", "size", "time", "member", kindMalformed, kindNode}

// Conditions is a [health.Source] for the refusals of the last day.
func (s *Server) Conditions(l *health.List) {
	r := s.refusals
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, k := range r.tallies {
		kind := health.RedisRefused
		age := r.now().Sub(k.lastSeenAt)
		// Report the less severe condition if an end user can provoke this kind of refusal, or if it has not occurred
		// for an hour.
		if slices.Contains(endUserRefusalKinds, k.kind) || age > time.Hour {
			kind = health.RedisRefusedInput
		}
		l.AddIf(age <= statusRetention,
			kind.New().About(k.kind, "clients of Redis were refused (%s: %d, the last at %s). "+
				"If they ignore errors, revoked tokens are accepted. The first was %s: %s",
				k.kind, k.count, k.lastSeenAt.UTC().Format(time.RFC3339), k.command, k.reason))
	}
}
