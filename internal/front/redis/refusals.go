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

// Kinds of refusals beside those of [denylist.Kinds].
const (
	kindNoValue   = "no_value"
	kindCommand   = denylist.KindCommand
	kindMalformed = denylist.KindMalformed
	kindAccess    = "access"
	kindNode      = denylist.KindNode
)

// adviceByKind has the text to log for each kind of refusal that has no error line fit for the log. The line may quote
// the client's data, and kindNoValue sends no error at all.
var adviceByKind = map[string]string{
	kindNoValue: "a revoked token has no value under this key, and got the value 1, which a cache library may " +
		"take for a missing entry. State one that it reads with --redis-value",
	kindCommand:   denylist.AdviceCommand,
	kindMalformed: denylist.AdviceMalformed,
	kindAccess:    "the client lacks a credential, or has a wrong one: see --credentials",
}

// refusals records the refused commands by kind.
type refusals struct {
	counter *meter.CounterVec
	now     func() time.Time

	mu   sync.Mutex
	seen []refusalTally // in order of first occurrence; guarded by mu
}

// refusalTally counts the refusals of one kind. command and reason describe the first of them.
type refusalTally struct {
	kind, command, reason string
	count                 int64
	last                  time.Time
}

// statusRetention is how long the status shows a kind after its last refusal. The next one is then logged again.
const statusRetention = 24 * time.Hour

func newRefusals(now func() time.Time) *refusals {
	r := &refusals{now: now, counter: meter.NewCounterVec("revokd_redis_refusals_total",
		"Redis commands that were refused. An unusable key or value has the kind key, set, session, tags, time, size, "+
			"in_use, tokens or member. An unsupported command has deletion, listing, hash, script, counter, undo, "+
			"data, command or malformed. The other kinds are access, node and no_value.", "kind")}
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
func (r *refusals) observe(line string, cmd *command) {
	code, reason, _ := strings.Cut(line, " ")
	switch kind := denylist.Error(line).Kind(); {
	case kind != "":
		r.add(kind, cmd, reason)
	case code == "LOADING": // an Unknown verdict, which the check metrics count
	case code == "NOAUTH", code == "NOPERM", code == "WRONGPASS", line == errNoPassword:
		r.add(kindAccess, cmd, "")
	case strings.HasPrefix(reason, "unknown command"):
		r.add(kindCommand, nil, "")
	case code == "REFUSED", code == "TRYAGAIN", code == "OOM":
		r.add(kindNode, cmd, reason)
	case cmd != nil && (cmd.HasKeys() || cmd.Writes): // libraries probe for other commands, and work without them
		r.add(kindMalformed, cmd, "")
	}
}

// add counts a refusal, and keeps the first of its kind. reason must not contain data from the client.
func (r *refusals) add(kind string, cmd *command, reason string) {
	r.counter.WithLabelValues(kind).Inc()
	if reason == "" {
		reason = adviceByKind[kind]
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	i := 0
	for i < len(r.seen) && r.seen[i].kind != kind {
		i++
	}
	if i == len(r.seen) {
		r.seen = append(r.seen, refusalTally{})
	}

	k := &r.seen[i]
	now := r.now()
	if k.count == 0 || now.Sub(k.last) > statusRetention {
		*k = (refusalTally{kind: kind, reason: reason, command: "a command"})
		if cmd != nil {
			k.command = cmd.Name
		}
	}
	k.count++
	k.last = now
}

// inputKinds are the kinds of refusals that a visitor can cause, with a token that the application passes on.
var inputKinds = []string{"key", "tokens", "size", "time", "member", kindMalformed, kindNode}

// Conditions is a [health.Source] for the refusals and the hazards of the last day.
func (s *Server) Conditions(l *health.List) {
	s.hazards.conditions(l)
	r := s.refusals
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, k := range r.seen {
		kind := health.RedisRefused
		age := r.now().Sub(k.last)
		// Use the milder condition if an end user can cause the refusal, or once its alert has ended, after an hour.
		if slices.Contains(inputKinds, k.kind) || age > time.Hour {
			kind = health.RedisRefusedInput
		}
		l.AddIf(age <= statusRetention,
			kind.New().About(k.kind, "clients of Redis were refused (%s: %d, the last at %s). "+
				"If they ignore errors, revoked tokens are accepted. The first was %s: %s",
				k.kind, k.count, k.last.UTC().Format(time.RFC3339), k.command, k.reason))
	}
}
