package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/shared/keyless"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

const (
	// maxAttempts is how often a write is tried. With more addresses than that, each address is tried once.
	maxAttempts = 5
	// maxNotReadyAttempts replaces maxAttempts once a node has said that it is not ready, which is temporary. It
	// also does if a load balancer has picked a node with a failed disk, which it may do several times in a row. The
	// default pauses add up to about ten seconds.
	maxNotReadyAttempts = 20
	// maxBackoffDoublings caps the exponential backoff, because a caller is waiting.
	maxBackoffDoublings = 3
	// singleAddressHedges is how often a silent call is hedged if there is only one address. That may be a load
	// balancer, or the connection may be dead, so a new connection takes the place of another node.
	singleAddressHedges = 2
	// balancerHedges replaces singleAddressHedges in a cluster. A balancer may pick the same node several times, and a
	// node that has lost its peers passes its health check for seconds.
	balancerHedges = 8
	// minHedgeDelay keeps a short deadline from multiplying the load on a node that is only slow.
	minHedgeDelay = 250 * time.Millisecond
)

// retryPolicy says how a kind of call is retried and hedged across nodes.
type retryPolicy struct {
	// hedgeDelay is how long a node may be silent before the next one is called too. A deadline can shorten it.
	hedgeDelay time.Duration
	// hedgeWithin, if set, shortens hedgeDelay as a deadline would, but does not end the call.
	hedgeWithin time.Duration
	// oneRound gives each node exactly one attempt, whatever errors the others have returned.
	oneRound bool
	// isStream marks a stream, which is too costly to repeat at the same address. If its connection is dead, the pings
	// of HTTP/2 end it.
	isStream bool
	// isWrite marks a write. It gets a deadline, and [Client.sendReport] runs before it, so that the node can warn if
	// it would match no real token.
	isWrite bool
}

var (
	writeRetries = retryPolicy{hedgeDelay: time.Second, isWrite: true}
	// A stream is hedged late, because a second one is costly.
	streamRetries = retryPolicy{hedgeDelay: 3 * time.Second, isStream: true, isWrite: true}
	readRetries   = retryPolicy{hedgeDelay: time.Second, oneRound: true}
)

// outcome is the result of a call to one node.
type outcome[T any] struct {
	value      T
	err        error
	addr       string
	took       time.Duration
	callNumber int // its number among the calls that were begun
	// hedged reports that another node was called after this one, and may have carried out the call too.
	hedged bool
}

// laterCutoff returns by how much, in whole seconds, the cutoff of a hedged attempt may be later than that of the
// successful attempt, which has lasted for took.
func laterCutoff(took time.Duration) time.Duration {
	return (took + transport.WriteWindow).Truncate(time.Second) + time.Second
}

// callNodes calls nodes until one succeeds, starting with the current node. It calls the next node when one has failed,
// or has been silent for the hedge delay. The silent call continues, because its node may only be slow. So calls can
// overlap, but none is left when callNodes returns. A long call reports progress with alive, which restarts the hedge
// delay.
//
// The result has a node's own error if the node has the write but too few confirmations, or with [ErrRefused] if a
// retry cannot help. Any other error matches [ErrUnavailable], and ErrRefused too if each node has refused for good.
func callNodes[T any](
	ctx context.Context, c *Client, m retryPolicy,
	call func(ctx context.Context, addr string, alive func()) (T, error),
) outcome[T] {
	callCtx, cancel := context.WithCancel(ctx)
	var calls sync.WaitGroup
	defer calls.Wait()
	defer cancel()

	attemptCtx := callCtx
	if m.isWrite {
		attemptCtx = transport.WithWrite(callCtx)
	}

	t := c.newRetryState(ctx, m)
	ended, progress := make(chan outcome[T]), make(chan struct{}, 1)
	alive := func() { signal(progress) }
	var unconfirmed outcome[T] // from a node that has the write, but too few confirmations
	next := time.NewTimer(0)   // fires when the next attempt is due
	defer next.Stop()

	for ctx.Err() == nil && !t.exhausted() {
		select {
		case <-ctx.Done():
		case <-progress:
			if t.inFirstRound() {
				next.Reset(t.hedgeDelay)
			}
		case <-next.C:
			// Begin the next attempt, unless all nodes have had their chance to do better than an unconfirmed write.
			if t.attempts >= t.limit && unconfirmed.err != nil {
				return unconfirmed
			}
			addr, ok := t.beginAttempt(ctx)
			if ok {
				o, ownCtx := outcome[T]{addr: addr, callNumber: t.callsBegun}, attemptCtx
				if t.firstRound == 1 && len(t.running) > 1 { // a hedge at the only address needs a new connection
					ownCtx = transport.WithReconnect(attemptCtx)
				}
				calls.Go(func() {
					began := c.cfg.clock.Mono()
					if m.isWrite {
						c.sendReport(callCtx, addr, false)
					}
					o.value, o.err = call(ownCtx, addr, alive)
					o.err, o.took = asInvalidArgument(o.err), c.cfg.clock.Mono()-began
					select {
					case ended <- o:
					case <-callCtx.Done():
					}
				})
			}

			// Schedule the attempt after this one.
			switch {
			case len(t.running) == 0: // there is no address
				next.Reset(t.pause())
			case len(t.untried) > 0 || t.hedgesLeft > 0:
				next.Reset(t.hedgeDelay)
			case unconfirmed.err != nil:
				next.Reset(unconfirmed.took + t.hedgeDelay) // a working node will have answered by then
			}
		case o := <-ended:
			o.hedged = o.callNumber != t.callsBegun
			if o.err == nil {
				return o
			}

			// The attempt has failed. Decide whether to give up, and how many attempts remain.
			o.err = fmt.Errorf("%s: %w", o.addr, c.reword(o.err))
			r, written := receiptIn(o.err)
			switch {
			// Most voters have confirmed, so the node is not partitioned and no other node would do better.
			case written && len(r.Confirmed) > len(r.Unconfirmed):
				return o
			case written:
				unconfirmed = o
				t.limit = t.firstRound // each other node gets one attempt
			case ctx.Err() != nil:
				continue
			case unconfirmed.err != nil || m.oneRound: // go on with the other nodes, whatever the error is
			case !retriable(o.err):
				o.err = clientapi.Mark(o.err, ErrRefused)
				return o
			case kindOf(o.err) == "not_ready", t.balanced && wire.NodeTakesNoWrites(o.err):
				t.limit = max(t.limit, maxNotReadyAttempts)
			}

			t.recordFailure(o.addr, o.err)
			switch {
			case t.attempts < t.limit:
				next.Reset(t.pause())
			case written:
				next.Reset(o.took + t.hedgeDelay)
			}
		}
	}

	if unconfirmed.err != nil {
		return unconfirmed
	}
	err := fmt.Errorf("%w: %w", ErrUnavailable, errors.Join(ctx.Err(), t.causes()))
	if ctx.Err() == nil && t.allRefused() {
		err = clientapi.Mark(err, ErrRefused)
	}
	return outcome[T]{err: err}
}

// retryState tracks the attempts of one callNodes. No node gets a second attempt before each has had one.
type retryState struct {
	client          *Client
	hedgeDelay      time.Duration
	firstRound      int              // attempts in the first round: one for each address
	attempts, limit int              // attempts so far, including those that found no address, and their maximum
	untried         []string         // addresses that are left in this round
	running         []string         // the address of each call in progress
	callsBegun      int              // calls so far
	hedgesLeft      int              // further calls that may overlap a silent one at the only address
	balanced        bool             // the only address may be that of a load balancer
	errs            map[string]error // the last error from each address
}

func (c *Client) newRetryState(ctx context.Context, m retryPolicy) *retryState {
	list := c.cachedAddresses(ctx)
	t := &retryState{client: c, untried: list, firstRound: len(list), limit: max(len(list), maxAttempts)}
	if m.oneRound {
		t.limit = len(list)
	}

	if m.hedgeWithin > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, m.hedgeWithin)
		defer cancel()
	}
	t.hedgeDelay = c.timeShare(ctx, m.hedgeDelay, 2*(len(list)-1)) // leaves half of the time for the last node
	if len(list) == 1 && !m.isStream {
		t.hedgesLeft = singleAddressHedges
		c.mu.Lock()
		if c.mayBeBalanced() {
			t.hedgesLeft, t.balanced = balancerHedges, true
		}
		c.mu.Unlock()
		t.hedgeDelay = max(c.timeShare(ctx, m.hedgeDelay, 2*t.hedgesLeft), minHedgeDelay)
	}
	return t
}

// timeShare returns 1/n of the time that ctx has left, or limit if that is less.
func (c *Client) timeShare(ctx context.Context, limit time.Duration, n int) time.Duration {
	if end, ok := ctx.Deadline(); ok && n > 0 {
		return min(limit, end.Sub(c.cfg.clock.Now())/time.Duration(n))
	}
	return limit
}

// exhausted reports whether all attempts have been made and have ended.
func (t *retryState) exhausted() bool { return t.attempts >= t.limit && len(t.running) == 0 }

// inFirstRound reports whether some node has not had its first attempt yet.
func (t *retryState) inFirstRound() bool { return t.attempts < t.firstRound }

// beginAttempt begins an attempt and returns its address. ok is false if there is none to begin.
func (t *retryState) beginAttempt(ctx context.Context) (addr string, ok bool) {
	switch {
	case t.hedgesLeft > 0 && len(t.running) > 0: // hedge at the only address, without using up an attempt
		t.hedgesLeft--
		t.limit++
		t.untried = []string{t.running[0]}
	case t.attempts >= t.limit:
		return "", false
	case len(t.untried) > 0:
	case len(t.running) > 0: // skip DNS: a slow name server must not delay the running calls' answers
		t.untried = slices.DeleteFunc(t.client.cachedAddresses(ctx), func(a string) bool {
			return slices.Contains(t.running, a)
		})
	default:
		t.untried = t.client.resolveAddresses(ctx)
	}

	t.attempts++
	if len(t.untried) == 0 {
		return "", false
	}
	addr, t.untried = t.untried[0], t.untried[1:]
	t.running = append(t.running, addr)
	t.callsBegun++
	return addr, true
}

// recordFailure ends a running call at addr with err.
func (t *retryState) recordFailure(addr string, err error) {
	i := slices.Index(t.running, addr)
	t.running = slices.Delete(t.running, i, i+1)
	if t.errs == nil {
		t.errs = make(map[string]error)
	}
	t.errs[addr] = err
}

// pause returns the time between a failure and the next attempt.
func (t *retryState) pause() time.Duration {
	if t.inFirstRound() {
		return 0
	}
	return t.client.backoff(min(max(t.attempts-t.firstRound, 0), maxBackoffDoublings))
}

// allRefused reports whether each node has answered with an error that only a change of settings ends.
func (t *retryState) allRefused() bool {
	return len(t.errs) > 0 && !slices.ContainsFunc(slices.Collect(maps.Values(t.errs)), retriable)
}

// causes returns an error that lists why each node failed.
func (t *retryState) causes() error {
	if t.attempts > 0 && t.callsBegun == 0 {
		return errNoAddress
	}

	var list []error
	for _, addr := range slices.Sorted(maps.Keys(t.errs)) {
		list = append(list, t.errs[addr])
	}
	for _, addr := range slices.Compact(t.running) {
		if t.errs[addr] == nil {
			list = append(list, fmt.Errorf("%s: %w", addr, errSilent))
		}
	}
	return errors.Join(list...)
}

var (
	errNoAddress = errors.New("no address: the names of the nodes do not resolve")
	errSilent    = errors.New("no answer")
)

// isTimeout reports whether a call has failed because a node was silent, and so may only be busy.
func isTimeout(err error) bool {
	return errors.Is(err, errSilent) || errors.Is(err, context.DeadlineExceeded) ||
		connect.CodeOf(err) == connect.CodeDeadlineExceeded
}

// signal does a non-blocking send on a wake-up channel with a buffer of one.
func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// reword rewrites a node's error to name the settings as the application knows them, as for an embedded node.
func (c *Client) reword(err error) error {
	if wire.Detail[revokdv1.ErrorDetail](err).GetValueKind() == keyless.ValueKind {
		err = unmarkedError{err}
	}
	if c.hooks.Reword == nil {
		return err
	}
	return c.hooks.Reword(err)
}

// kindOf returns the kind of a node's refusal; docs/api/refusals.md lists them.
func kindOf(err error) string {
	return wire.Detail[revokdv1.ErrorDetail](err).GetKind()
}

// asInvalidArgument blames the caller for a request with invalid UTF-8, and returns other errors unchanged. Connect
// reports that as an internal error, which would be retried and end as [ErrUnavailable].
func asInvalidArgument(err error) error {
	type utf8Error interface {
		error
		InvalidUTF8() bool
	}
	if cause, ok := errors.AsType[utf8Error](err); ok && connect.CodeOf(err) == connect.CodeInternal {
		return connect.NewError(connect.CodeInvalidArgument, cause)
	}
	return err
}

// retriable reports whether another node may accept a call that failed with err. Queues, disks, rates and quotas are
// per node. A node that goes down during a call can cause any of the other listed codes.
func retriable(err error) bool {
	switch connect.CodeOf(err) {
	case connect.CodeUnavailable, connect.CodeResourceExhausted, connect.CodeAborted, connect.CodeInternal,
		connect.CodeUnknown, connect.CodeCanceled, connect.CodeDeadlineExceeded:
		return true
	}
	return false
}
