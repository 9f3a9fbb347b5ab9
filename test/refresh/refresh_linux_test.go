//go:build long

package refresh_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// refreshRun is a cluster of three nodes whose clocks differ, and the sessions that renew at it.
type refreshRun struct {
	*faultlab.Network
	rng      *rand.Rand // for the faults
	seed     uint64
	sessions []*userSession // since the last judgement
	begun    uint64         // the number of sessions so far
}

// refreshSetting returns the number in an environment variable, or usual if it is not set.
func refreshSetting(t *testing.T, name string, usual uint64) uint64 {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return usual
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s = %q, want a number: %v", name, text, err)
	}
	return n
}

// newRefreshRun starts three nodes with different clocks. The program must have the tag faults.
func newRefreshRun(t *testing.T, program string) *refreshRun {
	t.Helper()
	seed := refreshSetting(t, "REVOKD_REFRESH_SEED", 1)
	t.Logf("REVOKD_REFRESH_SEED=%d", seed)
	w := faultlab.NewNetworkOf(t, 3, program, true, "--ack-timeout", "2s") // so that calls give up within a fault
	r := &refreshRun{Network: w, rng: rand.New(rand.NewPCG(seed, 0)), seed: seed}
	for i, m := range r.Nodes {
		r.Fault(m, "clock="+(time.Duration(i-1)*clockSkew/2).String())
	}
	r.Form()
	return r
}

// during starts sessions while f runs, and waits for their ends. Each session plays one of the stories.
func (r *refreshRun) during(stories []func(*userSession), f func()) {
	ctx, stop := context.WithCancel(r.T.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(25 * time.Millisecond) { // the rate of logins
			r.begun++
			s := &userSession{
				w: r.Network, id: fmt.Sprint("s", r.begun), rng: rand.New(rand.NewPCG(r.seed, r.begun)),
				grace: shortGrace, began: time.Now(), login: time.Now().Unix() - 60,
			}
			r.sessions = append(r.sessions, s)
			story := stories[r.begun%uint64(len(stories))]
			running.Go(func() { story(s) })
		}
	})
	f()
}

// judge returns the sessions whose calls the model does not allow, and counts the answers of all.
func (r *refreshRun) judge() (illegal []*userSession, answers map[string]int) {
	answers = map[string]int{}
	for _, s := range r.sessions {
		switch judgeSession(s.calls, s.grace, clockSkew) {
		case porcupine.Illegal:
			illegal = append(illegal, s)
		case porcupine.Unknown:
			r.T.Errorf("%s cannot be judged in a minute:\n%s", s.id, describeCalls(s.calls))
		}
		for _, c := range s.calls {
			answers[fmt.Sprint(c.kind, " ", c.answer)]++
		}
	}
	r.sessions = nil
	return illegal, answers
}

// refreshFaultTime is how long a fault lasts. It is shorter than [faultlab.Staleness], so only a fresh read notices a
// partition.
const refreshFaultTime = 2500 * time.Millisecond

// cut applies the drop rules that how returns, for refreshFaultTime. weak is the host of one random node.
func (r *refreshRun) cut(how func(weak, others []*netlab.Host) map[*netlab.Host][]string) {
	var hosts []*netlab.Host
	for _, i := range r.rng.Perm(len(r.Nodes)) {
		hosts = append(hosts, r.Hosts[r.Nodes[i]])
	}

	rules := how(hosts[:1], hosts[1:])
	for h, dropped := range rules {
		h.Drop(dropped...)
	}
	time.Sleep(refreshFaultTime) // for which the network is broken
	for h := range rules {
		h.Heal()
	}
}

// crash kills some nodes, and starts them again after a while.
func (r *refreshRun) crash(n int, away time.Duration) {
	chosen := r.rng.Perm(len(r.Nodes))[:n]
	for _, i := range chosen {
		r.Kill(r.Nodes[i])
	}
	time.Sleep(away) // for which they are gone

	var starting sync.WaitGroup
	for _, i := range chosen {
		starting.Go(func() { r.Boot(r.Nodes[i]) })
	}
	starting.Wait()
	if r.T.Failed() {
		r.T.FailNow()
	}
}

// refreshFaults are the faults of successive rounds.
var refreshFaults = []func(*refreshRun){
	func(r *refreshRun) { r.cut(faultlab.Partition) },
	func(r *refreshRun) { r.crash(1, refreshFaultTime) },
	func(r *refreshRun) { r.cut(faultlab.OneWayPartition) },
	func(r *refreshRun) { r.crash(3, 0) },
	func(r *refreshRun) {
		r.cut(func(weak, others []*netlab.Host) map[*netlab.Host][]string {
			return faultlab.Partition(weak, others[:1])
		})
	},
	func(r *refreshRun) { r.crash(2, surelyLate+refreshFaultTime) },
	func(r *refreshRun) {
		r.cut(func(weak, others []*netlab.Host) map[*netlab.Host][]string {
			return faultlab.OneWayPartition(others, weak)
		})
	},
}

// The model judges the histories of owners in several tabs, thieves and logouts, while nodes with different clocks are
// cut off and killed. REVOKD_REFRESH_ROUNDS is the number of faults.
func TestRefresh(t *testing.T) {
	r := newRefreshRun(t, harness.Program(t, "faults"))
	rounds := int(refreshSetting(t, "REVOKD_REFRESH_ROUNDS", 4))
	r.during([]func(*userSession){ownerAlone, slowTab, lateThief, quickThief, loggedOut}, func() {
		for round := range rounds {
			time.Sleep(300 * time.Millisecond) // load on a whole cluster
			refreshFaults[round%len(refreshFaults)](r)
			r.Until("all have found each other", r.Connected)
		}
	})

	sessions := len(r.sessions)
	illegal, answers := r.judge()
	t.Logf("%d faults, %d sessions, answers: %s", rounds, sessions, faultlab.FormatCounts(answers))
	for _, s := range illegal[:min(len(illegal), 3)] {
		t.Errorf("%s is one of %d sessions that break the promise:\n%s", s.id, len(illegal), describeCalls(s.calls))
	}

	for _, answer := range []string{
		"Rotate granted", "Rotate reused", "Rotate revoked", "Rotate refused", "Rotate lost", "Check revoked",
	} {
		if answers[answer] == 0 {
			t.Errorf("no answer was %q, so the run shows too little", answer)
		}
	}
}

// findsMutant runs nodes with a known bug until the model rejects a history. The story and the fault trigger the bug.
func findsMutant(t *testing.T, mutant string, story func(*userSession), fault func(*refreshRun)) {
	t.Run(mutant, func(t *testing.T) {
		r := newRefreshRun(t, harness.Mutant(t, mutant, "faults"))
		r.Until("the model refuses a history with "+mutant, func() error {
			r.during([]func(*userSession){story}, func() { fault(r) })
			illegal, answers := r.judge()
			if len(illegal) == 0 {
				return fmt.Errorf("answers: %s", faultlab.FormatCounts(answers))
			}
			t.Logf("%d sessions break the promise, such as\n%s", len(illegal), describeCalls(illegal[0].calls))
			return nil
		})
	})
}

func noFault(*refreshRun) { time.Sleep(300 * time.Millisecond) } // for a dozen logins

// The model catches planted bugs: a rotation without a grace period, and one that ignores auth_time.
func TestRefreshFindsMutants(t *testing.T) {
	findsMutant(t, "rotate-no-grace", ownerAlone, noFault)
	findsMutant(t, "rotate-no-auth-time", loggedOut, noFault)
}
