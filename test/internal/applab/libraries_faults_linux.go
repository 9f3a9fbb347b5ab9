//go:build long

package applab

import (
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/test/internal/harness"
)

// recovery is how long after a restore a library may refuse good tokens. It takes a write for lost after 5 s, and then
// repeats it.
const recovery = 10 * time.Second

// Stall freezes the applications three times: for longer than their timeout, than a lease, and than MaxStaleness. It
// reports whether all were seen frozen.
func (s *LibrarySite) Stall() bool {
	stopped := true
	for _, length := range []time.Duration{1300 * time.Millisecond, replication.LeaseWait, s.FaultDuration} {
		stopped = s.stallFor(length) && stopped
	}
	return stopped
}

// stallFor stops each application while it has calls under way, and revokes a token that all have in their caches. A
// check that waits for them when they resume must reject it.
func (s *LibrarySite) stallFor(length time.Duration) bool {
	t := s.T
	t.Helper()
	id := fmt.Sprint("stalled-", s.Judge.Now())
	s.AwaitAccepted(id, s.processes)

	// Freeze each process during a check of a good token.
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

	// Queue a check of the revoked token, which each process finds when it resumes.
	stopped := true
	revoked := make([]func() (revocation.Status, error), len(s.processes))
	for i, p := range s.processes {
		stopped = stopped && harness.IsStopped(p.cmd.Process.Pid)
		revoked[i] = p.beginCheck(id)
	}
	resume()

	for i, p := range s.processes {
		if v, err := good[i](); v != revocation.Active {
			t.Errorf("%s after a stall of %s: check of a good token = %s, %v, want active", p.Name, length, v, err)
		}
		if v, err := revoked[i](); v != revocation.Revoked {
			t.Errorf("%s after a stall of %s: check of a token revoked meanwhile = %s, %v, want revoked",
				p.Name, length, v, err)
		}
	}
	time.Sleep(time.Second) // for the load
	return stopped
}

// AwaitAccepted waits until the processes accept a token.
func (s *LibrarySite) AwaitAccepted(id string, processes []*LibraryProcess) {
	s.T.Helper()
	for _, p := range processes {
		s.Until(p.Name+" accepts "+id, func() error { return p.Expect(id, revocation.Active) })
	}
}

// Restore loses all nodes, and restores a backup on one of them as docs/operations/maintain.md says. Just before, a
// quiet process of each library logs a user out. No call has confirmed that write, so the library must repeat it.
func (s *LibrarySite) Restore(m *harness.Member) bool {
	t := s.T
	t.Helper()
	var quiet []*LibraryProcess
	for _, command := range s.Commands {
		p := s.Launch(command, fmt.Sprint("quiet-", s.Judge.Now().Round(time.Second)), s.Near)
		defer p.Kill()
		quiet = append(quiet, p)
	}

	// Nobody repeats the revocation of the witness, so it shows that the restore has lost the later writes.
	backedUp := s.Judge.Now()
	s.backUp(m, "today.backup")
	witness := fmt.Sprint("witness-", backedUp)
	_, err := s.Revoke(t.Context(), m, witness, nil)
	s.Must(err)
	for _, p := range quiet {
		s.Must(p.EndSession(t.Context(), p.Name, false))
	}

	// All nodes lose their data. Only the key ring is kept.
	outageEnds := s.beginPeriod(&s.outages, s.Judge.Now())
	lossEnds := s.beginPeriod(&s.discarded, backedUp)
	for _, node := range s.Nodes {
		s.Crash(node)
	}
	ring, err := os.ReadFile(s.Path(m.Name + "/fingerprint.ring"))
	if s.rekeyed {
		s.Must(err)
	}
	for _, node := range s.Nodes {
		s.erase(node)
	}
	if s.rekeyed {
		s.Must(os.Mkdir(s.Path(m.Name), 0o700))
		s.Must(os.WriteFile(s.Path(m.Name+"/fingerprint.ring"), ring, 0o600))
	}

	s.Run("restore", "today.backup", "--node-name", m.Name, "--data-dir", s.Home, "--key-file", "fingerprint.key")
	time.Sleep(downtime) // for which the cluster is down
	lossEnds(s.Judge.Now())
	for _, node := range s.Nodes {
		s.Restart(node)
	}
	s.AwaitHealthy()
	recovered := s.Judge.Now() + recovery
	outageEnds(recovered)

	var recovering sync.WaitGroup
	for _, p := range quiet {
		recovering.Go(func() { s.checkRecovery(p, recovered) })
	}
	recovering.Wait()
	for _, p := range quiet {
		s.awaitRevoked(s.Apps[0], p.Name)
	}
	return s.processes[0].Expect(witness, revocation.Active) == nil
}

// checkRecovery watches a process whose logout, of the token with its own name, is lost. It must never accept that
// token, and must accept others from the given time on.
func (s *LibrarySite) checkRecovery(p *LibraryProcess, from time.Duration) {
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
		s.T.Fatalf("POST /backup on %s = %s, %v, want 200: %.200q", m.Name, res.Status, err, data)
	}
	s.Must(os.WriteFile(s.Path(name), data, 0o600))
}
