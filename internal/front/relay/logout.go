package relay

import (
	"context"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/service"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// Logout forwards a logout that arrived over the Redis protocol to a node. It stands in for [service.Writer.Logout],
// but fills in only the result fields that a Redis reply needs.
func (f *Front) Logout(
	ctx context.Context, _ service.Call, l service.LogoutRequest, options service.Options,
) (none service.Result, receipt service.Receipt, err error) {
	defer func() { f.recordWriteOutcome(redisMethod, err) }()

	if err := checkAllEncoded(options); err != nil {
		return none, receipt, err
	}
	request, err := encodeLogout(l)
	if err != nil {
		return none, receipt, err
	}

	ctx, cancel := context.WithTimeout(ctx, f.server.Limits.Deadline)
	defer cancel()
	o := f.forward(ctx, asLogout, func(ctx context.Context, n nodepool.Node, _ func()) (any, error) {
		res, err := nodeClient(n).Logout(ctx, connect.NewRequest(request))
		if err != nil {
			return nil, err
		}
		return res.Msg, nil
	})

	answer, _ := o.Value.(*pb.RevokeResponse)
	if err := f.awaitReplica(ctx, &o, answer.GetReceipt()); err != nil {
		return none, receipt, asRefusal(err)
	}
	receipt.Confirmed = answer.GetReceipt().GetConfirmed()
	receipt.After = answer.GetReceipt().GetAfter()
	return connectapi.ResultOf(answer), receipt, nil
}
