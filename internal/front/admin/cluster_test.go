package admin_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// runClock keeps advancing the fixture's fake clock until stop is called.
func runClock(f *apitest.Fixture) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for t := time.NewTicker(time.Millisecond); ctx.Err() == nil; <-t.C {
			f.Clock.Advance(5 * time.Millisecond)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// If ChangeVoters refuses to change the voters (the nodes that count for a quorum), its error gives the reason. If it
// times out, the error says what it was waiting for.
func TestChangeVotersErrorGivesReason(t *testing.T) {
	t.Parallel()

	// The node under test, n1, is the only voter of its cluster. There is no node n7.
	f := apitest.Start(t, func(c *apitest.Setup) { c.Paired = true })
	defer runClock(f)()
	service := revokdv1connect.NewClusterServiceClient(f.HTTP, f.URL)

	for _, c := range []struct {
		name               string
		req                *revokdv1.ChangeVotersRequest
		kind, field, limit string // the expected details of the error
		prefix             string // the expected start of its message
	}{
		{
			name: "no change", req: &revokdv1.ChangeVotersRequest{}, kind: "missing", field: "change",
			limit: "one of add, remove, accept_loss with the name of a node", prefix: "change: missing",
		},
		{
			name: "remove the last voter",
			req:  &revokdv1.ChangeVotersRequest{Change: &revokdv1.ChangeVotersRequest_Remove{Remove: "n1"}},
			kind: "voters", field: "remove", prefix: "the last voter cannot be removed",
		},
		{
			name: "accept the loss of an unknown voter",
			req:  &revokdv1.ChangeVotersRequest{Change: &revokdv1.ChangeVotersRequest_AcceptLoss{AcceptLoss: "n7"}},
			kind: "voters", field: "accept_loss", prefix: "no voter has that name",
		},
		{
			name: "adding an absent node times out",
			req: &revokdv1.ChangeVotersRequest{
				Change: &revokdv1.ChangeVotersRequest_Add{Add: "n7"}, Timeout: durationpb.New(time.Second),
			},
			kind: "voters", limit: "it waits for the node to be seen",
			prefix: "the voters were not changed in time; the change may still come into force",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := service.ChangeVoters(t.Context(), connect.NewRequest(c.req))
			r := f.ConnectError(err)
			if r.Detail.GetKind() != c.kind || r.Detail.GetField() != c.field || r.Detail.GetLimit() != c.limit ||
				!strings.HasPrefix(r.Text, c.prefix) {
				t.Errorf("ChangeVoters(%v) = %+v, want kind %q, field %q, limit %q and a message that starts with %q",
					c.req, r, c.kind, c.field, c.limit, c.prefix)
			}
		})
	}
}

// A cluster's only voter is a quorum by itself, so Status reports that it is always in sync with the quorum (a
// quorum_age of 0). Members shows the same epoch and record count as Status.
func TestOnlyVoterReportsItselfAsQuorum(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.Paired = true })

	// Wait until the second node, n2, has connected. It does not vote.
	var r *revokdv1.ReplicationStatus
	apitest.Eventually(t, "n2 is connected", func() bool {
		f.Clock.Advance(5 * time.Millisecond)
		r = f.Post("Status", "{}").Message.(*revokdv1.StatusResponse).GetReplication()
		return r.GetPeers() == 1
	})

	if len(r.GetVoters()) != 1 || r.GetVoters()[0] != "n1" || r.GetVotersNumber() != 1 || !r.GetVotes() ||
		r.GetClients() != 0 {
		t.Errorf("Status.Replication = %v, want n1 as the only voter in configuration 1, and no clients", r)
	}
	if r.GetQuorumAge() == nil || r.GetQuorumAge().AsDuration() != 0 ||
		r.GetAllAge() == nil {
		t.Errorf("Status.Replication = %v, want a quorum_age of 0, and an all_age", r)
	}

	// Members lists only n1, because the fixture connects n2 without gossip.
	res, err := revokdv1connect.NewClusterServiceClient(f.HTTP, f.URL).Members(t.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
	if err != nil {
		t.Fatal(err)
	}
	st := f.Post("Status", "{}").Message.(*revokdv1.StatusResponse)
	if m := res.Msg.GetMembers()[0]; len(m.GetEpoch()) != 16 || m.GetEpoch() != st.GetEpoch() || m.Records == nil ||
		int64(m.GetRecords()) != st.GetRecords() {
		t.Errorf("Members[0] = %v, want the 16-digit epoch and the record count of Status = %v", m, st)
	}
	if m := res.Msg.GetMembers(); len(m) != 1 || !m[0].GetSelf() || !m[0].GetVoter() || m[0].GetStatus() != "alive" ||
		m[0].GetApiAddr() != "127.0.0.1:1" {
		t.Errorf("Members = %v, want only this node, as a live voter with the API address 127.0.0.1:1", m)
	}
}

// A node without a cluster is a quorum by itself, and refuses to list members.
func TestStandaloneNodeIsQuorumAndHasNoMemberList(t *testing.T) {
	t.Parallel()
	lone := apitest.Start(t)
	r := lone.Post("Status", "{}").Message.(*revokdv1.StatusResponse).GetReplication()
	if !r.GetVotes() || r.GetPeers() != 0 || r.GetQuorumAge().AsDuration() != 0 {
		t.Errorf("Status.Replication = %v, want a voter without peers and with a quorum_age of 0", r)
	}

	_, err := clusterClient(lone).Members(t.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
	if got := lone.ConnectError(err); got.Detail.GetKind() != "no_cluster" {
		t.Errorf("Members = %v, want the error kind no_cluster", got)
	}
}

// fakePeer is the API of another node, with canned responses.
type fakePeer struct {
	revokdv1connect.ClusterServiceClient
	members               *revokdv1.MembersResponse
	membersErr, forgetErr error
	forgets               []string // one entry per call of Forget, such as "n3 local=true"
}

func (p *fakePeer) Members(
	context.Context, *connect.Request[revokdv1.MembersRequest],
) (*connect.Response[revokdv1.MembersResponse], error) {
	return connect.NewResponse(p.members), p.membersErr
}

func (p *fakePeer) Forget(
	_ context.Context, c *connect.Request[revokdv1.ForgetRequest],
) (*connect.Response[revokdv1.ForgetResponse], error) {
	p.forgets = append(p.forgets, fmt.Sprint(c.Msg.GetName(), " local=", c.Msg.GetLocal()))
	return connect.NewResponse(&revokdv1.ForgetResponse{}), p.forgetErr
}

// Forget succeeds only if every live node agrees that the member is gone and is no voter, and is then passed on to the
// other nodes. With the option local, a node decides alone and tells no other.
func TestForgetAsksAllMembersFirst(t *testing.T) {
	t.Parallel()
	n2 := &fakePeer{}
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.Paired = true
		c.API.Peer = func(m cluster.Member) revokdv1connect.ClusterServiceClient {
			if m.Name != "n2" {
				t.Errorf("n1 calls the API of %s, want calls to n2 only", m.Name)
			}
			return n2
		}
	})
	defer runClock(f)()

	// n2 and n3 join the gossip of n1, and n3 leaves again.
	for _, name := range []string{"n2", "n3"} {
		m, err := cluster.New(cluster.Config{
			Name: name, Bind: "127.0.0.1:0", Seeds: []string{f.Node.Gossip().Local().Addr.String()},
			Meta: func() cluster.Meta { return cluster.Meta{State: cluster.Ready, Unattached: true} },
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() {
			if err := m.Run(ctx); err != nil {
				t.Error(err)
			}
		})
		t.Cleanup(func() { stop(); running.Wait() })

		awaitStatus := func(want cluster.Status) {
			t.Helper()
			apitest.Eventually(t, fmt.Sprint(name, " is ", want), func() bool {
				return slices.ContainsFunc(f.Node.Gossip().Members(), func(m cluster.Member) bool { return m.Name == name && m.Status == want })
			})
		}
		awaitStatus(cluster.Alive)
		if name == "n3" {
			apitest.Eventually(t, "n3 knows n1, so that it can announce its leave", func() bool {
				return slices.ContainsFunc(m.Members(), func(m cluster.Member) bool { return m.Name == "n1" && m.Status == cluster.Alive })
			})
			if err := m.Leave(ctx); err != nil {
				t.Fatal(err)
			}
			awaitStatus(cluster.Left)
		}
	}

	// Call Forget on n1. In each case, the fake n2 reports a different member list, or fails.
	service := revokdv1connect.NewClusterServiceClient(f.HTTP, f.URL)

	// sees returns a member list of n2 in which n3 has this status, and the named nodes are the voters.
	sees := func(status string, voters ...string) *revokdv1.MembersResponse {
		return &revokdv1.MembersResponse{Members: []*revokdv1.Member{{Name: "n3", Status: status}}, Voters: &revokdv1.Voters{Names: voters}}
	}
	dead, refused := sees("dead"), errors.New("refused")
	for _, c := range []struct {
		name        string
		n2          fakePeer
		member      string // the name of the member to forget
		local       bool
		wantRefusal string   // the reason in the error, or "" if Forget must succeed
		wantForgets []string // the calls of Forget that n1 must send to n2
	}{
		{name: "alive for n2", n2: fakePeer{members: sees("alive")}, member: "n3", wantRefusal: "for n2 it is alive"},
		{
			name: "a voter for n2", n2: fakePeer{members: sees("dead", "n3")}, member: "n3",
			wantRefusal: "for n2 it is a voter (add another first, then: revokd voters remove n3)",
		},
		{name: "n2 down", n2: fakePeer{membersErr: refused}, member: "n3", wantRefusal: "n2 does not answer: refused"},
		{name: "unknown member", n2: fakePeer{members: dead}, member: "n4", wantRefusal: "no node lists it"},
		{name: "n1 itself", n2: fakePeer{members: dead}, member: "n1", wantRefusal: "for n1 it is alive"},
		{name: "no name", n2: fakePeer{members: dead}, wantRefusal: "the name of a member"},
		{
			name: "Forget fails on n2", n2: fakePeer{members: dead, forgetErr: refused}, member: "n3",
			wantRefusal: "not yet on n2: refused", wantForgets: []string{"n3 local=true"},
		},
		{name: "gone for all", n2: fakePeer{members: dead}, member: "n3", wantForgets: []string{"n3 local=true"}},
		{
			name: "listed only by n2", member: "n5", wantForgets: []string{"n5 local=true"},
			n2: fakePeer{members: &revokdv1.MembersResponse{Members: []*revokdv1.Member{{Name: "n5", Status: "dead"}}}},
		},
		{name: "local, alive", member: "n2", local: true, wantRefusal: "for n1 it is alive"},
		{name: "local, unknown member", member: "n4", local: true},
	} {
		*n2 = c.n2
		_, err := service.Forget(t.Context(),
			connect.NewRequest(&revokdv1.ForgetRequest{Name: c.member, Local: c.local}))
		why := ""
		if err != nil {
			why = f.ConnectError(err).Detail.GetLimit()
		}
		if why != c.wantRefusal || !slices.Equal(n2.forgets, c.wantForgets) {
			t.Errorf("%s: Forget(%q) has the refusal %q and sends n2 %q, want %q and %q",
				c.name, c.member, why, n2.forgets, c.wantRefusal, c.wantForgets)
		}
	}
}
