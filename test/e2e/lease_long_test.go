//go:build unix && long

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/test/internal/harness"
)

const (
	// slowestLogout is the limit for a logout after a node or a replica has failed.
	slowestLogout = 5 * time.Second
	// shortestLeaseWait is the least that is left of a healthy replica's lease. A faster logout has not waited one out.
	shortestLeaseWait = replication.LeaseTime - time.Second - replication.RenewEvery
)

// slowestDuring logs users out through each writer while do runs, and checks each token at once at the checkers. It
// returns the time of the slowest logout.
func (s *site) slowestDuring(when string, writers, checkers []*instance, do func()) time.Duration {
	ctx, cancel := context.WithCancel(s.t.Context())
	var writing sync.WaitGroup
	defer writing.Wait()
	defer cancel()

	slowest := make([]time.Duration, len(writers))
	for i, p := range writers {
		writing.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(30 * time.Millisecond) { // the rate of the load
				l := newLogin()
				slowest[i] = max(slowest[i], s.logOut(p, l))
				s.expect(when+", after a logout through "+p.name, l, "revoked", checkers)
			}
		})
	}
	do()
	cancel()
	writing.Wait()

	s.t.Logf("%s: the slowest logout took %s", when, slices.Max(slowest).Round(time.Millisecond))
	return slices.Max(slowest)
}

// writersAmong returns the processes that take writes.
func (s *site) writersAmong(all []*instance) []*instance {
	return slices.DeleteFunc(slices.Clone(all), func(p *instance) bool { return len(s.storiesOf(p)) == 0 })
}

// After any process is frozen or killed, each logout through the others succeeds within 5 s.
func TestLeaseDelaysLogoutsBriefly(t *testing.T) {
	for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} {
		t.Run(signal.String(), func(t *testing.T) {
			onBothSites(t, func(t *testing.T, s *site) {
				for _, p := range s.except() {
					when, others := fmt.Sprint(p.name, " is ", signal), s.except(p)
					slowest := s.slowestDuring(when, s.writersAmong(others), others, func() {
						s.signal(p, signal)
						time.Sleep(slowestLogout + time.Second) // so that its return helps no logout to keep the limit
						if signal == syscall.SIGSTOP {
							s.signal(p, syscall.SIGCONT)
						} else {
							s.start(p)
						}
						time.Sleep(time.Second) // until it holds a lease again
					})
					if slowest > slowestLogout {
						t.Errorf("%s: a logout took %s, want at most %s", when, slowest, slowestLogout)
					}
				}
			})
		})
	}
}

// Of several replicas that are killed, only the first makes a logout wait for a full lease.
func TestLeaseOfCrashLoopCostsOneLongWait(t *testing.T) {
	s := newSite(t)
	s.shortenLeases()
	for i := range 5 {
		p := s.anotherReplica()
		s.start(p)
		s.awaitLease(p, "short expired", func() {})
		p.Kill()
		l := newLogin()
		if took := s.logOut(s.nodes[i%len(s.nodes)], l); took >= shortestLeaseWait {
			t.Errorf("the logout after crash %d took %s, want less than %s", i, took, shortestLeaseWait)
		}
		s.expect("after a crash", l, "revoked", s.except())
	}
}

// No logout waits out a lease while nodes, applications, sidecars and gateways stop in good order and start again.
func TestLeaseIsReturnedInRollingRestart(t *testing.T) {
	onBothSites(t, func(t *testing.T, s *site) {
		for _, p := range s.except() {
			when, others := p.name+" restarts", s.except(p)
			slowest := s.slowestDuring(when, s.writersAmong(others), others, func() {
				s.stop(p)
				s.start(p)
			})
			if slowest >= shortestLeaseWait {
				t.Errorf("%s: a logout took %s, want less than %s", when, slowest, shortestLeaseWait)
			}
		}
	})
}

// Without a quorum, all go on from memory until they are stale: they accept good tokens, and reject revoked ones.
func TestLeaseEndsInOutage(t *testing.T) {
	for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL, syscall.SIGTERM} {
		for _, failed := range []int{2, 3} {
			t.Run(fmt.Sprint(failed, " nodes are ", signal), func(t *testing.T) {
				s, revoked := newSite(t), newLogin()
				s.logOut(s.nodes[0], revoked)
				others := s.except(s.nodes[:failed]...)
				s.expect("before the outage", revoked, "revoked", others)
				for _, n := range s.nodes[:failed] {
					s.signal(n, signal)
				}

				// A filter cannot tell a revoked token from a false positive.
				exact := slices.DeleteFunc(slices.Clone(others), func(p *instance) bool { return p.name == "filter" })
				var took []time.Duration
				for began := time.Now(); time.Since(began) < 4*replication.LeaseTime; {
					when, asked := fmt.Sprint(time.Since(began), " into the outage"), time.Now()
					s.expect(when, newLogin(), "active", others)
					s.expect(when, revoked, "revoked", exact)
					took = append(took, time.Since(asked))
					time.Sleep(50 * time.Millisecond) // the rate of the load
				}
				t.Logf("a round of checks took %s", harness.Quantiles(took))
			})
		}
	}
}

// A node that stops keeps its sessions for the writes that are under way, also those that the other nodes have opened.
func TestLeaseIsConfirmedToStoppingWriter(t *testing.T) {
	for name, story := range map[string]int{"API": 0, "Redis port": 4} {
		t.Run(name, func(t *testing.T) {
			s, l := newSite(t), newLogin()
			frozen, other, writer := s.nodes[0], s.nodes[1], s.nodes[2]
			for _, p := range []*instance{frozen, other} { // so that these have dialed the writer
				s.stop(p)
				s.start(p)
			}

			s.signal(frozen, syscall.SIGSTOP)
			written := make(chan error)
			go func() { written <- s.storiesOf(writer)[story][0].do(l) }()
			harness.WaitFor(t, "the write is stored", func() error {
				if got := s.checksOf(writer)[0].ask(l); !strings.HasPrefix(got, "revoked") {
					return fmt.Errorf("the token is %s", got)
				}
				return nil
			})
			s.signal(writer, syscall.SIGTERM)
			harness.WaitFor(t, "the writer takes no more calls", func() error {
				if _, _, err := s.get(writer, "/healthz", l); err == nil {
					return errors.New("it does")
				}
				return nil
			})
			s.signal(frozen, syscall.SIGCONT)

			resumed := time.Now()
			if err := <-written; err != nil || time.Since(resumed) >= shortestLeaseWait {
				t.Fatalf("the write = %v after %s, want success within %s", err, time.Since(resumed), shortestLeaseWait)
			}
			s.expect("after the write", l, "revoked", []*instance{frozen, other})
		})
	}
}
