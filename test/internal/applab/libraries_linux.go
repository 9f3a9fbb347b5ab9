//go:build long

package applab

import (
	"context"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/history"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

const (
	// LibraryStaleness is the MaxStaleness of the nodes. A library that stays with its node until that is stale
	// fails the test.
	LibraryStaleness = 12 * time.Second
	// LibraryPause is the time between two pairs of checks of a process.
	LibraryPause = 100 * time.Millisecond
)

// LibraryProcess is an application with one of the libraries, and with its default settings.
type LibraryProcess struct {
	*LibraryService
	Name     string
	reopened sync.RWMutex // held by each call, and while the client is replaced
}

// Open replaces the client, as a restart of the application would.
func (p *LibraryProcess) Open(url string) error {
	p.reopened.Lock()
	defer p.reopened.Unlock()
	return p.Do(map[string]any{"do": "create", "url": url, "follower": true, "frozen": false, "wait": true})
}

// beginCheck sends a check, and returns a function that waits for its verdict.
func (p *LibraryProcess) beginCheck(id string) func() (revocation.Status, error) {
	wait := p.Send(map[string]any{"do": "check", "token": appToken(id)})
	return func() (revocation.Status, error) {
		verdict, err := wait()
		switch {
		case err != nil:
			return revocation.Unknown, err
		case verdict == "active":
			return revocation.Active, nil
		case verdict == "revoked":
			return revocation.Revoked, nil
		}
		return revocation.Unknown, fmt.Errorf("the verdict is %q", verdict)
	}
}

// Expect returns nil if a token has this verdict.
func (p *LibraryProcess) Expect(id string, want revocation.Status) error {
	if v, err := p.CheckToken(context.Background(), id); v != want {
		return fmt.Errorf("check of %s = %s, %v, want %s", id, v, err, want)
	}
	return nil
}

// CheckToken implements [Endpoint]. It ignores the context, because the library's own timeouts are under test.
func (p *LibraryProcess) CheckToken(_ context.Context, id string) (revocation.Status, error) {
	p.reopened.RLock()
	defer p.reopened.RUnlock()
	return p.beginCheck(id)()
}

// EndSession implements [Endpoint]. Like CheckToken, it ignores the context.
func (p *LibraryProcess) EndSession(_ context.Context, id string, everywhere bool) error {
	p.reopened.RLock()
	defer p.reopened.RUnlock()
	if everywhere {
		return p.Do(map[string]any{"do": "write", "kind": "user", "user": id})
	}
	return p.Do(map[string]any{"do": "write", "kind": "token", "token": appToken(id)})
}

// LibrarySite is a cluster whose applications use the libraries for Python, Node.js and Java.
type LibrarySite struct {
	*Site
	Commands  []string          // see [LibraryServices]
	processes []*LibraryProcess // those of Apps, in the same order
	Moving    []*LibraryProcess // those that begin each fault at one of its victims

	restoring sync.Mutex // guards what follows
	outages   []period   // without a majority, and until the libraries must have recovered
	discarded []period   // a restore has discarded the logouts that ended in them
}

// period is an interval on the judge's clock.
type period struct{ from, to time.Duration }

// NewLibrarySite starts a cluster that takes a bearer token. REVOKD_BIN may name the program.
func NewLibrarySite(t *testing.T, nodes int, seed uint64) *LibrarySite {
	t.Helper()
	return NewLibrarySiteOf(t, LibraryServices(t, 1), nodes, seed, LibraryStaleness)
}

// NewLibrarySiteOf is like [NewLibrarySite], with the given library commands and MaxStaleness.
func NewLibrarySiteOf(t *testing.T, commands []string, nodes int, seed uint64, staleness time.Duration) *LibrarySite {
	t.Helper()
	s := &LibrarySite{Commands: commands}
	program := os.Getenv("REVOKD_BIN")
	if program == "" {
		program = harness.Program(t, "")
	}
	s.Site = FormSite(faultlab.NewNetworkOf(t, nodes, program, false), seed, staleness)
	s.outageWait = 5 * time.Second
	s.AwaitHealthy()
	return s
}

// URL returns a REVOKD_URL for an application on a host. Without a balancer it begins with the given node, and the
// other addresses follow in random order.
func (s *LibrarySite) URL(from *netlab.Host, first *harness.Member) string {
	addrs := s.addresses(from)
	if i := slices.Index(addrs, s.Hosts[first].At(7950)); i > 0 {
		addrs[0], addrs[i] = addrs[i], addrs[0]
	}
	authority, _ := pem.Decode([]byte(harness.ReadFile(s.T, s.Path("tls/ca.crt"))))
	return fmt.Sprintf("https://%s@%s?ca=%s",
		s.Token(), strings.Join(addrs, ","), base64.RawURLEncoding.EncodeToString(authority.Bytes))
}

// Launch starts a process whose client has made no call yet. Its log is shown if the test fails.
func (s *LibrarySite) Launch(command, role string, h *netlab.Host) *LibraryProcess {
	t := s.T
	t.Helper()
	name := RuntimeOf(command) + "-" + role
	log, err := os.CreateTemp(s.Home, name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if text := harness.ReadFile(t, log.Name()); t.Failed() && text != "" {
			t.Logf("%s:\n%s", name, harness.Tail(text))
		}
		_ = log.Close() // only the process has written to it
	})

	p := &LibraryProcess{LibraryService: StartLibrary(t, h, command, log), Name: name}
	s.Must(p.Open(s.URL(h, s.Nodes[0])))
	return p
}

// Must ends the test if err is not nil.
func (s *LibrarySite) Must(err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

// StartLoad starts five processes for each library, and their calls. A logout takes a process to a healthy node, so
// some only check.
func (s *LibrarySite) StartLoad() {
	var writers []*Caller
	for _, command := range s.Commands {
		for _, role := range []string{"reader", "writer", "moving-reader", "moving-writer", "remote-writer"} {
			host := s.Near
			if strings.HasPrefix(role, "remote") {
				host = s.Remote
			}
			p := s.Launch(command, role, host)
			a := &Caller{Endpoint: p, Name: p.Name, remote: host == s.Remote}
			s.processes = append(s.processes, p)
			s.Apps = append(s.Apps, a)
			if strings.HasPrefix(role, "moving") {
				s.Moving = append(s.Moving, p)
			}
			if strings.HasSuffix(role, "writer") {
				writers = append(writers, a)
			}
		}
	}

	s.AwaitAnswers()
	ctx := s.WatchMachine()
	for i, a := range s.Apps {
		s.Working.Go(func() { s.CheckLoop(ctx, a, rand.New(rand.NewPCG(s.Seed, uint64(1+i)))) })
	}
	for _, a := range writers {
		s.Working.Go(func() { s.logouts(ctx, a) })
	}
}

// overlaps reports whether one of the periods touches the time from from to to.
func (s *LibrarySite) overlaps(periods *[]period, from, to time.Duration) bool {
	s.restoring.Lock()
	defer s.restoring.Unlock()
	return slices.ContainsFunc(*periods, func(p period) bool { return from <= p.to && p.from <= to })
}

// recordCall records the result of a call, unless the application is remote or the call overlaps an outage.
func (s *LibrarySite) recordCall(call history.Call, a *Caller, began time.Duration, err error) {
	if !a.remote && !s.overlaps(&s.outages, began, s.Judge.Now()) {
		s.calls.Ended(call, a.Name, began, err)
	}
}

// inForce returns when a majority acknowledged a logout. It returns false if none has, or if a restore has discarded
// it.
func (s *LibrarySite) inForce(mk faultlab.Mark) (time.Duration, bool) {
	outcome, at := mk.Outcome()
	return at, outcome == history.Quorum && !s.overlaps(&s.discarded, at, at)
}

// pickRecent returns a token, most of the time one whose logout is imminent or recent. So libraries have it in their
// caches when it is revoked.
func (s *LibrarySite) pickRecent(rng *rand.Rand) (faultlab.Mark, bool) {
	s.Mu.RLock()
	defer s.Mu.RUnlock()
	n := len(s.Marks)
	if n == 0 {
		return faultlab.Mark{}, false
	}
	return s.Marks[n-1-rng.IntN(min(n, []int{10, 80, n}[rng.IntN(3)]))], true
}

// CheckLoop checks a good token and one that is logged out sooner or later, until ctx ends.
func (s *LibrarySite) CheckLoop(ctx context.Context, a *Caller, rng *rand.Rand) {
	for ; ctx.Err() == nil; time.Sleep(LibraryPause) { // the rate of the load
		id, began := fmt.Sprint("regular-", rng.IntN(10)), s.Judge.Now()
		if rng.IntN(2) == 0 {
			id = faultlab.Innocent(rng) // not in the cache
		}
		v, err := s.Verdict(a, id)
		s.record(a, func(seen *history.Replica) { seen.Innocent(id, v) })
		s.recordCall(history.GoodCheck, a, began, err)
		if err != nil {
			a.unknown.Add(1)
		}

		if mk, ok := s.pickRecent(rng); ok {
			s.checkMark(a, mk)
		}
	}
}

// checkMark is like [Site.CheckMark], but leaves out the logouts that a restore has discarded.
func (s *LibrarySite) checkMark(a *Caller, mk faultlab.Mark) {
	began := s.Judge.Now()
	v, _ := s.Verdict(a, mk.ID) // Unknown refuses the token too
	ended := s.Judge.Now()
	if at, inForce := s.inForce(mk); !inForce && s.overlaps(&s.discarded, at, at) {
		return
	}
	s.record(a, func(seen *history.Replica) {
		seen.Restarted() // a library holds no records, so its next node may lack one whose write has not returned
		seen.Saw(mk.Revocation, began, ended, v)
	})
}

// logouts logs users in and out until ctx ends. The application must refuse the token from then on.
func (s *LibrarySite) logouts(ctx context.Context, a *Caller) {
	for i := 0; ctx.Err() == nil; i++ {
		mk := s.Attempt("", fmt.Sprint(a.Name, "-", i), s.Judge.Now()+12*time.Hour)
		_, _ = s.Verdict(a, mk.ID)          // puts it into the cache
		time.Sleep(rand.N(2 * logoutPause)) // the rate of the load

		began := s.Judge.Now()
		err := a.EndSession(ctx, mk.ID, i%2 == 0)
		s.recordCall(history.Logout, a, began, err)
		if err != nil {
			s.Judge.End(mk.Revocation, history.Unsure)
			continue
		}
		s.Judge.End(mk.Revocation, history.Quorum)
		for range witnesses {
			other := s.Apps[rand.N(len(s.Apps))]
			s.Working.Go(func() { s.checkMark(other, mk) })
		}

		v, _ := s.Verdict(a, mk.ID)
		if _, inForce := s.inForce(mk); v == revocation.Active && inForce {
			s.T.Errorf("%s: %s accepts %s after its own logout", s.Judge.Now(), a.Name, mk.ID)
		}
	}
}

// AwaitEnforced waits until each application refuses a sample of the tokens whose logouts are in force.
func (s *LibrarySite) AwaitEnforced(rng *rand.Rand) {
	s.T.Helper()
	for _, a := range s.Apps {
		for _, mk := range s.Marks {
			if _, inForce := s.inForce(mk); inForce && rng.IntN(len(s.Marks)) < 200 {
				s.awaitRevoked(a, mk.ID)
			}
		}
	}
}
