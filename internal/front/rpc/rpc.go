// Package rpc serves the API for applications: the checks and writes of RevocationService, DevService, gRPC health and
// reflection, and the index page.
//
// # Guarantees
//
//   - The verdicts revoked and unknown are responses with status 200, not errors.
//   - A successful write is as durable as its receipt says.
//   - Every rejection names the field, the kind of error and the limit.
//
// # Goroutines
//
// Each RevokeStream call has a goroutine that reads ahead. It ends before the handler returns.
package rpc

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/wire"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	rpc "github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Front serves the API for applications. It is also the collector of its metrics.
type Front struct {
	meter.Collector
	server      *server.Server
	checker     *service.Checker
	writer      *service.Writer
	devIssuer   *devissuer.Issuer // nil unless this is a development node
	streamSlots server.Slots      // semaphore for the calls of RevokeStream
}

// New returns a Front. If dev is nil, DevService is not served.
func New(s *server.Server, c *service.Checker, w *service.Writer, dev *devissuer.Issuer) *Front {
	f := &Front{server: s, checker: c, writer: w, devIssuer: dev, streamSlots: make(server.Slots, s.Limits.Streams)}
	f.Collector = meter.NewGaugeFunc("revokd_api_streams", "Calls of RevokeStream that are open.",
		func() float64 { return float64(len(f.streamSlots)) })
	return f
}

// Routes implements [server.Front].
func (f *Front) Routes() []server.Route {
	s := f.server
	large := func(r server.Route) server.Route { r.MaxBody = s.Limits.Batch; return r }
	stream := connectapi.Stream(s, rpc.RevocationServiceRevokeStreamProcedure, access.Writers, f.revokeStream)
	stream.Audit = "RevokeStream"

	return append(f.auxiliaryRoutes(), stream,
		connectapi.FastPath(s, rpc.RevocationServiceCheckProcedure, access.Readers, f.check),
		large(connectapi.Unary(s, rpc.RevocationServiceCheckBatchProcedure, access.Readers, f.checkBatch)),
		connectapi.Unary(s, rpc.RevocationServiceExplainProcedure, access.Readers, f.explain),
		connectapi.FastPathAudited(s, rpc.RevocationServiceLogoutProcedure, access.Writers, f.logout),
		connectapi.FastPathAudited(s, rpc.RevocationServiceRevokeProcedure, access.Writers, f.revoke),
		large(connectapi.FastPathAudited(s, rpc.RevocationServiceRevokeBatchProcedure, access.Writers, f.revokeBatch)),
		connectapi.FastPathAudited(s, rpc.RevocationServiceRotateProcedure, access.Writers, f.rotate),
		large(connectapi.Audited(s, rpc.RevocationServiceRotateBatchProcedure, access.Writers, f.rotateBatch)),
		connectapi.Audited(s, rpc.RevocationServiceBlockProcedure, access.Writers, f.block),
		connectapi.Audited(s, rpc.RevocationServiceUnblockProcedure, access.Writers, f.unblock),
		connectapi.Audited(s, rpc.RevocationServiceWithdrawProcedure, access.Admins, f.withdraw),
		connectapi.Audited(s, rpc.RevocationServiceRehearseProcedure, access.Writers, f.rehearse),
		connectapi.Audited(s, rpc.RevocationServiceDiagnoseProcedure, access.Writers, f.diagnose),
	)
}

func (f *Front) check(ctx context.Context, r *server.Request, m *pb.CheckRequest) (*pb.CheckResponse, error) {
	m.Verified = m.GetVerified() || f.adapterVerified(r, "token")
	if acceptsStale(m) {
		server.FailOpen(ctx)
	}
	return f.checkOne(ctx, r, m, false, nil)
}

func acceptsStale(m *pb.CheckRequest) bool { return m.GetFreshness() == pb.Freshness_FRESHNESS_ANY }

// checkOne runs one check. An expired token gets an error instead of a verdict, because its revocation may already have
// been evicted. The last two parameters are for batches. If noWait is true, the check does not wait for the writes that
// the header Revokd-After names, because the batch has already waited in vain. read, if not nil, lets the items share
// one quorum read. They may run concurrently, so checkOne leaves the request and the response alone.
func (f *Front) checkOne(
	ctx context.Context, r *server.Request, m *pb.CheckRequest, noWait bool, read *service.FreshRead,
) (*pb.CheckResponse, error) {
	q, err := toCheckRequest(r, m)
	if err != nil {
		return nil, err
	}

	q.NoWait = noWait
	q.SharedRead = read
	q.ByCommand = r.Header[wire.HeaderCommand] != nil
	// A command sends batches only in the dry run of an import, which must leave the node's view of tokens as it is.
	q.Freshness.Synthetic = read != nil && q.ByCommand
	a := f.checker.Check(ctx, q)
	if a.Err != nil {
		return nil, a.Err
	}
	return connectapi.Verdict(f.checker, &a), nil
}

func (f *Front) checkBatch(
	ctx context.Context, r *server.Request, m *pb.CheckBatchRequest,
) (*pb.CheckBatchResponse, error) {
	if err := connectapi.Count(len(m.GetItems()), 1); err != nil {
		return nil, err
	}

	if slices.ContainsFunc(m.GetItems(), acceptsStale) {
		server.FailOpen(ctx)
	}

	results := make([]*pb.CheckResult, len(m.GetItems()))
	// Wait for the writes that the header Revokd-After names, once for the whole batch.
	held := f.checker.AwaitWrites(ctx, r.Header[server.HeaderAfter])
	errs := make([]error, len(results))
	new(service.FreshRead).Each(len(results), func(i int, read *service.FreshRead) {
		results[i] = new(pb.CheckResult)
		results[i].Response, errs[i] = f.checkOne(ctx, r, m.GetItems()[i], !held, read)
	})
	for i, err := range errs {
		if err != nil && ctx.Err() != nil {
			return nil, ctx.Err()
		}
		results[i].Error = f.itemError(err, r)
	}
	return &pb.CheckBatchResponse{Results: results}, nil
}

func (f *Front) explain(ctx context.Context, r *server.Request, m *pb.CheckRequest) (*pb.ExplainResponse, error) {
	q, err := toCheckRequest(r, m)
	if err != nil {
		return nil, err
	}
	found, err := f.checker.Explain(ctx, q)
	if err != nil {
		return nil, err
	}
	return connectapi.Explanation(f.checker, &found[0]), nil
}

func (f *Front) revoke(ctx context.Context, r *server.Request, m *pb.RevokeRequest) (*pb.RevokeResponse, error) {
	m.Verified = m.GetVerified() || f.adapterVerified(r, "token")
	for i, k := range m.GetKeeps() {
		k.Verified = k.GetVerified() || i < revocation.MaxKeeps && f.adapterVerified(r, "keeps."+strconv.Itoa(i))
	}
	o := revokeRequest(m)
	o.Pasted = r.Header[wire.HeaderPasted] != nil
	return f.writeOne(ctx, r, o, m.GetOptions())
}

func (f *Front) block(ctx context.Context, r *server.Request, m *pb.BlockRequest) (*pb.RevokeResponse, error) {
	return f.writeOne(ctx, r, blockRequest(m), m.GetOptions())
}

func (f *Front) unblock(ctx context.Context, r *server.Request, m *pb.UnblockRequest) (*pb.RevokeResponse, error) {
	return f.writeOne(ctx, r, unblockRequest(m), m.GetOptions())
}

func (f *Front) withdraw(ctx context.Context, r *server.Request, m *pb.WithdrawRequest) (*pb.RevokeResponse, error) {
	return f.writeOne(ctx, r, f.withdrawRequest(ctx, m), m.GetOptions())
}

// writeOne carries out the single write o with the options m. The response includes a receipt, which says how durably
// the write is stored.
func (f *Front) writeOne(
	ctx context.Context, r *server.Request, o service.WriteRequest, m *pb.WriteOptions,
) (*pb.RevokeResponse, error) {
	options, err := connectapi.WriteOptions(m)
	r.Err, r.MustBeSeen = cmp.Or(r.Err, err), r.Header[wire.HeaderCommand] != nil
	result, receipt, err := f.writer.WriteOne(ctx, r.Call, o, options)
	if err != nil {
		return nil, f.writeError(r, err, &receipt)
	}

	answer := connectapi.Result(&result)
	answer.Receipt = connectapi.Receipt(&receipt)
	return answer, nil
}

// writeError converts the error of a write. What was stored all the same must be seen by later checks, so the error
// carries its consistency token.
func (f *Front) writeError(r *server.Request, err error, receipt *service.Receipt) error {
	coded := f.server.Error(connectapi.WriteError(err, receipt), r.Path(), r.ID)
	if receipt.After != "" {
		coded.Meta().Set(server.HeaderAfter, receipt.After)
	}
	return coded
}

func (f *Front) revokeBatch(
	ctx context.Context, r *server.Request, m *pb.RevokeBatchRequest,
) (*pb.RevokeBatchResponse, error) {
	// An invalid batch is passed to Write too, with its error in r.Err, so that the refusal is audited.
	var requests []service.WriteRequest
	countErr := connectapi.Count(len(m.GetItems()), 1)
	if countErr == nil {
		requests = revokeRequests(m.GetItems())
	}
	// A client may turn concurrent calls into a batch, and that must not hide a failure. A Redis value stands for SET.
	for i := range requests {
		requests[i].WantsOutcome = requests[i].Attachment == nil
	}
	options, err := connectapi.WriteOptions(m.GetOptions())
	r.Err = cmp.Or(r.Err, err, countErr)
	options.FirstItem = 1

	results, receipt, err := f.writer.Write(ctx, r.Call, requests, options)
	if err != nil {
		return nil, connectapi.WriteError(err, &receipt)
	}

	answer := &pb.RevokeBatchResponse{Results: make([]*pb.RevokeResult, len(results))}
	if connectapi.Written(&receipt) {
		answer.Receipt = connectapi.Receipt(&receipt)
	}
	for i := range results {
		if refused := f.itemError(results[i].Err, r); refused != nil {
			answer.Results[i] = &pb.RevokeResult{Error: refused}
		} else {
			answer.Results[i] = &pb.RevokeResult{Response: connectapi.Result(&results[i])}
		}
	}
	return answer, nil
}

func (f *Front) rehearse(ctx context.Context, r *server.Request, m *pb.RehearseRequest) (*pb.RehearseResponse, error) {
	o := f.dryRunRequest(ctx, m)
	o.Pasted = r.Header[wire.HeaderPasted] != nil
	result, err := f.writer.DryRun(ctx, r.Call, o)
	if err != nil {
		return nil, err
	}
	return connectapi.Rehearsal(result), nil
}

// itemError converts the error of one item of a batch or a stream, and counts it in the metrics. It returns nil for
// nil.
func (f *Front) itemError(err error, r *server.Request) *pb.ItemError {
	if err == nil {
		return nil
	}
	refused := f.server.Refusal(err, r.Path(), r.ID)
	return &pb.ItemError{Code: string(refused.Code), Message: refused.Message, Detail: server.Detail(refused)}
}
