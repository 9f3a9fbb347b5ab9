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
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// One node lists the followers of all. Those of earlier releases state only their names.
func TestFollowers(t *testing.T) {
	t.Parallel()
	n1, n2, _ := two(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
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
	follow(n2, "earlier", "")
	follow(n2, "go", "v1")
	follow(n2, "latin-\xe4\t1", strings.Repeat("v", 63)+"ä")
	want := "n1:; n2: earlier  none, go v1 none, latin-\ufffd\ufffd1 " + strings.Repeat("v", 63) + "\ufffd none"
	var got string
	defer func() { t.Log(got) }()
	apitest.Eventually(t, "all are listed", func() bool {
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
				list = append(list, fmt.Sprint(" ", f.GetName(), " ", f.GetVersion(), " ", age))
			}
			nodes = append(nodes, n.GetName()+":"+strings.Join(list, ","))
		}
		got = strings.Join(nodes, "; ")
		return got == want
	})
}

// two starts a node that sees another one in gossip and asks its API. cut makes the other one silent.
func two(t *testing.T) (n1, n2 *apitest.Fixture, cut func(error)) {
	t.Helper()
	n2 = apitest.Start(t, func(c *apitest.Setup) { c.Node.Name = "n2" })
	var silent atomic.Pointer[error]
	n1 = apitest.Start(t, func(c *apitest.Setup) {
		c.Paired = true
		c.API.Peer = func(cluster.Member) revokdv1connect.ClusterServiceClient {
			if err := silent.Load(); err != nil {
				return revokdv1connect.NewClusterServiceClient(mute{*err}, n2.URL)
			}
			return revokdv1connect.NewClusterServiceClient(n2.HTTP, n2.URL)
		}
	})
	t.Cleanup(runClock(n1))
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

// mute is a way to a node that does not answer.
type mute struct{ err error }

func (m mute) Do(*http.Request) (*http.Response, error) { return nil, m.err }

func clusterClient(f *apitest.Fixture) revokdv1connect.ClusterServiceClient {
	return revokdv1connect.NewClusterServiceClient(f.HTTP, f.URL)
}

func TestNodes(t *testing.T) {
	t.Parallel()
	n1, _, cut := two(t)
	ask := func(f *apitest.Fixture) string {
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
	if got := ask(n1); got != "n1 n1 ; n2 n2 " {
		t.Error(got)
	}
	cut(errors.New("connection refused"))
	if got := ask(n1); got != "n1 n1 ; n2  it cannot be reached" {
		t.Error(got)
	}
	if _, err := clusterClient(n1).Load(t.Context(), connect.NewRequest(&revokdv1.LoadRequest{Node: "n2"})); err == nil || !strings.Contains(err.Error(), "the other node does not answer") {
		t.Error(err)
	}
	if _, err := clusterClient(n1).Load(t.Context(), connect.NewRequest(&revokdv1.LoadRequest{Node: "n7"})); connect.CodeOf(err) != connect.CodeInvalidArgument {
		t.Error(err)
	}
	lone := apitest.Start(t) // without a cluster
	if got := ask(lone); got != "n1 n1 " {
		t.Error(got)
	}
	if res, err := clusterClient(lone).Load(t.Context(), connect.NewRequest(&revokdv1.LoadRequest{Node: "n1"})); err != nil || res.Msg.GetNode() != "n1" {
		t.Error(res, err)
	}
}

// A lone voter is worth a warning only if there are other nodes. The node stays ready.
func TestOneVoter(t *testing.T) {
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
	n1, lone, _ := two(t)
	apitest.Eventually(t, "n1 warns", func() bool {
		return strings.HasPrefix(readyz(n1), `{"ready":true,"warnings":["only one of 2 nodes votes`)
	})
	if got := readyz(lone); got != `{"ready":true}`+"\n" {
		t.Error(got)
	}
}

// Load counts what callers have asked for in each protocol.
func TestLoad(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.Gateway = &gateway.Settings{} })
	now := apitest.Noon
	l := admin.New(admin.Config{Server: f.Server.Server, Node: f.Node, Recent: f.Server.Recent}) // samples only when told
	l.Sample(now)
	good, bad := f.Mint(devissuer.Params{Sub: apitest.Canary}), f.Mint(devissuer.Params{Sub: apitest.Canary})
	f.Post("Revoke", `{"token":"`+bad+`"}`)
	for range 3 {
		f.Post("Check", `{"token":"`+good+`"}`)
	}
	f.Post("Check", `{"token":"`+bad+`"}`)
	for range 200 { // so that some are timed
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
	if len(list) != 1 || !list[0].GetUntil().AsTime().Equal(now.Add(10*time.Second)) || list[0].GetPeriod().AsDuration() != 10*time.Second {
		t.Fatalf("%v", list)
	}
	s := list[0]
	if s.GetChecks() != 204 || s.GetRefused() != 201 || s.GetRevocations() != 1 || s.GetRecords() != 1 || s.GetMemoryBytes() == 0 {
		t.Errorf("%v", s)
	}
	for name, d := range map[string]interface{ AsDuration() time.Duration }{
		"half of the checks": s.GetCheckP50(), "99 in 100": s.GetCheckP99(), "half of the revocations": s.GetRevocationP50(), "99 in 100 of them": s.GetRevocationP99(),
	} {
		if d := d.AsDuration(); d <= 0 || d > 10*time.Second {
			t.Errorf("%s took %s", name, d)
		}
	}
	if s.GetCheckP50().AsDuration() > s.GetCheckP99().AsDuration() {
		t.Errorf("%v", s)
	}
	for i := range 2 * 360 {
		l.Sample(now.Add(time.Duration(i) * time.Minute))
	}
	if n := len(l.Samples()); n != 360 {
		t.Errorf("%d samples are kept", n)
	}
}

// The audits of all nodes are one, from the newest line to the oldest.
func TestAuditSearch(t *testing.T) {
	t.Parallel()
	n1, n2, cut := two(t)
	ask := func(m *revokdv1.AuditRequest) *revokdv1.AuditResponse {
		t.Helper()
		res, err := clusterClient(n1).Audit(t.Context(), connect.NewRequest(m))
		if err != nil {
			t.Fatal(err)
		}
		return res.Msg
	}
	want := []string{}
	for i := range 12 {
		f := []*apitest.Fixture{n1, n2, n2}[i%3]
		n2.Clock.Advance(n1.Clock.Now().Sub(n2.Clock.Now()))
		if r := f.Post("Revoke", fmt.Sprintf(`{"who":{"user":"user-%d"},"comment":"ticket %d"}`, i%4, i)); r.Code != "ok" {
			t.Fatal(r.Text)
		}
		want = append(want, fmt.Sprintf("%s ticket %d", f.Node.Status().Name, i))
		for before := n1.Clock.Now(); !n1.Clock.Now().After(before); time.Sleep(time.Millisecond) { // between looks: the next line needs a later time
		}
	}
	slices.Reverse(want)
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
		t.Errorf("%q\nwant %q", got, want)
	}
	about := &revokdv1.AuditRequest{Who: &revokdv1.Who{User: "user-1"}}
	if got := all(about); !slices.Equal(got, []string{"n1 ticket 9", "n2 ticket 5", "n2 ticket 1"}) {
		t.Errorf("%q", got)
	}
	if got := all(&revokdv1.AuditRequest{Outcomes: []string{"refused"}}); len(got) > 0 {
		t.Errorf("%q", got)
	}
	cut(errors.New("connection refused"))
	found := ask(&revokdv1.AuditRequest{})
	if len(found.GetLines()) != 4 || len(found.GetSilent()) != 1 || found.GetSilent()[0].GetName() != "n2" {
		t.Errorf("%v", found)
	}
	for name, m := range map[string]*revokdv1.AuditRequest{
		"most": {Most: 1001}, "before": {Before: "x"}, "a place of one node": {Before: "x", Local: true}, "fingerprints": {Fingerprints: []byte("short")},
		"two questions": {Who: &revokdv1.Who{User: "a"}, Match: &revokdv1.Match{}}, "nobody": {Who: &revokdv1.Who{}}, "from": {From: &timestamppb.Timestamp{Nanos: -1}},
	} {
		if _, err := clusterClient(n1).Audit(t.Context(), connect.NewRequest(m)); connect.CodeOf(err) != connect.CodeInvalidArgument {
			t.Errorf("%s: %v", name, err)
		}
	}
}
