//go:build unix

package e2e_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/test/internal/harness"
)

// anotherReplica returns an application like the first follower.
func (s *site) anotherReplica() *instance {
	return s.application("another replica", s.followers[0].args[1:]...)
}

// newSmallSite starts one node, and an application with these variables.
func newSmallSite(t *testing.T, env ...string) (s *site, app *instance) {
	t.Helper()
	s = emptySite(t)
	s.nodes = []*instance{s.withAPI(s.program("n1", "agent", "--data-dir=data", "--key-file=fingerprint.key"))}
	s.start(s.nodes...)
	app = s.application("replica", "--follow="+s.nodes[0].addr)
	app.env = env
	s.start(app)
	return s, app
}

// awaitLease repeats cause until an application describes its lease with words that begin like want.
func (s *site) awaitLease(p *instance, want string, cause func()) {
	s.t.Helper()
	harness.WaitFor(s.t, fmt.Sprintf("the lease of %s is %q", p.name, want), func() error {
		cause()
		if _, got, err := s.get(p, "/lease", login{}); !strings.HasPrefix(got, want) {
			return fmt.Errorf("it is %q", orError(got, err))
		}
		return nil
	})
}

// awaitLog waits until a process has logged a text.
func (s *site) awaitLog(p *instance, text string) {
	s.t.Helper()
	harness.WaitFor(s.t, fmt.Sprintf("%s logs %q", p.name, text), func() error {
		if !strings.Contains(p.Stderr(), text) {
			return fmt.Errorf("its log is %s", harness.Tail(p.Stderr()))
		}
		return nil
	})
}

// shortenLeases kills replicas until the followers have short leases. One is enough, unless its node is slow itself.
func (s *site) shortenLeases() {
	s.t.Helper()
	s.awaitLease(s.followers[0], "short", func() {
		p := s.anotherReplica()
		s.start(p)
		time.Sleep(100 * time.Millisecond) // it gets a lease
		p.Kill()
		s.logOut(s.nodes[0], newLogin())    // it waits until the lease has run out
		time.Sleep(1200 * time.Millisecond) // the followers renew theirs
	})
}

// With short leases too, all see each write at once while a node is frozen. Sidecar and gateway log the change.
func TestShortLeasesBesideFrozenNode(t *testing.T) {
	s := newSite(t)
	s.shortenLeases()
	for _, p := range s.followers {
		if !p.isApplication {
			s.awaitLog(p, "the lease is short")
		}
	}
	s.freezeEachNode()
}

// A process that keeps being stopped loses its lease, warns of that without a logger, and goes on checking.
func TestStoppedProcessLosesLease(t *testing.T) {
	s, app := newSmallSite(t)
	s.awaitLease(app, "none late", func() {
		harness.Freeze(t, app.Process)
		time.Sleep(2 * time.Second) // the length of the pause
		s.signal(app, syscall.SIGCONT)
		time.Sleep(200 * time.Millisecond) // it renews its lease
	})
	s.awaitLog(app, "WARN the lease is withheld")
	s.wantRightAfterPause(app)
}

// On Lambda a replica takes no lease, and does not warn of that.
func TestLambdaTakesNoLease(t *testing.T) {
	s, app := newSmallSite(t, "AWS_LAMBDA_FUNCTION_NAME=f")
	s.awaitLease(app, "none frozen", func() {})
	s.wantRightAfterPause(app)
	if log := app.Stderr() + s.nodes[0].Stderr(); strings.Contains(log, "lease") {
		t.Errorf("the logs = %s\nwant nothing about a lease", log)
	}
}

// wantRightAfterPause logs a user out while a process is frozen, and checks tokens as it resumes.
func (s *site) wantRightAfterPause(p *instance) {
	s.t.Helper()
	l := newLogin()
	s.expect("before the pause", l, "active", []*instance{p})
	harness.Freeze(s.t, p.Process)
	s.logOut(s.nodes[0], l)
	defer s.beginChecks("after a logout in the pause", l, "revoked", []*instance{p})()
	defer s.beginChecks("after the pause", newLogin(), "active", []*instance{p})()
	s.resume(p)
}
