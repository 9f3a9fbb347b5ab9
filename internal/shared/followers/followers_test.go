package followers

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// cluster returns the response of the nodes n1, n2 and so on.
func cluster(nodes ...*pb.Followers) *pb.NodesResponse {
	res := new(pb.NodesResponse)
	for i, n := range nodes {
		res.Nodes = append(res.Nodes, &pb.NodeStatus{Name: fmt.Sprint("n", i+1), Followers: n})
	}
	return res
}

func seconds(n int) *durationpb.Duration { return durationpb.New(time.Duration(n) * time.Second) }

// A credential is named once, with the latest time of any node, and the latest holder that a node knows.
func TestJoinNamesEachLapseOnce(t *testing.T) {
	res := cluster(
		&pb.Followers{Lapses: []*pb.Lapse{
			{Credential: "web", Since: seconds(90), Name: "old", Address: "a:1"},
			{Credential: "jobs", Since: seconds(7)},
		}},
		&pb.Followers{Lapses: []*pb.Lapse{{Credential: "web", Since: seconds(4)}, {Since: seconds(9), Address: "c:1"}}},
		&pb.Followers{Lapses: []*pb.Lapse{{Credential: "web", Since: seconds(5), Name: "shop", Address: "b:1"}}},
		nil,
	)
	var got []string
	for _, l := range Join(res).Lapses {
		got = append(got, fmt.Sprintf("%s,%v,%s,%s,%s", l.Title(), l.Since.AsDuration(), l.Holder(), l.Node, l.Address))
	}
	want := []string{"web,4s,shop,n3,b:1", "jobs,7s,-,,", "(no credential),9s,(library),n2,c:1"}
	if !slices.Equal(got, want) {
		t.Errorf("Join().Lapses = %q, want %q", got, want)
	}
}

// New processes share a row with those of their credential, on all nodes. Others keep theirs.
func TestFoldedJoinsNewProcesses(t *testing.T) {
	one, two := new(pb.Followers), &pb.Followers{List: []*pb.Follower{
		{Name: "worker", Credential: "jobs", Limit: "late"},
		{Name: "x", Credential: "web", Limit: "new"},
		{Name: "y", Credential: "web", Limit: "new"},
	}}
	for i := range 50 {
		n := []*pb.Followers{one, two}[i%2]
		n.List = append(n.List, &pb.Follower{Name: fmt.Sprint("job-", i), Credential: "jobs", Limit: "new"})
	}

	var got []string
	for _, f := range Join(cluster(one, two)).Folded().Followers {
		got = append(got, f.Title())
	}
	if want := []string{"job-0 and 49 more", "worker", "x", "y"}; !slices.Equal(got, want) {
		t.Errorf("Folded().Followers = %q, want %q", got, want)
	}
}

// Ended leases share the row of the latest one of their host or, if there are still many, of their credential.
func TestFoldedSumsEndedLeases(t *testing.T) {
	n := new(pb.Followers)
	add := func(name, address, credential, lease string) {
		at := seconds(len(n.Slow))
		n.Slow = append(n.Slow, &pb.SlowHolder{
			Kind: "library", Name: name, Address: address, Credential: credential, Lease: lease,
			Delays: 2, Expired: 1, Longest: at, SinceLast: at,
		})
	}
	for i := range 30 {
		add(fmt.Sprint("job-", i), fmt.Sprint("a:", i), "web", "ended")
		add(fmt.Sprint("pod-", i), fmt.Sprint("pod", i/5*i, ":1"), "batch", "ended")
	}
	add("held", "a:99", "web", "held")
	add("withheld", "a:98", "web", "withheld")
	add("killed", "b:1", "web", "ended")

	res := cluster(n)
	before := proto.Clone(res)
	var got []string
	for _, s := range Join(res).Folded().Slow {
		got = append(got, fmt.Sprintf("%s %d %d %v", s.Title(), s.Delays, s.Expired, s.Longest.AsDuration()))
	}
	want := []string{
		"job-0 and 29 more 60 30 58s", "pod-0 and 29 more 60 30 59s", "held 2 1 1m0s", "withheld 2 1 1m1s",
		"killed 2 1 1m2s",
	}
	if !slices.Equal(got, want) {
		t.Errorf("Folded().Slow = %q, want %q", got, want)
	}
	if !proto.Equal(res, before) {
		t.Error("Folded() has changed the response, want it as it was, because the console caches it")
	}
}
