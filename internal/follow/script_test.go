package follow_test

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"testing"
	"time"

	. "github.com/revokd/revokd/internal/follow"
	"github.com/revokd/revokd/internal/shared/backoff"
)

const (
	beat = 50 * ms // the time between two ticks of a script

	failoverAge, grace = 4 * sec, 250 * ms // with the defaults of the client
)

// script drives a link without jitter. Unlike those of a host, its nodes do only what the test says, so that a test can
// pin one rule. They are a, b, c and so on, in the link's order of preference.
type script struct {
	*Link
	t   *testing.T
	now Now

	freshAt time.Duration
	leases  bool // the replica needs one
	speaks  bool // the node of an open session answers at each tick, with now.Peer
	lagging bool // its answers do not make the replica fresh
	slowDNS bool // the test answers Resolve itself
	reading bool // that of each Tick

	did []string // the actions since the last call of take or next
}

// newScript returns an Idle link with n addresses.
func newScript(t *testing.T, n int, changes ...func(*Config)) *script {
	cfg := Config{
		ProbeEvery: probeEvery, MaxStaleness: maxStaleness,
		Backoff: backoff.Exponential{Min: 100 * ms, Max: maxBackoff},
		Jitter:  func(d time.Duration) time.Duration { return d },
	}
	for _, change := range changes {
		change(&cfg)
	}

	addrs := strings.Fields("a b c d e")[:n]
	s := &script{t: t, now: Now{Mono: time.Hour, Addrs: addrs, Voters: addrs}, freshAt: time.Hour}
	for s.Link == nil || !slices.IsSorted(s.Sorted(addrs)) { // a maphash.Seed cannot be chosen
		cfg.Seed = maphash.MakeSeed()
		s.Link = New(cfg)
	}
	return s
}

func staleAfter(d time.Duration) func(*Config) { return func(c *Config) { c.MaxStaleness = d } }

func brief(c *Config) { c.Brief = true }

// streaming returns a link with a fresh replica, whose node a has just spoken.
func streaming(t *testing.T, n int, changes ...func(*Config)) *script {
	s := newScript(t, n, changes...)
	s.step(Start{})
	s.open()
	s.take()
	return s
}

// step hands e to the link, and notes its actions.
func (s *script) step(e Event) {
	s.now.Staleness = s.now.Mono - s.freshAt
	if s.leases {
		s.now.Unproven = s.now.Staleness
	}
	actions := s.Step(s.now, e)
	for _, a := range actions {
		s.did = append(s.did, describe(a))
	}
	if !s.Session().Open() {
		s.now.Peer = Peer{}
	}
	if !s.slowDNS && slices.Contains(actions, Action(Resolve{})) {
		s.step(Resolved{})
	}
}

// describe names an action. A silent Hangup is a Drop, a timed Probe is "Time", and one for a renewal is "Ask".
func describe(a Action) string {
	switch a := a.(type) {
	case Dial:
		return "Dial " + a.Addr
	case Hangup:
		if a.Silent {
			return "Drop"
		}
	case Probe:
		switch {
		case a.Renewal:
			return "Ask " + a.Addr
		case a.Timed:
			return "Time " + a.Addr
		}
		return "Probe " + a.Addr
	}
	return strings.TrimPrefix(fmt.Sprintf("%T", a), "follow.")
}

// open lets the node that is being dialed accept the session, and give a healthy answer.
func (s *script) open() {
	s.step(Opened{})
	s.now.Peer = Peer{Name: s.Session().Addr, RTT: ms, Timed: true}
	s.hear()
}

func (s *script) hear() {
	if !s.lagging && !s.now.Peer.Outdated {
		s.freshAt = max(s.freshAt, s.now.Mono-s.now.Peer.Lag)
	}
	s.step(Heard{})
}

// answer answers the health check's probes of these addresses.
func (s *script) answer(staleness time.Duration, addrs ...string) {
	for _, addr := range addrs {
		s.step(Probed{Addr: addr, Staleness: staleness, RTT: ms})
	}
}

// fail lets the health check's probes of these addresses fail.
func (s *script) fail(why Failure, addrs ...string) {
	for _, addr := range addrs {
		s.step(Probed{Addr: addr, Staleness: Never, Failure: why})
	}
}

// stall lets d pass, during which the process does not run.
func (s *script) stall(d time.Duration) {
	s.now.Mono += d
	s.step(Tick{})
}

func (s *script) pass(d time.Duration) {
	for range d / beat {
		s.now.Mono += beat
		if s.speaks && s.Session().Open() {
			s.hear()
		}
		s.step(Tick{Waited: beat, Reading: s.reading})
	}
}

// when returns the time that passes until ok is true, or Never.
func (s *script) when(ok func() bool) time.Duration {
	for d := time.Duration(0); d < 15*time.Minute; d += beat {
		if ok() {
			return d
		}
		s.pass(beat)
	}
	return Never
}

// next returns the time that passes until the next action that begins with prefix, or Never. It forgets the actions of
// all earlier ticks.
func (s *script) next(prefix string) time.Duration {
	s.did = nil
	return s.when(func() bool {
		if slices.ContainsFunc(s.did, func(action string) bool { return strings.HasPrefix(action, prefix) }) {
			return true
		}
		s.did = nil
		return false
	})
}

// take returns the actions since it was last called, or only those of these kinds.
func (s *script) take(kinds ...string) string {
	did := slices.DeleteFunc(s.did, func(action string) bool {
		return kinds != nil && !slices.Contains(kinds, strings.Fields(action)[0])
	})
	s.did = nil
	return strings.Join(did, ", ")
}

// lag makes the node speak without a quorum, until the health check has asked it and then the others.
func (s *script) lag() {
	s.speaks, s.now.Peer.Lag = true, time.Hour
	s.next("Probe")
	s.take()
	s.answer(10*sec, s.Session().Addr)
}

// extraWait returns how much longer than usual the link now waits before it suspects a silent node.
func (s *script) extraWait() time.Duration {
	if s.Session().State == Backoff {
		s.next("Dial")
	}
	s.speaks, s.lagging = false, false
	if s.Session().Open() {
		s.now.Peer.Lag, s.now.Peer.Outdated = 0, false
		s.hear()
	} else {
		s.open()
	}
	if wait := s.next("Probe") - failoverAge; wait > beat {
		return wait
	}
	return 0
}

func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}
