//go:build long

package faults_test

import (
	"context"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/history"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

const (
	// libraryStaleness is the MaxStaleness of the nodes. It is well above libraryBound, so a library that stays with its
	// node until that is stale fails the test.
	libraryStaleness = 12 * time.Second
	maxLag           = 2500 * time.Millisecond // the default of the libraries
	// libraryBound is how long a library that reaches a majority may accept a revoked token. A node that is cut off says
	// so after 4 s. The library hears that within max_lag, and has its timeout to find another node.
	libraryBound = 4*time.Second + maxLag + time.Second
	// libraryPause is the time between two pairs of checks of a process.
	libraryPause = 100 * time.Millisecond
)

// libraryProcess is an application with one of the libraries, and with its default settings.
type libraryProcess struct {
	*libraryService
	name     string
	reopened sync.RWMutex // held by each call, and while the client is replaced
}

// open replaces the client, as a restart of the application would.
func (p *libraryProcess) open(url string) error {
	p.reopened.Lock()
	defer p.reopened.Unlock()
	return p.do(map[string]any{"do": "create", "url": url, "follower": true, "frozen": false, "wait": true})
}

// beginCheck sends a check, and returns a function that waits for its verdict.
func (p *libraryProcess) beginCheck(id string) func() (revocation.Status, error) {
	wait := p.send(map[string]any{"do": "check", "token": appToken(id)})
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

// expect returns nil if a token has this verdict.
func (p *libraryProcess) expect(id string, want revocation.Status) error {
	if v, err := p.check(context.Background(), id); v != want {
		return fmt.Errorf("%s is %s: %v", id, v, err)
	}
	return nil
}

// check and logout ignore the context: the library's own timeouts are under test.
func (p *libraryProcess) check(_ context.Context, id string) (revocation.Status, error) {
	p.reopened.RLock()
	defer p.reopened.RUnlock()
	return p.beginCheck(id)()
}

func (p *libraryProcess) logout(_ context.Context, id string, everywhere bool) error {
	p.reopened.RLock()
	defer p.reopened.RUnlock()
	if everywhere {
		return p.do(map[string]any{"do": "write", "kind": "user", "user": id})
	}
	return p.do(map[string]any{"do": "write", "kind": "token", "token": appToken(id)})
}

// librarySite is a cluster whose applications use the libraries for Python, Node.js and Java.
type librarySite struct {
	*site
	commands  []string
	processes []*libraryProcess // of s.apps, in the same order
	moving    []*libraryProcess // those that begin each fault at one of its victims

	restoring sync.Mutex // guards what follows
	outages   []period   // without a majority, and until the libraries must have recovered
	discarded []period   // a restore has discarded the logouts that ended in them
}

// period is on the clock of the judge.
type period struct{ from, to time.Duration }

// newLibrarySite starts a cluster that takes a bearer token. REVOKD_BIN may name the program.
func newLibrarySite(t *testing.T, nodes int, seed uint64) *librarySite {
	t.Helper()
	return newLibrarySiteOf(t, libraryServices(t, 1), nodes, seed, libraryStaleness)
}

func newLibrarySiteOf(t *testing.T, commands []string, nodes int, seed uint64, staleness time.Duration) *librarySite {
	t.Helper()
	s := &librarySite{commands: commands}
	program := os.Getenv("REVOKD_BIN")
	if program == "" {
		program = harness.Program(t, "")
	}
	s.site = formSite(newNetworkOf(t, nodes, program, false), seed, staleness)
	s.outageWait = 5 * time.Second
	s.whole()
	return s
}

// url returns a REVOKD_URL for an application on a host. Without a balancer it begins with the given node, and the
// other addresses follow in random order.
func (s *librarySite) url(from *netlab.Host, first *harness.Member) string {
	addrs := s.addresses(from)
	if i := slices.Index(addrs, s.hosts[first].At(7950)); i > 0 {
		addrs[0], addrs[i] = addrs[i], addrs[0]
	}
	authority, _ := pem.Decode([]byte(harness.ReadFile(s.T, s.path("tls/ca.crt"))))
	return fmt.Sprintf("https://%s@%s?ca=%s",
		s.token(), strings.Join(addrs, ","), base64.RawURLEncoding.EncodeToString(authority.Bytes))
}

// launch starts a process whose client has made no call yet. Its log is shown if the test fails.
func (s *librarySite) launch(command, role string, h *netlab.Host) *libraryProcess {
	t := s.T
	t.Helper()
	name := runtimeOf(command) + "-" + role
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
	p := &libraryProcess{libraryService: startLibrary(t, h, command, log), name: name}
	s.must(p.open(s.url(h, s.Nodes[0])))
	return p
}

func (s *librarySite) must(err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

// start starts five processes for each library, and their calls. A logout takes a process to a healthy node, so
// some only check.
func (s *librarySite) start() {
	var writers []*caller
	for _, command := range s.commands {
		for _, role := range []string{"reader", "writer", "moving-reader", "moving-writer", "remote-writer"} {
			host := s.near
			if strings.HasPrefix(role, "remote") {
				host = s.remote
			}
			p := s.launch(command, role, host)
			a := &caller{endpoint: p, name: p.name, remote: host == s.remote}
			s.processes, s.apps = append(s.processes, p), append(s.apps, a)
			if strings.HasPrefix(role, "moving") {
				s.moving = append(s.moving, p)
			}
			if strings.HasSuffix(role, "writer") {
				writers = append(writers, a)
			}
		}
	}
	s.answer()
	ctx := s.watch()
	for i, a := range s.apps {
		s.working.Go(func() { s.checks(ctx, a, rand.New(rand.NewPCG(s.seed, uint64(1+i)))) })
	}
	for _, a := range writers {
		s.working.Go(func() { s.logouts(ctx, a) })
	}
}

// overlaps reports whether one of the periods touches the time from from to to.
func (s *librarySite) overlaps(periods *[]period, from, to time.Duration) bool {
	s.restoring.Lock()
	defer s.restoring.Unlock()
	return slices.ContainsFunc(*periods, func(p period) bool { return from <= p.to && p.from <= to })
}

// called notes the end of a call, if it had to succeed.
func (s *librarySite) called(call history.Call, a *caller, began time.Duration, err error) {
	if !a.remote && !s.overlaps(&s.outages, began, s.judge.Now()) {
		s.calls.Ended(call, a.name, began, err)
	}
}

// inForce returns when a majority acknowledged a logout. It returns false if none has, or if a restore has discarded it.
func (s *librarySite) inForce(mk mark) (time.Duration, bool) {
	outcome, at := mk.Outcome()
	return at, outcome == history.Quorum && !s.overlaps(&s.discarded, at, at)
}

// pickRecent returns a token, most of the time one whose logout is imminent or recent. So libraries have it in their
// caches when it is revoked, and are asked again around the end of the bound.
func (s *librarySite) pickRecent(rng *rand.Rand) (mark, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	n := len(s.marks)
	if n == 0 {
		return mark{}, false
	}
	return s.marks[n-1-rng.IntN(min(n, []int{10, 80, n}[rng.IntN(3)]))], true
}

// checks checks a good token and one that is logged out sooner or later, until ctx ends.
func (s *librarySite) checks(ctx context.Context, a *caller, rng *rand.Rand) {
	seen := s.judge.Replica(a.name)
	late := sync.OnceFunc(func() { s.T.Errorf("%s accepts revoked tokens for more than %s", a.name, libraryBound) })
	for ; ctx.Err() == nil; time.Sleep(libraryPause) { // the rate of the load
		id, began := fmt.Sprint("regular-", rng.IntN(10)), s.judge.Now()
		if rng.IntN(2) == 0 {
			id = innocent(rng) // not in the cache
		}
		v, err := s.verdict(a, id)
		seen.Innocent(id, v)
		s.called(history.GoodCheck, a, began, err)
		if err != nil {
			a.unknown.Add(1)
		}
		mk, ok := s.pickRecent(rng)
		if !ok {
			continue
		}
		began = s.judge.Now()
		v, _ = s.verdict(a, mk.ID) // Unknown refuses the token too
		at, inForce := s.inForce(mk)
		if !inForce && s.overlaps(&s.discarded, at, at) {
			continue
		}
		// A library holds no records. Within the bound, its next node may lack one that the last had.
		seen.Restarted()
		seen.Saw(mk.Revocation, began, s.judge.Now(), v)
		if v == revocation.Active && inForce && began > at+libraryBound && !a.remote && !s.overlaps(&s.outages, at, began) {
			s.T.Logf("%s: %s accepts %s, which was revoked at %s", began, a.name, mk.ID, at)
			late()
		}
	}
}

// logouts logs users in and out until ctx ends. The application must refuse the token from then on.
func (s *librarySite) logouts(ctx context.Context, a *caller) {
	for i := 0; ctx.Err() == nil; i++ {
		mk := s.attempt("", fmt.Sprint(a.name, "-", i), s.judge.Now()+12*time.Hour)
		_, _ = s.verdict(a, mk.ID)          // puts it into the cache
		time.Sleep(rand.N(2 * logoutPause)) // the rate of the load
		began := s.judge.Now()
		err := a.logout(ctx, mk.ID, i%2 == 0)
		s.called(history.Logout, a, began, err)
		if err != nil {
			s.judge.End(mk.Revocation, history.Unsure)
			continue
		}
		s.judge.End(mk.Revocation, history.Quorum)
		v, _ := s.verdict(a, mk.ID)
		if _, inForce := s.inForce(mk); v == revocation.Active && inForce {
			s.T.Errorf("%s: %s accepts %s after its own logout", s.judge.Now(), a.name, mk.ID)
		}
	}
}

// enforce waits until each application refuses a sample of the tokens whose logouts are in force.
func (s *librarySite) enforce(rng *rand.Rand) {
	s.T.Helper()
	for _, a := range s.apps {
		for _, mk := range s.marks {
			if _, inForce := s.inForce(mk); inForce && rng.IntN(len(s.marks)) < 200 {
				s.refuses(a, mk.ID)
			}
		}
	}
}

// TestNightlyLibraries is TestApplications for the libraries, with its faults and variables. It adds stalls of the
// applications and the restore of a backup. While a majority is healthy and reachable, no check of a good token fails,
// no logout fails, and no revoked token passes later than libraryBound, unless a restore has discarded its revocation.
func TestNightlyLibraries(t *testing.T) {
	var s *librarySite
	p := newProgramme(t, append(slices.Clone(setbacks),
		setback{"stall", func(*site, []*harness.Member) bool { return s.stall() }},
		setback{"restore", func(_ *site, victims []*harness.Member) bool { return s.restore(victims[0]) }},
	))
	s = newLibrarySite(t, p.nodes, p.seed)
	if slices.ContainsFunc(p.setbacks, func(b setback) bool { return b.name == "upgrade/rolling" }) {
		s.next = harness.Program(t, nextTags)
	}
	s.start()
	rng := rand.New(rand.NewPCG(p.seed, 0))
	counts, calls := s.endure(p, rng, func() []*harness.Member {
		nodes := slices.Clone(s.Nodes)
		rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		for _, p := range s.moving {
			s.must(p.open(s.url(s.near, nodes[0])))
		}
		time.Sleep(time.Second) // in which they fill their caches
		return nodes[:(len(nodes)-1)/2]
	})
	s.enforce(rng)
	faults := int64(p.rounds * len(p.setbacks))
	gate := history.Gate{Acknowledged: 2 * faults, Checks: 100 * faults, Judged: 20 * (faults - 1)}
	if err := errors.Join(counts.Valid(gate), calls.Valid()); err != nil {
		t.Error(err)
	}
}
