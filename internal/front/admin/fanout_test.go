package admin_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/admin"
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/front/peer"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Nodes lists the client replicas of other nodes too. It tolerates a missing version, truncates a long one, and
// replaces unprintable characters.
func TestNodesListsFollowersOfAllNodes(t *testing.T) {
	t.Parallel()
	n1, n2, _ := startTwoNodes(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	// Connect three replicas to n2: one without a version, an ordinary one, and one with an unprintable name and a
	// version whose last character is cut in half by the limit of 64 bytes.
	follow := func(f *apitest.Fixture, name, version string) {
		t.Helper()
		ex := revokdv1connect.NewReplicationServiceClient(f.H2C(), f.URL, connect.WithGRPC()).Exchange(ctx)
		ex.RequestHeader().Set(peer.HeaderClient, name)
		ex.RequestHeader().Set("Revokd-Version", version)
		if err := ex.Send(nil); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _, _ = ex.CloseRequest(), ex.CloseResponse() })
	}
	follow(n2, "bare", "")
	follow(n2, "go", "v1")
	follow(n2, "latin-\xe4\t1", strings.Repeat("v", 63)+"ä")

	// Ask n1. Each replica is formatted as its name, its version, its staleness, which none has reported, and the
	// limit of its lease, for which none has asked.
	want := "n1:; n2: bare  none unasked, go v1 none unasked, latin-\ufffd\ufffd1 " + strings.Repeat("v", 63) +
		"\ufffd none unasked"
	wait.ForSuccess(t, 20*time.Second, "all replicas are listed", func() error {
		res, err := clusterClient(n1).Nodes(ctx, connect.NewRequest(&revokdv1.NodesRequest{Followers: true}))
		if err != nil {
			t.Fatal(err)
		}
		var nodes []string
		for _, n := range res.Msg.GetNodes() {
			var list []string
			for _, f := range n.GetFollowers().GetList() {
				age := "none"
				if f.GetViewAge() != nil {
					age = f.GetViewAge().String()
				}
				list = append(list, fmt.Sprint(" ", f.GetName(), " ", f.GetVersion(), " ", age, " ", f.GetLimit()))
			}
			nodes = append(nodes, n.GetName()+":"+strings.Join(list, ","))
		}
		if got := strings.Join(nodes, "; "); got != want {
			return fmt.Errorf("Nodes = %q, want %q", got, want)
		}
		return nil
	})
}

// startTwoNodes starts n1, which sees n2 in gossip and can call its API. After disconnect, those calls fail with the
// given error.
func startTwoNodes(t *testing.T) (n1, n2 *apitest.Fixture, disconnect func(error)) {
	t.Helper()
	n2 = apitest.Start(t, func(c *apitest.Setup) { c.Node.Name = "n2" })
	var silent atomic.Pointer[error]
	n1 = apitest.Start(t, func(c *apitest.Setup) {
		c.Paired = true
		c.API.Peer = func(cluster.Member) revokdv1connect.ClusterServiceClient {
			if err := silent.Load(); err != nil {
				return revokdv1connect.NewClusterServiceClient(failingClient{*err}, n2.URL)
			}
			return revokdv1connect.NewClusterServiceClient(n2.HTTP, n2.URL)
		}
	})
	t.Cleanup(runClock(n1))

	// The fixture n2 serves an API but does not gossip. Start a separate gossip member named n2, so that n1 lists it.
	m, err := cluster.New(cluster.Config{
		Name: "n2", Bind: "127.0.0.1:0", Seeds: []string{n1.Node.Gossip().Local().Addr.String()}, Meta: func() cluster.Meta { return cluster.Meta{State: cluster.Ready} },
	})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() {
		if err := m.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(running.Wait) // after the context of the test has ended

	apitest.Eventually(t, "n2 is seen", func() bool {
		return slices.ContainsFunc(n1.Node.Gossip().Members(), func(m cluster.Member) bool { return m.Name == "n2" })
	})
	return n1, n2, func(err error) { silent.Store(&err) }
}

// failingClient is an HTTP client whose requests all fail.
type failingClient struct{ err error }

func (c failingClient) Do(*http.Request) (*http.Response, error) { return nil, c.err }

func clusterClient(f *apitest.Fixture) revokdv1connect.ClusterServiceClient {
	return revokdv1connect.NewClusterServiceClient(f.HTTP, f.URL)
}

// Nodes returns the status of each member. For one that cannot be reached, Nodes and Load give the reason. Load refuses
// an unknown node, and both methods also work without a cluster.
func TestNodesAndLoadReportUnreachableNode(t *testing.T) {
	t.Parallel()
	n1, _, disconnect := startTwoNodes(t)
	nodes := func(f *apitest.Fixture) string { // for each node: its name, the name in its status, and its error
		t.Helper()
		res, err := clusterClient(f).Nodes(t.Context(), connect.NewRequest(&revokdv1.NodesRequest{}))
		if err != nil {
			t.Fatal(err)
		}
		var list []string
		for _, n := range res.Msg.GetNodes() {
			list = append(list, fmt.Sprint(n.GetName(), " ", n.GetStatus().GetNode(), " ", n.GetError()))
		}
		return strings.Join(list, "; ")
	}

	if got, want := nodes(n1), "n1 n1 ; n2 n2 "; got != want {
		t.Errorf("Nodes = %q, want %q", got, want)
	}

	// Make n1's calls to n2 fail.
	disconnect(errors.New("connection refused"))
	if got, want := nodes(n1), "n1 n1 ; n2  it cannot be reached"; got != want {
		t.Errorf("Nodes while n2 is unreachable = %q, want %q", got, want)
	}
	_, err := clusterClient(n1).Load(t.Context(), connect.NewRequest(&revokdv1.LoadRequest{Node: "n2"}))
	if want := "the other node does not answer"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Load(unreachable n2) = %v, want %q", err, want)
	}
	_, err = clusterClient(n1).Load(t.Context(), connect.NewRequest(&revokdv1.LoadRequest{Node: "n7"}))
	if connect.CodeOf(err) != connect.CodeInvalidArgument {
		t.Errorf("Load(unknown n7) = %v, want invalid_argument", err)
	}

	// A node without a cluster answers for itself.
	lone := apitest.Start(t)
	if got, want := nodes(lone), "n1 n1 "; got != want {
		t.Errorf("Nodes without a cluster = %q, want %q", got, want)
	}
	res, err := clusterClient(lone).Load(t.Context(), connect.NewRequest(&revokdv1.LoadRequest{Node: "n1"}))
	if err != nil || res.Msg.GetNode() != "n1" {
		t.Errorf("Load(n1) without a cluster = %v, %v, want the load of n1", res, err)
	}
}

// /readyz warns of a single voter only if there are other nodes. The node stays ready.
func TestSingleVoterWarnsOnlyInCluster(t *testing.T) {
	t.Parallel()
	readyz := func(f *apitest.Fixture) string {
		t.Helper()
		res, err := f.HTTP.Get(f.URL + "/readyz")
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err != nil {
			t.Fatal(err)
		}
		return string(body)
	}

	// Only n1 knows of the other node. The second fixture runs without a cluster.
	n1, lone, _ := startTwoNodes(t)
	wait.ForSuccess(t, 20*time.Second, "n1 warns", func() error {
		const want = `{"ready":true,"warnings":["only one of 2 nodes votes`
		if got := readyz(n1); !strings.HasPrefix(got, want) {
			return fmt.Errorf("GET /readyz = %s, want the prefix %s", got, want)
		}
		return nil
	})
	if got := readyz(lone); got != `{"ready":true}`+"\n" {
		t.Errorf("GET /readyz without a cluster = %s, want ready without warnings", got)
	}
}

// A load sample counts and times the checks and revocations of its period, in the API and at the gateway. The history
// keeps a limited number of samples.
func TestLoadSamplesCountAllProtocols(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.Gateway = &gateway.Settings{} })
	now := apitest.Noon
	// Use a second Front that is not running, so that only this test takes samples. The first call starts a period.
	l := admin.New(admin.Config{Server: f.Server.Server, Node: f.Node, Recent: f.Server.Recent})
	l.Sample(now)

	// Make one revocation and four checks through the API.
	good, bad := f.Mint(devissuer.Params{Sub: apitest.Canary}), f.Mint(devissuer.Params{Sub: apitest.Canary})
	f.Post("Revoke", `{"token":"`+bad+`"}`)
	for range 3 {
		f.Post("Check", `{"token":"`+good+`"}`)
	}
	f.Post("Check", `{"token":"`+bad+`"}`)

	// Check the revoked token 200 times at the gateway. The 200 requests without a token must not count as checks.
	for range 200 {
		for _, token := range []string{bad, ""} {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, f.URL+gateway.CheckPath, nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("Authorization", "Bearer "+token)
			res, err := f.HTTP.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			res.Body.Close()
		}
	}
	l.Sample(now.Add(10 * time.Second))

	list := l.Samples()
	if len(list) != 1 || !list[0].GetUntil().AsTime().Equal(now.Add(10*time.Second)) ||
		list[0].GetPeriod().AsDuration() != 10*time.Second {
		t.Fatalf("Samples = %v, want one sample for the 10 s after noon", list)
	}

	// The checks are 4 of the API plus 200 of the gateway. All but the 3 checks of the good token were refused.
	s := list[0]
	if s.GetChecks() != 204 || s.GetRefused() != 201 || s.GetRevocations() != 1 || s.GetRecords() != 1 ||
		s.GetMemoryBytes() == 0 {
		t.Errorf("sample = %v, want 204 checks, 201 refused, 1 revocation, 1 record and some memory", s)
	}
	for name, d := range map[string]interface{ AsDuration() time.Duration }{
		"CheckP50": s.GetCheckP50(), "CheckP99": s.GetCheckP99(),
		"RevocationP50": s.GetRevocationP50(), "RevocationP99": s.GetRevocationP99(),
	} {
		if d := d.AsDuration(); d <= 0 || d > 10*time.Second {
			t.Errorf("%s = %s, want more than 0 and at most 10 s", name, d)
		}
	}
	if s.GetCheckP50().AsDuration() > s.GetCheckP99().AsDuration() {
		t.Errorf("sample = %v, want CheckP50 <= CheckP99", s)
	}

	// The history keeps only the last 360 samples: one hour at the usual interval of 10 s.
	for i := range 2 * 360 {
		l.Sample(now.Add(time.Duration(i) * time.Minute))
	}
	if n := len(l.Samples()); n != 360 {
		t.Errorf("len(Samples) = %d, want 360", n)
	}
}

// Audit returns the audit lines of all nodes as one list, newest first, in pages and filtered as requested. It reports
// a node that it cannot reach, and refuses invalid requests.
func TestAuditSearchMergesAllNodes(t *testing.T) {
	t.Parallel()
	n1, n2, disconnect := startTwoNodes(t)
	ask := func(m *revokdv1.AuditRequest) *revokdv1.AuditResponse {
		t.Helper()
		res, err := clusterClient(n1).Audit(t.Context(), connect.NewRequest(m))
		if err != nil {
			t.Fatal(err)
		}
		return res.Msg
	}

	// Make 12 revocations of four users at increasing times: every third on n1, the others on n2.
	want := []string{}
	for i := range 12 {
		f := []*apitest.Fixture{n1, n2, n2}[i%3]
		// Only the clock of n1 runs, so set that of n2 to the same time.
		n2.Clock.Advance(n1.Clock.Now().Sub(n2.Clock.Now()))
		if r := f.Post("Revoke", fmt.Sprintf(`{"who":{"user":"user-%d"},"comment":"ticket %d"}`, i%4, i)); r.Code != "ok" {
			t.Fatalf("Revoke = %+v, want ok", r)
		}
		want = append(want, fmt.Sprintf("%s ticket %d", f.Node.Status().Name, i))
		before := n1.Clock.Now()
		apitest.Eventually(t, "the clock has advanced", func() bool { return n1.Clock.Now().After(before) })
	}
	slices.Reverse(want)

	// Read all pages, without and with filters.
	all := func(m *revokdv1.AuditRequest) (list []string) {
		t.Helper()
		for {
			found := ask(m)
			for _, l := range found.GetLines() {
				_, comment, _ := strings.Cut(l.GetLine(), `"comment":"`)
				comment, _, _ = strings.Cut(comment, `"`)
				list = append(list, l.GetNode()+" "+comment)
			}
			m.Before = found.GetNext()
			if m.GetBefore() == "" {
				return list
			}
		}
	}
	if got := all(&revokdv1.AuditRequest{Most: 5}); !slices.Equal(got, want) {
		t.Errorf("Audit in pages of 5 = %q, want %q", got, want)
	}
	about := &revokdv1.AuditRequest{Who: &revokdv1.Who{User: "user-1"}}
	if got := all(about); !slices.Equal(got, []string{"n1 ticket 9", "n2 ticket 5", "n2 ticket 1"}) {
		t.Errorf("Audit(user-1) = %q, want ticket 9 of n1, and tickets 5 and 1 of n2", got)
	}
	if got := all(&revokdv1.AuditRequest{Outcomes: []string{"refused"}}); len(got) > 0 {
		t.Errorf("Audit(outcome refused) = %q, want no lines", got)
	}

	// A node that cannot be reached is reported, and does not fail the search.
	disconnect(errors.New("connection refused"))
	found := ask(&revokdv1.AuditRequest{})
	if len(found.GetLines()) != 4 || len(found.GetSilent()) != 1 || found.GetSilent()[0].GetName() != "n2" {
		t.Errorf("Audit while n2 is unreachable = %v, want the 4 lines of n1, and n2 listed as silent", found)
	}

	// Invalid requests are refused.
	for name, m := range map[string]*revokdv1.AuditRequest{
		"too many lines":         {Most: 1001},
		"malformed cursor":       {Before: "x"},
		"malformed local cursor": {Before: "x", Local: true},
		"short fingerprint":      {Fingerprints: []byte("short")},
		"both who and match":     {Who: &revokdv1.Who{User: "a"}, Match: &revokdv1.Match{}},
		"empty who":              {Who: &revokdv1.Who{}},
		"invalid time":           {From: &timestamppb.Timestamp{Nanos: -1}},
	} {
		if _, err := clusterClient(n1).Audit(t.Context(), connect.NewRequest(m)); connect.CodeOf(err) != connect.CodeInvalidArgument {
			t.Errorf("Audit(%s) = %v, want invalid_argument", name, err)
		}
	}
}
