package service

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// The types that fronts share with the packages below.
type (
	Call     = access.Call
	Result   = node.Result
	Receipt  = node.Receipt
	Position = node.Position
)

// MaxOrders is the largest number of orders in one write.
const MaxOrders = node.MaxBatch

// maxUrgent is the largest write that may overtake the items of streams on the way to other nodes.
const maxUrgent = 64

// WriterConfig configures a [Writer].
type WriterConfig struct {
	LogoutToken LogoutReader  // reads a logout token that a caller hands on; required
	Deadline    time.Duration // the longest duration of a write; required
	AnyIssuer   bool          // matches without iss are allowed; admins may always use them
	// Panicked is told of a panic in a shared write, which has no caller to pass the panic to. Required.
	Panicked func(method string, value any)

	Audit       *audit.Log   // nil: nothing is recorded
	AuditValues bool         // record the values of claims, and not only their names
	AuditGoOn   bool         // write also while the audit cannot be written
	Tracer      trace.Tracer // nil: no spans
}

// Writer carries out orders on a node.
type Writer struct {
	cfg       WriterConfig
	checker   *Checker
	node      *node.Node
	queue     writeQueue
	strangers strangers
	rotations rotations
}

// NewWriter returns a Writer for the node of a Checker.
func NewWriter(c *Checker, cfg WriterConfig) *Writer {
	w := &Writer{cfg: cfg, checker: c, node: c.node, rotations: newRotations()}
	w.queue.writer, w.strangers.lines = w, rate.NewLimiter(strangersPerSecond, strangersAtOnce)
	return w
}

// Options of [Writer.Write].
type Options struct {
	node.WriteOptions // without Writer and Timing

	// FirstItem makes the orders part of a list, and is the position of the first one, from 1. An order in a list
	// cannot be confirmed.
	FirstItem int
	// Patient lets the write wait for the caller's rate, which is that of streams, instead of being refused.
	Patient bool
	// Streamed acknowledges the orders when this node holds them. [Writer.Confirm] waits for the other nodes.
	Streamed bool
	// Shared lets a single order share a write with those of other connections. It gets the default options.
	Shared bool
}

// job is a write on its way.
type job struct {
	by      *Call
	calls   []*Call // of a shared write: one for each order
	orders  []Order
	options Options

	results []Result
	matches []revocation.Match               // of the orders that were resolved, if the audit records values
	about   map[int][]revocation.Fingerprint // see [node.Node.About]; by the index of the order
	receipt Receipt
	err     error
}

// Write carries out orders in one durable write, and records them before it returns. Each order has a result, which
// has the error if that order is refused. After an error nothing is acknowledged. If the error matches [node.ErrAck],
// the receipt says which nodes have confirmed the write. The receipt is zero if no order reached the node.
func (w *Writer) Write(ctx context.Context, by Call, orders []Order, o Options) ([]Result, Receipt, error) {
	j := &job{by: &by, orders: orders, options: o}
	if o.Shared && len(orders) == 1 && by.Err == nil {
		w.queue.write(ctx, j)
	} else {
		w.run(ctx, j, "write", w.commit)
	}
	return j.results, j.receipt, j.err
}

// run takes a job through all steps. The step in the middle is that of a write, or of a rehearsal.
func (w *Writer) run(ctx context.Context, j *job, event string, step func(context.Context, *job) error) {
	if end, limited := ctx.Deadline(); !limited || time.Until(end) > w.cfg.Deadline {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, w.cfg.Deadline)
		defer cancel()
	}
	if j.by.ID == "" {
		j.by.ID = audit.NewRequestID()
	}
	ctx, endSpan := w.startSpan(ctx, j.by)
	j.results, j.err = make([]Result, len(j.orders)), refusal.ErrPanic // unless step returns
	defer func() {
		j.err = cmp.Or(j.err, w.record(ctx, j, event))
		if j.err == nil && len(j.results) == 1 && j.options.FirstItem == 0 {
			endSpan(j.results[0].Err)
		} else {
			endSpan(j.err)
		}
	}()
	if err := cmp.Or(j.by.Err, w.Ready()); err != nil {
		j.err = err
		return
	}
	j.err = step(ctx, j)
}

// resolve returns the requests of the orders that are not refused, and the index of each order.
func (w *Writer) resolve(ctx context.Context, j *job) (requests []revocation.Request, index []int, err error) {
	requests, index = make([]revocation.Request, 0, len(j.orders)), make([]int, 0, len(j.orders))
	if w.cfg.AuditValues {
		j.matches = make([]revocation.Match, len(j.orders))
	}
	for i := range j.orders {
		r, err := w.Resolve(ctx, j.by.Caller, &j.orders[i])
		if j.results[i].Err = err; err == nil {
			if requests, index = append(requests, r), append(index, i); j.matches != nil {
				j.matches[i] = r.Match
			}
			if about := w.node.About(r.Match); about != nil {
				if j.about == nil {
					j.about = map[int][]revocation.Fingerprint{}
				}
				j.about[i] = about
			}
		} else if ctx.Err() != nil {
			return nil, nil, ctx.Err()
		}
	}
	return requests, index, nil
}

// commit is the only caller of [node.Node.Write].
func (w *Writer) commit(ctx context.Context, j *job) error {
	requests, index, err := w.resolve(ctx, j)
	if len(requests) == 0 {
		return err
	}
	o, list := j.options.WriteOptions, j.options.FirstItem > 0
	o.Writer, o.Bulk = author(j.by.Caller, j.options.Patient), o.Bulk || len(requests) > maxUrgent
	if list {
		o.Confirmation = ""
	}
	if j.options.Streamed {
		o.Ack, o.Bulk = node.AckLocal, true
	}
	endParts := w.traceParts(ctx, &o)
	results, receipt, err := w.node.Write(ctx, requests, o)
	endParts(len(requests), &receipt, err)
	for i, r := range results {
		if r.Err != nil {
			r.Err = w.toConfirm(r.Err, list)
		}
		j.results[index[i]] = r
	}
	j.receipt = receipt
	return err
}

// author returns the caller for the limits of writes. If callers need no credential, each of them is an admin.
func author(by *access.Caller, patient bool) *node.Writer {
	a := node.Writer{Remote: true, Admin: true}
	if by != nil {
		a = node.Writer(by.Caller)
	}
	a.Stream = patient
	return &a
}

// ConfirmError asks the caller to repeat an order with a code, and says how much the node holds.
type ConfirmError struct {
	*admission.ConfirmError
	LiveRecords, LiveShapes int
}

// toConfirm adds what a caller needs for a confirmation. It returns other errors unchanged.
func (w *Writer) toConfirm(err error, list bool) error {
	asked, ok := errors.AsType[*admission.ConfirmError](err)
	switch {
	case !ok:
		return err
	case list:
		return cmp.Or(asked.Refusal, refusal.ErrConfirmInList)
	}
	table := w.node.Status().Table
	return &ConfirmError{asked, table.Items, table.LiveShapes}
}

// Rehearse takes the steps of Write for one order, and changes nothing.
func (w *Writer) Rehearse(ctx context.Context, by Call, o Order) (would node.Rehearsal, err error) {
	j := &job{by: &by, orders: []Order{o}}
	w.run(ctx, j, "rehearsal", func(ctx context.Context, j *job) error {
		requests, _, err := w.resolve(ctx, j)
		if len(requests) == 1 {
			would, err = w.node.Rehearse(requests[0], author(by.Caller, false))
			j.results[0] = would.Result
		}
		return cmp.Or(err, j.results[0].Err)
	})
	return would, j.err
}

// Confirm waits until enough nodes hold the streamed writes of a call, and records that. items is their number.
func (w *Writer) Confirm(ctx context.Context, by Call, at []Position, items int64, o Options) (Receipt, error) {
	receipt, err := w.node.Confirm(ctx, at, o.Ack, o.AckTimeout)
	unaudited := w.append(ctx, 1, func(_ int, e *audit.Event) {
		begin(e, "receipt", &by)
		e.Outcome, e.Count = "confirmed", uint64(items)
		held(e, &receipt)
		failed(e, err)
	})
	return receipt, cmp.Or(err, unaudited)
}

// Holders says which nodes hold an earlier write. It returns nil if the write has not arrived at this node.
func (w *Writer) Holders(ctx context.Context, at []Position) (*Receipt, error) {
	r, err := w.node.Confirm(ctx, at, node.AckLocal, time.Millisecond)
	switch {
	case err != nil && !errors.Is(err, node.ErrAck):
		return nil, err
	case len(r.Positions) < len(at):
		return nil, nil
	}
	return &r, nil
}

// Change describes a change of the cluster for the audit.
type Change struct{ What, Name string }

// Change runs a change of the cluster with the steps of a write: it tests the audit, traces and records.
func (w *Writer) Change(ctx context.Context, by Call, c Change, do func(context.Context) error) (err error) {
	ctx, endSpan := w.startSpan(ctx, &by)
	err = refusal.ErrPanic // unless do returns
	defer func() {
		unaudited := w.append(ctx, 1, func(_ int, e *audit.Event) {
			begin(e, "cluster", &by)
			e.Change, e.Name, e.Outcome = c.What, cut(c.Name, MaxComment), "done"
			failed(e, err)
		})
		err = cmp.Or(err, unaudited)
		endSpan(err)
	}()
	if refused := cmp.Or(by.Err, w.Ready()); refused != nil {
		return refused
	}
	return do(ctx)
}
