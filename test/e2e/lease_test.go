//go:build unix

package e2e_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/test/internal/harness"
)

// A check that begins after a write has returned sees it: for each kind of write, through each interface, and at each
// kind of checker. That holds too if the followers hear late from their nodes.
func TestCheckSeesWrite(t *testing.T) {
	onBothSites(t, func(t *testing.T, s *site) {
		var stories []story
		for _, p := range s.except(s.nodes[1:]...) {
			stories = append(stories, s.storiesOf(p)...)
		}
		if s.nodes[0].hasAPI {
			stories = append(stories, s.commandsAt(s.nodes[1])...)
		}
		s.tell("without a delay", stories, s.except())

		if len(s.links) > 0 {
			for _, link := range s.links {
				link.lag.Store(int64(20 * time.Millisecond))
			}
			s.tell("with a delay", stories, s.except())
		}
	})
}

// Followers that were frozen during a write see it in the first check after they resume.
func TestCheckAfterPauseOfFollowers(t *testing.T) {
	s := newSite(t)
	blocked, l := newLogin(), newLogin()
	writes := s.commandsAt(s.nodes[0])[1]
	if err := writes[0].do(blocked); err != nil {
		t.Fatal(err)
	}
	s.expect("before the pause", l, "active", s.followers)
	s.expect("before the pause", blocked, "revoked", s.followers)

	for _, p := range s.followers {
		harness.Freeze(t, p.Process)
	}
	s.logOut(s.nodes[0], l)
	if err := writes[1].do(blocked); err != nil {
		t.Fatal(err)
	}

	// The delay keeps the writes from overtaking the checks, if a follower has to ask for them.
	for _, link := range s.links {
		link.lag.Store(int64(20 * time.Millisecond))
	}
	defer s.beginChecks("after a logout in the pause", l, "revoked", s.followers)()
	defer s.beginChecks("after an unblock in the pause", blocked, "active", s.followers)()
	s.resume(s.followers...)
}

// resume lets frozen processes go on, and find the checks that have just begun.
func (s *site) resume(all ...*instance) {
	s.t.Helper()
	time.Sleep(50 * time.Millisecond) // until those have reached the sockets
	for _, p := range all {
		s.signal(p, syscall.SIGCONT)
	}
}

// While a node is frozen, all others see each write at once. So does that node when it resumes. Each node has its turn,
// so each follower loses its own.
func TestCheckBesideFrozenNode(t *testing.T) {
	onBothSites(t, func(_ *testing.T, s *site) { s.freezeEachNode() })
}

func (s *site) freezeEachNode() {
	for _, n := range s.nodes {
		others, l := s.except(n), newLogin()
		s.expect("before "+n.name+" is frozen", l, "active", s.except())
		harness.Freeze(s.t, n.Process)
		s.logOut(others[0], l)
		s.expect(n.name+" is frozen", l, "revoked", others)

		l = newLogin()
		s.logOut(others[1], l)
		wait := s.beginChecks(n.name+" resumes", l, "revoked", s.except())
		s.resume(n)
		wait()
	}
}

// The same holds for a node that is killed and started again.
func TestCheckBesideKilledNode(t *testing.T) {
	onBothSites(t, func(t *testing.T, s *site) {
		for _, n := range s.nodes {
			others, l := s.except(n), newLogin()
			s.expect("before "+n.name+" is killed", l, "active", s.except())
			n.Kill()
			s.logOut(others[0], l)
			s.expect(n.name+" is killed", l, "revoked", others)

			s.start(n)
			s.expect(n.name+" is back", l, "revoked", s.except())
		}
	})
}
