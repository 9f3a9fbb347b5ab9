//go:build long

package refresh_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// sessionCall is a call about one session, as its caller saw it. The times are those of the test.
type sessionCall struct {
	kind         callKind
	node         string
	gen          int // of the refresh token that was shown
	began, ended time.Duration
	answer       callAnswer
	confirmed    bool // the receipt names a majority
}

type callKind string

const (
	renews  callKind = "Rotate"
	looks   callKind = "Check" // with FRESHNESS_NOW, of a token from the login
	logsOut callKind = "Revoke"
)

type callAnswer string

const (
	gotTokens  callAnswer = "granted" // rotated, repeated or active
	gotReused  callAnswer = "reused"
	gotRevoked callAnswer = "revoked"
	gotRefusal callAnswer = "refused" // the node says that it has done nothing
	gotNothing callAnswer = "lost"    // the node may have done anything that the call allows
)

func (c sessionCall) String() string {
	return fmt.Sprintf("%s to %s: %s of generation %d at %s: %s, confirmed %t",
		c.began.Round(time.Millisecond), c.ended.Round(time.Millisecond), c.kind, c.gen, c.node, c.answer, c.confirmed)
}

// sessionBounds is the state of the model. Rotation has no single winner, so there is no one truth about a session.
// There is what a node may know, because a call has begun, and what each node must know, because a majority has
// confirmed it.
type sessionBounds struct {
	may, must sessionFacts
}

type sessionFacts struct {
	gen   int           // the newest generation that was handed out
	since time.Duration // when it was first handed out: the earliest time in may, the latest in must
	ended bool
}

// handOut notes a generation.
func (f *sessionFacts) handOut(gen int, at time.Duration) {
	if gen > f.gen || gen == f.gen && at < f.since {
		f.gen, f.since = gen, at
	}
}

// spent reports whether a token is spent beyond a grace period at some time.
func (f sessionFacts) spent(gen int, at, grace time.Duration) bool {
	return gen+1 < f.gen || gen+1 == f.gen && at-f.since > grace
}

// A call is three operations of the model: its beginning, its decision at any time in between, and its end.
type (
	callBegins  struct{ sessionCall }
	callDecides struct{ sessionCall }
	callEnds    struct{ sessionCall }
)

// sessionModel is the promise "Rotation" of docs/guarantees.md. skew is how far the clocks of the nodes differ.
func sessionModel(grace, skew time.Duration) porcupine.Model {
	shortest, longest := grace-skew, grace+skew+time.Second // a mark has whole seconds

	step := func(s sessionBounds, op any) (bool, sessionBounds) {
		switch c := op.(type) {
		case callBegins:
			if c.kind == renews && (c.answer == gotTokens || c.answer == gotNothing) {
				s.may.handOut(c.gen+1, c.began)
			}
			s.may.ended = s.may.ended || c.kind == logsOut
		case callEnds:
			if c.confirmed && c.kind == renews && c.answer == gotTokens {
				s.must.handOut(c.gen+1, c.ended)
			} else if c.confirmed {
				s.must.ended = true
			}
		case callDecides:
			late := c.kind == renews && s.may.spent(c.gen, c.ended, shortest)
			switch c.answer {
			case gotTokens:
				return !s.must.ended && (c.kind == looks || !s.must.spent(c.gen, c.began, longest)), s
			case gotRevoked:
				return s.may.ended, s
			case gotReused:
				s.may.ended = true
				return late, s
			case gotNothing:
				s.may.ended = s.may.ended || late
			}
		}
		return true, s
	}

	return porcupine.Model{
		Init: func() any { return sessionBounds{} },
		Step: func(state, input, _ any) (bool, any) { return step(state.(sessionBounds), input) },
	}
}

// judgeSession says whether the model allows the calls of one session.
func judgeSession(calls []sessionCall, grace, skew time.Duration) porcupine.CheckResult {
	var ops []porcupine.Operation
	for _, c := range calls {
		began, ended := int64(c.began), int64(c.ended)
		ops = append(ops,
			porcupine.Operation{Input: callBegins{c}, Call: began, Return: began},
			porcupine.Operation{Input: callEnds{c}, Call: ended, Return: ended})
		if c.kind != logsOut && c.answer != gotRefusal {
			ops = append(ops, porcupine.Operation{Input: callDecides{c}, Call: began, Return: ended})
		}
	}
	return porcupine.CheckOperationsTimeout(sessionModel(grace, skew), ops, time.Minute)
}

func describeCalls(calls []sessionCall) string {
	slices.SortFunc(calls, func(a, b sessionCall) int { return cmp.Compare(a.began, b.began) })
	var lines []string
	for _, c := range calls {
		lines = append(lines, c.String())
	}
	return strings.Join(lines, "\n")
}

// For each rule of the model, it rejects a history that breaks the rule and accepts a similar one that keeps it.
// The grace is 30 s, and the clocks differ by 2 s.
func TestRefreshModel(t *testing.T) {
	// call takes one second.
	call := func(kind callKind, gen, at int, answer callAnswer, confirmed bool) sessionCall {
		began := time.Duration(at) * time.Second
		return sessionCall{kind, "n", gen, began, began + time.Second - 1, answer, confirmed}
	}
	granted := func(gen, at int) sessionCall { return call(renews, gen, at, gotTokens, true) }
	got := func(answer callAnswer, gen, at int) sessionCall { return call(renews, gen, at, answer, false) }
	logout := func(at int, confirmed bool) sessionCall { return call(logsOut, 0, at, gotRevoked, confirmed) }

	type calls = []sessionCall
	for name, c := range map[string]struct{ legal, illegal calls }{
		"an overlap is no reuse": {
			calls{granted(0, 0), granted(0, 0), got(gotReused, 0, 28)}, calls{granted(0, 0), got(gotReused, 0, 27)},
		},
		"a spent token ends": {calls{granted(0, 0), granted(0, 33)}, calls{granted(0, 0), granted(0, 34)}},
		"a repeat does not move the mark": {
			calls{got(gotTokens, 0, 0), granted(0, 20), granted(0, 40)},
			calls{granted(0, 0), granted(0, 20), granted(0, 40)},
		},
		"two behind has no grace": {
			calls{granted(0, 0), granted(1, 1), granted(0, 1)}, calls{granted(0, 0), granted(1, 1), granted(0, 2)},
		},
		"a refusal spends nothing": {
			calls{got(gotNothing, 0, 0), got(gotReused, 0, 99)}, calls{got(gotRefusal, 0, 0), got(gotReused, 0, 99)},
		},
		"a confirmed logout counts": {calls{logout(0, false), granted(0, 1)}, calls{logout(0, true), granted(0, 1)}},
		"also for a fresh read": {
			calls{logout(0, true), call(looks, 0, 0, gotTokens, false)},
			calls{logout(0, true), call(looks, 0, 1, gotTokens, false)},
		},
		"a reuse ends the session": {
			calls{granted(0, 0), got(gotReused, 0, 99), granted(1, 100)},
			calls{granted(0, 0), call(renews, 0, 99, gotReused, true), granted(1, 100)},
		},
		"revoked needs a cause": {
			calls{granted(0, 0), got(gotNothing, 0, 99), got(gotRevoked, 1, 100)},
			calls{granted(0, 0), got(gotNothing, 0, 1), got(gotRevoked, 1, 100)},
		},
	} {
		if got := judgeSession(c.legal, 30*time.Second, 2*time.Second); got != porcupine.Ok {
			t.Errorf("%s: judgeSession = %s, want Ok:\n%s", name, got, describeCalls(c.legal))
		}
		if got := judgeSession(c.illegal, 30*time.Second, 2*time.Second); got != porcupine.Illegal {
			t.Errorf("%s: judgeSession = %s, want Illegal:\n%s", name, got, describeCalls(c.illegal))
		}
	}
}
