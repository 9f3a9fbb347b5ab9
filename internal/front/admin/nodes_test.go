package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// released is a node of a release that knows nothing of Nodes.
type released struct {
	revokdv1connect.UnimplementedClusterServiceHandler
}

func (released) Members(context.Context, *connect.Request[revokdv1.MembersRequest]) (*connect.Response[revokdv1.MembersResponse], error) {
	return connect.NewResponse(&revokdv1.MembersResponse{
		Members: []*revokdv1.Member{{Name: "n1", State: "ready"}, {Name: "n2", Self: true, State: "syncing", Version: "v0", Records: proto.Uint64(7)}},
	}), nil
}

// A node of an earlier release answers too.
func TestNodesOfAnEarlierRelease(t *testing.T) {
	mux := http.NewServeMux()
	mux.Handle(revokdv1connect.NewClusterServiceHandler(released{}))
	old := httptest.NewServer(mux)
	t.Cleanup(old.Close)
	n, err := byMembers(t.Context(), revokdv1connect.NewClusterServiceClient(old.Client(), old.URL))
	if err != nil || n.GetStatus().GetVersion() != "v0" || n.GetStatus().GetRecords() != 7 || n.GetStatus().GetReady() || fmt.Sprint(n.GetStatus().GetWaitingFor()) != "[it is syncing]" {
		t.Errorf("%v, %v", n, err)
	}
}
