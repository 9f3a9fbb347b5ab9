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
		`"Last">1 s ago<.*n2 \(node\).*"Lease">held<.*\(library\).*"Address">10.0.0.7<.*"Lease">full<`)
	if status != http.StatusOK || !want.MatchString(text) {
		t.Errorf("GET /followers = %d %s, want 200 and a match for %s", status, text, want)
	}
}

// The Replicas page says why a lease is short or missing, and names a credential once. A late library is not among the
// rows that are left out, and a flood of new processes has one row.
func TestReplicasPageShowsLimits(t *testing.T) {
	second := durationpb.New(time.Second)
	list := []*revokdv1.Follower{{Name: "<worker>", Library: true, Limit: "late"}}
	for i := range maxFollowerRows {
		list = append(list,
			&revokdv1.Follower{Name: fmt.Sprint("web-", i), ViewAge: second, Leased: true, Limit: "expired"},
			&revokdv1.Follower{Name: fmt.Sprint("job-", i), ViewAge: second, Limit: "new"})
	}
	a := &fakeAPI{nodes: &revokdv1.NodesResponse{Nodes: []*revokdv1.NodeStatus{
		{Name: "n1", Status: &revokdv1.StatusResponse{}, Followers: &revokdv1.Followers{
			List: list, Lapses: []*revokdv1.Lapse{{Credential: "<web>", Since: second}},
		}},
		{Name: "n2", Status: &revokdv1.StatusResponse{}, Followers: &revokdv1.Followers{
			Lapses: []*revokdv1.Lapse{{Credential: "<web>", Since: second, Name: "<shop>", Address: "10.0.0.7"}},
		}},
	}}}

	status, text, _ := a.startConsole(t)(Path+"/followers", nil)
	want := regexp.MustCompile(`(?s)<tbody>\s*<tr><th scope="row">&lt;web&gt;</th>` +
		`<td data-label="Ran out">1 s ago</td>` +
		`<td data-label="Holder">&lt;shop&gt;</td><td data-label="Node">n2</td>[^\n]*10.0.0.7</td></tr>\s*</tbody>.*` +
		`&lt;worker&gt;<[^\n]*>none \(late\)<.*job-0 and 499 more<[^\n]*>none \(new\)<.*` +
		`web-0<[^\n]*>short \(expired\)<.*There are 2 more.*<dt>\(late\)</dt><dd>It keeps being late`)
	if status != http.StatusOK || !want.MatchString(text) {
		t.Errorf("GET /followers = %d %.5000s, want 200 and a match for %s", status, text, want)
	}
}
