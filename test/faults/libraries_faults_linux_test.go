//go:build long

package faults_test

import (
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/test/internal/harness"
)

// recovery is how long after a restore a library may refuse good tokens. It takes a write for lost after 5 s, and then
// repeats it.
const recovery = 10 * time.Second

// stall stops the applications: beyond their timeout, beyond max_lag, and until all that they know is stale.
func (s *librarySite) stall() bool {
	stopped := true
	for _, length := range []time.Duration{1300 * time.Millisecond, maxLag + time.Second, s.outlast} {
		stopped = s.stallFor(length) && stopped
	}
	return stopped
}

// stallFor stops each application while it has calls under way, and revokes a token that all have in their caches. A
// check that waits for them when they resume must not get a verdict that is older than max_lag.
func (s *librarySite) stallFor(length time.Duration) bool {
	t := s.T
	t.Helper()
	id := fmt.Sprint("stalled-", s.judge.Now())
	s.accepted(id, s.processes)
	var stopping sync.WaitGroup
	good := make([]func() (revocation.Status, error), len(s.processes))
	for i, p := range s.processes {
		stopping.Go(func() {
			good[i] = p.beginCheck(fmt.Sprint("good-", id))
			time.Sleep(rand.N(2 * time.Millisecond)) // to meet the call in any of its phases
			p.signal(t, syscall.SIGSTOP)
		})
	}
	stopping.Wait()
	resume := sync.OnceFunc(func() {
		for _, p := range s.processes {
			p.signal(t, syscall.SIGCONT)
		}
	})
	defer resume() // the load cannot end otherwise
	s.Until("a majority revokes "+id, func() error {
		_, err := s.Revoke(t.Context(), s.Nodes[0], id, nil)
		return err
	})
	time.Sleep(length) // for which they stand still
	stopped := true
	revoked := make([]func() (revocation.Status, error), len(s.processes))
	for i, p := range s.processes {
		stopped = stopped && harness.IsStopped(p.cmd.Process.Pid)
		revoked[i] = p.beginCheck(id)
	}
	resume()
	for i, p := range s.processes {
		if v, err := good[i](); v != revocation.Active {
			t.Errorf("%s: after a stall of %s, a good token is %s: %v", p.name, length, v, err)
		}
		if v, err := revoked[i](); length > maxLag && v != revocation.Revoked {
			t.Errorf("%s: after a stall of %s, a token that was revoked meanwhile is %s: %v", p.name, length, v, err)
		}
	}
	time.Sleep(time.Second) // for the load
	return stopped
}

// accepted waits until the processes accept a token.
func (s *librarySite) accepted(id string, processes []*libraryProcess) {
	s.T.Helper()
	for _, p := range processes {
		s.Until(p.name+" accepts "+id, func() error { return p.expect(id, revocation.Active) })
	}
}

// restore loses all nodes, and restores a backup on one of them as docs/operations/maintain.md says. Just before, a quiet
// process of each library logs a user out. No call has confirmed that write, so the library must repeat it.
func (s *librarySite) restore(m *harness.Member) bool {
	t := s.T
	t.Helper()
	var quiet []*libraryProcess
	for _, command := range s.commands {
		p := s.launch(command, fmt.Sprint("quiet-", s.judge.Now().Round(time.Second)), s.near)
		defer p.kill()
		quiet = append(quiet, p)
	}
	backedUp := s.judge.Now()
	s.backUp(m, "today.backup")
	witness := fmt.Sprint("witness-", backedUp)
	_, err := s.Revoke(t.Context(), m, witness, nil)
	s.must(err)
	for _, p := range quiet {
		s.must(p.logout(t.Context(), p.name, false))
	}

	outageEnds, lossEnds := s.beginPeriod(&s.outages, s.judge.Now()), s.beginPeriod(&s.discarded, backedUp)
	for _, node := range s.Nodes {
		s.killed(node)
	}
	ring, err := os.ReadFile(s.path(m.Name + "/fingerprint.ring"))
	if s.rekeyed {
		s.must(err)
	}
	for _, node := range s.Nodes {
		s.erase(node)
	}
	if s.rekeyed {
		s.must(errors.Join(os.Mkdir(s.path(m.Name), 0o700), os.WriteFile(s.path(m.Name+"/fingerprint.ring"), ring, 0o600)))
	}
	s.run("restore", "today.backup", "--node-name", m.Name, "--data-dir", s.Home, "--key-file", "fingerprint.key")
	time.Sleep(downtime) // for which the cluster is down
	lossEnds(s.judge.Now())
	for _, node := range s.Nodes {
		s.started(node)
	}
	s.whole()
	recovered := s.judge.Now() + recovery
	outageEnds(recovered)

	var recovering sync.WaitGroup
	for _, p := range quiet {
		recovering.Go(func() { s.recovers(p, recovered) })
	}
	recovering.Wait()
	for _, p := range quiet {
		s.refuses(s.apps[0], p.name)
	}
	return s.processes[0].expect(witness, revocation.Active) == nil
}

// recovers watches a process whose logout, of the token with its own name, is lost. It must never accept that token,
// and must accept others from the given time on.
func (s *librarySite) recovers(p *libraryProcess, from time.Duration) {
	for ; s.judge.Now() < from+2*time.Second; time.Sleep(libraryPause) { // the rate of the load
		if p.expect(p.name, revocation.Active) == nil {
			s.T.Errorf("%s accepts the token of its lost logout", p.name)
			return
		}
		began := s.judge.Now()
		if err := p.expect("good", revocation.Active); err != nil && began > from {
			s.T.Errorf("%s refuses other users more than %s after the restore: %v", p.name, recovery, err)
			return
		}
	}
}

// beginPeriod adds a period without an end to a list, and returns the function that sets its end.
func (s *librarySite) beginPeriod(periods *[]period, from time.Duration) func(to time.Duration) {
	s.restoring.Lock()
	defer s.restoring.Unlock()
	i := len(*periods)
	*periods = append(*periods, period{from, math.MaxInt64})
	return func(to time.Duration) {
		s.restoring.Lock()
		defer s.restoring.Unlock()
		(*periods)[i].to = to
	}
}

func (s *librarySite) backUp(m *harness.Member, name string) {
	s.T.Helper()
	res, err := m.HTTP.Post("https://"+s.hosts[m].At(7950)+"/backup", "", nil)
	s.must(err)
	defer res.Body.Close()
	data, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK {
		s.T.Fatalf("backup of %s: %s: %v: %.200q", m.Name, res.Status, err, data)
	}
	s.must(os.WriteFile(s.path(name), data, 0o600))
}
