package service

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
)

// writeQueue implements group commit for single write requests. A request that arrives while the queue is idle is
// written at once. Requests that arrive meanwhile share the next write.
type writeQueue struct {
	writer *Writer

	mu       sync.Mutex // guards the fields below
	waiting  []*queuedJob
	drainers int // number of goroutines that are draining the queue
}

// queuedJob is a job with one write request. Its caller waits on done until the job has its result.
type queuedJob struct {
	*job
	done sync.WaitGroup
}

// write enqueues j and returns when it has its result. If no write is under way, the calling goroutine carries out the
// next one.
func (q *writeQueue) write(ctx context.Context, j *job) {
	queued := &queuedJob{job: j}
	queued.done.Add(1)

	q.mu.Lock()
	q.waiting = append(q.waiting, queued)
	first := q.drainers == 0
	full := len(q.waiting) == maxUrgentRequests+1 // more jobs wait than one write can take
	if first || full {
		q.drainers++
	}
	q.mu.Unlock()

	switch {
	case first:
		runtime.Gosched() // let callers that are about to enqueue join this write
		if q.writeNext(ctx) {
			q.handOff(ctx)
		}
	case full:
		go q.drain(ctx)
	}
	queued.done.Wait()
}

// takeBatch dequeues up to maxUrgentRequests write requests with the same credential, which can share one write. It
// starts another goroutine for the remaining write requests.
func (q *writeQueue) takeBatch(ctx context.Context) []*queuedJob {
	q.mu.Lock()
	defer q.mu.Unlock()

	// Move the jobs that have the same credential as the first one to the front.
	jobs, n := q.waiting, 0
	for i, next := range jobs {
		a, b := jobs[0].by.Caller, next.by.Caller
		if n < maxUrgentRequests && (a == b || a != nil && b != nil && a.Equal(b)) {
			jobs[n], jobs[i] = next, jobs[n]
			n++
		}
	}

	q.waiting = jobs[n:]
	if len(q.waiting) > 0 {
		q.drainers++
		go q.drain(ctx)
	}
	return jobs[:n:n]
}

// continueOrRetire reports whether write requests are waiting. If none is, the calling goroutine no longer counts among
// q.drainers, and must stop draining the queue.
func (q *writeQueue) continueOrRetire() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 {
		q.drainers--
	}
	return len(q.waiting) > 0
}

// handOff hands the waiting write requests, if any, to a new goroutine.
func (q *writeQueue) handOff(ctx context.Context) {
	if q.continueOrRetire() {
		go q.drain(ctx)
	}
}

// drain drains the queue until it is empty or another goroutine has taken over.
func (q *writeQueue) drain(ctx context.Context) {
	for q.writeNext(ctx) && q.continueOrRetire() {
	}
}

// writeNext performs one shared write. It returns false if it has handed the queue to another goroutine.
func (q *writeQueue) writeNext(ctx context.Context) (keepDraining bool) {
	// writeShared calls the function below to have another goroutine take over the queue. It may do so from a timer,
	// even after it has returned. Whoever sets released first decides: that function hands the queue off, or this
	// goroutine keeps it.
	var released atomic.Bool
	if batch := q.takeBatch(ctx); len(batch) > 0 {
		q.writer.writeShared(ctx, batch, func() {
			wasReleased := released.Swap(true)
			if !wasReleased {
				q.handOff(ctx)
			}
		})
	}
	return !released.Swap(true)
}

// auditWaitBeforeHandOff is how long a shared write may wait for the audit log before the next one begins without it.
const auditWaitBeforeHandOff = 20 * time.Millisecond

// errWriteSeparately ends a shared write that may have failed because of one write request. Each write request is then
// written alone.
var errWriteSeparately = errors.New("the orders are written apart")

// writeShared carries out jobs with the same credential in one write, and gives each its result, even after a panic. It
// calls handOff before it waits for other nodes, and when the audit log is slow, so that the next write can begin.
func (w *Writer) writeShared(ctx context.Context, batch []*queuedJob, handOff func()) {
	shared := &job{by: batch[0].by, calls: make([]*Call, len(batch)), requests: make([]WriteRequest, len(batch))}
	shared.options = Options{FirstItem: 1, WriteOptions: node.WriteOptions{Ack: node.AckLocal, NoAfter: true}}
	for i, q := range batch {
		shared.calls[i] = q.by
		shared.requests[i] = q.requests[0]
		if q.by.ID == "" {
			q.by.ID = audit.NewRequestID()
		}
	}

	// However the write ends, give each job its result, or retry it alone.
	var slowAuditTimer *time.Timer
	defer func() {
		if slowAuditTimer != nil {
			slowAuditTimer.Stop()
		}
		if p := recover(); p != nil {
			w.cfg.OnPanic(shared.by.Method, p)
			shared.results = make([]Result, len(batch))
			shared.err = refusal.ErrPanic
		}

		for i, q := range batch {
			if errors.Is(shared.err, errWriteSeparately) {
				go w.writeShared(ctx, batch[i:i+1], func() {})
				continue
			}
			q.results = shared.results[i : i+1]
			q.receipt = shared.receipt
			if q.results[0].Err == nil {
				q.err = shared.err // a refused write request keeps its own error, whatever became of the others
			}
			q.done.Done()
		}
	}()

	// Write on this node first, and only then wait for the others.
	w.runAudited(ctx, shared, "write", func(ctx context.Context, j *job) error {
		err := w.resolveAndWrite(ctx, j)
		if err != nil && len(batch) > 1 && ctx.Err() == nil {
			return errWriteSeparately
		}
		if err == nil && len(j.receipt.Confirmed)+len(j.receipt.Unconfirmed) > 1 { // there are other nodes
			handOff()
		}
		// After this function, w.runAudited writes the audit log. If that or a replica is slow, let the next write
		// begin.
		slowAuditTimer = time.AfterFunc(auditWaitBeforeHandOff, handOff)
		if err == nil {
			j.receipt, err = w.node.Confirm(ctx, j.receipt.Positions, node.AckDefault, 0)
		}
		return err
	})
}
