package follow_test

import (
	"fmt"
	"testing"
	"time"

	. "github.com/revokd/revokd/internal/follow"
)

// Only an address at which a session has failed at once, without a message, counts as refusing.
func TestRefused(t *testing.T) {
	for name, tt := range map[string]struct {
		last func(*script) // happens before the session with the last address fails
		want bool
	}{
		"at once":             {func(s *script) { s.pass(PromptTime) }, true},
		"after it was opened": {func(s *script) { s.step(Opened{}) }, true},
		"late":                {func(s *script) { s.pass(PromptTime + beat) }, false},
		"after a message":     {func(s *script) { s.open() }, false},
		"a node that starts":  {func(s *script) { s.now.NodeStarting = true }, false},
	} {
		for _, n := range []int{1, 3} {
			s := newScript(t, n)
			s.step(Start{})
			s.refuse(n - 1)
			if n > 1 {
				s.next("Dial")
			}
			expect(t, "Refused before the last address has failed", s.Refused(), false)
			tt.last(s)
			s.step(Ended{Failure: Failed})
			expect(t, fmt.Sprint(name, ": Refused by ", n), s.Refused(), tt.want)
			expect(t, fmt.Sprint(name, ": Outage of ", n), s.Outage(), tt.want)

			s.next("Dial")
			s.open()
			expect(t, "Outage after a message", s.Outage(), false)
		}
	}
}

// Silence is an outage when it has lasted long enough to try a second node, and only while the process runs.
func TestSilenceBecomesOutage(t *testing.T) {
	for name, tt := range map[string]struct {
		limit  time.Duration // MaxStaleness
		before func(*script)
		want   time.Duration
	}{
		"before Start":                     {maxStaleness, func(*script) {}, 3 * sec},
		"before Start, with a short limit": {2 * sec, func(*script) {}, 2 * sec},
		"after Start": {maxStaleness, func(s *script) {
			s.pass(2 * sec)
			s.step(Start{})
		}, 10 * sec},
		"after Start, with a shorter limit": {8 * sec, func(s *script) { s.step(Start{}) }, 8 * sec},
		"after a message": {maxStaleness, func(s *script) {
			s.step(Start{})
			s.pass(2 * sec)
			s.open()
		}, 10 * sec},
		"after a pause of the process": {maxStaleness, func(s *script) {
			s.step(Start{})
			s.stall(time.Minute)
		}, 10 * sec},
	} {
		s := newScript(t, 3, staleAfter(tt.limit))
		s.now.Loading = true
		s.step(Tick{}) // tells it the addresses
		tt.before(s)
		expect(t, name, s.when(s.Outage), tt.want)
	}
}

// What a health check has found holds until the replica is fresh. It is an outage only if the current node has itself
// said that it cannot answer, and no other is better.
func TestFindings(t *testing.T) {
	type findings struct{ outage, noBetterNode, healthyNode, otherKey bool }
	for name, tt := range map[string]struct {
		check func(*script) // the nodes a and b have been asked
		want  findings
	}{
		"none is ready": {func(s *script) { s.answer(Never, "a", "b") }, findings{outage: true, noBetterNode: true}},
		"both are stale, but can answer": {
			func(s *script) { s.answer(maxStaleness, "a", "b") }, findings{noBetterNode: true},
		},
		"the current node is busy": {
			func(s *script) { s.answer(Never, "b"); s.pass(3 * sec) }, findings{noBetterNode: true},
		},
		"its probe times out": {
			func(s *script) { s.answer(Never, "b"); s.pass(beat); s.fail(Failed, "a") }, findings{noBetterNode: true},
		},
		"its probe is refused": {
			func(s *script) { s.fail(Failed, "a", "b") }, findings{outage: true, noBetterNode: true},
		},
		"there is no session with it yet": {
			func(s *script) { s.step(Move{Addr: "a"}); s.answer(Never, "a", "b") }, findings{noBetterNode: true},
		},
		"the other is healthy": {
			func(s *script) { s.answer(Never, "a"); s.answer(0, "b") }, findings{healthyNode: true},
		},
		"so far only it has answered": {func(s *script) { s.answer(0, "b") }, findings{healthyNode: true}},
		"none has answered so far":    {func(*script) {}, findings{}},
		"one has another key, and none this one": {
			func(s *script) { s.fail(Unreached, "a"); s.fail(OtherKey, "b") },
			findings{noBetterNode: true, otherKey: true},
		},
		"one has another key, and one this one": {
			func(s *script) { s.answer(10*sec, "a"); s.fail(OtherKey, "b") }, findings{noBetterNode: true},
		},
	} {
		s := streaming(t, 2)
		found := func() findings { return findings{s.Outage(), s.NoBetterNode(), s.KnowsHealthyNode(), s.OtherKey()} }
		s.speaks, s.now.Peer.Lag = true, time.Hour
		s.next("Probe b") // a second after that of a
		tt.check(s)
		expect(t, name, found(), tt.want)

		s.open()
		s.pass(beat)
		expect(t, name+", and then the replica is fresh", found(), findings{})
	}
}
