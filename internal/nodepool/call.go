package nodepool

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/shared/wake"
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
	// maxHeld is how long a write may wait for a lease at its node before the next one is called all the same.
	maxHeld = 3 * time.Second
)

// Retries says how a kind of call is retried and hedged across nodes.
type Retries struct {
	// HedgeDelay is how long a node may be silent before the next one is called too. A deadline can shorten it.
	HedgeDelay time.Duration
	// HedgeWithin, if set, shortens HedgeDelay as a deadline would, but does not end the call.
	HedgeWithin time.Duration
	// OneRound gives each node exactly one attempt, whatever errors the others have returned.
	OneRound bool
	// IsStream marks a stream, which is too costly to repeat at the same address. If its connection is dead, the pings
	// of HTTP/2 end it.
	IsStream bool
	// IsWrite marks a write. It gets a deadline, and [Owner.BeforeWrite] runs before it.
	IsWrite bool
}

// The usual kinds of calls.
var (
	Read  = Retries{HedgeDelay: time.Second, OneRound: true}
	Write = Retries{HedgeDelay: time.Second, IsWrite: true}
	// A stream is hedged late, because a second one is costly.
	Stream = Retries{HedgeDelay: 3 * time.Second, IsStream: true, IsWrite: true}
)

// An Attempt calls one node. Several may run at the same time. A long one reports progress with alive, which restarts
// the hedge delay.
type Attempt[T any] func(ctx context.Context, n Node, alive func()) (T, error)

// Outcome is the result of [Call].
type Outcome[T any] struct {
	Value T
	Err   error
	Node  Node // the node that has returned Value or Err; zero if none has given a final answer
	// Later is nonzero if another node was called after this one, and may have carried out the call too. Each node
	// revokes the tokens issued before it handles a write, so that one's cutoff may be later, by up to Later.
	Later time.Duration

	took       time.Duration
	callNumber int // its number among the attempts that were begun
}

// Call calls nodes until one succeeds, in the order of the [Owner]. It calls the next node when one has failed, or has
// been silent for the hedge delay. The silent attempt continues, because its node may only be slow. So attempts can
// overlap, but none is left when Call returns.
//
// The result has a node's own error if the node has the write but too few confirmations, or with [ErrRefused] if a
// retry cannot help. Any other error matches [ErrUnavailable], and ErrRefused too if each node has refused for good.
func Call[T any](ctx context.Context, p *Pool, m Retries, call Attempt[T]) Outcome[T] {
	callCtx, cancel := context.WithCancel(ctx)
	var calls sync.WaitGroup
	defer calls.Wait()
	defer cancel()

	attemptCtx := callCtx
	if m.IsWrite {
		attemptCtx = transport.WithWrite(callCtx)
	}

	t := p.newRetryState(ctx, m)
	ended, progress := make(chan Outcome[T]), wake.New()
	alive := progress.Signal
	var unconfirmed Outcome[T] // from a node that has the write, but too few confirmations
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
			if t.waitsForLease() { // another node would wait for the same lease, and choose a later cutoff
				next.Reset(minHedgeDelay)
				continue
			}

			// Begin the next attempt, unless all nodes have had their chance to do better than an unconfirmed write.
			if !t.hasAttemptsLeft() && unconfirmed.Err != nil {
				return unconfirmed
			}
			addr, ok := t.beginAttempt(ctx)
			if ok {
				o, ownCtx := Outcome[T]{Node: p.Node(addr), callNumber: t.callsBegun}, attemptCtx
				if t.hedgesAtOnlyAddress() { // that needs a new connection
					ownCtx = transport.WithReconnect(attemptCtx)
				}
				calls.Go(func() {
					began := p.cfg.Clock.Mono()
					if m.IsWrite {
						p.owner.BeforeWrite(callCtx, o.Node)
					}
					o.Value, o.Err = call(ownCtx, o.Node, alive)
					o.Err, o.took = asInvalidArgument(o.Err), p.cfg.Clock.Mono()-began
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
			case t.mayHedge():
				next.Reset(t.hedgeDelay)
			case unconfirmed.Err != nil:
				next.Reset(unconfirmed.took + t.hedgeDelay) // a working node will have answered by then
			}
		case o := <-ended:
			if o.callNumber != t.callsBegun {
				o.Later = (o.took + transport.WriteWindow).Truncate(time.Second) + time.Second
			}
			if o.Err == nil {
				return o
			}

			// The attempt has failed. Decide whether to give up, and how many attempts remain.
			o.Err = fmt.Errorf("%s: %w", o.Node.Addr, p.cfg.Reword(o.Err))
			failure := t.classify(ctx, o.Err, unconfirmed.Err != nil)
			switch failure {
			case confirmedByMost:
				return o
			case confirmedByFew:
				unconfirmed = o
				t.limit = t.firstRound // each other node gets one attempt
			case callerGone:
				continue
			case refusedForGood:
				o.Err = clientapi.Mark(o.Err, ErrRefused)
				return o
			case notReady:
				t.limit = max(t.limit, maxNotReadyAttempts)
			}

			t.recordFailure(o.Node.Addr, o.Err)
			switch {
			case t.hasAttemptsLeft():
				next.Reset(t.pause())
			case failure == confirmedByFew:
				next.Reset(o.took + t.hedgeDelay)
			}
		}
	}

	if unconfirmed.Err != nil {
		return unconfirmed
	}
	err := fmt.Errorf("%w: %w", ErrUnavailable, errors.Join(ctx.Err(), t.causes()))
	if ctx.Err() == nil && t.allRefused() {
		err = clientapi.Mark(err, ErrRefused)
	}
	return Outcome[T]{Err: err}
}

// A failure is what the error of an attempt means to its call.
type failure uint8

const (
	nodeFailed      failure = iota // another node may do better
	notReady                       // so may this address, within seconds
	confirmedByFew                 // the node has the write, but may be partitioned
	confirmedByMost                // the node has the write and is not partitioned, so no other would do better
	refusedForGood                 // a retry cannot help
	callerGone                     // the caller's context has ended, so the error says nothing about the node
)

// classify returns what err means. written says that an earlier attempt has left the write at a node.
func (t *retryState) classify(ctx context.Context, err error, written bool) failure {
	if receipt := wire.Detail[revokdv1.Receipt](err); receipt != nil {
		if len(receipt.GetConfirmed()) > len(receipt.GetUnconfirmed()) {
			return confirmedByMost
		}
		return confirmedByFew
	}

	switch {
	case ctx.Err() != nil:
		return callerGone
	case written || t.kind.OneRound: // each other node gets exactly one attempt, whatever the error is
		return nodeFailed
	case !Retriable(err):
		return refusedForGood
	case KindOf(err) == "not_ready":
		return notReady
	case t.balanced && wire.NodeTakesNoWrites(err): // the balancer will pick another node in the end
		return notReady
	}
	return nodeFailed
}

// retryState tracks the attempts of one Call. No node gets a second attempt before each has had one.
type retryState struct {
	pool            *Pool
	kind            Retries
	hedgeDelay      time.Duration
	heldUntil       time.Duration    // the end of maxHeld
	firstRound      int              // attempts in the first round: one for each address
	attempts, limit int              // attempts so far, including those that found no address, and their maximum
	untried         []string         // addresses that are left in this round
	running         []string         // the address of each call in progress
	callsBegun      int              // calls so far
	hedgesLeft      int              // further calls that may overlap a silent one at the only address
	balanced        bool             // the only address may be that of a load balancer
	errs            map[string]error // the last error from each address
}

func (p *Pool) newRetryState(ctx context.Context, m Retries) *retryState {
	list := p.Addrs(ctx)
	t := &retryState{
		pool: p, kind: m, heldUntil: p.cfg.Clock.Mono() + maxHeld,
		untried: list, firstRound: len(list), limit: max(len(list), maxAttempts),
	}
	if m.OneRound {
		t.limit = len(list)
	}

	if m.HedgeWithin > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, m.HedgeWithin)
		defer cancel()
	}
	t.hedgeDelay = p.TimeShare(ctx, m.HedgeDelay, 2*(len(list)-1)) // leaves half of the time for the last node
	if len(list) == 1 && !m.IsStream {
		t.hedgesLeft = singleAddressHedges
		if p.owner.Balanced() {
			t.hedgesLeft, t.balanced = balancerHedges, true
		}
		t.hedgeDelay = max(p.TimeShare(ctx, m.HedgeDelay, 2*t.hedgesLeft), minHedgeDelay)
	}
	return t
}

func (t *retryState) hasAttemptsLeft() bool { return t.attempts < t.limit }

// exhausted reports whether all attempts have been made and have ended.
func (t *retryState) exhausted() bool { return !t.hasAttemptsLeft() && len(t.running) == 0 }

// waitsForLease reports whether a write is silent only because its node waits for a lease, and may go on waiting.
func (t *retryState) waitsForLease() bool {
	mayWait := t.kind.IsWrite && t.pool.cfg.Clock.Mono() < t.heldUntil
	return mayWait && slices.ContainsFunc(t.running, t.pool.owner.Held)
}

// mayHedge reports whether this round has another call to make beside the running ones.
func (t *retryState) mayHedge() bool { return len(t.untried) > 0 || t.hedgesLeft > 0 }

// hedgesAtOnlyAddress reports whether the last attempt overlaps another at the only address.
func (t *retryState) hedgesAtOnlyAddress() bool { return t.firstRound == 1 && len(t.running) > 1 }

// inFirstRound reports whether some node has not had its first attempt yet.
func (t *retryState) inFirstRound() bool { return t.attempts < t.firstRound }

// beginAttempt begins an attempt and returns its address. ok is false if there is none to begin.
func (t *retryState) beginAttempt(ctx context.Context) (addr string, ok bool) {
	switch {
	case t.hedgesLeft > 0 && len(t.running) > 0: // hedge at the only address, without using up an attempt
		t.hedgesLeft--
		t.limit++
		t.untried = []string{t.running[0]}
	case !t.hasAttemptsLeft():
		return "", false
	case len(t.untried) == 0:
		t.untried = t.nextRound(ctx)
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

// nextRound returns the addresses at which no call is running.
func (t *retryState) nextRound(ctx context.Context) []string {
	if len(t.running) == 0 {
		return t.pool.Resolve(ctx)
	}
	// Skip DNS: a slow name server must not delay the running calls' answers.
	return slices.DeleteFunc(t.pool.Addrs(ctx), func(a string) bool { return slices.Contains(t.running, a) })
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
	return t.pool.cfg.Backoff.Delay(min(t.attempts-t.firstRound, maxBackoffDoublings))
}

// allRefused reports whether each node has answered with an error that only a change of settings ends.
func (t *retryState) allRefused() bool {
	return len(t.errs) > 0 && !slices.ContainsFunc(slices.Collect(maps.Values(t.errs)), Retriable)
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
			list = append(list, fmt.Errorf("%s: %w", addr, ErrSilent))
		}
	}
	return errors.Join(list...)
}
