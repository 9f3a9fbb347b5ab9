package rpc

import (
	"cmp"
	"context"
	"math"

	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/shared/wire"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

func (f *Front) logout(ctx context.Context, r *server.Request, m *pb.LogoutRequest) (*pb.RevokeResponse, error) {
	options, err := connectapi.WriteOptions(m.GetOptions())
	r.Err = cmp.Or(r.Err, err)
	// A logout may block for seconds, until newly issued tokens would be accepted. Return the request's bytes to the
	// server's memory budget first.
	r.Body.Release(math.MaxInt64)

	logout := connectapi.LogoutOf(m)
	logout.Verified = m.GetVerified() || f.adapterVerified(r, "token")
	logout.RefreshVerified = m.GetRefreshTokenVerified() || f.adapterVerified(r, "refreshToken")
	logout.ByCommand = r.Header[wire.HeaderCommand] != nil
	r.MustBeSeen = logout.ByCommand

	result, receipt, err := f.writer.Logout(ctx, r.Call, logout, options)
	if err != nil {
		return nil, f.writeError(r, err, &receipt)
	}

	answer := connectapi.Result(&result)
	answer.Receipt = connectapi.Receipt(&receipt)
	return answer, nil
}
