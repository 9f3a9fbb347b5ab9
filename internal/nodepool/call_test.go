package nodepool

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/shared/backoff"
	"github.com/revokd/revokd/internal/shared/wire"
	"github.com/revokd/revokd/internal/testkit/sweep"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// bubbleClock is the clock of a synctest bubble.
type bubbleClock struct{ began time.Time }

func (bubbleClock) Now() time.Time        { return time.Now() }
func (c bubbleClock) Mono() time.Duration { return time.Since(c.began) }

// newPool returns a pool that tries the first address first, and the others in a random order.
func newPool(t *testing.T, addrs ...string) *Pool {
	sorted := func([]string) []string {
		list := slices.Clone(addrs)
		rand.Shuffle(len(list)-1, func(i, j int) { list[i+1], list[j+1] = list[j+1], list[i+1] })
		return list
	}
	p := New(Config{
		Addrs: addrs, Clock: bubbleClock{time.Now()}, Logger: hclog.NewNullLogger(),
		Authorize: func(next http.RoundTripper) http.RoundTripper { return next },
		Reword:    func(err error) error { return err },
		Backoff:   backoff.Exponential{Min: time.Nanosecond, Max: time.Nanosecond},
	}, Owner{Sorted: sorted, Balanced: func() bool { return false }})
	t.Cleanup(func() { _ = p.Close() })
	return p
}

// inOrder returns a pool that tries the addresses in this order.
func inOrder(t *testing.T, addrs ...string) *Pool {
	p := newPool(t, addrs...)
	p.owner.Sorted = func([]string) []string { return slices.Clone(addrs) }
	return p
}

// An error is retriable if another node, or the same node later, may accept the call. An invalid or forbidden call is
// not.
func TestOnlyNodeSpecificErrorsAreRetriable(t *testing.T) {
	for _, test := range []struct {
		code connect.Code
		kind string // of the ErrorDetail; empty: the error has none
		want bool
	}{
		{connect.CodeUnavailable, "not_ready", true},
		{connect.CodeUnknown, "", true},
		{connect.CodeResourceExhausted, "busy", true},
		{connect.CodeResourceExhausted, "disk_full", true},
		{connect.CodeResourceExhausted, "rate", true},
		{connect.CodeResourceExhausted, "quota", true},
		{connect.CodeResourceExhausted, "shapes", true},
		{connect.CodeInvalidArgument, "out_of_range", false},
		{connect.CodePermissionDenied, "", false},
	} {
		err := connect.NewError(test.code, errors.New("refused"))
		if test.kind != "" {
			d, failed := connect.NewErrorDetail(&revokdv1.ErrorDetail{Kind: test.kind})
			if failed != nil {
				t.Fatalf("connect.NewErrorDetail: %v", failed)
			}
			err.AddDetail(d)
		}
		if got := Retriable(err); got != test.want {
			t.Errorf("Retriable(%v, kind %q) = %v, want %v", test.code, test.kind, got, test.want)
		}
	}
}

// refusingNode refuses its first writes as unavailable, and accepts the later ones.
type refusingNode struct {
	kind     string // of the refusal
	refusals int64  // how many writes it refuses
	calls    atomic.Int64
}

func (n *refusingNode) revoke() error {
	if n.calls.Add(1) > n.refusals {
		return nil
	}
	return unavailableError(n.kind)
}

// unavailableError returns a node's error with the code Unavailable and this kind.
func unavailableError(kind string) error {
	detail, err := connect.NewErrorDetail(&revokdv1.ErrorDetail{Kind: kind})
	if err != nil {
		return err
	}
	refusal := connect.NewError(connect.CodeUnavailable, errors.New("refused"))
	refusal.AddDetail(detail)
	return refusal
}

// While a node is silent, the client calls the next one too (hedging). However many are silent, the last address is
// called within half of the caller's time. Its answer wins, and no call is left running.
func TestHedgingReachesLastNodeInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, n := range []int{2, 3, 64} {
			var addrs []string
			for i := range n {
				addrs = append(addrs, fmt.Sprint("node:", i))
			}
			p := inOrder(t, addrs...)

			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if last := p.newRetryState(ctx, Write).hedgeDelay * time.Duration(n-1); last > time.Second/2 {
				t.Errorf("%d nodes: the last one is called after %s, want at most half of the 1 s deadline", n, last)
			}
			cancel()

			// Only the last node answers.
			healthy := addrs[n-1]
			var running atomic.Int64
			call := func(ctx context.Context, node Node, _ func()) (int, error) {
				running.Add(1)
				defer running.Add(-1)
				if node.Addr != healthy {
					<-ctx.Done()
				}
				return 0, ctx.Err()
			}
			o := Call(t.Context(), p, Retries{HedgeDelay: time.Millisecond}, call)
			if o.Err != nil || o.Node.Addr != healthy || o.Later != 0 {
				t.Errorf("%d nodes: Call = %+v, want success at %s, with no call after it", n, o, healthy)
			}
			if left := running.Load(); left != 0 {
				t.Errorf("%d nodes: %d calls are still running after Call, want 0", n, left)
			}
		}
	})
}

// The call to a slow node goes on when the next node is called, and may still win. Its outcome then has Later set,
// which says that a later call may have been applied too.
func TestHedgingKeepsSlowCallRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := inOrder(t, "slow:1", "frozen:1")

		// The slow node answers only once the frozen one has been called.
		called := make(chan struct{})
		call := func(ctx context.Context, node Node, _ func()) (int, error) {
			if node.Addr == "frozen:1" {
				close(called)
				<-ctx.Done()
			}
			<-called
			return 0, ctx.Err()
		}
		o := Call(t.Context(), p, Retries{HedgeDelay: time.Millisecond}, call)
		if o.Err != nil || o.Node.Addr != "slow:1" || o.Later == 0 {
			t.Errorf("Call = %+v, want a hedged success at slow:1", o)
		}
	})
}

// If a node has a write but too few confirmations, it may be partitioned, so the client tries each other node once. If
// none does better, the caller gets the unconfirmed receipt. A node that has reached a majority ends the search.
func TestUnconfirmedWriteTriesOtherNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// confirmedBy returns the error of a write that only n of three nodes have confirmed.
		confirmedBy := func(n int) error {
			names := []string{"n1", "n2", "n3"}
			detail, err := connect.NewErrorDetail(&revokdv1.Receipt{Confirmed: names[:n], Unconfirmed: names[n:]})
			if err != nil {
				t.Fatalf("connect.NewErrorDetail: %v", err)
			}
			refusal := connect.NewError(connect.CodeDeadlineExceeded, errors.New("too few"))
			refusal.AddDetail(detail)
			return refusal
		}
		invalid := connect.NewError(connect.CodeInvalidArgument, errors.New("refused"))

		for _, test := range []struct {
			name       string
			answers    []error       // of the nodes in the order in which they are called; ErrSilent: no answer
			hedgeDelay time.Duration // how long a silent node is waited for before the next one is called
			calls      int64         // how many calls are expected
			confirmed  int           // confirmations in the receipt of the returned error; 0: the write succeeds
		}{
			{"the first is partitioned", []error{confirmedBy(1), nil, nil}, time.Hour, 2, 0},
			{"partitioned, and one is dead", []error{confirmedBy(1), unavailableError(""), nil}, time.Hour, 3, 0},
			{"all are partitioned", []error{confirmedBy(1), confirmedBy(1), confirmedBy(1)}, time.Hour, 3, 1},
			{"the others refuse", []error{confirmedBy(1), unavailableError("not_ready"), invalid}, time.Hour, 3, 1},
			{"the others are frozen", []error{confirmedBy(1), ErrSilent, ErrSilent}, time.Millisecond, 3, 1},
			{"a majority confirms, but the write needs more", []error{confirmedBy(2), nil, nil}, time.Hour, 1, 2},
		} {
			order := []string{"a:1", "b:1", "c:1"}
			p := inOrder(t, order...)
			var calls atomic.Int64
			call := func(ctx context.Context, node Node, _ func()) (int, error) {
				calls.Add(1)
				err := test.answers[slices.Index(order, node.Addr)]
				if errors.Is(err, ErrSilent) {
					<-ctx.Done()
				}
				return 0, err
			}

			o := Call(t.Context(), p, Retries{HedgeDelay: test.hedgeDelay}, call)
			if n := calls.Load(); n != test.calls {
				t.Errorf("%s: Call made %d calls, want %d", test.name, n, test.calls)
			}
			if r := wire.Detail[revokdv1.Receipt](o.Err); len(r.GetConfirmed()) != test.confirmed {
				t.Errorf("%s: Call = %v with %d confirmations, want %d",
					test.name, o.Err, len(r.GetConfirmed()), test.confirmed)
			}
			if test.confirmed == 0 && o.Err != nil {
				t.Errorf("%s: Call = %v, want success", test.name, o.Err)
			}
		}
	})
}

// A write tries every node before it repeats one, so it finds the only working node among any number. The attempts are
// limited, but there are more of them while a node says that it is starting.
func TestWriteFindsWorkingNodeWithinAttemptLimit(t *testing.T) {
	t.Parallel()
	const always = 1000 // more refusals than the client makes attempts
	broken := func() *refusingNode { return &refusingNode{kind: "disk", refusals: always} }
	for _, test := range []struct {
		name     string
		nodes    []*refusingNode
		want     error
		maxCalls int64 // to all nodes together
	}{
		// An empty refusingNode works. A write makes up to 5 attempts, or one for each node if there are more.
		// Once a node has said that it is starting, the limit is 20.
		{"one of three works", []*refusingNode{broken(), broken(), {}}, nil, 3},
		{"one of five works", []*refusingNode{broken(), broken(), broken(), broken(), {}}, nil, 5},
		{"one of seven works", []*refusingNode{broken(), broken(), broken(), broken(), broken(), broken(), {}}, nil, 7},
		{"none works", []*refusingNode{broken(), broken()}, ErrUnavailable, 5},
		{"the only node starts", []*refusingNode{{kind: "not_ready", refusals: 19}}, nil, 20},
		{"one of three starts", []*refusingNode{broken(), broken(), {kind: "not_ready", refusals: 5}}, nil, 18},
		{"the start does not end", []*refusingNode{{kind: "not_ready", refusals: always}}, ErrUnavailable, 20},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var addrs []string
				for i := range test.nodes {
					addrs = append(addrs, fmt.Sprint("node:", i))
				}
				p := newPool(t, addrs...)

				for range sweep.Size(t, 6, 30) { // the order of the other nodes is random
					noHedging := Retries{HedgeDelay: time.Hour}
					call := func(ctx context.Context, node Node, _ func()) (any, error) {
						return nil, test.nodes[slices.Index(addrs, node.Addr)].revoke()
					}
					err := Call(t.Context(), p, noHedging, call).Err

					var calls int64
					for _, n := range test.nodes {
						calls += n.calls.Swap(0)
					}
					if !errors.Is(err, test.want) || calls > test.maxCalls {
						t.Fatalf("Call = %v after %d calls, want %v after at most %d",
							err, calls, test.want, test.maxCalls)
					}
				}
			})
		})
	}
}
