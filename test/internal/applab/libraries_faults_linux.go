//go:build long

package applab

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

// Stall stops the applications: beyond their timeout, beyond max_lag, and until all that they know is stale.
func (s *LibrarySite) Stall() bool {
	stopped := true
	for _, length := range []time.Duration{1300 * time.Millisecond, maxLag + time.Second, s.Outlast} {
		stopped = s.stallFor(length) && stopped
	}
	return stopped
}

// stallFor stops each application while it has calls under way, and revokes a token that all have in their caches. A
// check that waits for them when they resume must not get a verdict that is older than max_lag.
func (s *LibrarySite) stallFor(length time.Duration) bool {
	t := s.T
	t.Helper()
	id := fmt.Sprint("stalled-", s.Judge.Now())
	s.Accepted(id, s.processes)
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
			t.Errorf("%s: after a stall of %s, a good token is %s: %v", p.Name, length, v, err)
		}
		if v, err := revoked[i](); length > maxLag && v != revocation.Revoked {
			t.Errorf("%s: after a stall of %s, a token that was revoked meanwhile is %s: %v", p.Name, length, v, err)
		}
	}
	time.Sleep(time.Second) // for the load
	return stopped
}

// Accepted waits until the processes accept a token.
func (s *LibrarySite) Accepted(id string, processes []*LibraryProcess) {
	s.T.Helper()
	for _, p := range processes {
		s.Until(p.Name+" accepts "+id, func() error { return p.Expect(id, revocation.Active) })
	}
}

// Restore loses all nodes, and restores a backup on one of them as docs/operations/maintain.md says. Just before, a quiet
// process of each library logs a user out. No call has confirmed that write, so the library must repeat it.
func (s *LibrarySite) Restore(m *harness.Member) bool {
	t := s.T
	t.Helper()
	var quiet []*LibraryProcess
	for _, command := range s.Commands {
		p := s.Launch(command, fmt.Sprint("quiet-", s.Judge.Now().Round(time.Second)), s.Near)
		defer p.Kill()
		quiet = append(quiet, p)
	}
	backedUp := s.Judge.Now()
	s.backUp(m, "today.backup")
	witness := fmt.Sprint("witness-", backedUp)
	_, err := s.Revoke(t.Context(), m, witness, nil)
	s.Must(err)
	for _, p := range quiet {
		s.Must(p.EndSession(t.Context(), p.Name, false))
	}

	outageEnds, lossEnds := s.beginPeriod(&s.outages, s.Judge.Now()), s.beginPeriod(&s.discarded, backedUp)
	for _, node := range s.Nodes {
		s.Killed(node)
	}
	ring, err := os.ReadFile(s.Path(m.Name + "/fingerprint.ring"))
	if s.rekeyed {
		s.Must(err)
	}
	for _, node := range s.Nodes {
		s.erase(node)
	}
	if s.rekeyed {
		s.Must(errors.Join(os.Mkdir(s.Path(m.Name), 0o700), os.WriteFile(s.Path(m.Name+"/fingerprint.ring"), ring, 0o600)))
	}
	s.Run("restore", "today.backup", "--node-name", m.Name, "--data-dir", s.Home, "--key-file", "fingerprint.key")
	time.Sleep(downtime) // for which the cluster is down
	lossEnds(s.Judge.Now())
	for _, node := range s.Nodes {
		s.Started(node)
	}
	s.Whole()
	recovered := s.Judge.Now() + recovery
	outageEnds(recovered)

	var recovering sync.WaitGroup
	for _, p := range quiet {
		recovering.Go(func() { s.recovers(p, recovered) })
	}
	recovering.Wait()
	for _, p := range quiet {
		s.refuses(s.Apps[0], p.Name)
	}
	return s.processes[0].Expect(witness, revocation.Active) == nil
}

// recovers watches a process whose logout, of the token with its own name, is lost. It must never accept that token,
// and must accept others from the given time on.
func (s *LibrarySite) recovers(p *LibraryProcess, from time.Duration) {
	for ; s.Judge.Now() < from+2*time.Second; time.Sleep(LibraryPause) { // the rate of the load
		if p.Expect(p.Name, revocation.Active) == nil {
			s.T.Errorf("%s accepts the token of its lost logout", p.Name)
			return
		}
		began := s.Judge.Now()
		if err := p.Expect("good", revocation.Active); err != nil && began > from {
			s.T.Errorf("%s refuses other users more than %s after the restore: %v", p.Name, recovery, err)
			return
		}
	}
}

// beginPeriod adds a period without an end to a list, and returns the function that sets its end.
func (s *LibrarySite) beginPeriod(periods *[]period, from time.Duration) func(to time.Duration) {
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

func (s *LibrarySite) backUp(m *harness.Member, name string) {
	s.T.Helper()
	res, err := m.HTTP.Post("https://"+s.Hosts[m].At(7950)+"/backup", "", nil)
	s.Must(err)
	defer res.Body.Close()
	data, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK {
		s.T.Fatalf("backup of %s: %s: %v: %.200q", m.Name, res.Status, err, data)
	}
	s.Must(os.WriteFile(s.Path(name), data, 0o600))
}
