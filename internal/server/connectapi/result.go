package connectapi

import (
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// ResultOf converts the response to a write from protobuf. In r.Rule, only ExpiresAt is set.
func ResultOf(m *pb.RevokeResponse) (r service.Result) {
	for ours, theirs := range outcomeToProto {
		if theirs == m.GetOutcome() {
			r.Outcome = ours
		}
	}
	r.Rule.ExpiresAt = uint32(m.GetRule().GetExpiresAt().GetSeconds())
	r.UsableAfter = m.GetUsableAfter().AsTime().UnixMilli()

	var notes []revocation.Note
	for _, n := range m.GetNotes() {
		notes = append(notes, revocation.Note{Kind: n.GetKind(), Message: n.GetMessage()})
	}
	return r.WithNotes(notes)
}
