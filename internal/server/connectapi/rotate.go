package connectapi

import (
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

var rotationOutcomes = [...]pb.Rotation{
	service.TurnUnknown: pb.Rotation_ROTATION_UNKNOWN, service.TurnRotated: pb.Rotation_ROTATION_ROTATED,
	service.TurnRepeated: pb.Rotation_ROTATION_REPEATED, service.TurnReused: pb.Rotation_ROTATION_REUSED,
	service.TurnRevoked: pb.Rotation_ROTATION_REVOKED,
}

// Rotation converts the result of a refresh token rotation to its protobuf response. r.Err must be nil.
func Rotation(r *service.Rotation) *pb.RotateResponse {
	m := &pb.RotateResponse{Outcome: rotationOutcomes[r.Turn]}
	switch r.Turn {
	case service.TurnRotated, service.TurnRepeated:
		m.Next = &pb.Next{Sid: r.Next.Session, Gen: r.Next.Generation, AuthTime: r.Next.AuthTime}
	case service.TurnReused, service.TurnRevoked:
		m.Rule = Rule(r.Verdict.Rule)
	default:
		m.UnknownCause = r.Verdict.Cause.String()
		m.Hint = r.Hint
	}
	return m
}

// RotationOf converts the response to a refresh token rotation from protobuf. In r.Verdict.Rule, only Reason is set.
func RotationOf(m *pb.RotateResponse) (r service.Rotation) {
	for ours, theirs := range rotationOutcomes {
		if theirs == m.GetOutcome() {
			r.Turn = service.Turn(ours)
		}
	}

	next := m.GetNext()
	r.Next.Session = next.GetSid()
	r.Next.Generation = next.GetGen()
	r.Next.AuthTime = next.GetAuthTime()
	r.Verdict.Rule.Reason = revocation.Reason(m.GetRule().GetReason())
	r.Hint = m.GetHint()

	for cause := revocation.CauseNotReady; cause.String() != ""; cause++ {
		if cause.String() == m.GetUnknownCause() {
			r.Verdict.Cause = cause
		}
	}
	return r
}
