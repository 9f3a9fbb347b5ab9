//go:build unix

package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// mixedCluster reports a node of 0.10 with two replicas and a library, an unreachable one, and one that states
// limits.
type mixedCluster struct {
	revokdv1connect.UnimplementedClusterServiceHandler
}

func (mixedCluster) Nodes(
	context.Context, *connect.Request[revokdv1.NodesRequest],
) (*connect.Response[revokdv1.NodesResponse], error) {
	second, minute := durationpb.New(time.Second), durationpb.New(time.Minute)
	flood := slices.Repeat([]*revokdv1.Follower{{Name: "x", Address: "g:1", Library: true, Limit: "new"}}, 9)
	return connect.NewResponse(&revokdv1.NodesResponse{Nodes: []*revokdv1.NodeStatus{
		{Name: "n1", Status: &revokdv1.StatusResponse{}, Followers: &revokdv1.Followers{List: []*revokdv1.Follower{
			{Name: "shop", Version: "v1", ViewAge: second, Connected: minute, Address: "a:1"},
			{Name: "new", Version: "v2", Connected: minute, Address: "b:1", Credential: "web", Leased: true},
			{Address: "c:1", Library: true, Leased: true},
		}, NodeLacksLease: true, Slow: []*revokdv1.SlowHolder{
			{Kind: "node", Name: "n2", Delays: 1, Longest: second, SinceLast: minute, Lease: "held"},
			{
				Kind: "library", Address: "d:1", Delays: 3, Expired: 2, Longest: second, SinceLast: second,
				Lease: "ended",
			},
		}}},
		{Name: "n2", Error: "it cannot be reached"},
		{Name: "n3", Status: &revokdv1.StatusResponse{}, Followers: &revokdv1.Followers{
			List: append(flood,
				&revokdv1.Follower{Name: "v", Address: "e:1", Library: true, Leased: true, Limit: "expired"},
				&revokdv1.Follower{Name: "w\x1b\t1", Address: "f:1", Library: true, Limit: "late"},
			),
			Lapses: []*revokdv1.Lapse{{Credential: "web", Since: minute, Name: "gone", Address: "h:1"}},
		}},
	}}), nil
}

// serveCluster starts a fake node that serves mixedCluster and is ready with the warning "one voter". It returns the
// node's URL.
func serveCluster(t *testing.T) string {
	mux := http.NewServeMux()
	mux.Handle(revokdv1connect.NewClusterServiceHandler(mixedCluster{}))
	mux.HandleFunc("/readyz", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"ready":true,"warnings":["one voter"]}`)
	})
	s := httptest.NewUnstartedServer(mux)
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	t.Cleanup(s.Close)
	return s.URL
}

// If some nodes cannot list their replicas, followers prints the rest, names those nodes, and exits with 1.
func TestFollowersReportsIncompleteList(t *testing.T) {
	// In this cluster n1 lists the replicas "new" and "shop", and n2 is unreachable.
	// The output is compared with runs of white space collapsed.
	addr := serveCluster(t)
	for format, parts := range map[string][]string{
		"text": {
			"(library) - - n1 - c:1 - full new v2 - n1 1m0s b:1 web full shop v1 1s n1 1m0s a:1 - none v",
			"v - - n3 - e:1 - short (expired) w 1 - - n3 - f:1 - none (late) x and 8 more - - n3 - g:1 - none (new) " +
				"SHORT LEASES RAN OUT HOLDER NODE ADDRESS web 1m0s ago gone n3 h:1 DELAYED",
			"- library n1 3 2 1s 1s ago d:1 - ended n2 node n1 1 0 1s 1m0s ago - - held",
			"n1 holds no lease",
			"n2 are missing: it cannot be reached",
		},
		"json": {
			`{"name":"shop","version":"v1","viewAgeSeconds":1,"node":"n1","connectedSeconds":60,"address":"a:1",` +
				`"leased":false,"lease":"none"}`,
			`"address":"c:1","library":true,"leased":true,"lease":"full"}`,
			`"address":"e:1","library":true,"leased":true,"lease":"short","limit":"expired"}`,
			`"limit":"new"},{"name":"x",`,
			`"lapses":[{"credential":"web","sinceSeconds":60,"name":"gone","node":"n3","address":"h:1"}]`,
			`"slow":[{"kind":"library","node":"n1","delays":3,"expired":2,"longestSeconds":1,"sinceLastSeconds":1,` +
				`"lease":"ended","address":"d:1"},{"kind":"node","name":"n2",`,
			`"nodesWithoutLease":["n1"]`,
			`"missing":[{"node":"n2","reason":"it cannot be reached"}]`,
		},
	} {
		code, out, _ := runLine("followers", "--addr", addr, "--output", format)
		for _, part := range parts {
			if code != cmdutil.ExitError || !strings.Contains(strings.Join(strings.Fields(out), " "), part) {
				t.Errorf("revokd followers --output %s: exit code %d, want 1 and %q in\n%s", format, code, part, out)
			}
		}
	}
}

// "revokd health" prints a node's warnings to stderr. It still prints only "ready" to stdout and exits with 0.
func TestHealthPrintsWarningsButSucceeds(t *testing.T) {
	code, stdout, stderr := runLine("health", "--addr", serveCluster(t))
	if code != cmdutil.ExitOK || stdout != "ready\n" || stderr != "warning: one voter\n" {
		t.Errorf("revokd health: exit code %d, stdout %q, stderr %q; want 0, ready and the warning",
			code, stdout, stderr)
	}
}
