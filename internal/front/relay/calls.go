package relay

import (
	"context"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/shared/wire"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	rpc "github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Routes implements [server.Front]. It returns the API methods that are forwarded.
func (f *Front) Routes() []server.Route {
	batch := unaryRoute[pb.RevokeBatchRequest, pb.RevokeBatchResponse](
		f, rpc.RevocationServiceRevokeBatchProcedure, asWrite)
	rotations := unaryRoute[pb.RotateBatchRequest, pb.RotateBatchResponse](
		f, rpc.RevocationServiceRotateBatchProcedure, asWrite)
	batch.MaxBody = f.server.Limits.Batch
	rotations.MaxBody = f.server.Limits.Batch

	return []server.Route{
		batch, rotations,
		unaryRoute[pb.LogoutRequest, pb.RevokeResponse](
			f, rpc.RevocationServiceLogoutProcedure, asLogout),
		unaryRoute[pb.RotateRequest, pb.RotateResponse](f, rpc.RevocationServiceRotateProcedure, asWrite),
		unaryRoute[pb.RevokeRequest, pb.RevokeResponse](f, rpc.RevocationServiceRevokeProcedure, asWrite),
		unaryRoute[pb.BlockRequest, pb.RevokeResponse](f, rpc.RevocationServiceBlockProcedure, asWrite),
		unaryRoute[pb.UnblockRequest, pb.RevokeResponse](f, rpc.RevocationServiceUnblockProcedure, writeIfResponsive),
		unaryRoute[pb.RehearseRequest, pb.RehearseResponse](f, rpc.RevocationServiceRehearseProcedure, asRead),
		unaryRoute[pb.DiagnoseRequest, pb.DiagnoseResponse](f, rpc.RevocationServiceDiagnoseProcedure, asRead),
		unaryRoute[pb.CheckRequest, pb.ExplainResponse](f, rpc.RevocationServiceExplainProcedure, asRead),
		unaryRoute[pb.StatusRequest, pb.StatusResponse](f, rpc.RevocationServiceStatusProcedure, asRead),
		connectapi.Stream(f.server, rpc.RevocationServiceRevokeStreamProcedure, access.Writers, f.revokeStream),
	}
}

// forwardedRequestHeaders are the request headers that are copied from the caller to the node. Authorization is not
// among them.
var forwardedRequestHeaders = []string{
	server.HeaderAfter, wire.HeaderVerifiedIfKeyless, wire.HeaderCommand, "Traceparent",
}

// unaryRoute returns a route that forwards a unary method, with request type Q and response type A, to the
// nodes that choose selects. A node authorizes the call by the sidecar's credential, not by the caller's.
func unaryRoute[Q, A any](f *Front, procedure string, choose nodeSelector) server.Route {
	handle := func(ctx context.Context, r *connect.Request[Q]) (_ *connect.Response[A], err error) {
		var itemErrs []error
		if connectapi.Revokes[procedure] {
			defer func() { f.recordWriteOutcome(procedure, err, itemErrs...) }()
		}

		o := f.forward(ctx, choose, func(ctx context.Context, n nodepool.Node, _ func()) (any, error) {
			req := connect.NewRequest(r.Msg)
			copyHeaders(req.Header(), r.Header(), forwardedRequestHeaders)
			limit := connect.WithReadMaxBytes(maxResponseBytes)
			return connect.NewClient[Q, A](asProxy{n.HTTP}, n.URL+procedure, limit).CallUnary(ctx, req)
		})
		if o.Err != nil {
			return nil, f.awaitReplica(ctx, &o, nil)
		}

		// A response with a receipt means that something was written. Wait until the sidecar's replica has that write,
		// so that the caller's next check sees it. Refresh token rotations are left to awaitReplicaIfReused.
		theirs := o.Value.(*connect.Response[A])
		if m, ok := theirs.Any().(interface{ GetReceipt() *pb.Receipt }); ok && !f.awaitReplicaIfReused(ctx, &o, m) {
			if err := f.awaitReplica(ctx, &o, m.GetReceipt()); err != nil {
				return nil, err
			}
		}

		// Count the failed items of RevokeBatch, and add the sidecar's own health warnings to the response of Status.
		if m, ok := theirs.Any().(*pb.RevokeBatchResponse); ok {
			for _, r := range m.GetResults() {
				itemErrs = append(itemErrs, itemError(r))
			}
		}
		if m, ok := theirs.Any().(*pb.StatusResponse); ok {
			for _, c := range f.server.Health.List() {
				connectapi.AddCondition(m, c, "at the sidecar: ")
			}
		}
		delayUsableAfter(theirs.Any(), o.Later)

		ours := connect.NewResponse(theirs.Msg)
		copyHeaders(ours.Header(), theirs.Header(), forwardedResponseHeaders)
		return ours, nil
	}

	handler := connect.NewUnaryHandler(procedure, handle, connectapi.Options(f.server)...)
	return server.Route{
		Path: procedure, Roles: access.Writers, MaxBody: f.server.Limits.Message, Handler: handler.ServeHTTP,
		Revokes: connectapi.Revokes[procedure],
	}
}

// delayUsableAfter adds by to the field usable_after of a response, the time from which newly issued tokens are
// accepted. This is needed if the write was also sent to a second node, which may have revoked tokens up to a later
// time than the response says.
func delayUsableAfter(answer any, by time.Duration) {
	switch m := answer.(type) {
	case *pb.RevokeResponse:
		if at := m.GetUsableAfter(); at != nil {
			m.UsableAfter = timestamppb.New(at.AsTime().Add(by))
		}
	case *pb.RevokeBatchResponse:
		for _, r := range m.GetResults() {
			delayUsableAfter(r.GetResponse(), by)
		}
	}
}

// writeIfResponsive is a [nodeSelector] that sends a write only to a node that has just answered a status call. It is
// for Unblock: a frozen node would apply a queued unblock when it resumes, and might lift a block that was set
// meanwhile.
func writeIfResponsive(nodes Nodes, ctx context.Context, call attempt) outcome {
	return asWrite(nodes, ctx, func(ctx context.Context, n nodepool.Node, alive func()) (any, error) {
		if _, err := fetchStatus(ctx, n); err != nil {
			return nil, err
		}
		return call(ctx, n, alive)
	})
}

func fetchStatus(ctx context.Context, n nodepool.Node) (*connect.Response[pb.StatusResponse], error) {
	return nodeClient(n).Status(ctx, connect.NewRequest(&pb.StatusRequest{}))
}
