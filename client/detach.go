package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/shared/clientapi"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

const (
	// detachedTimeout is how long a revocation goes on after its caller has left or Close has begun. It covers the
	// retries while nodes start. Much longer, and a late cutoff would hit the user's next login.
	detachedTimeout = 15 * time.Second
	// maxDetached limits the revocations that may outlive their callers.
	maxDetached = 4096
)

// errWriteContinues is the error of a caller whose context has ended before its write. It matches ErrUnavailable, after
// which a write may or may not be in force.
var errWriteContinues = fmt.Errorf("%w yet, and the write goes on in the background", ErrUnavailable)

// detachedWrite is a revocation that runs in a goroutine of its own.
type detachedWrite struct {
	isBlock bool // an unblock must wait for it
	cancel  context.CancelFunc
	done    chan struct{} // closed when the write has ended
}

// detachedWrites are the revocations under way.
type detachedWrites struct {
	mu      sync.Mutex
	running map[*detachedWrite]struct{}
	closing bool

	changes   map[chan struct{}]struct{} // the password changes under way; each channel is closed at its end
	noChanges bool                       // Close has begun
}

// beginChange registers a password change, unless Close has begun.
func (d *detachedWrites) beginChange() (end func(), ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.noChanges {
		return nil, false
	}

	done := make(chan struct{})
	d.changes[done] = struct{}{}
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.changes, done)
		close(done)
	}, true
}

// drainChanges admits no further password change, and reports whether the running ones end within detachedTimeout.
// It comes before drain, because they may have a write yet to begin.
func (d *detachedWrites) drainChanges() bool {
	d.mu.Lock()
	d.noChanges = true
	changes := maps.Clone(d.changes)
	d.mu.Unlock()

	timeout := time.After(detachedTimeout)
	for done := range changes {
		select {
		case <-done:
		case <-timeout:
			return false
		}
	}
	return true
}

// add registers w, unless there are too many or the client closes.
func (d *detachedWrites) add(w *detachedWrite) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closing || len(d.running) >= maxDetached {
		return false
	}
	d.running[w] = struct{}{}
	return true
}

// end unregisters w, and wakes those who wait for it.
func (d *detachedWrites) end(w *detachedWrite) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.running, w)
	close(w.done)
}

// awaitBlocks waits for the blocks that have begun, or until ctx ends.
func (d *detachedWrites) awaitBlocks(ctx context.Context) {
	d.mu.Lock()
	running := maps.Clone(d.running)
	d.mu.Unlock()

	for w := range running {
		if w.isBlock {
			select {
			case <-w.done:
			case <-ctx.Done():
			}
		}
	}
}

// drain admits no further write, and gives the running ones detachedTimeout to end.
func (d *detachedWrites) drain() {
	d.mu.Lock()
	d.closing = true
	running := maps.Clone(d.running)
	d.mu.Unlock()

	for w := range running {
		defer time.AfterFunc(detachedTimeout, w.cancel).Stop()
	}
	for w := range running {
		<-w.done
	}
}

// detach calls send in a goroutine that may outlive the caller. It returns the result of send, or errWriteContinues if
// ctx ends first.
//
// send gets a copy of req that holds the encoding of req as unknown fields, so that req is encoded once and never
// decoded. send can therefore add fields, but read none.
//
// The first call of send has the deadline of ctx, by which the client paces its failover and the node its waits. If no
// node has answered by then, a second call follows without it. Neither has the values of ctx or the strings of req,
// because frameworks such as gin and fiber reuse that memory for the next request.
func detach[M proto.Message](
	ctx context.Context, c *Client, req M, send func(context.Context, M) (Receipt, error),
) (Receipt, error) {
	encoded, err := proto.Marshal(req)
	if err != nil {
		return Receipt{}, clientapi.Mark(connect.NewError(connect.CodeInvalidArgument, err), ErrRefused)
	}
	kind := req.ProtoReflect().Type()
	call := func(ctx context.Context) (Receipt, error) {
		m := kind.New()
		m.SetUnknown(encoded)
		return send(ctx, m.Interface().(M))
	}

	// Register the write, so that Close waits for it. If that is refused, the write ends with ctx.
	deadline, hasDeadline := ctx.Deadline() // before add: if a nil ctx panicked after it, Close would wait for ever
	detachedCtx, cancel := context.WithCancel(context.Background())
	_, isBlock := any(req).(*revokdv1.BlockRequest)
	w := &detachedWrite{isBlock, cancel, make(chan struct{})}
	if !c.detached.add(w) {
		cancel()
		r, err := call(ctx)
		if ctx.Err() != nil {
			c.logDetachedFailure(err)
		}
		return r, err
	}

	firstCtx, cancelFirst := detachedCtx, cancel
	if hasDeadline {
		firstCtx, cancelFirst = context.WithDeadline(detachedCtx, deadline)
	}
	type result struct {
		receipt Receipt
		err     error
	}
	results, callerLeft := make(chan result), make(chan struct{})
	go func() {
		defer c.detached.end(w)
		defer cancel()
		defer cancelFirst()

		r, err := call(firstCtx)
		retry := errors.Is(firstCtx.Err(), context.DeadlineExceeded) && errors.Is(err, ErrUnavailable) &&
			r.Outcome == ""
		if retry {
			err = errors.Join(errWriteContinues, err)
		}

		select {
		case results <- result{r, err}:
			err = nil // the caller has the error, so it is not logged
		case <-callerLeft:
		}

		if retry {
			defer time.AfterFunc(detachedTimeout, cancel).Stop()
			_, err = call(detachedCtx)
		}
		c.logDetachedFailure(err)
	}()

	// Wait for the result for as long as the caller wants to.
	var res result
	select {
	case res = <-results:
	case <-ctx.Done():
		if firstCtx != detachedCtx && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			res = <-results // the first call ends now too, and may have a receipt or the nodes' errors
			break
		}
		close(callerLeft)
		time.AfterFunc(detachedTimeout, cancel)
		res.err = fmt.Errorf("%w: %w", errWriteContinues, ctx.Err())
	}
	return res.receipt, res.err
}

// logDetachedFailure logs the error, if any, of a revocation whose caller has left.
func (c *Client) logDetachedFailure(err error) {
	if err != nil {
		const message = "a logout or other write has failed after its caller left, so its tokens may still be accepted"
		c.cfg.adviceLog.Error(message, "error", err)
	}
}
