package client

import (
	"context"
	"runtime"
	"sync"
	"time"
)

const (
	// coalesceAfter is how many calls of one kind may be in flight before further ones wait for a batch.
	coalesceAfter = 2
	// maxBatch is the largest batch that a node still replicates ahead of bulk loads.
	maxBatch = 64
	// maxBatchDelay limits the wait for a call in flight, which may be to a distant or a silent node.
	maxBatchDelay = 10 * time.Millisecond
)

// coalescer groups concurrent writes of one kind into batches. Only items with the same key share a batch.
type coalescer[Key comparable, Item, Result any] struct {
	inFlight       chan struct{} // a semaphore of size coalesceAfter
	delay, timeout time.Duration // maxBatchDelay and batchTimeout, except in tests

	mu   sync.Mutex
	open map[Key]*batch[Item, Result] // the batches that still take items
}

func (q *coalescer[Key, Item, Result]) init() {
	q.inFlight = make(chan struct{}, coalesceAfter)
	q.open = make(map[Key]*batch[Item, Result])
	q.delay = maxBatchDelay
	q.timeout = batchTimeout
}

// batch is a group of writes that share one call.
type batch[Item, Result any] struct {
	items    []Item
	deadline time.Time     // the earliest one of its callers; zero if they have none
	full     chan struct{} // closed when the batch has maxBatch items

	done    chan struct{} // closed when the batch has been sent, or has failed
	results []Result      // by item, set before done is closed; zero if the item needs its own call
}

// join adds an item to a batch, and returns its index there. If no call is in flight, join acquires q.inFlight
// instead and returns nil.
func (q *coalescer[Key, Item, Result]) join(
	ctx context.Context, item Item, key Key,
) (b *batch[Item, Result], index int) {
	q.mu.Lock()
	defer q.mu.Unlock()

	b = q.open[key]
	if b == nil && len(q.inFlight) == 0 {
		select {
		case q.inFlight <- struct{}{}:
			return nil, 0
		default:
		}
	}

	if b == nil {
		b = &batch[Item, Result]{full: make(chan struct{}), done: make(chan struct{})}
		q.open[key] = b
	}
	b.items = append(b.items, item)
	if end, ok := ctx.Deadline(); ok && (b.deadline.IsZero() || end.Before(b.deadline)) {
		b.deadline = end
	}
	if len(b.items) == maxBatch {
		delete(q.open, key)
		close(b.full)
	}
	return b, len(b.items) - 1
}

// awaitTurn waits until b is due, and closes it to further items. It reports whether it has acquired q.inFlight.
func (q *coalescer[Key, Item, Result]) awaitTurn(ctx context.Context, b *batch[Item, Result], key Key) (acquired bool) {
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
	if q.open[key] == b {
		delete(q.open, key)
	}
	return acquired
}

// hasTimeForBatch reports whether the deadline of ctx leaves the time to wait for a batch.
func (c *Client) hasTimeForBatch(ctx context.Context) bool {
	return ctx.Err() == nil && c.r.Pool().TimeShare(ctx, time.Second, 1) == time.Second
}
