package relay

import (
	"context"
	"errors"
	"io"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/wire"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// redisMethod is the method name under which failed Redis commands are logged.
const redisMethod = "redis"

// Write forwards writes that arrived over the Redis protocol to a node. It stands in for [service.Writer.Write], but
// fills in only the result fields that a Redis reply needs.
func (f *Front) Write(
	ctx context.Context, _ service.Call, requests []service.WriteRequest, o service.Options,
) (results []service.Result, receipt service.Receipt, err error) {
	defer func() {
		itemErrs := make([]error, len(results))
		for i := range results {
			itemErrs[i] = results[i].Err
		}
		f.recordWriteOutcome(redisMethod, err, itemErrs...)
	}()

	if err := checkOptions(o); err != nil {
		return nil, receipt, err
	}
	ctx, cancel := context.WithTimeout(ctx, f.server.Limits.Deadline)
	defer cancel()

	// Encode the requests. A request that cannot be encoded gets its error and is not sent, so positions maps each
	// index in items to its index in results.
	results = make([]service.Result, len(requests))
	var items []*pb.RevokeRequest
	var positions []int
	for i := range requests {
		item, err := encodeWrite(requests[i])
		results[i].Err = err
		if err == nil {
			items = append(items, item)
			positions = append(positions, i)
		}
	}

	// Send as many batches as the size limit requires. Each returns a Revokd-After value that names its write. Join
	// these with commas, so that a later check can wait for all batches.
	for len(items) > 0 {
		n := f.countFitting(items)
		answer, err := f.sendBatch(ctx, items[:n], o.WaitForRateLimit && o.NoAfter)
		if err != nil {
			return results, receipt, asRefusal(err)
		}
		for i, r := range answer.GetResults() {
			results[positions[i]] = resultOf(r)
		}

		if r := answer.GetReceipt(); r != nil {
			if receipt.After != "" {
				receipt.After += ","
			}
			receipt.Confirmed = r.GetConfirmed()
			receipt.After = receipt.After + r.GetAfter()
		}
		items, positions = items[n:], positions[n:]
	}
	return results, receipt, nil
}

// AuditRefusal does nothing, because a sidecar has no audit log.
func (*Front) AuditRefusal(context.Context, service.Call, error) {}

// countFitting returns how many of the first items fit into one batch. If even the first is too large, it returns 1, so
// that the caller makes progress.
func (f *Front) countFitting(items []*pb.RevokeRequest) int {
	const framing = 8 // bytes for the protobuf tag and length of an item
	room := f.server.Limits.Batch
	for i, item := range items {
		room -= proto.Size(item) + framing
		if room < 0 {
			return max(i, 1)
		}
	}
	return len(items)
}

// sendBatch sends items to a node as one batch, and waits until the sidecar's replica has them. If the node's rate
// limit refuses them and waitForRateLimit is true, they are sent again through RevokeStream, which slows down instead
// of refusing. A stream reports only failed items, so the results of the others are then nil.
func (f *Front) sendBatch(
	ctx context.Context, items []*pb.RevokeRequest, waitForRateLimit bool,
) (*pb.RevokeBatchResponse, error) {
	o := f.forward(ctx, asWrite, func(ctx context.Context, n nodepool.Node, alive func()) (any, error) {
		res, err := nodeClient(n).RevokeBatch(ctx, connect.NewRequest(&pb.RevokeBatchRequest{Items: items}))
		switch {
		case waitForRateLimit && isRateLimited(res, err):
			return sendAsStream(ctx, n, items, alive)
		case err != nil:
			return nil, err
		case len(res.Msg.GetResults()) != len(items):
			return nil, errItemCount
		}
		return res.Msg, nil
	})

	answer, _ := o.Value.(*pb.RevokeBatchResponse)
	delayUsableAfter(answer, o.Later)
	return answer, f.awaitReplica(ctx, &o, answer.GetReceipt())
}

var errItemCount = errors.New("the node has not answered for every item")

// isRateLimited reports whether the node's rate limit has refused a batch or any of its items.
func isRateLimited(res *connect.Response[pb.RevokeBatchResponse], err error) bool {
	if err != nil {
		return wire.Detail[pb.ErrorDetail](err).GetKind() == "rate"
	}
	return slices.ContainsFunc(res.Msg.GetResults(), func(r *pb.RevokeResult) bool {
		return r.GetError().GetDetail().GetKind() == "rate"
	})
}

// sendAsStream sends items through RevokeStream, and returns the outcome as a *pb.RevokeBatchResponse. It calls alive
// before it waits for each response, to report that the node is making progress.
func sendAsStream(ctx context.Context, n nodepool.Node, items []*pb.RevokeRequest, alive func()) (any, error) {
	stream := nodeClient(n).RevokeStream(ctx)
	defer stream.CloseResponse()
	_ = stream.Send(&pb.RevokeStreamRequest{Items: items}) // Receive reports any error
	_ = stream.CloseRequest()

	answer := &pb.RevokeBatchResponse{Results: make([]*pb.RevokeResult, len(items))}
	acknowledged := 0
	for {
		alive()
		m, err := stream.Receive()
		switch {
		case err == nil:
		case !isCleanEOF(err):
			return nil, err
		case acknowledged != len(items):
			return nil, errItemCount
		default:
			return answer, nil
		}

		for _, e := range m.GetErrors() {
			if e.GetIndex() < 0 || e.GetIndex() >= int64(len(items)) {
				return nil, errItemCount
			}
			answer.Results[e.GetIndex()] = &pb.RevokeResult{Error: e.GetError()}
		}
		answer.Receipt = m.GetReceipt()
		acknowledged = int(m.GetAcknowledged())
	}
}

// isCleanEOF reports whether a node has ended its stream without an error. A broken stream can match io.EOF too.
func isCleanEOF(err error) bool {
	return errors.Is(err, io.EOF) && connect.CodeOf(err) == connect.CodeUnknown
}

func resultOf(r *pb.RevokeResult) service.Result {
	if err := itemError(r); err != nil {
		return service.Result{Err: err}
	}
	return connectapi.ResultOf(r.GetResponse())
}

// itemError returns the error of one item of a batch, or nil.
func itemError(r *pb.RevokeResult) error {
	if e := r.GetError(); e != nil {
		return refusal.Passed(refusalOf(e.GetCode(), e.GetMessage(), e.GetDetail()))
	}
	return nil
}
