//go:build long

// Package applab runs applications beside a cluster of package faultlab, and counts the calls that fail. A [Site] has
// Go clients and a sidecar; a [LibrarySite] adds the libraries for other languages.
package applab

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/history"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

const (
	// FollowerCount is the number of Go clients that always reach a majority in TestApplications.
	FollowerCount = 30
	// AppStaleness is the MaxStaleness of nodes and followers. The default would leave a follower more time to find
	// another node, but each fault would have to last for half a minute.
	AppStaleness = 6 * time.Second
	// CallDeadline is how long a check may take.
	CallDeadline = 3 * time.Second
	// logoutDeadline is how long a logout may take. It may have to wait out the lease of a node that has failed.
	logoutDeadline = 5 * time.Second
	// RequestPause is the time between the checks of one application.
	RequestPause = 50 * time.Millisecond
	// logoutPause is the average time between its logouts.
	logoutPause = 2 * time.Second
	// witnesses is how many applications check a token as soon as its logout has returned.
	witnesses = 4
)

// FirstLogin is the time of issue of all tokens, so a logout of a user catches them however late they are checked.
var FirstLogin = time.Now().Add(-time.Minute)

// Endpoint is the client through which an application uses revokd. A token has its id in every claim.
type Endpoint interface {
	// CheckToken returns the verdict, and its cause if it is Unknown.
	CheckToken(ctx context.Context, id string) (revocation.Status, error)
	// EndSession revokes one token, or all tokens of its user. It returns nil if a majority has acknowledged that.
	EndSession(ctx context.Context, id string, everywhere bool) error
}

// GoFollower is an application with the Go client.
type GoFollower struct{ *replica.Client }

// AppClaims returns the claims of a token that has the id in each of them.
func AppClaims(id string) *revocation.Claims {
	c := faultlab.TokenNamed(harness.ClaimsOf("", FirstLogin), id)
	c.SetExpiresAt(FirstLogin.Add(23 * time.Hour).UnixMilli())
	return c
}

// CheckToken implements [Endpoint].
func (f GoFollower) CheckToken(_ context.Context, id string) (revocation.Status, error) {
	v := f.Check(AppClaims(id))
	if v.Status == revocation.Unknown {
		s := f.Status()
		return v.Status, fmt.Errorf("%s; node %q, view %s old, last error %v",
			v.Cause, s.Node, s.QuorumAge, s.LastError)
	}
	return v.Status, nil
}

// EndSession implements [Endpoint].
func (f GoFollower) EndSession(ctx context.Context, id string, everywhere bool) (err error) {
	var r replica.Receipt
	if everywhere {
		r, err = f.Revoke(ctx, replica.Match{"iss": harness.Issuer, "sub": id})
	} else {
		r, err = f.Revoke(ctx, replica.Match{"iss": harness.Issuer, "jti": id},
			replica.ExpiresAt(time.Now().Add(24*time.Hour)))
	}
	if err == nil && r.Ack < replica.AckQuorum {
		err = fmt.Errorf("only %v have confirmed it", r.Confirmed)
	}
	return err
}

// Caller is an application that checks tokens and logs users out.
type Caller struct {
	Endpoint
	Name string
	// remote: the application is cut off together with a minority. Its calls may fail, but it must not accept a revoked
	// token either.
	remote  bool
	unknown atomic.Int64 // checks of good tokens without an answer

	mu   sync.Mutex       // guards seen
	seen *history.Replica // nil before the first check
}

// Site is a cluster with applications.
type Site struct {
	*faultlab.Trial
	calls        *history.Calls
	Apps         []*Caller
	Near, Remote *netlab.Host // the hosts of the applications; Remote is cut off together with a minority
	// All applications know its address, but its machine is silent until it replaces a node.
	spare        *harness.Member
	Balancer     *balancer // nil: applications have the address of each node
	maxStaleness time.Duration
	rekeyed      bool // the cluster has a second fingerprint key
	// FaultDuration is the length of a fault that ends no connection. A follower that stays with its node is stale by
	// then.
	FaultDuration time.Duration
	// outageWait is how long a check waits for a restart, before it answers Unknown.
	outageWait time.Duration
}

// FormSite starts the nodes of a network, with this MaxStaleness. The site has no applications yet.
func FormSite(w *faultlab.Network, seed uint64, maxStaleness time.Duration) *Site {
	w.T.Helper()
	w.Args = append(w.Args, "--max-staleness", maxStaleness.String())
	s := &Site{
		spare: w.Add("spare"), Near: w.Lab.Add(), Remote: w.Lab.Add(), FaultDuration: maxStaleness + 2*time.Second,
	}
	s.maxStaleness = maxStaleness
	s.Trial = &faultlab.Trial{
		Network: w, Seed: seed, Starts: map[*harness.Member]*faultlab.Generation{},
		Judge: history.New(history.Config{
			MaxStaleness: maxStaleness, Reconnect: faultlab.Reconnect,
			Slack: faultlab.Slack, Behind: faultlab.LagAfterStart,
		}),
	}
	s.Faults.Init(s.Trial)
	for m := range w.Hosts {
		s.Starts[m] = &faultlab.Generation{}
	}

	w.WriteFile("jwt.secret", AppSecret)
	w.WriteFile("issuers.json", fmt.Sprintf(`{"issuers":[{"issuer":%q,"secret_file":"jwt.secret"}]}`, harness.Issuer))
	// The applications have a certificate and a bearer token, both with the name "sub".
	w.Run("ca", "issue", "client", "sub", "--role", "subscriber,writer", "--ca", w.Path("ca"), "--out", w.Path("tls"))
	entry := w.Run("credentials", "new", "--name", "sub", "--role", "writer,subscriber", "--issuer", harness.Issuer,
		"--out", w.Path("app.token"))
	w.WriteFile("credentials.yaml", "tokens:\n"+string(entry))
	w.Args = append(w.Args, "--credentials", w.Path("credentials.yaml"))

	s.useBalancer()
	w.Form()
	s.Hosts[s.spare].Drop(allPackets)
	return s
}

// Token returns the bearer token of the applications.
func (s *Site) Token() string { return strings.TrimSpace(harness.ReadFile(s.T, s.Path("app.token"))) }

// ClientConfig returns the configuration of an application with the Go client.
func (s *Site) ClientConfig(h *netlab.Host, name string, mode replica.Mode) replica.Config {
	s.T.Helper()
	cfg := s.Config(h, name, mode)
	cfg.Addrs = s.addresses(h)
	cfg.MaxStaleness = s.maxStaleness
	cfg.ProbeEvery = 0
	cfg.AskTimeout = CallDeadline
	if s.NeedsToken() {
		cfg.TokenFile = s.Path("app.token")
	}
	return cfg
}

// Follow adds an application with the Go client.
func (s *Site) Follow(name string, h *netlab.Host, mode replica.Mode) {
	s.T.Helper()
	cfg := s.ClientConfig(h, name, mode)
	s.Apps = append(s.Apps, &Caller{
		Endpoint: GoFollower{harness.OpenReplica(s.T, cfg)}, Name: name, remote: h == s.Remote,
	})
}

// StartLoad begins the calls of the applications.
func (s *Site) StartLoad() {
	ctx := s.WatchMachine()
	for i, a := range s.Apps {
		s.Working.Go(func() { s.checks(ctx, a, rand.New(rand.NewPCG(s.Seed, uint64(1+i)))) })
		s.Working.Go(func() { s.logouts(ctx, a) })
	}
}

// WatchMachine starts to record stalls of the machine's processors and disk, which excuse failed calls. The context
// that it returns ends with the load.
func (s *Site) WatchMachine() context.Context {
	ctx, cancel := context.WithCancel(s.T.Context())
	s.Stop = cancel
	s.calls = s.Judge.Calls()
	s.Working.Go(func() { s.watchProcessor(ctx) })
	s.Working.Go(func() { s.watchDisk(ctx) })
	return ctx
}

// watchProcessor notes when this process gets no processor. The nodes share the processors with it.
func (s *Site) watchProcessor(ctx context.Context) {
	for ctx.Err() == nil {
		began := s.Judge.Now()
		time.Sleep(10 * time.Millisecond) // only its delay is of interest
		s.calls.Waited(began)
	}
}

// watchDisk notes when the disk of the nodes is slow to sync.
func (s *Site) watchDisk(ctx context.Context) {
	file, err := os.Create(s.Path("pulse"))
	if err != nil {
		s.T.Error(err)
		return
	}
	defer file.Close()
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) { // leaves the disk to the nodes
		began := s.Judge.Now()
		_, err := file.WriteString(".")
		if err := errors.Join(err, file.Sync()); err != nil {
			s.T.Error(err)
			return
		}
		s.calls.Waited(began)
	}
}

// recordCall records the result of a call, unless the application is remote. A late success counts as a failure.
func (s *Site) recordCall(call history.Call, a *Caller, began time.Duration, err error) {
	deadline := CallDeadline
	if call == history.Logout {
		deadline = logoutDeadline
	}
	if took := s.Judge.Now() - began; err == nil && took > deadline {
		err = fmt.Errorf("it has succeeded only after %s", took)
	}
	if !a.remote {
		s.calls.Ended(call, a.Name, began, err)
	}
}

// Verdict checks a token. A call that has begun is finished, also at the end of the run.
func (s *Site) Verdict(a *Caller, id string) (revocation.Status, error) {
	ctx, cancel := context.WithTimeout(s.T.Context(), CallDeadline)
	defer cancel()
	return a.CheckToken(ctx, id)
}

// record lets do record an answer of an application.
func (s *Site) record(a *Caller, do func(seen *history.Replica)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.seen != nil:
	case a.remote:
		a.seen = s.Topology.Recorder(a.Name, s.Remote)
	default:
		a.seen = s.Topology.Recorder(a.Name, s.Near)
	}
	do(a.seen)
}

// CheckMark checks the token of a logout, and has the answer judged.
func (s *Site) CheckMark(a *Caller, mk faultlab.Mark) {
	began := s.Judge.Now()
	v, _ := s.Verdict(a, mk.ID) // Unknown refuses the token too
	ended := s.Judge.Now()
	s.record(a, func(seen *history.Replica) { seen.Saw(mk.Revocation, began, ended, v) })
}

// checks checks a good token and a revoked one in turn, until ctx ends.
func (s *Site) checks(ctx context.Context, a *Caller, rng *rand.Rand) {
	for ; ctx.Err() == nil; time.Sleep(RequestPause) { // the rate of the load
		id, began := faultlab.Innocent(rng), s.Judge.Now()
		v, err := s.Verdict(a, id)
		s.record(a, func(seen *history.Replica) { seen.Innocent(id, v) })
		s.recordCall(history.GoodCheck, a, began, err)
		if err != nil {
			a.unknown.Add(1)
		}

		if mk, ok := s.Pick(rng); ok {
			s.CheckMark(a, mk)
		}
	}
}

// logouts logs users out until ctx ends. The application must refuse the token from then on, and some others are
// asked at once.
func (s *Site) logouts(ctx context.Context, a *Caller) {
	for i := 0; ctx.Err() == nil; i++ {
		time.Sleep(rand.N(2 * logoutPause)) // the rate of the load
		mk := s.Attempt("", fmt.Sprint(a.Name, "-", i), s.Judge.Now()+12*time.Hour)
		began := s.Judge.Now()
		call, cancel := context.WithTimeout(s.T.Context(), logoutDeadline)
		err := a.EndSession(call, mk.ID, i%2 == 0)
		cancel()
		s.recordCall(history.Logout, a, began, err)
		if err != nil {
			s.Judge.End(mk.Revocation, history.Unsure)
			continue
		}
		s.Judge.End(mk.Revocation, history.Quorum)
		for range witnesses {
			other := s.Apps[rand.N(len(s.Apps))]
			s.Working.Go(func() { s.CheckMark(other, mk) })
		}
		if v, _ := s.Verdict(a, mk.ID); v == revocation.Active {
			s.T.Errorf("%s: %s accepts %s after its own logout", s.Judge.Now(), a.Name, mk.ID)
		}
	}
}

// AwaitAnswers waits until all applications accept good tokens.
func (s *Site) AwaitAnswers() {
	s.T.Helper()
	for _, a := range s.Apps {
		s.Until(a.Name+" answers", func() error {
			_, err := s.Verdict(a, "good")
			return err
		})
	}
}

// AwaitEnforced waits until each application refuses the tokens of acknowledged logouts. Those that ask over a network
// get a sample.
func (s *Site) AwaitEnforced(rng *rand.Rand) {
	s.T.Helper()
	for _, a := range s.Apps {
		f, local := a.Endpoint.(GoFollower)
		all := local && f.Status().Filter == nil
		for _, mk := range s.Marks {
			if outcome, _ := mk.Outcome(); outcome != history.Quorum || !all && rng.IntN(len(s.Marks)) >= 200 {
				continue
			}
			s.awaitRevoked(a, mk.ID)
		}
	}
}

// awaitRevoked waits until an application calls a token revoked.
func (s *Site) awaitRevoked(a *Caller, id string) {
	s.T.Helper()
	s.Until(a.Name+" refuses "+id, func() error {
		if v, err := s.Verdict(a, id); v != revocation.Revoked {
			return fmt.Errorf("%s: %v", v, err)
		}
		return nil
	})
}

// ListsFollowers returns nil if the first node lists each application as a follower with a version and a fresh view.
func (s *Site) ListsFollowers() error {
	res, err := s.Nodes[0].Admin.Nodes(s.T.Context(), connect.NewRequest(&revokdv1.NodesRequest{Followers: true}))
	if err != nil {
		return err
	}

	well := 0
	for _, n := range res.Msg.GetNodes() {
		for _, f := range n.GetFollowers().GetList() {
			young := f.GetViewAge() != nil && f.GetViewAge().AsDuration() < AppStaleness
			if young && f.GetVersion() != "" && f.GetCredential() == "sub" {
				well++
			}
		}
	}
	if well != len(s.Apps) {
		return fmt.Errorf("%d of %d: %v", well, len(s.Apps), res.Msg)
	}
	return nil
}

// Plan says which disruptions a site goes through, and how often.
type Plan struct {
	Seed          uint64
	Rounds, Nodes int
	Disruptions   []Disruption
}

// NewPlan makes a plan from the REVOKD_NEMESIS variables, which TestApplications in test/applications describes.
func NewPlan(t *testing.T, all []Disruption) Plan {
	t.Helper()
	p := Plan{
		Seed:   uint64(harness.FromEnv(t, "REVOKD_NEMESIS_SEED", int(time.Now().UnixNano()))),
		Rounds: harness.FromEnv(t, "REVOKD_NEMESIS_ROUNDS", 1), Nodes: harness.FromEnv(t, "REVOKD_NEMESIS_NODES", 3),
	}
	t.Logf("REVOKD_NEMESIS_SEED=%d REVOKD_NEMESIS_ROUNDS=%d REVOKD_NEMESIS_NODES=%d", p.Seed, p.Rounds, p.Nodes)

	only := os.Getenv("REVOKD_NEMESIS_ONLY")
	p.Disruptions = slices.DeleteFunc(slices.Clone(all), func(b Disruption) bool {
		return only != "" && !slices.Contains(strings.Split(only, ","), b.Name)
	})
	if len(p.Disruptions) == 0 {
		t.Fatal("REVOKD_NEMESIS_ONLY names no fault of this test")
	}
	return p
}

// RunPlan runs the disruptions of a plan, ends the load, and judges the calls. Before each disruption it calls victims
// to choose the nodes.
func (s *Site) RunPlan(
	p Plan, rng *rand.Rand, victims func() []*harness.Member,
) (history.Counts, history.CallCounts) {
	t, list := s.T, slices.Clone(p.Disruptions)
	t.Helper()
	t.Cleanup(func() {
		if t.Failed() {
			for _, m := range s.Running() {
				t.Logf("%s:\n%s", m.Name, harness.Tail(m.Proc.Stderr()))
			}
		}
	})

	defer s.StopLoad()
	for range p.Rounds {
		rng.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
		for _, b := range list {
			s.disrupt(b, victims())
		}
	}
	s.StopLoad()

	calls := s.calls.Judge()
	for _, v := range s.Judge.Violations() {
		t.Errorf("the history breaks a guarantee: %v", v)
	}

	c := s.Judge.Counts()
	t.Logf("applications: %d checks of good tokens, %d failed; %d logouts, %d failed, the slowest took %s",
		calls.Checks, calls.FailedChecks, calls.Logouts, calls.FailedLogouts, calls.Slowest.Round(time.Millisecond))
	t.Logf("applications: a majority was healthy for %s of %s; %d calls failed at other times",
		calls.Healthy, calls.Lasted, calls.Excused)
	t.Logf("applications: %d checks could have shown a revoked token that passes late; broken promises: %v; faults: %s",
		c.Judged, c.Broken, faultlab.FormatCounts(c.Faults))
	t.Log("applications:", c.Strictness)
	harness.SaveReport(t, history.Report{
		Seed: p.Seed, Nodes: p.Nodes, Rounds: p.Rounds, Seconds: int(calls.Lasted.Seconds()), Counts: c, Calls: calls,
	})
	return c, calls
}
