package peer

import (
	"context"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/node"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// mergeClaimReport merges the caller's statistics about which claims its tokens have into those of this node. If a node
// or an admin sets m.Mutual, the response has this node's statistics.
func (f *Front) mergeClaimReport(
	_ context.Context, call *server.Request, m *pb.ReportRequest,
) (*pb.ReportResponse, error) {
	// A report is trusted only if the caller may revoke every user. For any other caller, pass its id to Learn, which
	// marks the report as untrusted.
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
