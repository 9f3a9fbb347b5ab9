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

// writeQueue joins single orders, so that their callers share the cost of a write. An order that comes alone is written
// at once. Orders that come meanwhile share the next write.
type writeQueue struct {
	writer *Writer

	mu      sync.Mutex
	waiting []*queued
	writing int // goroutines that will look for waiting orders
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
		runtime.Gosched() // callers that are about to come share the write
		if q.writeNext(ctx) {
			q.passOn(ctx)
		}
	case full:
		go q.run(ctx)
	}
	mine.done.Wait()
}

// take returns orders that can be one write, because they have the same author. Another write begins for the rest.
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
	if q.waiting = list[n:]; len(q.waiting) > 0 {
		q.writing++
		go q.run(ctx)
	}
	return list[:n:n]
}

// more reports whether orders are waiting. If not, the next order begins a write.
func (q *writeQueue) more() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 {
		q.writing--
	}
	return len(q.waiting) > 0
}

// passOn leaves the next writes to another goroutine.
func (q *writeQueue) passOn(ctx context.Context) {
	if q.more() {
		go q.run(ctx)
	}
}

// run writes until nothing is waiting.
func (q *writeQueue) run(ctx context.Context) {
	for q.writeNext(ctx) && q.more() {
	}
}

// writeNext writes the waiting orders. It returns false if it has passed the next writes on.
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

// slowAudit is how long the audit may hold back the next write.
const slowAudit = 20 * time.Millisecond

// errApart ends a shared write that may have failed because of one order. Each order is then written alone.
var errApart = errors.New("the orders are written apart")

// writeShared carries out orders of one author in one write, and gives each its result, even after a panic. It calls
// passOn before it waits for other nodes, and when the audit is slow.
func (w *Writer) writeShared(ctx context.Context, list []*queued, passOn func()) {
	all := &job{by: list[0].by, calls: make([]*Call, len(list)), orders: make([]Order, len(list))}
	all.options = Options{FirstItem: 1, WriteOptions: node.WriteOptions{Ack: node.AckLocal, NoAfter: true}}
	for i, q := range list {
		if all.calls[i], all.orders[i] = q.by, q.orders[0]; q.by.ID == "" {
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
			if q.results, q.receipt = all.results[i:i+1], all.receipt; q.results[0].Err == nil {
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
