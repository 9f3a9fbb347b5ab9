//go:build long

package faults_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/testkit/history"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

const (
	followerCount = 30
	// appStaleness is the MaxStaleness of nodes and followers. The default would leave a follower more time to find
	// another node, but each fault would have to last for half a minute.
	appStaleness = 6 * time.Second
	callDeadline = 3 * time.Second
	logoutPause  = 2 * time.Second       // between the logouts of one application, on average
	requestPause = 50 * time.Millisecond // between its checks
)

// firstLogin is the time of issue of all tokens, so a logout of a user catches them however late they are checked.
var firstLogin = time.Now().Add(-time.Minute)

// endpoint is the way of an application to revokd. A token has its id in every claim.
type endpoint interface {
	// check returns the verdict, and its cause if it is Unknown.
	check(ctx context.Context, id string) (revocation.Status, error)
	// logout revokes one token, or all tokens of its user. It returns nil if a majority has acknowledged that.
	logout(ctx context.Context, id string, everywhere bool) error
}

// goFollower is an application with the Go client.
type goFollower struct{ *replica.Client }

// appClaims returns the claims of a token that has the id in each of them.
func appClaims(id string) *revocation.Claims {
	c := tokenNamed(harness.ClaimsOf("", firstLogin), id)
	c.SetExpiresAt(firstLogin.Add(23 * time.Hour).UnixMilli())
	return c
}

func (f goFollower) check(_ context.Context, id string) (revocation.Status, error) {
	v := f.Check(appClaims(id))
	if v.Status == revocation.Unknown {
		s := f.Status()
		return v.Status, fmt.Errorf("%s; node %q, view %s old, last error %v", v.Cause, s.Node, s.QuorumAge, s.LastError)
	}
	return v.Status, nil
}

func (f goFollower) logout(ctx context.Context, id string, everywhere bool) (err error) {
	var r replica.Receipt
	if everywhere {
		r, err = f.Revoke(ctx, replica.Match{"iss": harness.Issuer, "sub": id})
	} else {
		r, err = f.Revoke(ctx, replica.Match{"iss": harness.Issuer, "jti": id}, replica.ExpiresAt(time.Now().Add(24*time.Hour)))
	}
	if err == nil && r.Ack < replica.AckQuorum {
		err = fmt.Errorf("only %v have confirmed it", r.Confirmed)
	}
	return err
}

// caller is an application that checks tokens and logs users out.
type caller struct {
	endpoint
	name string
	// remote: the application is cut off together with a minority. Its calls may fail, but it must not accept a revoked
	// token either.
	remote  bool
	unknown atomic.Int64 // checks of good tokens without an answer
}

// site is a cluster with applications.
type site struct {
	*trial
	calls        *history.Calls
	apps         []*caller
	near, remote *netlab.Host    // of the applications
	spare        *harness.Member // all applications know its address, but its machine is silent until it replaces a node
	balancer     *balancer       // nil: applications have the address of each node
	maxStaleness time.Duration
	rekeyed      bool
	// outlast is the length of a fault that ends no connection. A follower that stays with its node is stale by then.
	outlast time.Duration
	// outageWait is how long a check waits for a restart, before it answers Unknown.
	outageWait time.Duration
}

// formSite starts the nodes of a network, with this MaxStaleness. The site has no applications yet.
func formSite(w *network, seed uint64, maxStaleness time.Duration) *site {
	w.T.Helper()
	w.Args = append(w.Args, "--max-staleness", maxStaleness.String())
	s := &site{spare: w.add("spare"), near: w.lab.Add(), remote: w.lab.Add(), outlast: maxStaleness + 2*time.Second}
	s.maxStaleness = maxStaleness
	s.trial = &trial{
		network: w, seed: seed, starts: map[*harness.Member]*generation{},
		judge: history.New(history.Config{MaxStaleness: maxStaleness, Slack: slack, Behind: afterStart}),
	}
	s.faults.init(s.trial)
	for m := range w.hosts {
		s.starts[m] = &generation{}
	}
	w.file("jwt.secret", appSecret)
	w.file("issuers.json", fmt.Sprintf(`{"issuers":[{"issuer":%q,"secret_file":"jwt.secret"}]}`, harness.Issuer))
	// The applications have a certificate and a bearer token, both with the name "sub".
	w.run("ca", "issue", "client", "sub", "--role", "subscriber,writer", "--ca", w.path("ca"), "--out", w.path("tls"))
	entry := w.run("credentials", "new", "--name", "sub", "--role", "writer,subscriber", "--issuer", harness.Issuer,
		"--out", w.path("app.token"))
	w.file("credentials.yaml", "tokens:\n"+string(entry))
	w.Args = append(w.Args, "--credentials", w.path("credentials.yaml"))
	s.useBalancer()
	w.form()
	s.hosts[s.spare].Drop(everything)
	return s
}

func newSite(t *testing.T, nodes int, seed uint64) *site {
	t.Helper()
	next := harness.Program(t, nextTags)
	s := formSite(newNetworkOf(t, nodes, harness.Program(t, "faults"), true), seed, appStaleness)
	s.next = next
	for i := range followerCount {
		mode := replica.Full
		if i%6 == 0 {
			mode = replica.Filter
		}
		s.follow(fmt.Sprint("app-", i+1), s.near, mode)
	}
	s.follow("remote-full", s.remote, replica.Full)
	s.follow("remote-filter", s.remote, replica.Filter)
	s.apps = append(s.apps, &caller{endpoint: s.startSidecar(), name: "sidecar"})
	return s
}

// token returns the bearer token of the applications.
func (s *site) token() string { return strings.TrimSpace(harness.ReadFile(s.T, s.path("app.token"))) }

// clientConfig returns the configuration of an application with the Go client.
func (s *site) clientConfig(h *netlab.Host, name string, mode replica.Mode) replica.Config {
	s.T.Helper()
	cfg := s.config(h, name, mode)
	cfg.Addrs = s.addresses(h)
	cfg.MaxStaleness, cfg.ProbeEvery, cfg.AskTimeout = s.maxStaleness, 0, callDeadline
	if s.byToken() {
		cfg.TokenFile = s.path("app.token")
	}
	return cfg
}

// follow adds an application with the Go client.
func (s *site) follow(name string, h *netlab.Host, mode replica.Mode) {
	s.T.Helper()
	cfg := s.clientConfig(h, name, mode)
	s.apps = append(s.apps, &caller{endpoint: goFollower{harness.OpenReplica(s.T, cfg)}, name: name, remote: h == s.remote})
}

// start begins the calls of the applications.
func (s *site) start() {
	ctx := s.watch()
	for i, a := range s.apps {
		s.working.Go(func() { s.checks(ctx, a, rand.New(rand.NewPCG(s.seed, uint64(1+i)))) })
		s.working.Go(func() { s.logouts(ctx, a) })
	}
}

// watch begins the watch over the machine. The context that it returns ends with the load.
func (s *site) watch() context.Context {
	ctx, cancel := context.WithCancel(s.T.Context())
	s.stop, s.calls = cancel, s.judge.Calls()
	s.working.Go(func() { s.watchProcessor(ctx) })
	s.working.Go(func() { s.watchDisk(ctx) })
	return ctx
}

// watchProcessor notes when this process gets no processor. The nodes share the processors with it.
func (s *site) watchProcessor(ctx context.Context) {
	for ctx.Err() == nil {
		began := s.judge.Now()
		time.Sleep(10 * time.Millisecond) // only its delay is of interest
		s.calls.Waited(began)
	}
}

// watchDisk notes when the disk of the nodes is slow to sync.
func (s *site) watchDisk(ctx context.Context) {
	file, err := os.Create(s.path("pulse"))
	if err != nil {
		s.T.Error(err)
		return
	}
	defer file.Close()
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) { // leaves the disk to the nodes
		began := s.judge.Now()
		_, err := file.WriteString(".")
		if err := errors.Join(err, file.Sync()); err != nil {
			s.T.Error(err)
			return
		}
		s.calls.Waited(began)
	}
}

// called notes the end of a call.
func (s *site) called(call history.Call, a *caller, began time.Duration, err error) {
	if took := s.judge.Now() - began; err == nil && took > callDeadline {
		err = fmt.Errorf("it has succeeded only after %s", took)
	}
	if !a.remote {
		s.calls.Ended(call, a.name, began, err)
	}
}

// verdict checks a token. A call that has begun is finished, also at the end of the run.
func (s *site) verdict(a *caller, id string) (revocation.Status, error) {
	ctx, cancel := context.WithTimeout(s.T.Context(), callDeadline)
	defer cancel()
	return a.check(ctx, id)
}

// checks checks a good token and a revoked one in turn, until ctx ends.
func (s *site) checks(ctx context.Context, a *caller, rng *rand.Rand) {
	seen := s.judge.Replica(a.name)
	for ; ctx.Err() == nil; time.Sleep(requestPause) { // the rate of the load
		id, began := innocent(rng), s.judge.Now()
		v, err := s.verdict(a, id)
		seen.Innocent(id, v)
		s.called(history.GoodCheck, a, began, err)
		if err != nil {
			a.unknown.Add(1)
		}
		if mk, ok := s.pick(rng); ok {
			began := s.judge.Now()
			v, _ := s.verdict(a, mk.ID) // Unknown refuses the token too
			seen.Saw(mk.Revocation, began, s.judge.Now(), v)
		}
	}
}

// logouts logs users out until ctx ends. The application must refuse the token from then on.
func (s *site) logouts(ctx context.Context, a *caller) {
	for i := 0; ctx.Err() == nil; i++ {
		time.Sleep(rand.N(2 * logoutPause)) // the rate of the load
		mk := s.attempt("", fmt.Sprint(a.name, "-", i), s.judge.Now()+12*time.Hour)
		began := s.judge.Now()
		call, cancel := context.WithTimeout(s.T.Context(), callDeadline)
		err := a.logout(call, mk.ID, i%2 == 0)
		cancel()
		s.called(history.Logout, a, began, err)
		if err != nil {
			s.judge.End(mk.Revocation, history.Unsure)
			continue
		}
		s.judge.End(mk.Revocation, history.Quorum)
		if v, _ := s.verdict(a, mk.ID); v == revocation.Active {
			s.T.Errorf("%s: %s accepts %s after its own logout", s.judge.Now(), a.name, mk.ID)
		}
	}
}

// answer waits until all applications accept good tokens.
func (s *site) answer() {
	s.T.Helper()
	for _, a := range s.apps {
		s.Until(a.name+" answers", func() error {
			_, err := s.verdict(a, "good")
			return err
		})
	}
}

// enforce waits until each application refuses the tokens of acknowledged logouts. Those that ask over a network get a
// sample.
func (s *site) enforce(rng *rand.Rand) {
	s.T.Helper()
	for _, a := range s.apps {
		f, local := a.endpoint.(goFollower)
		all := local && f.Status().Filter == nil
		for _, mk := range s.marks {
			if outcome, _ := mk.Outcome(); outcome != history.Quorum || !all && rng.IntN(len(s.marks)) >= 200 {
				continue
			}
			s.refuses(a, mk.ID)
		}
	}
}

// refuses waits until an application calls a token revoked.
func (s *site) refuses(a *caller, id string) {
	s.T.Helper()
	s.Until(a.name+" refuses "+id, func() error {
		if v, err := s.verdict(a, id); v != revocation.Revoked {
			return fmt.Errorf("%s: %v", v, err)
		}
		return nil
	})
}

// listed returns nil if one node knows each application as a follower with a version and a young view.
func (s *site) listed() error {
	res, err := s.Nodes[0].Admin.Nodes(s.T.Context(), connect.NewRequest(&revokdv1.NodesRequest{Followers: true}))
	if err != nil {
		return err
	}
	well := 0
	for _, n := range res.Msg.GetNodes() {
		for _, f := range n.GetFollowers().GetList() {
			young := f.GetViewAge() != nil && f.GetViewAge().AsDuration() < appStaleness
			if young && f.GetVersion() != "" && f.GetCredential() == "sub" {
				well++
			}
		}
	}
	if well != len(s.apps) {
		return fmt.Errorf("%d of %d: %v", well, len(s.apps), res.Msg)
	}
	return nil
}

// programme is what a test does to a site; see [TestApplications] for the variables that set it.
type programme struct {
	seed          uint64
	rounds, nodes int
	setbacks      []setback
}

func newProgramme(t *testing.T, all []setback) programme {
	t.Helper()
	p := programme{
		seed:   uint64(harness.FromEnv(t, "REVOKD_NEMESIS_SEED", int(time.Now().UnixNano()))),
		rounds: harness.FromEnv(t, "REVOKD_NEMESIS_ROUNDS", 1), nodes: harness.FromEnv(t, "REVOKD_NEMESIS_NODES", 3),
	}
	t.Logf("REVOKD_NEMESIS_SEED=%d REVOKD_NEMESIS_ROUNDS=%d REVOKD_NEMESIS_NODES=%d", p.seed, p.rounds, p.nodes)
	only := os.Getenv("REVOKD_NEMESIS_ONLY")
	p.setbacks = slices.DeleteFunc(slices.Clone(all), func(b setback) bool {
		return only != "" && !slices.Contains(strings.Split(only, ","), b.name)
	})
	if len(p.setbacks) == 0 {
		t.Fatal("REVOKD_NEMESIS_ONLY names no fault of this test")
	}
	return p
}

// endure goes through a programme, ends the load, and judges the calls. It calls victims before each fault.
func (s *site) endure(
	p programme, rng *rand.Rand, victims func() []*harness.Member,
) (history.Counts, history.CallCounts) {
	t, list := s.T, slices.Clone(p.setbacks)
	t.Helper()
	t.Cleanup(func() {
		if t.Failed() {
			for _, m := range s.Running() {
				t.Logf("%s:\n%s", m.Name, harness.Tail(m.Proc.Stderr()))
			}
		}
	})
	defer s.end()
	for range p.rounds {
		rng.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
		for _, b := range list {
			s.suffer(b, victims())
		}
	}
	s.end()
	calls := s.calls.Judge()
	for _, v := range s.judge.Violations() {
		t.Error(v)
	}
	c := s.judge.Counts()
	t.Logf("applications: %d checks of good tokens, %d failed; %d logouts, %d failed, the slowest took %s",
		calls.Checks, calls.FailedChecks, calls.Logouts, calls.FailedLogouts, calls.Slowest.Round(time.Millisecond))
	t.Logf("applications: a majority was healthy for %s of %s; %d calls failed at other times",
		calls.Healthy, calls.Lasted, calls.Excused)
	t.Logf("applications: %d checks could have shown a revoked token that passes late; broken promises: %v; faults: %s",
		c.Judged, c.Broken, kinds(c.Faults))
	harness.SaveReport(t, history.Report{
		Seed: p.seed, Nodes: p.nodes, Rounds: p.rounds, Seconds: int(calls.Lasted.Seconds()), Counts: c, Calls: calls,
	})
	return c, calls
}

// TestApplications: applications survive what the cluster survives. Thirty followers and a sidecar check tokens
// and log users out, while one fault after another strikes a minority of the nodes. No check of a good token fails, no
// logout fails, and no revoked token passes late.
//
// A round has each fault once. REVOKD_NEMESIS_ROUNDS is the number of rounds (default 1), and REVOKD_NEMESIS_NODES that
// of the nodes (3). REVOKD_NEMESIS_SEED repeats the order of the faults, and REVOKD_NEMESIS_ONLY picks some of them.
// With REVOKD_NEMESIS_BALANCER=haproxy or caddy, the applications have only the address of that proxy.
func TestApplications(t *testing.T) {
	p := newProgramme(t, setbacks)
	s := newSite(t, p.nodes, p.seed)
	rng := rand.New(rand.NewPCG(p.seed, 0))
	s.whole()
	s.start()
	c, calls := s.endure(p, rng, s.busiest)
	s.enforce(rng)
	s.Until("one node lists all followers", s.listed)
	faults := int64(p.rounds * len(p.setbacks))
	gate := history.Gate{Acknowledged: 10 * faults, Checks: 500 * faults, Judged: 200 * (faults - 1)}
	if err := errors.Join(c.Valid(gate), calls.Valid()); err != nil {
		t.Error(err)
	}
}
