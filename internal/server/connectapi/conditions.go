package connectapi

import (
	"cmp"

	"github.com/revokd/revokd/internal/shared/health"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// AddCondition adds the health condition c to m.Conditions, and to the fields for notes or for readiness.
// prefix is prepended to its message. It must be empty for a condition of the node itself, and only such a condition
// can set m.Ready to false.
func AddCondition(m *pb.StatusResponse, c health.Condition, prefix string) {
	message := prefix + c.Private()
	m.Conditions = append(m.Conditions, &pb.Condition{
		Kind: c.Name, Severity: string(c.Severity), Message: message, Remedy: c.Advice(), Names: c.Names,
	})
	if !c.Unready || prefix != "" {
		m.Notes = append(m.Notes, &pb.Note{Kind: cmp.Or(c.Note, c.Name), Message: c.Line(message)})
		return
	}

	reason := &pb.NotReadyReason{Message: c.Line(message), Names: c.Names}
	if c.Example != "" {
		reason.Code = c.Name
	}
	m.Ready = false
	m.WaitingFor = append(m.WaitingFor, reason.Message)
	m.NotReadyReasons = append(m.NotReadyReasons, reason)
}
