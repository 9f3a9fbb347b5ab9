package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/nodepool"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Concurrent revocations share one RevokeBatch call, as in a group commit. The first caller of a batch sends it for
// all. A batch never returns an error to its callers, because its error does not say which items were refused: each
// caller without a receipt then makes its own call.

// batchTimeout leaves a batch the time for one failover.
const batchTimeout = 2 * time.Second

// batchRetries tries each node only once, because the single calls that replace a failed batch have their own retries.
var batchRetries = nodepool.Retries{HedgeDelay: nodepool.Write.HedgeDelay, IsWrite: true, OneRound: true}

// coalesce carries out req, which has no options, as part of a batch. It calls alone, which sends req by itself, if
// there is no batch to join or the batch gives req no receipt.
func (c *Client) coalesce(
	ctx context.Context, req *revokdv1.RevokeRequest, ack Ack, alone func() (Receipt, error),
) (Receipt, error) {
	q := &c.revocations
	b, index := q.join(ctx, req, ack)
	if b == nil {
		defer func() { <-q.inFlight }()
		return alone()
	}

	// The first caller sends the batch, and the others wait for it.
	if index == 0 {
		if q.awaitTurn(ctx, b, ack) {
			defer func() { <-q.inFlight }()
		}
		b.results = make([]*Receipt, len(b.items))
		if len(b.items) > 1 {
			c.sendBatch(ctx, b, ack)
		}
		close(b.done)
	} else {
		select {
		case <-b.done:
		case <-ctx.Done(): // do not call alone, which changes req: the batch may still be reading it
			return Receipt{}, fmt.Errorf("%w: %w", ErrUnavailable, errors.Join(ctx.Err(), nodepool.ErrSilent))
		}
	}

	if r := b.results[index]; r != nil {
		return *r, nil
	}
	return alone()
}

// sendBatch sets the receipts of the items that a node has accepted, once this replica holds them.
func (c *Client) sendBatch(ctx context.Context, b *batch[*revokdv1.RevokeRequest, *Receipt], ack Ack) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !b.deadline.IsZero() { // the batch must fail over as early as its most urgent caller would
		ctx, cancel = context.WithDeadline(ctx, b.deadline)
		defer cancel()
	}
	// Cancel by a timer, because a deadline would shorten the hedge delay. Half of the time is left for the callers'
	// own calls.
	defer time.AfterFunc(c.r.Pool().TimeShare(ctx, c.revocations.timeout, 2), cancel).Stop()

	req := &revokdv1.RevokeBatchRequest{Items: b.items, Options: &revokdv1.WriteOptions{Ack: revokdv1.AckLevel(ack)}}
	type response = connect.Response[revokdv1.RevokeBatchResponse]
	o := nodepool.Call(ctx, c.r.Pool(), batchRetries, func(
		ctx context.Context, n nodepool.Node, _ func(),
	) (*response, error) {
		return c.service(n).RevokeBatch(ctx, connect.NewRequest(req))
	})
	if o.Err != nil || len(o.Value.Msg.GetResults()) != len(b.items) {
		return
	}

	shared := o.Value.Msg.GetReceipt()
	if shared.GetAfter() == "" { // nothing was written, or there are too many origins for one consistency token
		return
	}
	if c.awaitWrite(ctx, receiptOf(shared), o.Node) != nil {
		return
	}

	for i, result := range o.Value.Msg.GetResults() {
		if m := result.GetResponse(); m != nil {
			m.Receipt = shared
			r := c.receiptFor(m, o.Later)
			if m.GetOutcome() == revokdv1.Outcome_OUTCOME_ALREADY_EXPIRED {
				r.After = ""
			}
			b.results[i] = &r
		}
	}
}

// mayCoalesce reports whether a revocation may wait for a batch. An idempotency key and an ack timeout belong to a
// whole call.
func (c *Client) mayCoalesce(ctx context.Context, w *writeOptions) bool {
	return w.idempotencyKey == "" && w.ackTimeout <= 0 && len(w.verified) == 0 && c.hasTimeForBatch(ctx)
}
