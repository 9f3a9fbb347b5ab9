package service

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/health"
)

// These aliases let the protocol packages use the types without importing access or node.
type (
	Call     = access.Call
	Result   = node.Result
	Receipt  = node.Receipt
	Position = node.Position
)

// MaxWrites is the largest number of write requests in one write.
const MaxWrites = node.MaxBatch

// maxUrgentRequests is the largest number of requests in an urgent write. A larger write counts as bulk, and is
// replicated after the urgent ones.
const maxUrgentRequests = 64

// WriterConfig configures a [Writer].
type WriterConfig struct {
	ReadLogoutToken ProviderLogoutReader // reads an identity provider's logout token that a caller forwards; required
	WriteTimeout    time.Duration        // the longest duration of a write; required
	AllowAnyIssuer  bool                 // matches without iss are allowed; admins may always use them
	// OnPanic is called with a panic in a shared write, which has no single caller to pass the panic to. Required.
	OnPanic func(method string, value any)

	Audit         *audit.Log   // nil: nothing is recorded
	AuditValues   bool         // record the values of claims, and not only their names
	AuditFailOpen bool         // accept writes even while the audit log cannot be written
	Tracer        trace.Tracer // nil: no spans
	Logger        hclog.Logger // nil: no warnings
}

// Writer carries out write requests on a node, and audits, traces and logs them.
type Writer struct {
	cfg            WriterConfig
	checker        *Checker
	node           *node.Node
	queue          writeQueue             // the queue for [Options.GroupCommit]
	auditThrottle  untrustedAuditThrottle // limits the audit lines of unauthenticated callers
	rotations      rotationCounters
	rotatedKinds   revocation.RotatedKinds
	warnLimiter    *rate.Limiter  // limits warnings about stored writes, so that a bulk load cannot flood the log
	mayMissLimiter rate.Sometimes // limits the warning that a write may miss tokens

	// The recent refusals behind [Writer.Conditions].
	limitRefusals  health.Streak // of writes, for a quota or the limit on shapes
	rejectedTokens health.Streak // of logouts, whose tokens could not be verified
	failedLogouts  health.Streak // of logouts, for any other cause that a setting can remedy
	// rejectedSinceGood is like rejectedTokens, but remembers longer, and a logout by id does not always end it.
	rejectedSinceGood health.Streak
	// worksWithoutKeys says that the node has no keys, and that a logout since its start was marked as verified.
	worksWithoutKeys atomic.Bool
}

// NewWriter returns a Writer for the node of a Checker.
func NewWriter(c *Checker, cfg WriterConfig) *Writer {
	w := &Writer{cfg: cfg, checker: c, node: c.node, rotations: newRotationCounters()}
	w.cfg.Logger = cmp.Or(cfg.Logger, hclog.NewNullLogger())
	w.warnLimiter = rate.NewLimiter(rate.Every(time.Second), 10)
	w.mayMissLimiter.Interval = time.Minute
	w.rejectedSinceGood.TTL = rejectionTTL
	w.queue.writer = w
	w.auditThrottle.refusalLimiter = rate.NewLimiter(refusalLinesPerSecond, refusalLinesBurst)
	return w
}

// Options are the options of [Writer.Write].
type Options struct {
	node.WriteOptions // Write sets the fields Writer and Timing itself

	// FirstItem, if not 0, marks the write requests as items of a list, and is the 1-based position of the first one. A
	// write request in a list cannot use a confirmation code.
	FirstItem int
	// WaitForRateLimit selects the rate limit for streams, and makes a write over that limit wait instead of failing.
	WaitForRateLimit bool
	// Streamed makes Write return as soon as this node holds the write. The caller waits for the other nodes later,
	// with [Writer.Confirm].
	Streamed bool
	// GroupCommit lets a single write request share one write with those of other connections. The other options are
	// then ignored.
	GroupCommit bool
}

// job is the state of one write in progress.
type job struct {
	by       *Call   // who has asked for the write; in a shared write, the first of the callers
	calls    []*Call // only in a shared write: the call of each request
	requests []WriteRequest
	options  Options

	// The requests that have reached the node: resolved[n] comes from requests[index[n]].
	resolved []revocation.Request
	index    []int

	// The outcome. results, matches and searchKeys are indexed like requests.
	results    []Result
	matches    []revocation.Match               // the resolved matches; nil unless AuditValues is set
	searchKeys map[int][]revocation.Fingerprint // see [Writer.searchKeys]
	receipt    Receipt
	err        error // an error of the whole write
}

// Write carries out requests in one durable write, and records them in the audit log before it returns. It returns one
// result for each request, with Err set if that request is refused. After an error nothing is acknowledged. If the
// error matches [node.ErrAck], the receipt says which nodes have confirmed the write. The receipt is zero if no request
// reached the node.
func (w *Writer) Write(
	ctx context.Context, by Call, requests []WriteRequest, opts Options,
) ([]Result, Receipt, error) {
	j := w.write(ctx, by, requests, opts)
	askPeers := w.peerAsker(ctx, j.by)
	for n, i := range j.index {
		if j.err == nil && j.results[i].Err == nil && requests[i].WantsOutcome {
			j.results[i].Err = w.outcomeOfOne(j, i, &j.resolved[n], askPeers)
		}
	}
	return j.results, j.receipt, j.err
}

// write implements [Writer.Write], and returns the finished job.
func (w *Writer) write(ctx context.Context, by Call, requests []WriteRequest, opts Options) *job {
	j := &job{by: &by, requests: requests, options: opts}
	if opts.GroupCommit && len(requests) == 1 && by.Err == nil {
		w.queue.write(ctx, j)
	} else {
		w.runAudited(ctx, j, "write", w.resolveAndWrite)
	}
	return j
}

// runAudited calls step, which is a write or a dry run, within the deadline and a trace span. It then audits the job
// under the given event kind, even if step panics, and leaves the error in j.err.
func (w *Writer) runAudited(ctx context.Context, j *job, event string, step func(context.Context, *job) error) {
	if end, limited := ctx.Deadline(); !limited || time.Until(end) > w.cfg.WriteTimeout {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, w.cfg.WriteTimeout)
		defer cancel()
	}
	if j.by.ID == "" {
		j.by.ID = audit.NewRequestID()
	}

	ctx, endSpan := w.startSpan(ctx, j.by)
	j.results = make([]Result, len(j.requests))
	j.err = refusal.ErrPanic // this error remains if step panics
	defer func() {
		j.err = cmp.Or(j.err, w.auditJob(ctx, j, event))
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

// resolveJob resolves the job's write requests, and records those that it refuses in j.results. It returns the others:
// resolved[i] comes from j.requests[index[i]].
func (w *Writer) resolveJob(ctx context.Context, j *job) (resolved []revocation.Request, index []int, err error) {
	resolved = make([]revocation.Request, 0, len(j.requests))
	index = make([]int, 0, len(j.requests))
	if w.cfg.AuditValues {
		j.matches = make([]revocation.Match, len(j.requests))
	}

	for i := range j.requests {
		r, err := w.resolveOne(ctx, j.by.Caller, &j.requests[i], refetchModeFor(len(j.requests), j.options.Streamed))
		j.results[i].Err = err
		if about := w.searchKeys(&j.requests[i], &r); about != nil {
			if j.searchKeys == nil {
				j.searchKeys = map[int][]revocation.Fingerprint{}
			}
			j.searchKeys[i] = about
		}

		if err == nil {
			resolved = append(resolved, r)
			index = append(index, i)
			if j.matches != nil {
				j.matches[i] = r.Match
			}
		} else if ctx.Err() != nil {
			return nil, nil, ctx.Err()
		}
	}
	return resolved, index, nil
}

// resolveAndWrite resolves the job's write requests and writes them. It is the only caller of [node.Node.Write].
func (w *Writer) resolveAndWrite(ctx context.Context, j *job) error {
	resolved, index, err := w.resolveJob(ctx, j)
	if len(resolved) == 0 {
		return err
	}

	j.resolved, j.index = resolved, index
	opts := j.options.WriteOptions
	inList := j.options.FirstItem > 0
	opts.Writer = writerIdentity(j.by.Caller, j.options.WaitForRateLimit)
	opts.Bulk = opts.Bulk || len(resolved) > maxUrgentRequests
	if inList {
		opts.Confirmation = ""
	}
	if j.options.Streamed {
		opts.Ack = node.AckLocal
		opts.Bulk = true
	}

	endPhases := w.tracePhases(ctx, &opts)
	results, receipt, err := w.node.Write(ctx, resolved, opts)
	endPhases(len(resolved), &receipt, err)

	// Give each request its result, and warn the operator of writes that may not do what the caller meant.
	for i, r := range results {
		if r.Err != nil {
			r.Err = w.convertConfirmError(r.Err, inList)
		}
		j.results[index[i]] = r
		w.trackLimitRefusal(r.Err)
		w.warnIfTokensMissed(j.by, r.Notes())
		if err := lockoutError(&r, Options{}); err != nil && w.warnLimiter.Allow() {
			w.cfg.Logger.Warn("a write was stored, but refuses later logins too",
				"method", j.by.Method, "request", j.by.ID, "hint", refusal.Of(err).Limit)
		}
	}
	j.receipt = receipt
	return err
}

// warnIfTokensMissed logs a warning if the notes of a write say that it matches no token ([revocation.Note.Void]), or
// may miss some. The log is needed because few callers read the notes of a successful call, and OAuth clients and
// identity providers get none.
func (w *Writer) warnIfTokensMissed(by *Call, notes []revocation.Note) {
	if i := slices.IndexFunc(notes, revocation.Note.Void); i >= 0 && w.warnLimiter.Allow() {
		w.cfg.Logger.Warn("a write was stored, but matches no token",
			"method", by.Method, "request", by.ID, "kind", notes[i].Kind, "hint", notes[i].Message)
	} else if j := slices.IndexFunc(notes, revocation.Note.MayMiss); i < 0 && j >= 0 {
		w.mayMissLimiter.Do(func() {
			w.cfg.Logger.Warn("a write was stored, but may miss tokens",
				"method", by.Method, "request", by.ID, "kind", notes[j].Kind, "hint", notes[j].Message)
		})
	}
}

// writerIdentity returns the identity by which the node applies write limits. by is nil if the node requires no
// credentials, and such a caller counts as an admin.
func writerIdentity(by *access.Caller, waitForRateLimit bool) *node.Writer {
	identity := node.Writer{Remote: true, Admin: true}
	if by != nil {
		identity = node.Writer(by.Caller)
	}
	identity.Stream = waitForRateLimit
	return &identity
}

// ConfirmError asks the caller to repeat a write request with a confirmation code. It is an [admission.ConfirmError]
// with the current size of the node's table.
type ConfirmError struct {
	*admission.ConfirmError
	LiveRecords, LiveShapes int
}

// convertConfirmError converts a demand for confirmation into a [ConfirmError], or into a plain refusal for an item of
// a list. It returns other errors unchanged.
func (w *Writer) convertConfirmError(err error, list bool) error {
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

// DryRun predicts the result of [Writer.Write] for one request. It takes the same steps, but stores no revocation.
func (w *Writer) DryRun(ctx context.Context, by Call, req WriteRequest) (predicted node.Rehearsal, err error) {
	j := &job{by: &by, requests: []WriteRequest{req}}
	w.runAudited(ctx, j, "rehearsal", func(ctx context.Context, j *job) error {
		resolved, _, err := w.resolveJob(ctx, j)
		if len(resolved) == 1 {
			predicted, err = w.node.Rehearse(resolved[0], writerIdentity(by.Caller, false))
			j.results[0] = predicted.Result
			if err == nil {
				predicted.Result = w.withPredictedFailure(by, &req, &resolved[0], predicted.Result)
			}
		}
		return cmp.Or(err, j.results[0].Err)
	})
	return predicted, j.err
}

// Confirm waits until enough nodes hold the streamed writes of a call, and audits the result. items is the number of
// those writes.
func (w *Writer) Confirm(
	ctx context.Context, by Call, positions []Position, items int64, opts Options,
) (Receipt, error) {
	receipt, err := w.node.Confirm(ctx, positions, opts.Ack, opts.AckTimeout)
	auditErr := w.appendAudit(ctx, 1, func(_ int, e *audit.Event) {
		describeCall(e, "receipt", &by)
		e.Outcome = "confirmed"
		e.Count = uint64(items)
		describeReceipt(e, &receipt)
		describeError(e, err)
	})
	return receipt, cmp.Or(err, auditErr)
}

// Holders returns a receipt that says which nodes hold the earlier write at positions. It returns nil if the write has
// not arrived at this node.
func (w *Writer) Holders(ctx context.Context, positions []Position) (*Receipt, error) {
	r, err := w.node.Confirm(ctx, positions, node.AckLocal, time.Millisecond)
	switch {
	case err != nil && !errors.Is(err, node.ErrAck):
		return nil, err
	case len(r.Positions) < len(positions):
		return nil, nil
	}
	return &r, nil
}

// ClusterChange describes an administrative change of the cluster for the audit log. Action is what is done, such as
// "join", and Name is its object, such as a node, or empty.
type ClusterChange struct{ Action, Name string }

// ChangeCluster runs do, an administrative change of the cluster, with the same tracing and auditing as a write. It
// refuses the change if the audit log cannot be written.
func (w *Writer) ChangeCluster(
	ctx context.Context, by Call, c ClusterChange, do func(context.Context) error,
) (err error) {
	ctx, endSpan := w.startSpan(ctx, &by)
	err = refusal.ErrPanic // this error remains if do panics
	defer func() {
		auditErr := w.appendAudit(ctx, 1, func(_ int, e *audit.Event) {
			describeCall(e, "cluster", &by)
			e.Change = c.Action
			e.Name = truncate(c.Name, MaxCommentBytes)
			e.Outcome = "done"
			describeError(e, err)
		})
		err = cmp.Or(err, auditErr)
		endSpan(err)
	}()

	if refused := cmp.Or(by.Err, w.Ready()); refused != nil {
		return refused
	}
	return do(ctx)
}
