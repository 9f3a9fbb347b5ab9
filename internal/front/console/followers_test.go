package console

import (
	"fmt"
	"net/http"
	"regexp"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// The Replicas page lists the replicas of all nodes, stalest first, and names the nodes whose replicas are unknown.
func TestReplicasPageListsStalestFirst(t *testing.T) {
	// ViewAge is a replica's staleness. n1 has a full page of fresh replicas, and "<new>", which has never been in
	// sync. n2 has a stale one, and n3 is down.
	second := durationpb.New(time.Second)
	own := []*revokdv1.Follower{{Name: "<new>", Version: "v3", Address: "10.0.0.9", Connected: second}}
	for i := range maxFollowerRows {
		own = append(own, &revokdv1.Follower{Name: fmt.Sprint("app-", i), Version: "v1", ViewAge: second})
	}
	other := []*revokdv1.Follower{{
		Name: "shop", Version: "v2", ViewAge: durationpb.New(time.Minute),
		Connected: second,
	}}
	a := &fakeAPI{nodes: &revokdv1.NodesResponse{Nodes: []*revokdv1.NodeStatus{
		{Name: "n1", Status: &revokdv1.StatusResponse{}, Followers: &revokdv1.Followers{List: own}},
		{Name: "n2", Status: &revokdv1.StatusResponse{}, Followers: &revokdv1.Followers{List: other}},
		{Name: "n3", Error: "it cannot be reached"},
	}}}

	// With "<new>" and "shop", there are two replicas more than the page has rows.
	status, text, _ := a.startConsole(t)(Path+"/followers", nil)
	want := regexp.MustCompile(`(?s)n3 are missing: it cannot be reached.*` +
		`&lt;new&gt;</th><td data-label="Version">v3</td><td data-label="Staleness">none yet</td>` +
		`<td data-label="Node">n1</td><td data-label="Connected">1 s</td><td data-label="Address">10.0.0.9<.*` +
		`shop</th><td data-label="Version">v2</td><td data-label="Staleness">60 s</td>` +
		`<td data-label="Node">n2</td><td data-label="Connected">1 s<.*` +
		`app-0<.*There are 2 more`)
	if status != http.StatusOK || !want.MatchString(text) {
		t.Errorf("GET /followers = %d %.3000s, want 200 and a match for %s", status, text, want)
	}
}

// The Replicas page shows who holds a lease, and who has delayed writes, the latest first.
func TestReplicasPageShowsLeases(t *testing.T) {
	second, minute := durationpb.New(time.Second), durationpb.New(time.Minute)
	a := &fakeAPI{nodes: &revokdv1.NodesResponse{Nodes: []*revokdv1.NodeStatus{{
		Name: "n1", Status: &revokdv1.StatusResponse{}, Followers: &revokdv1.Followers{
			List: []*revokdv1.Follower{{Library: true, Leased: true, Address: "10.0.0.7"}}, NodeLacksLease: true,
			Slow: []*revokdv1.SlowHolder{
				{Kind: "node", Name: "n2", Delays: 1, Longest: second, SinceLast: minute, Lease: "held"},
				{Kind: "replica", Name: "<shop>", Delays: 3, Expired: 2, Longest: second, SinceLast: second},
			},
		},
	}}}}

	status, text, _ := a.startConsole(t)(Path+"/followers", nil)
	want := regexp.MustCompile(`(?s)n1 holds no lease.*&lt;shop&gt; \(replica\).*"Delays">3<.*"Expired">2<.*` +
		`"Last">1 s ago<.*n2 \(node\).*"Lease">held<.*\(library\).*"Address">10.0.0.7<.*"Lease">yes<`)
	if status != http.StatusOK || !want.MatchString(text) {
		t.Errorf("GET /followers = %d %s, want 200 and a match for %s", status, text, want)
	}
}
