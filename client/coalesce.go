package client

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Concurrent revocations share one RevokeBatch call, as in a group commit. The first caller of a batch sends it for
// all. A batch never returns an error to its callers, because its error does not say which items were refused: each
// caller without a receipt then makes its own call.

const (
	// coalesceAfter is how many revocation calls may be in flight before further ones wait for a batch.
	coalesceAfter = 2
	// maxBatch is the largest batch that a node still replicates ahead of bulk loads.
	maxBatch = 64
	// maxBatchDelay limits the wait for a call in flight, which may be to a distant or a silent node.
	maxBatchDelay = 10 * time.Millisecond
	// batchTimeout leaves a batch the time for one failover.
	batchTimeout = 2 * time.Second
)

// batchRetries tries each node only once, because the single calls that replace a failed batch have their own retries.
var batchRetries = retryPolicy{hedgeDelay: writeRetries.hedgeDelay, isWrite: true, oneRound: true}

// coalescer groups the concurrent revocations of a client.
type coalescer struct {
	inFlight       chan struct{} // a semaphore of size coalesceAfter
	delay, timeout time.Duration // maxBatchDelay and batchTimeout, except in tests

	mu   sync.Mutex
	open map[Ack]*batch // the batches that still take items
}

func (q *coalescer) init() {
	q.inFlight = make(chan struct{}, coalesceAfter)
	q.open = make(map[Ack]*batch)
	q.delay = maxBatchDelay
	q.timeout = batchTimeout
}

// batch is a group of revocations with the same acknowledgement level.
type batch struct {
	items    []*revokdv1.RevokeRequest
	deadline time.Time     // the earliest one of its callers; zero if they have none
	full     chan struct{} // closed when the batch has maxBatch items

	done     chan struct{} // closed when the batch has been sent, or has failed
	receipts []*Receipt    // by item, set before done is closed; nil if the item needs its own call
}

// coalesce carries out req, which has no options, as part of a batch. It calls alone, which sends req by itself, if
// there is no batch to join or the batch gives req no receipt.
func (c *Client) coalesce(
	ctx context.Context, req *revokdv1.RevokeRequest, ack Ack, alone func() (Receipt, error),
) (Receipt, error) {
	q := &c.coalescer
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
		b.receipts = make([]*Receipt, len(b.items))
		if len(b.items) > 1 {
			c.sendBatch(ctx, b, ack)
		}
		close(b.done)
	} else {
		select {
		case <-b.done:
		case <-ctx.Done(): // do not call alone, which changes req: the batch may still be reading it
			return Receipt{}, fmt.Errorf("%w: %w", ErrUnavailable, errors.Join(ctx.Err(), errSilent))
		}
	}

	if r := b.receipts[index]; r != nil {
		return *r, nil
	}
	return alone()
}

// join adds req to a batch, and returns its index there. If no call is in flight, join acquires q.inFlight
// instead and returns nil.
func (q *coalescer) join(ctx context.Context, req *revokdv1.RevokeRequest, ack Ack) (b *batch, index int) {
	q.mu.Lock()
	defer q.mu.Unlock()

	b = q.open[ack]
	if b == nil && len(q.inFlight) == 0 {
		select {
		case q.inFlight <- struct{}{}:
			return nil, 0
		default:
		}
	}

	if b == nil {
		b = &batch{full: make(chan struct{}), done: make(chan struct{})}
		q.open[ack] = b
	}
	b.items = append(b.items, req)
	if end, ok := ctx.Deadline(); ok && (b.deadline.IsZero() || end.Before(b.deadline)) {
		b.deadline = end
	}
	if len(b.items) == maxBatch {
		delete(q.open, ack)
		close(b.full)
	}
	return b, len(b.items) - 1
}

// awaitTurn waits until b is due, and closes it to further items. It reports whether it has acquired q.inFlight.
func (q *coalescer) awaitTurn(ctx context.Context, b *batch, ack Ack) (acquired bool) {
	select {
	case q.inFlight <- struct{}{}:
		acquired = true
		// The callers of a batch come back together. Let them join, or the first would take a whole call for itself.
		runtime.Gosched()
	case <-b.full:
	case <-time.After(q.delay):
	case <-ctx.Done():
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	if q.open[ack] == b {
		delete(q.open, ack)
	}
	return acquired
}

// sendBatch sets the receipts of the items that a node has accepted, once this replica holds them.
func (c *Client) sendBatch(ctx context.Context, b *batch, ack Ack) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !b.deadline.IsZero() { // the batch must fail over as early as its most urgent caller would
		ctx, cancel = context.WithDeadline(ctx, b.deadline)
		defer cancel()
	}
	// Cancel by a timer, because a deadline would shorten the hedge delay. Half of the time is left for the callers'
	// own calls.
	defer time.AfterFunc(c.timeShare(ctx, c.coalescer.timeout, 2), cancel).Stop()

	req := &revokdv1.RevokeBatchRequest{Items: b.items, Options: &revokdv1.WriteOptions{Ack: revokdv1.AckLevel(ack)}}
	type response = connect.Response[revokdv1.RevokeBatchResponse]
	o := callNodes(ctx, c, batchRetries, func(ctx context.Context, addr string, _ func()) (*response, error) {
		return c.service(addr).RevokeBatch(ctx, connect.NewRequest(req))
	})
	if o.err != nil || len(o.value.Msg.GetResults()) != len(b.items) {
		return
	}

	shared := o.value.Msg.GetReceipt()
	if shared.GetAfter() == "" { // nothing was written, or there are too many origins for one consistency token
		return
	}
	if c.awaitWrite(ctx, receiptOf(shared), o.addr) != nil {
		return
	}

	for i, result := range o.value.Msg.GetResults() {
		if m := result.GetResponse(); m != nil {
			m.Receipt = shared
			r := c.receiptFor(m, o.hedged, o.took)
			if m.GetOutcome() == revokdv1.Outcome_OUTCOME_ALREADY_EXPIRED {
				r.After = ""
			}
			b.receipts[i] = &r
		}
	}
}

// mayCoalesce reports whether a revocation may wait for a batch. An idempotency key and an ack timeout belong to a
// whole call, and a caller that is short of time would cut the batch short for all.
func (c *Client) mayCoalesce(ctx context.Context, w *writeOptions) bool {
	return w.idempotencyKey == "" && w.ackTimeout <= 0 && ctx.Err() == nil &&
		c.timeShare(ctx, time.Second, 1) == time.Second
}
