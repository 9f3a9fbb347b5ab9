package relay

import (
	"context"
	"slices"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/service"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// Rotate forwards refresh token rotations that arrived over the Redis protocol to a node. It stands in for
// [service.Writer.Rotate], but fills in only the result fields that a Redis reply needs.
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

	o := f.forward(ctx, asWrite, func(ctx context.Context, n nodepool.Node, _ func()) (any, error) {
		return nodeClient(n).RotateBatch(ctx, connect.NewRequest(request))
	})
	if o.Err != nil {
		return answers, service.Receipt{}, asRefusal(o.Err)
	}
	m := o.Value.(*connect.Response[pb.RotateBatchResponse]).Msg
	f.awaitReplicaIfReused(ctx, &o, m)

	for i, r := range m.GetResults() {
		answers[i] = connectapi.RotationOf(r.GetResponse())
		if r.GetError() != nil {
			e := r.GetError()
			answers[i].Err = refusal.Passed(refusalOf(e.GetCode(), e.GetMessage(), e.GetDetail()))
		}
	}
	return answers, service.Receipt{After: m.GetReceipt().GetAfter()}, nil
}

// awaitReplicaIfReused waits for the sidecar's replica if answer says that a refresh token was reused, because the node
// has then revoked the session. A failed wait is ignored: the node has already marked the tokens as used, so the caller
// needs the response. The result reports whether answer is a response of Rotate or RotateBatch at all.
func (f *Front) awaitReplicaIfReused(ctx context.Context, o *outcome, answer any) (rotation bool) {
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
