package service

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// Aliases for the protocol packages, which need not import the packages below this one.
type (
	Call     = access.Call
	Result   = node.Result
	Receipt  = node.Receipt
	Position = node.Position
)

// MaxWrites is the largest number of orders in one write.
const MaxWrites = node.MaxBatch

// maxUrgent is the most orders that a write can have and still be replicated ahead of bulk writes.
const maxUrgent = 64

// WriterConfig configures a [Writer].
type WriterConfig struct {
	LogoutToken ProviderLogoutReader // reads a logout token that a caller forwards; required
	Deadline    time.Duration        // the longest duration of a write; required
	AnyIssuer   bool                 // matches without iss are allowed; admins may always use them
	// Panicked is called with a panic in a shared write, which has no single caller to pass the panic to. Required.
	Panicked func(method string, value any)

	Audit         *audit.Log   // nil: nothing is recorded
	AuditValues   bool         // record the values of claims, and not only their names
	AuditFailOpen bool         // accept writes even while the audit log cannot be written
	Tracer        trace.Tracer // nil: no spans
	Logger        hclog.Logger // nil: no warnings
}

// Writer carries out orders on a node.
type Writer struct {
	cfg       WriterConfig
	checker   *Checker
	node      *node.Node
	queue     writeQueue
	strangers strangers
	rotations rotations
	voidLines *rate.Limiter // limits the warnings of logVoid, so that a bulk load cannot flood the log
	missLines rate.Sometimes

	overLimit, failedLogouts streak
}

// NewWriter returns a Writer for the node of a Checker.
func NewWriter(c *Checker, cfg WriterConfig) *Writer {
	w := &Writer{cfg: cfg, checker: c, node: c.node, rotations: newRotations()}
	w.cfg.Logger, w.voidLines = cmp.Or(cfg.Logger, hclog.NewNullLogger()), rate.NewLimiter(rate.Every(time.Second), 10)
	w.missLines.Interval = time.Minute
	w.queue.writer, w.strangers.lines = w, rate.NewLimiter(strangersPerSecond, strangersAtOnce)
	return w
}

// Options of [Writer.Write].
type Options struct {
	node.WriteOptions // Write sets the fields Writer and Timing itself

	// FirstItem, if not 0, marks the orders as items of a list, and is the 1-based position of the first one. An order
	// in a list cannot use a confirmation code.
	FirstItem int
	// WaitForRateLimit selects the rate limit for streams, and makes a write over that limit wait instead of failing.
	WaitForRateLimit bool
	// Streamed acknowledges the orders when this node holds them. [Writer.Confirm] waits for the other nodes.
	Streamed bool
	// Shared lets a single order join a group commit with other connections. The other options are then ignored.
	Shared bool
}

// job is the state of one write in progress.
type job struct {
	by      *Call
	calls   []*Call // of a shared write: one for each order
	orders  []WriteRequest
	options Options

	results []Result
	matches []revocation.Match               // by the index of the order; nil unless AuditValues is set
	about   map[int][]revocation.Fingerprint // search keys for the audit log, by the index of the order
	receipt Receipt
	err     error
}

// Write carries out orders in one durable write, and records them in the audit log before it returns. It returns one
// result for each order, with Err set if that order is refused. After an error nothing is acknowledged. If the error
// matches [node.ErrAck], the receipt says which nodes have confirmed the write. The receipt is zero if no order reached
// the node.
func (w *Writer) Write(ctx context.Context, by Call, orders []WriteRequest, o Options) ([]Result, Receipt, error) {
	j := &job{by: &by, orders: orders, options: o}
	if o.Shared && len(orders) == 1 && by.Err == nil {
		w.queue.write(ctx, j)
	} else {
		w.run(ctx, j, "write", w.commit)
	}
	return j.results, j.receipt, j.err
}

// run wraps step, which is a write or a dry run, in the deadline, the trace span and the audit log.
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
	j.results, j.err = make([]Result, len(j.orders)), refusal.ErrPanic // this error remains if step panics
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

// resolve returns the requests for the orders that are not refused. requests[i] comes from j.orders[index[i]].
func (w *Writer) resolve(ctx context.Context, j *job) (requests []revocation.Request, index []int, err error) {
	requests, index = make([]revocation.Request, 0, len(j.orders)), make([]int, 0, len(j.orders))
	if w.cfg.AuditValues {
		j.matches = make([]revocation.Match, len(j.orders))
	}
	for i := range j.orders {
		r, err := w.resolveOrder(ctx, j.by.Caller, &j.orders[i], refetchFor(len(j.orders), j.options.Streamed))
		j.results[i].Err = err
		if err == nil {
			requests, index = append(requests, r), append(index, i)
			if j.matches != nil {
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

// commit resolves the job's orders and writes them. It is the only caller of [node.Node.Write].
func (w *Writer) commit(ctx context.Context, j *job) error {
	requests, index, err := w.resolve(ctx, j)
	if len(requests) == 0 {
		return err
	}
	o, list := j.options.WriteOptions, j.options.FirstItem > 0
	o.Writer, o.Bulk = author(j.by.Caller, j.options.WaitForRateLimit), o.Bulk || len(requests) > maxUrgent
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
		w.noteWrite(r.Err)
		w.logNoMatch(j.by, r.Notes())
		if err := lockedOut(&r, Options{}); err != nil && w.voidLines.Allow() {
			w.cfg.Logger.Warn("a write was stored, but refuses later logins too",
				"method", j.by.Method, "request", j.by.ID, "hint", refusal.Of(err).Limit)
		}
	}
	j.receipt = receipt
	return err
}

// logNoMatch warns of a write that matches no token, or may miss some. Few callers read the notes of a successful call,
// and OAuth and identity providers get none.
func (w *Writer) logNoMatch(by *Call, notes []revocation.Note) {
	if i := slices.IndexFunc(notes, revocation.Note.Void); i >= 0 && w.voidLines.Allow() {
		w.cfg.Logger.Warn("a write was stored, but matches no token",
			"method", by.Method, "request", by.ID, "kind", notes[i].Kind, "hint", notes[i].Message)
	} else if j := slices.IndexFunc(notes, revocation.Note.MayMiss); i < 0 && j >= 0 {
		w.missLines.Do(func() {
			w.cfg.Logger.Warn("a write was stored, but may miss tokens",
				"method", by.Method, "request", by.ID, "kind", notes[j].Kind, "hint", notes[j].Message)
		})
	}
}

// author returns the identity by which the node applies write limits. by is nil if the node requires no credentials,
// and such a caller counts as an admin.
func author(by *access.Caller, patient bool) *node.Writer {
	a := node.Writer{Remote: true, Admin: true}
	if by != nil {
		a = node.Writer(by.Caller)
	}
	a.Stream = patient
	return &a
}

// ConfirmError asks the caller to repeat an order with a confirmation code. It adds the size of the node's table.
type ConfirmError struct {
	*admission.ConfirmError
	LiveRecords, LiveShapes int
}

// toConfirm converts a demand for confirmation into a [ConfirmError], or into a plain refusal for an item of a list. It
// returns other errors unchanged.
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

// DryRun is a dry run of Write for one order: it takes the same steps and changes nothing.
func (w *Writer) DryRun(ctx context.Context, by Call, o WriteRequest) (would node.Rehearsal, err error) {
	j := &job{by: &by, orders: []WriteRequest{o}}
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

// Confirm waits until enough nodes hold the streamed writes of a call, and audits the result. items is the number of
// those writes.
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

// Change runs do, an administrative change of the cluster, with the same tracing and auditing as a write. It refuses
// the change if the audit log cannot be written.
func (w *Writer) Change(ctx context.Context, by Call, c Change, do func(context.Context) error) (err error) {
	ctx, endSpan := w.startSpan(ctx, &by)
	err = refusal.ErrPanic // this error remains if do panics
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
