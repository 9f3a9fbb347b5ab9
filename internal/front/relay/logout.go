package relay

import (
	"context"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/clientapi"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// Logout is [service.Writer.Logout] for the Redis protocol. A result has only the fields that this protocol shows.
func (f *Front) Logout(
	ctx context.Context, _ service.Call, l service.LogoutRequest, options service.Options,
) (none service.Result, receipt service.Receipt, err error) {
	defer func() { f.noteWrite(redisMethod, err) }()

	if err := leftover(options); err != nil {
		return none, receipt, err
	}
	request, err := logoutOf(l)
	if err != nil {
		return none, receipt, err
	}

	ctx, cancel := context.WithTimeout(ctx, f.server.Limits.Deadline)
	defer cancel()
	o := f.ask(ctx, clientapi.Nodes.Logout, func(ctx context.Context, n clientapi.Node, _ func()) (any, error) {
		res, err := api(n).Logout(ctx, connect.NewRequest(request))
		if err != nil {
			return nil, err
		}
		return res.Msg, nil
	})

	answer, _ := o.Value.(*pb.RevokeResponse)
	if err := f.awaitReplica(ctx, &o, answer.GetReceipt()); err != nil {
		return none, receipt, asRefusal(err)
	}
	receipt.Confirmed, receipt.After = answer.GetReceipt().GetConfirmed(), answer.GetReceipt().GetAfter()
	return connectapi.ResultOf(answer), receipt, nil
}
