package service

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/node"
)

// writeQueue implements group commit for single orders. An order that arrives while the queue is idle is written at
// once. Orders that arrive meanwhile share the next write.
type writeQueue struct {
	writer *Writer

	mu      sync.Mutex
	waiting []*queued
	writing int // number of goroutines that are draining the queue
}

// queued is a job with one order, whose caller waits.
type queued struct {
	*job
	done sync.WaitGroup
}

// write returns when the job has its result. If no write is under way, the caller carries out the next one.
func (q *writeQueue) write(ctx context.Context, j *job) {
	mine := &queued{job: j}
	mine.done.Add(1)
	q.mu.Lock()
	q.waiting = append(q.waiting, mine)
	first, full := q.writing == 0, len(q.waiting) == maxUrgent+1
	if first || full {
		q.writing++
	}
	q.mu.Unlock()
	switch {
	case first:
		runtime.Gosched() // let callers that are about to enqueue join this write
		if q.writeNext(ctx) {
			q.passOn(ctx)
		}
	case full:
		go q.run(ctx)
	}
	mine.done.Wait()
}

// take dequeues up to maxUrgent orders with the same credential, which can share one write. It starts another goroutine
// for the remaining orders.
func (q *writeQueue) take(ctx context.Context) []*queued {
	q.mu.Lock()
	defer q.mu.Unlock()
	list, n := q.waiting, 0
	for i, next := range list {
		a, b := list[0].by.Caller, next.by.Caller
		if n < maxUrgent && (a == b || a != nil && b != nil && a.Equal(b)) {
			list[n], list[i] = next, list[n]
			n++
		}
	}
	q.waiting = list[n:]
	if len(q.waiting) > 0 {
		q.writing++
		go q.run(ctx)
	}
	return list[:n:n]
}

// more reports whether orders are waiting. If none is, the calling goroutine stops counting as a writer.
func (q *writeQueue) more() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 {
		q.writing--
	}
	return len(q.waiting) > 0
}

// passOn hands the waiting orders, if any, to a new goroutine.
func (q *writeQueue) passOn(ctx context.Context) {
	if q.more() {
		go q.run(ctx)
	}
}

func (q *writeQueue) run(ctx context.Context) {
	for q.writeNext(ctx) && q.more() {
	}
}

// writeNext performs one shared write. It returns false if it has handed the queue to another goroutine.
func (q *writeQueue) writeNext(ctx context.Context) (goOn bool) {
	var over atomic.Bool
	if list := q.take(ctx); len(list) > 0 {
		q.writer.writeShared(ctx, list, func() {
			if !over.Swap(true) {
				q.passOn(ctx)
			}
		})
	}
	return !over.Swap(true)
}

// slowAudit is how long the audit log may delay the next shared write.
const slowAudit = 20 * time.Millisecond

// errApart ends a shared write that may have failed because of one order. Each order is then written alone.
var errApart = errors.New("the orders are written apart")

// writeShared carries out orders with the same credential in one write, and gives each its result, even after a panic.
// It calls passOn before it waits for other nodes, and when the audit log is slow.
func (w *Writer) writeShared(ctx context.Context, list []*queued, passOn func()) {
	all := &job{by: list[0].by, calls: make([]*Call, len(list)), orders: make([]WriteRequest, len(list))}
	all.options = Options{FirstItem: 1, WriteOptions: node.WriteOptions{Ack: node.AckLocal, NoAfter: true}}
	for i, q := range list {
		all.calls[i], all.orders[i] = q.by, q.orders[0]
		if q.by.ID == "" {
			q.by.ID = audit.NewRequestID()
		}
	}
	var slow *time.Timer
	defer func() {
		if slow != nil {
			slow.Stop()
		}
		if p := recover(); p != nil {
			w.cfg.Panicked(all.by.Method, p)
			all.results, all.err = make([]Result, len(list)), refusal.ErrPanic
		}
		for i, q := range list {
			if errors.Is(all.err, errApart) {
				go w.writeShared(ctx, list[i:i+1], func() {})
				continue
			}
			q.results, q.receipt = all.results[i:i+1], all.receipt
			if q.results[0].Err == nil {
				q.err = all.err // a refused order keeps its own error, whatever became of the others
			}
			q.done.Done()
		}
	}()
	w.run(ctx, all, "write", func(ctx context.Context, j *job) error {
		err := w.commit(ctx, j)
		if err != nil && len(list) > 1 && ctx.Err() == nil {
			return errApart
		}
		if err == nil && len(j.receipt.Confirmed)+len(j.receipt.Unconfirmed) > 1 { // there are other nodes
			passOn()
			j.receipt, err = w.node.Confirm(ctx, j.receipt.Positions, node.AckDefault, 0)
		}
		slow = time.AfterFunc(slowAudit, passOn)
		return err
	})
}
