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

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

const (
	// attempts is the number of times that a write is tried, unless there are more addresses.
	attempts = 5
	// startAttempts applies once a node has said that it is not ready, because that passes. The default pauses add up
	// to about ten seconds.
	startAttempts = 20
	// doublings limits the growth of the pause, because a caller waits.
	doublings = 3
)

// manner says how a kind of call goes from node to node.
type manner struct {
	// patience is how long a node may be silent before the next one is called too. A deadline can shorten it.
	patience time.Duration
	// once: each node gets one call, whatever the others have answered.
	once bool
}

var (
	writing   = manner{patience: time.Second}
	streaming = manner{patience: 3 * time.Second} // a second stream is costly
	reading   = manner{patience: time.Second, once: true}
)

// outcome is the end of a call to one node.
type outcome[T any] struct {
	value T
	err   error
	addr  string
	took  time.Duration
	// overtaken: another node was called after this one, and may have carried out the call too.
	overtaken bool
}

// try calls nodes until one succeeds, beginning with the one in use. The next node is called when one has failed, or
// has been silent for too long. A silent call goes on meanwhile, because its node may only be slow. So calls can run
// at the same time, but none is left when try returns. A call that takes long reports its progress with alive.
//
// The error of the result is that of a node if another attempt cannot mend it, or if the node has the write but too few
// confirmations. Otherwise it matches [ErrUnavailable].
func try[T any](
	ctx context.Context, c *Client, m manner, call func(ctx context.Context, addr string, alive func()) (T, error),
) outcome[T] {
	callCtx, cancel := context.WithCancel(ctx)
	var calls sync.WaitGroup
	defer calls.Wait()
	defer cancel()
	t := c.newTour(ctx, m)
	ended, progress := make(chan outcome[T]), make(chan struct{}, 1)
	alive := func() { signal(progress) }
	var unconfirmed outcome[T] // of a node that has the write
	next := time.NewTimer(0)
	defer next.Stop()
	for ctx.Err() == nil && !t.over() {
		select {
		case <-ctx.Done():
		case <-progress:
			if t.inFirstRound() {
				next.Reset(t.patience)
			}
		case <-next.C:
			if t.made >= t.limit && unconfirmed.err != nil {
				return unconfirmed
			}
			addr, ok := t.next(ctx)
			if ok {
				calls.Go(func() {
					began := c.cfg.clock.Mono()
					value, err := call(callCtx, addr, alive)
					select {
					case ended <- outcome[T]{value: value, err: err, addr: addr, took: c.cfg.clock.Mono() - began}:
					case <-callCtx.Done():
					}
				})
			}
			switch {
			case len(t.running) == 0: // there is no address
				next.Reset(t.pause())
			case len(t.untried) > 0:
				next.Reset(t.patience)
			case unconfirmed.err != nil:
				next.Reset(unconfirmed.took + t.patience) // a node that works says as much by then
			}
		case o := <-ended:
			if o.overtaken = o.addr != t.latest; o.err == nil {
				return o
			}
			o.err = fmt.Errorf("%s: %w", o.addr, o.err)
			r, written := receiptIn(o.err)
			switch {
			case written && len(r.Confirmed) > len(r.Unconfirmed): // the node is not cut off, so no other does better
				return o
			case written:
				unconfirmed, t.limit = o, t.first
			case ctx.Err() != nil:
				continue
			case unconfirmed.err != nil || m.once:
			case !retriable(o.err):
				return o
			case kindOf(o.err) == "not_ready":
				t.limit = max(t.limit, startAttempts)
			}
			t.failed(o.addr, o.err)
			switch {
			case t.made < t.limit:
				next.Reset(t.pause())
			case written:
				next.Reset(o.took + t.patience)
			}
		}
	}
	if unconfirmed.err != nil {
		return unconfirmed
	}
	return outcome[T]{err: fmt.Errorf("%w: %w", ErrUnavailable, errors.Join(ctx.Err(), t.causes()))}
}

// tour is the way of one call from node to node. No node gets a second attempt before each has had one.
type tour struct {
	client      *Client
	patience    time.Duration
	first       int // attempts in the first round
	made, limit int
	untried     []string
	running     []string
	latest      string           // address of the last attempt
	errs        map[string]error // the last one of each address
}

func (c *Client) newTour(ctx context.Context, m manner) *tour {
	list := c.known(ctx)
	t := &tour{client: c, untried: list, first: len(list), limit: max(len(list), attempts)}
	if m.once {
		t.limit = len(list)
	}
	t.patience = c.share(ctx, m.patience, 2*(len(list)-1)) // the last node still has half of the time
	return t
}

// share returns one of n parts of the time that ctx has left, or limit if that is less.
func (c *Client) share(ctx context.Context, limit time.Duration, n int) time.Duration {
	if end, ok := ctx.Deadline(); ok && n > 0 {
		return min(limit, end.Sub(c.cfg.clock.Now())/time.Duration(n))
	}
	return limit
}

func (t *tour) over() bool         { return t.made >= t.limit && len(t.running) == 0 }
func (t *tour) inFirstRound() bool { return t.made < t.first }

// next begins an attempt and returns its address. ok is false if there is none to begin.
func (t *tour) next(ctx context.Context) (addr string, ok bool) {
	switch {
	case t.made >= t.limit:
		return "", false
	case len(t.untried) > 0:
	case len(t.running) > 0: // a slow name server must not delay their answers
		t.untried = slices.DeleteFunc(t.client.known(ctx), func(a string) bool { return slices.Contains(t.running, a) })
	default:
		t.untried = t.client.addresses(ctx)
	}
	if t.made++; len(t.untried) == 0 {
		return "", false
	}
	t.latest, t.untried = t.untried[0], t.untried[1:]
	t.running = append(t.running, t.latest)
	return t.latest, true
}

func (t *tour) failed(addr string, err error) {
	t.running = slices.DeleteFunc(t.running, func(a string) bool { return a == addr })
	if t.errs == nil {
		t.errs = make(map[string]error)
	}
	t.errs[addr] = err
}

// pause returns the time between a failure and the next attempt.
func (t *tour) pause() time.Duration {
	if t.inFirstRound() {
		return 0
	}
	return t.client.backoff(min(max(t.made-t.first, 0), doublings))
}

// causes says for each node why it has not served the call.
func (t *tour) causes() error {
	if t.latest == "" {
		return errNoAddress
	}
	var list []error
	for _, addr := range slices.Sorted(maps.Keys(t.errs)) {
		list = append(list, t.errs[addr])
	}
	for _, addr := range t.running {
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

// signal wakes the goroutine that waits for a channel with room for one value.
func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// kindOf returns the kind of a node's refusal; docs/api/refusals.md lists them.
func kindOf(err error) string {
	detail, _ := detailIn[*revokdv1.ErrorDetail](err)
	return detail.GetKind()
}

// retriable reports whether another node may accept what one has refused. Queues, disks, rates and quotas are counted on each node. A node that goes away
// during a call can cause any of the other codes.
func retriable(err error) bool {
	switch connect.CodeOf(err) {
	case connect.CodeUnavailable, connect.CodeResourceExhausted, connect.CodeAborted, connect.CodeInternal, connect.CodeUnknown, connect.CodeCanceled, connect.CodeDeadlineExceeded:
		return true
	}
	return false
}
