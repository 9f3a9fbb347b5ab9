package relay

import (
	"context"
	"slices"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/clientapi"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// Rotate is [service.Writer.Rotate] for the Redis protocol. A result has only the fields that this protocol shows.
func (f *Front) Rotate(
	ctx context.Context, _ service.Call, list []service.Renewal,
) ([]service.Rotation, service.Receipt, error) {
	ctx, cancel := context.WithTimeout(ctx, f.server.Limits.Deadline)
	defer cancel()

	answers := make([]service.Rotation, len(list))
	request := &pb.RotateBatchRequest{}
	for _, r := range list {
		item, err := encodeRenewal(r)
		if err != nil {
			return answers, service.Receipt{}, err
		}
		request.Items = append(request.Items, item)
	}

	o := f.forward(ctx, clientapi.Nodes.Write, func(ctx context.Context, n clientapi.Node, _ func()) (any, error) {
		return nodeClient(n).RotateBatch(ctx, connect.NewRequest(request))
	})
	if o.Err != nil {
		return answers, service.Receipt{}, asRefusal(o.Err)
	}
	m := o.Value.(*connect.Response[pb.RotateBatchResponse]).Msg
	f.awaitReuse(ctx, &o, m)

	for i, r := range m.GetResults() {
		answers[i] = connectapi.RotationOf(r.GetResponse())
		if r.GetError() != nil {
			e := r.GetError()
			answers[i].Err = refusal.Passed(refusalOf(e.GetCode(), e.GetMessage(), e.GetDetail()))
		}
	}
	return answers, service.Receipt{After: m.GetReceipt().GetAfter()}, nil
}

// awaitReuse reports whether answer is the response to a refresh token rotation. If the node has detected reuse and
// revoked the session, it first waits until the replica holds that revocation. A failed wait is ignored, because the
// tokens are already spent and the caller needs the response.
func (f *Front) awaitReuse(ctx context.Context, o *clientapi.Outcome, answer any) (rotation bool) {
	reused := func(m *pb.RotateResponse) bool { return m.GetOutcome() == pb.Rotation_ROTATION_REUSED }
	switch m := answer.(type) {
	case *pb.RotateResponse:
		if reused(m) {
			_ = f.awaitReplica(ctx, o, m.GetReceipt())
		}
	case *pb.RotateBatchResponse:
		if slices.ContainsFunc(m.GetResults(), func(r *pb.RotateResult) bool { return reused(r.GetResponse()) }) {
			_ = f.awaitReplica(ctx, o, m.GetReceipt())
		}
	default:
		return false
	}
	return true
}
