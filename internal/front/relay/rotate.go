package relay

import (
	"context"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/internal/connectapi"
	"github.com/revokd/revokd/internal/inside"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/service"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// Rotate is [service.Writer.Rotate] for the tokens of the Redis front. An answer has only what that front shows.
func (f *Front) Rotate(
	ctx context.Context, _ service.Call, list []service.Renewal,
) ([]service.Rotation, service.Receipt, error) {
	ctx, cancel := context.WithTimeout(ctx, f.server.Limits.Deadline)
	defer cancel()
	answers, request := make([]service.Rotation, len(list)), &pb.RotateBatchRequest{}
	for _, r := range list {
		request.Items = append(request.Items, &pb.RotateRequest{
			Subject: &pb.RotateRequest_Token{Token: strings.ToValidUTF8(r.Token, "?")}, Grace: durationpb.New(r.Grace),
		})
	}
	o := f.ask(ctx, inside.Nodes.Write, func(ctx context.Context, n inside.Node, _ func()) (any, error) {
		return api(n).RotateBatch(ctx, connect.NewRequest(request))
	})
	if o.Err != nil {
		return answers, service.Receipt{}, plain(o.Err)
	}
	m := o.Value.(*connect.Response[pb.RotateBatchResponse]).Msg
	f.awaitReuse(ctx, &o, m)
	for i, r := range m.GetResults() {
		if answers[i] = connectapi.RotationOf(r.GetResponse()); r.GetError() != nil {
			e := r.GetError()
			answers[i].Err = refusal.Passed(refusalOf(e.GetCode(), e.GetMessage(), e.GetDetail()))
		}
	}
	return answers, service.Receipt{After: m.GetReceipt().GetAfter()}, nil
}

// awaitReuse reports whether an answer is that of a rotation. If that has ended a session, it first waits until the
// replica knows. A failure of the wait is no error, because the tokens are spent and the caller needs the answer.
func (f *Front) awaitReuse(ctx context.Context, o *inside.Outcome, answer any) (rotation bool) {
	reused := func(m *pb.RotateResponse) bool { return m.GetOutcome() == pb.Rotation_ROTATION_REUSED }
	switch m := answer.(type) {
	case *pb.RotateResponse:
		if reused(m) {
			_ = f.settle(ctx, o, m.GetReceipt())
		}
	case *pb.RotateBatchResponse:
		if slices.ContainsFunc(m.GetResults(), func(r *pb.RotateResult) bool { return reused(r.GetResponse()) }) {
			_ = f.settle(ctx, o, m.GetReceipt())
		}
	default:
		return false
	}
	return true
}
