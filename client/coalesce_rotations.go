package client

import (
	"context"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Concurrent rotations share one RotateBatch call. A batch stands only for the first attempt of each caller, and is
// canceled as soon as one of those is, so that it confirms no reuse for a caller that has left. Deadlines, hedging and
// retries stay the caller's own, as without batching.

// maxBatchedBytes keeps a huge token from making the batch too large for a node or a proxy.
const maxBatchedBytes = 8 << 10

// pendingRotation is an attempt in a batch. Its context ends when the caller has returned, at the latest.
type pendingRotation struct {
	ctx context.Context
	req *revokdv1.RotateRequest
}

// rotationResult is the result of an attempt in a batch.
type rotationResult struct {
	response *revokdv1.RotateResponse
	err      error
}

// mayCoalesceRotation reports whether a rotation may wait for a batch.
func (c *Client) mayCoalesceRotation(ctx context.Context, req *revokdv1.RotateRequest) bool {
	return proto.Size(req) <= maxBatchedBytes && c.hasTimeForBatch(ctx)
}

// coalesceRotation is [Client.rotateAlone] as part of a batch, if other rotations are in flight.
func (c *Client) coalesceRotation(
	ctx context.Context, n nodepool.Node, req *revokdv1.RotateRequest,
) (*revokdv1.RotateResponse, error) {
	b, index := c.rotations.join(ctx, pendingRotation{ctx, req}, n.Addr)
	if b == nil {
		defer func() { <-c.rotations.inFlight }()
		return c.rotateAlone(ctx, n, req)
	}

	if index == 0 { // in a goroutine, so that this caller can leave while the batch waits
		go c.sendRotations(context.WithoutCancel(ctx), n, b)
	}
	select {
	case <-b.done:
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	if r := b.results[index]; r.response != nil || r.err != nil {
		return r.response, r.err
	}
	return c.rotateAlone(ctx, n, req)
}

// sendRotations sends b when it is due, and sets its results.
func (c *Client) sendRotations(ctx context.Context, n nodepool.Node, b *batch[pendingRotation, rotationResult]) {
	defer close(b.done)
	if c.rotations.awaitTurn(ctx, b, n.Addr) {
		defer func() { <-c.rotations.inFlight }()
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	b.results = make([]rotationResult, len(b.items))
	req := new(revokdv1.RotateBatchRequest)
	var results []*rotationResult // of req.Items

	// Leave out the callers that have gone, because nobody would get their successors. A token's second caller makes
	// its own call afterwards, because the items of a batch do not see each other.
	taken := make(map[string]bool, len(b.items))
	for i, item := range b.items {
		token := item.req.GetToken() + string(item.req.GetPayload()) // only one is set
		if item.ctx.Err() == nil && !taken[token] {
			taken[token] = true
			req.Items = append(req.Items, item.req)
			results = append(results, &b.results[i])
			defer context.AfterFunc(item.ctx, cancel)()
		}
	}

	switch {
	case len(results) == 1:
		results[0].response, results[0].err = c.rotateAlone(ctx, n, req.Items[0])
	case len(results) > 1:
		res, err := c.service(n).RotateBatch(ctx, connect.NewRequest(req))
		for i, r := range results {
			switch {
			case err == nil && len(res.Msg.GetResults()) == len(results):
				*r = itemResult(res.Msg.GetResults()[i], res.Msg.GetReceipt())
			// Any other error may concern only the batch, as that of a proxy's allowlist does.
			case err != nil && nodepool.Retriable(err) && ctx.Err() == nil:
				r.err = err
			}
		}
	}
}

// itemResult returns what a single call would have given for an item of a batch. It is zero after a temporary refusal,
// because a node waits for an issuer's new key only in a single call.
func itemResult(item *revokdv1.RotateResult, shared *revokdv1.Receipt) rotationResult {
	if wire.Permanent(item.GetError()) {
		return rotationResult{err: wire.ItemError(item.GetError())}
	}

	m := item.GetResponse()
	if m.GetNext() != nil || m.GetOutcome() == revokdv1.Rotation_ROTATION_REUSED { // the others wrote nothing
		m.Receipt = shared
	}
	return rotationResult{response: m}
}
