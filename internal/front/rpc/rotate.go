package rpc

import (
	"cmp"
	"context"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/service"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

func (f *Front) rotate(ctx context.Context, r *server.Request, m *pb.RotateRequest) (*pb.RotateResponse, error) {
	m.Verified = m.GetVerified() || f.adapterVerified(r, "token")
	answers, receipt, err := f.writer.Rotate(ctx, r.Call, []service.Renewal{renewalOf(m)})
	if err = cmp.Or(err, answers[0].Err); err != nil {
		return nil, err
	}

	answer := connectapi.Rotation(&answers[0])
	if connectapi.Written(&receipt) {
		answer.Receipt = connectapi.Receipt(&receipt)
	}
	return answer, nil
}

func (f *Front) rotateBatch(
	ctx context.Context, r *server.Request, m *pb.RotateBatchRequest,
) (*pb.RotateBatchResponse, error) {
	if err := cmp.Or(r.Err, connectapi.Count(len(m.GetItems()), 1)); err != nil {
		return nil, err
	}

	list := make([]service.Renewal, len(m.GetItems()))
	for i, item := range m.GetItems() {
		list[i] = renewalOf(item)
	}
	answers, receipt, err := f.writer.Rotate(ctx, r.Call, list)
	if err != nil {
		return nil, err
	}

	answer := &pb.RotateBatchResponse{Results: make([]*pb.RotateResult, len(answers))}
	if connectapi.Written(&receipt) {
		answer.Receipt = connectapi.Receipt(&receipt)
	}
	for i := range answers {
		if refused := f.itemError(answers[i].Err, r); refused != nil {
			answer.Results[i] = &pb.RotateResult{Error: refused}
		} else {
			answer.Results[i] = &pb.RotateResult{Response: connectapi.Rotation(&answers[i])}
		}
	}
	return answer, nil
}

// renewalOf converts a request to rotate a refresh token. It reports an invalid message in the field Err.
func renewalOf(m *pb.RotateRequest) service.Renewal {
	r := service.Renewal{
		Token: m.GetToken(), Verified: m.GetVerified(), Payload: m.GetPayload(), Grace: service.DefaultGrace,
	}
	if g := m.GetGrace(); g != nil {
		r.Grace = g.AsDuration()
	}

	switch m.GetSubject().(type) {
	case *pb.RotateRequest_Token:
		return r
	case *pb.RotateRequest_Payload:
		r.Claims, r.Err = revocation.ParseClaims(r.Payload)
	case *pb.RotateRequest_Claims:
		r.Claims, r.Err = claimsOf(m.GetClaims())
	default:
		r.Err = refusal.Bad("token", "missing", "", "a token, claims or a payload")
	}

	if r.Err == nil && m.KeyId != nil {
		r.Claims.SetHeaderKID(m.GetKeyId())
	}
	return r
}
