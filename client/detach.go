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

// errWriteContinues matches ErrUnavailable, after which a write may or may not be in force.
var errWriteContinues = fmt.Errorf("%w yet, and the write goes on in the background", ErrUnavailable)

// detachedWrite is a revocation that runs in a goroutine of its own.
type detachedWrite struct {
	isBlock bool
	cancel  context.CancelFunc
	done    chan struct{}
}

// detachedWrites are the revocations under way.
type detachedWrites struct {
	mu      sync.Mutex
	running map[*detachedWrite]struct{}
	closing bool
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

// detach calls send with a copy of req, and returns its result, or errGoesOn if ctx ends first. The copy holds the
// encoding of req as unknown fields, so that req is encoded once and never decoded: send can add fields, but read none.
//
// The first call has the deadline of ctx, by which the client paces its failover and the node its waits. If no node has
// answered by then, a second call follows without it. Neither has the values of ctx or the strings of req, because
// frameworks such as gin and fiber reuse that memory for the next request.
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
	deadline, limited := ctx.Deadline() // before add: if a nil ctx panicked after it, Close would wait for ever
	own, cancel := context.WithCancel(context.Background())
	_, block := any(req).(*revokdv1.BlockRequest)
	w := &detachedWrite{block, cancel, make(chan struct{})}
	if !c.detached.add(w) {
		cancel()
		r, err := call(ctx)
		if ctx.Err() != nil {
			c.logDetachedFailure(err)
		}
		return r, err
	}
	first, endFirst := own, cancel
	if limited {
		first, endFirst = context.WithDeadline(own, deadline)
	}
	type result struct {
		receipt Receipt
		err     error
	}
	heard, left := make(chan result), make(chan struct{})
	go func() {
		defer c.detached.end(w)
		defer cancel()
		defer endFirst()
		r, err := call(first)
		again := errors.Is(first.Err(), context.DeadlineExceeded) && errors.Is(err, ErrUnavailable) && r.Outcome == ""
		if again {
			err = errors.Join(errWriteContinues, err)
		}
		select {
		case heard <- result{r, err}:
			err = nil
		case <-left:
		}
		if again {
			defer time.AfterFunc(detachedTimeout, cancel).Stop()
			_, err = call(own)
		}
		c.logDetachedFailure(err)
	}()
	var res result
	select {
	case res = <-heard:
	case <-ctx.Done():
		if first != own && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			res = <-heard // the first call ends now too, and may have a receipt or the nodes' errors
			break
		}
		close(left)
		time.AfterFunc(detachedTimeout, cancel)
		res.err = fmt.Errorf("%w: %w", errWriteContinues, ctx.Err())
	}
	return res.receipt, res.err
}

// logDetachedFailure logs the error, if any, of a revocation whose caller has left.
func (c *Client) logDetachedFailure(err error) {
	if err != nil {
		const message = "a logout or other write has failed after its caller left, so its tokens may still be accepted"
		c.cfg.adviceLog.Named("revokd").Error(message, "error", err)
	}
}
