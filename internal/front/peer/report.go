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
	f.learn(call.Caller, node.Report{Seen: m.GetSeen(), Hearsay: m.GetHearsay()})
	if !m.GetMutual() || !call.Caller.Has(access.AdminsAndNodes) {
		return &pb.ReportResponse{}, nil
	}
	ours := f.node.Report()
	return &pb.ReportResponse{Seen: ours.Seen, Hearsay: ours.Hearsay}, nil
}

// learn passes a caller's report to the node. It is trusted only if the caller may revoke every user.
func (f *Front) learn(caller *access.Caller, r node.Report) {
	limitedID := "" // marks the report as untrusted
	if caller != nil && !caller.Admin &&
		(!caller.Has(access.Writers) || len(caller.Grants) > 0 || caller.Actions != 0) {
		limitedID = caller.ID
	}
	f.node.Learn(r, limitedID)
}
