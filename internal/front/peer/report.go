package peer

import (
	"context"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/node"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// report records which claims the caller's tokens have. If the caller is a node, it gets this node's report in return.
func (f *Front) report(_ context.Context, call *server.Request, m *pb.ReportRequest) (*pb.ReportResponse, error) {
	// The node does not trust the report of a caller that may not revoke every user, and needs that caller's id.
	caller := call.Caller
	limitedID := ""
	if caller != nil && !caller.Admin &&
		(!caller.Has(access.Writers) || len(caller.Grants) > 0 || caller.Actions != 0) {
		limitedID = caller.ID
	}
	f.node.Learn(node.Report{Seen: m.GetSeen(), Hearsay: m.GetHearsay()}, limitedID)

	if !m.GetMutual() || !caller.Has(access.AdminsAndNodes) {
		return &pb.ReportResponse{}, nil
	}
	ours := f.node.Report()
	return &pb.ReportResponse{Seen: ours.Seen, Hearsay: ours.Hearsay}, nil
}
