package peer

import (
	"context"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/server"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// mergeClaimReport merges the caller's statistics about which claims its tokens have into those of this node. If a node
// or an admin sets m.Mutual, the response has this node's statistics.
func (f *Front) mergeClaimReport(
	_ context.Context, call *server.Request, m *pb.ReportRequest,
) (*pb.ReportResponse, error) {
	theirs := node.Report{Seen: m.GetSeen(), Hearsay: m.GetHearsay(), Limited: m.GetLimited(), Checks: m.GetChecks()}
	f.node.Learn(theirs, call.Caller.LimitedID())
	if !m.GetMutual() || !call.Caller.Has(access.AdminsAndNodes) {
		return &pb.ReportResponse{}, nil
	}
	ours := f.node.Report()
	return &pb.ReportResponse{Seen: ours.Seen, Hearsay: ours.Hearsay, Limited: ours.Limited, Checks: ours.Checks}, nil
}
