package edge

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/front/peer"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// One node lists the followers of all. Those of earlier releases state only their names.
func TestFollowers(t *testing.T) {
	n1, n2, _ := two(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	follow := func(f *fixture, name, version string) {
		t.Helper()
		ex := revokdv1connect.NewReplicationServiceClient(f.h2c(), f.url, connect.WithGRPC()).Exchange(ctx)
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
	eventually(t, "all are listed", func() bool {
		res, err := n1.clusters().Nodes(ctx, connect.NewRequest(&revokdv1.NodesRequest{Followers: true}))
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
